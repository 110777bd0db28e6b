//! What an operator does with the cluster, through the library of the command line.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use milena_admin::elections::{self, Election};
use milena_admin::health::Health;
use milena_admin::topics::{self, NewTopic};
use milena_admin::voters::{self, VoterKey};
use milena_admin::{TopicPartition, cluster, reassignments};
use milena_client::{Client, ClientOptions, Error};
use milena_drill::workload::Access;
use milena_host::Instant;
use tokio::time::sleep;
use tracing::warn;

use crate::fault::Step;
use crate::plan::{Cluster, PARTITIONS};

/// The longest wait for anything but work that ought to happen.
pub const PATIENCE: Duration = Duration::from_secs(120);
const DEADLINE: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Operator {
    pub client: Client,
    cluster: Cluster,
}

impl Operator {
    pub async fn connect(access: &Access, options: ClientOptions, cluster: Cluster) -> Result<Self, String> {
        let options = ClientOptions { deadline: DEADLINE, on_misadvertised: |_| {}, ..options };
        Ok(Self { client: until("a broker answers", || access.connect(options.clone())).await?, cluster })
    }

    pub async fn health(&self) -> Result<(), String> {
        let brokers = Some(self.cluster.brokers().count() as u32);
        let health = Health::of(&self.client, brokers).await.map_err(|it| format!("{it:?}"))?;
        health.healthy.ok_or_else(|| health.reasons.join("; "))
    }

    /// Undoes the changes of the voters, and waits until health is green.
    pub async fn await_health(&self) -> Result<(), String> {
        let heal = async || {
            let voters = self.voters().await.map_err(text)?;
            for id in
                (1..=self.cluster.nodes).filter(|it| voters.contains(it) != (*it <= self.cluster.voters))
            {
                self.change_vote(id).await.map_err(text)?;
            }
            self.health().await
        };
        until("the cluster is healthy", heal).await
    }

    pub async fn create(&self, topic: &str, configs: Vec<(String, String)>) -> Result<(), String> {
        let name = topic.to_owned();
        let new =
            NewTopic { name, partitions: PARTITIONS, replication_factor: 3, configs, ..NewTopic::default() };
        topics::create(&self.client, &new, false).await.map_err(text)
    }

    /// A step may fail while other faults last.
    pub async fn take(self, step: Step, node: usize, topic: &str, partitions: i32) {
        let result = match step {
            Step::AddPartition => topics::add_partitions(&self.client, topic, partitions, None).await,
            Step::Reassign { partition, replicas } => {
                let wanted = BTreeMap::from([(TopicPartition::new(topic, partition), Some(replicas))]);
                reassignments::alter(&self.client, &wanted, false).await.map(drop)
            }
            Step::ElectPreferred => elections::elect(&self.client, Election::Preferred, None).await.map(drop),
            Step::ChangeVote => self.change_vote(node).await,
        };
        if let Err(error) = result {
            warn!(%error, "the operator's step has failed");
        }
    }

    async fn voters(&self) -> Result<Vec<usize>, Error> {
        let quorum = cluster::quorum(&self.client).await?;
        Ok(quorum.into_iter().flat_map(|it| it.voters).map(|it| it.id as usize).collect())
    }

    async fn change_vote(&self, node: usize) -> Result<(), Error> {
        let directory = voters::directory(&self.client, node as i32).await?.unwrap_or_default();
        let voter = VoterKey { id: node as i32, directory };
        match self.voters().await?.contains(&node) {
            true => voters::remove(&self.client, None, voter).await,
            false => voters::add(&self.client, None, voter, Vec::new(), DEADLINE).await,
        }
    }
}

async fn until<T, E: Display, F: Future<Output = Result<T, E>>>(
    what: &str,
    ask: impl Fn() -> F,
) -> Result<T, String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match ask().await.map_err(text) {
            Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(400)).await,
            answer => return answer.map_err(|why| format!("not within {PATIENCE:?}: {what}: {why}")),
        }
    }
}

pub fn text(error: impl Display) -> String {
    error.to_string()
}

//! Sends the steps of a merge to the brokers.

use bytes::Bytes;
use milena_admin::{check, live_brokers};
use milena_client::{Client, Error, Target};
use milena_reports::merge::{MergeQuery, MergeRequest, PREFIX};
use milena_wire::ErrorCode;
use milena_wire::describe_cluster::DescribeClusterRequest;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::{Duration, Instant, sleep, timeout};

/// Longest wait for one broker while producers may be waiting. A broker that hangs is fenced sooner.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);

/// A deleted topic and its namesake, by their ids.
#[derive(Clone)]
pub(crate) struct Pair {
    pub client: Client,
    pub name: String,
    pub deleted: String,
    pub namesake: String,
}

impl Pair {
    /// The group with the progress.
    pub fn group(&self) -> String {
        format!("milena-restore-{}-{}-{}", self.name, self.deleted, self.namesake)
    }

    /// The answers of all live brokers. It tries until the client's deadline.
    pub async fn ask_all<T: DeserializeOwned + Send + 'static>(
        &self,
        request: MergeRequest,
    ) -> Result<Vec<T>, Error> {
        let (options, began) = (self.client.options(), Instant::now());
        loop {
            self.client.refresh(&[]).await?;
            let asked = JoinSet::from_iter(live_brokers(&self.client).into_iter().map(|id| {
                let (pair, request) = (self.clone(), request.clone());
                async move {
                    let late = |_| {
                        Error::refused(format!("ask broker {id}"), ErrorCode::RequestTimedOut.code(), None)
                    };
                    timeout(BROKER_TIMEOUT, pair.ask(Target::Broker(id), request)).await.map_err(late)?
                }
            }));
            match asked.join_all().await.into_iter().collect::<Result<Vec<T>, Error>>() {
                Err(error) if error.is_retriable() && began.elapsed() < options.deadline => {
                    sleep(options.retry_backoff).await
                }
                answers => return answers,
            }
        }
    }

    pub async fn ask<T: DeserializeOwned>(
        &self,
        broker: Target<'_>,
        request: MergeRequest,
    ) -> Result<T, Error> {
        self.ask_with(broker, request, &[]).await
    }

    pub async fn ask_with<T: DeserializeOwned>(
        &self,
        broker: Target<'_>,
        request: MergeRequest,
        batch: &[u8],
    ) -> Result<T, Error> {
        serde_json::from_slice(&self.send(broker, request, batch).await?).map_err(|_| {
            let why = "a broker runs an earlier release of Milena".to_owned();
            Error::refused(self.action(), ErrorCode::UnsupportedVersion.code(), Some(why))
        })
    }

    pub async fn send(
        &self,
        broker: Target<'_>,
        request: MergeRequest,
        batch: &[u8],
    ) -> Result<Bytes, Error> {
        let query = MergeQuery { deleted: self.deleted.clone(), namesake: self.namesake.clone(), request };
        let line = serde_json::to_vec(&query).expect("a query has no maps");
        let request = DescribeClusterRequest {
            report_query: [PREFIX, &line, b"\n", batch].concat().into(),
            ..Default::default()
        };
        let answer = self.client.send_once(broker, request, i16::MAX).await?;
        check(|| self.action(), answer.error_code, answer.error_message.as_deref()).map(|()| answer.report)
    }

    fn action(&self) -> String {
        format!("restore topic {}", self.name)
    }
}

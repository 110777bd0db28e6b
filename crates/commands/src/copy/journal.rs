//! Keeps the progress of a copy in the cluster, as the metadata of a group's offsets. The offsets themselves are -1, so the
//! group has no lag and no mirror carries it.

use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_admin::group_offsets::{self, Committed};
use milena_admin::{TopicPartition, check};
use milena_client::{Client, Target};
use milena_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchResponse};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::log::Log;

/// The default of `offset.metadata.max.bytes`. A longer text goes on in the next partition.
const PART_BYTES: usize = 4096;
/// The last version of OffsetFetch for a single group.
const ONE_GROUP: i16 = 7;
/// Time for another run to finish the entry that it is writing.
const TAKE_OVER: Duration = Duration::from_millis(300);

/// The entry of one group in one topic.
pub(crate) struct Journal {
    client: Client,
    group: String,
    topic: String,
    /// Tells this run from another one of the same command.
    run: u64,
}

impl Journal {
    pub fn new(topic: &Log, group: String) -> Outcome<Self> {
        let run = getrandom::u64().map_err(|error| Failure::new(format!("no random number: {error}")))?;
        Ok(Self { client: topic.client.clone(), group, topic: topic.name.clone(), run })
    }

    pub async fn load<T: DeserializeOwned>(&self) -> Outcome<Option<T>> {
        Ok(self.read().await?.map(|(_, entry)| entry))
    }

    /// Writes the first entry of this run. If another run is active, one of the two fails at its next entry.
    pub async fn claim(&self, entry: &impl Serialize) -> Outcome {
        self.write(entry).await?;
        tokio::time::sleep(TAKE_OVER).await;
        Ok(())
    }

    pub async fn save(&self, entry: &impl Serialize) -> Outcome {
        match self.read::<IgnoredAny>().await? {
            Some((run, _)) if run != self.run => {
                Err(Failure::new("another run of this command has taken over"))
            }
            _ => self.write(entry).await,
        }
    }

    async fn read<T: DeserializeOwned>(&self) -> Outcome<Option<(u64, T)>> {
        let group = self.group.as_str();
        let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
        let code_of = |it: &OffsetFetchResponse| {
            let parts = it.topics.iter().flat_map(|it| &it.partitions);
            parts.map(|it| it.error_code).find(|code| *code != 0).unwrap_or(it.error_code)
        };
        let answer = self.client.send_retrying(Target::Group(group), request, ONE_GROUP, code_of).await?;
        check(|| format!("read the progress in group {group}"), code_of(&answer), None)?;
        let mut parts = Vec::from_iter(
            answer.topics.iter().filter(|it| *it.name == *self.topic).flat_map(|it| &it.partitions),
        );
        parts.sort_by_key(|it| it.partition_index);
        let text = String::from_iter(parts.iter().filter_map(|it| it.metadata.as_deref()));
        // Parts of a longer, earlier entry may follow.
        let entry = serde_json::Deserializer::from_str(&text).into_iter().next().transpose();
        entry.map_err(|error| Failure::new(format!("the progress in group {group} cannot be read: {error}")))
    }

    async fn write(&self, entry: &impl Serialize) -> Outcome {
        let text = serde_json::to_vec(&(self.run, entry)).expect("numbers can be keys");
        let needed = text.len().div_ceil(PART_BYTES);
        if needed > 1 && Log::present(&self.client, &self.topic, false).await?.partitions < needed as i32 {
            return Err(Failure::new(format!(
                "the progress needs {needed} partitions in topic {}",
                self.topic
            ))
            .hint("add partitions to it, or copy fewer at a time"));
        }
        let none = Committed { offset: -1, leader_epoch: None };
        let parts = text.chunks(PART_BYTES).zip(0..).map(|(part, index)| {
            (TopicPartition::new(&self.topic, index), (none, String::from_utf8_lossy(part).into_owned()))
        });
        Ok(group_offsets::commit_with_metadata(&self.client, &self.group, parts.collect()).await?)
    }
}

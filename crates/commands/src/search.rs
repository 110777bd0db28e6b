//! The `--filter` of `milena consume` and `milena topic copy`: its progress, and the records that it cannot judge.

use clap::ValueEnum;
use milena_admin::counted;
use milena_admin::failure::{Failure, Outcome};
use milena_client::Client;
use milena_filter::{Filter, Shown};
use milena_records::{BatchHeader, Record};
use milena_registry_client::{Codec, RegistryError};
use milena_tool_common::output::{complain, printable};
use milena_tool_common::progress::Progress;
use milena_tool_common::record::Consumed;

pub(crate) const FILTER_HELP: &str =
    "Only the records that match this filter expression of JSONPath. It sees key, \
value, headers, topic, partition, offset and timestamp; schemas come from the cluster's registry.
  @.key == 'eu-7'
  @.value.total > 100 && @.headers.source == 'web'
  @.value.items[?@.sku == 'A1']
  search(@.value, '(?i)timeout')";

/// A filter with its text.
pub(crate) fn parse(text: &str) -> Result<(String, Filter), String> {
    let filter = Filter::parse(text).map_err(|it| format!("{it}\n\n{}", it.pointer(text)))?;
    Ok((text.trim().to_owned(), filter))
}

/// What a copy does with a record that the filter cannot judge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Undecodable {
    Stop,
    Skip,
    Copy,
}

pub(crate) struct Search {
    pub progress: Progress,
    /// Records that the filter could not judge.
    undecodable: u64,
    filter: Filter,
    codec: Codec,
    policy: Undecodable,
    /// The place of the last of those records, and the reason.
    last_unknown: String,
}

impl Search {
    pub fn new(filter: &Filter, client: &Client, policy: Undecodable) -> Self {
        Self {
            progress: Progress::start("records searched", true),
            undecodable: 0,
            filter: filter.clone(),
            codec: Codec::new(client),
            policy,
            last_unknown: String::new(),
        }
    }

    /// `None` if the filter cannot judge the record.
    pub async fn matches(&mut self, consumed: &Consumed<'_>) -> Result<Option<bool>, RegistryError> {
        self.progress.count();
        let Consumed { topic, partition, record, .. } = consumed;
        // The codec allocates a future for each record.
        let answer = match self.filter.needs_schema(record) {
            true => self.codec.matches(&self.filter, consumed).await?,
            false => self.filter.matches(topic, *partition, record, &|_| Shown::Bytes),
        };
        let why = match answer {
            Ok(matches) => return Ok(Some(matches)),
            Err(why) => why,
        };
        let unknown = format!(
            "the filter cannot judge offset {} of {topic}-{partition}: {}",
            record.offset,
            printable(&why)
        );
        if self.undecodable == 0 && self.policy != Undecodable::Stop {
            self.progress.hidden_for(|| complain!("warning: {unknown}"));
        }
        // A copy asks again about the record that did not fit into its round.
        self.undecodable += u64::from(unknown != self.last_unknown);
        self.last_unknown = unknown;
        Ok(None)
    }

    /// Whether a copy takes the record.
    pub async fn admits(
        &mut self,
        (topic, partition): (&str, i32),
        batch: &BatchHeader,
        record: &Record<'_>,
    ) -> Outcome<bool> {
        let (leader_epoch, timestamp_type) = (batch.partition_leader_epoch.0, batch.timestamp_type());
        let consumed = Consumed {
            topic,
            partition,
            leader_epoch,
            timestamp_type,
            delivery_count: None,
            record: *record,
        };
        match self.matches(&consumed).await.map_err(|it| Failure::new(it.message))? {
            None if self.policy == Undecodable::Stop => Err(Failure::new(&self.last_unknown).hint(
                "add --undecodable skip to leave such records out, or --undecodable copy to take them",
            )),
            answer => Ok(answer.unwrap_or(self.policy == Undecodable::Copy)),
        }
    }
}

/// Also a run that fails reports what it has left out.
impl Drop for Search {
    fn drop(&mut self) {
        let verb = match self.policy {
            Undecodable::Skip if self.undecodable > 0 => "left out",
            Undecodable::Copy if self.undecodable > 0 => "taken",
            _ => return,
        };
        let records = counted(self.undecodable as usize, "record");
        self.progress
            .hidden_for(|| complain!("warning: the filter has {verb} {records} that it cannot judge"));
    }
}

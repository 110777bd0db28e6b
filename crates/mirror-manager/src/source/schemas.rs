//! Reads the schema registry of a source that is a Milena.

use milena_client::{Error, Target};
use milena_registry::entry::{Entry, to_json};
use milena_registry::transfer::{Exported, Item, Page};
use milena_reports::ReportQuery;
use milena_reports::registry::{RegistryRequest, RegistryResponse};
use milena_wire::describe_cluster::DescribeClusterRequest;
use serde::de::DeserializeOwned;

use super::Source;
use crate::error::MirrorError;

/// What was last read of a source's registry.
#[derive(Default)]
pub(crate) struct SourceSchemas {
    pub(crate) items: Vec<Item>,
    /// The source is no Milena with a registry.
    pub(crate) is_absent: bool,
    /// The mirror may not export it, and sees only the schemas of its topics.
    pub(crate) is_partial: bool,
    /// The source gives out no id up to this one.
    pub(crate) reserved_ids: i32,
    revision: Option<u64>,
}

impl SourceSchemas {
    /// Reads what has changed, and returns whether anything has.
    pub(crate) async fn refresh(&mut self, source: &Source) -> Result<bool, MirrorError> {
        let (mut items, mut revision) = (Vec::new(), None);
        // The first question is only for the revision.
        let mut offset = if self.is_partial { 0 } else { u32::MAX as usize };
        loop {
            let path =
                if self.is_partial { "/schemas?deleted=true&subjectPrefix=:*:&" } else { "/milena/export?" };
            let answer = source.registry(&format!("{path}offset={offset}")).await?;
            self.is_absent = answer.is_none();
            let Some(RegistryResponse { status, body }) = answer else { return Ok(false) };
            if status == 403 && !self.is_partial {
                (self.is_partial, offset) = (true, items.len());
                continue;
            }
            let page = match self.is_partial {
                true => serde_json::from_str::<Vec<Box<Entry>>>(&body)
                    .map(|it| Page { revision: 0, items: it.into_iter().map(Item::Schema).collect() }),
                false => serde_json::from_str(&body).map(|it: Exported| {
                    self.reserved_ids = it.reserved_ids.unwrap_or(0);
                    it.page
                }),
            };
            let page = page.map_err(|_| {
                let why = format!("the source's registry answers {body:.200}");
                if status >= 500 { MirrorError::Unavailable(why) } else { MirrorError::Refused(why) }
            })?;
            // After a change between two pages, the next call reads all again.
            revision = revision.or(Some(page.revision)).filter(|_| !self.is_partial);
            if revision.is_some() && revision == self.revision {
                return Ok(false);
            }
            if page.items.is_empty() && offset == items.len() {
                self.revision = revision;
                return Ok(std::mem::replace(&mut self.items, items) != self.items);
            }
            items.extend(page.items);
            offset = items.len();
        }
    }
}

impl Source {
    /// Whether its brokers keep the schemas, as Milena's do.
    pub(super) async fn has_registry(&self) -> Result<bool, MirrorError> {
        Ok(self.registry("/schemas/types").await?.is_some())
    }

    async fn registry(&self, target: &str) -> Result<Option<RegistryResponse>, MirrorError> {
        self.report(Target::Any, &ReportQuery::Registry(RegistryRequest::new("GET", target, ""))).await
    }

    /// `None` from a source that does not know the query, as Apache Kafka.
    pub(super) async fn report<T: DeserializeOwned>(
        &self,
        target: Target<'_>,
        query: &ReportQuery,
    ) -> Result<Option<T>, MirrorError> {
        let request = DescribeClusterRequest { report_query: to_json(query).into(), ..Default::default() };
        match self.client.send_once(target, request, i16::MAX).await {
            Err(Error::NoCommonVersion { .. }) => Ok(None),
            answer => Ok(serde_json::from_slice(&answer?.report).ok()),
        }
    }
}

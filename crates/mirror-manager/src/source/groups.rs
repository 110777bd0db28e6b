//! Reads the committed offsets of a source's groups. Each group is asked for at the broker that lists it, because a
//! search for a coordinator would make Apache Kafka create its offsets topic.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use milena_client::{Error, Target};
use milena_group::OffsetKind;
use milena_metadata::mirror::NameFilter;
use milena_reports::ReportQuery;
use milena_reports::unlisted::{UnlistedPage, UnlistedQuery};
use milena_wire::ErrorCode;
use milena_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use milena_wire::list_groups::ListGroupsRequest;
use milena_wire::offset_fetch::{
    OffsetFetchRequest, OffsetFetchResponse, OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};

use super::{Source, check};
use crate::error::MirrorError;

/// The last version of OffsetFetch that is about one group. Every source has it.
const OFFSET_FETCH: i16 = 7;
/// Groups that are asked for at once.
const IN_FLIGHT: usize = 32;

/// The groups of a source that a mirror selects.
#[derive(Default)]
pub(crate) struct SourceGroups {
    pub(crate) groups: BTreeMap<String, GroupOffsets>,
    /// Sentences about groups whose offsets are not copied.
    pub(crate) left_out: Vec<String>,
    /// Groups whose offsets the mirror may not read.
    pub(crate) refused: BTreeSet<String>,
    /// A group of which some offsets could not be read now: a transaction is committing them, or it is moving.
    pub(crate) unsettled: Option<String>,
    /// The listed groups that have had members which subscribe.
    pub(crate) subscribers: BTreeSet<String>,
    /// `None` if they were not read.
    pub(crate) unlisted: Option<Unlisted>,
}

/// The expired offsets and starts of the groups after an id.
pub(crate) struct Unlisted {
    pub(crate) after: Option<String>,
    pub(crate) page: UnlistedPage,
}

#[derive(Default)]
pub(crate) struct GroupOffsets {
    pub(crate) kind: OffsetKind,
    pub(crate) has_members: bool,
    /// By the name of the topic.
    pub(crate) topics: BTreeMap<String, Vec<OffsetFetchResponsePartition>>,
}

impl Source {
    /// The committed offsets, whatever an open transaction is about to commit.
    pub(crate) async fn groups(&self, filter: &NameFilter) -> Result<SourceGroups, MirrorError> {
        self.listed_groups(filter, false).await
    }

    /// The offsets for a promotion. A group that moves to another coordinator may be in no list, so every broker is
    /// asked for those of `known` that are missing.
    pub(crate) async fn final_groups(
        &self,
        filter: &NameFilter,
        known: &BTreeSet<String>,
    ) -> Result<SourceGroups, MirrorError> {
        let mut found = self.listed_groups(filter, true).await?;
        let missing = known.iter().filter(|name| filter.matches(name) && !found.groups.contains_key(*name));
        for name in missing.cloned().collect::<Vec<_>>() {
            self.add_group(name, &mut found).await?;
        }
        Ok(found)
    }

    /// Up to this many pages of unlisted offsets, from the group after `after` on.
    pub(crate) async fn unlisted(
        &self,
        filter: &NameFilter,
        (after, pages): (Option<String>, usize),
    ) -> Result<Option<Unlisted>, MirrorError> {
        let mut page = UnlistedPage { groups: Vec::new(), last: after.clone() };
        for _ in 0..pages {
            let query = UnlistedQuery::After(page.last.take());
            let Some(UnlistedPage { groups, last }) = self.unlisted_page(query).await? else {
                return Ok(None);
            };
            page.groups.extend(groups.into_iter().filter(|it| filter.matches(&it.id)));
            page.last = last;
            if page.last.is_none() {
                break;
            }
        }
        Ok(Some(Unlisted { after, page }))
    }

    /// Asks every broker. Only the coordinator of a Milena answers.
    pub(crate) async fn unlisted_page(
        &self,
        query: UnlistedQuery,
    ) -> Result<Option<UnlistedPage>, MirrorError> {
        let (query, brokers) = (
            ReportQuery::UnlistedOffsets(query),
            Vec::from_iter(self.client.metadata().brokers.keys().copied()),
        );
        let asked = Vec::from_iter(brokers.iter().map(|it| self.report(Target::Broker(*it), &query)));
        Ok(try_join_all(asked).await?.into_iter().flatten().next())
    }

    /// Asks every broker for the stable offsets of one group.
    pub(crate) async fn add_group(&self, name: String, found: &mut SourceGroups) -> Result<(), MirrorError> {
        let brokers: Vec<i32> = self.client.metadata().brokers.keys().copied().collect();
        let asked = brokers.iter().map(|broker| self.offsets_at(*broker, &name, true));
        let answers = try_join_all(asked.collect::<Vec<_>>()).await?;
        let elsewhere = [ErrorCode::NotCoordinator.code(), ErrorCode::CoordinatorNotAvailable.code()];
        match answers.into_iter().find(|it| !elsewhere.contains(&it.error_code)) {
            Some(answer) => found.add(name, OffsetKind::Committed, false, answer),
            None => found.unsettled = Some(name),
        }
        Ok(())
    }

    pub(super) async fn offsets_at(
        &self,
        broker: i32,
        group: &str,
        require_stable: bool,
    ) -> Result<OffsetFetchResponse, MirrorError> {
        let request =
            OffsetFetchRequest { group_id: group.into(), topics: None, require_stable, ..Default::default() };
        self.ask(Target::Broker(broker), request, OFFSET_FETCH).await
    }

    /// The start offsets of a share group, in the form of another group's offsets.
    async fn share_starts_at(&self, broker: i32, group: &str) -> Result<OffsetFetchResponse, MirrorError> {
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }];
        let answer = match self
            .client
            .send_once(
                Target::Broker(broker),
                DescribeShareGroupOffsetsRequest { groups, ..Default::default() },
                i16::MAX,
            )
            .await
        {
            Err(Error::NoCommonVersion { .. }) => {
                return Ok(OffsetFetchResponse {
                    error_code: ErrorCode::UnsupportedVersion.code(),
                    ..Default::default()
                });
            }
            answer => answer?.groups.pop().unwrap_or_default(),
        };
        let topics = answer.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| OffsetFetchResponsePartition {
                partition_index: it.partition_index,
                committed_offset: it.start_offset,
                committed_leader_epoch: -1,
                metadata: None,
                error_code: it.error_code,
            });
            OffsetFetchResponseTopic { name: topic.topic_name, partitions: partitions.collect() }
        });
        Ok(OffsetFetchResponse {
            error_code: answer.error_code,
            topics: topics.collect(),
            ..Default::default()
        })
    }

    async fn listed_groups(
        &self,
        filter: &NameFilter,
        require_stable: bool,
    ) -> Result<SourceGroups, MirrorError> {
        self.client.refresh(&[]).await?;
        let lists = self
            .client
            .send_to_all("list the groups", ListGroupsRequest::default(), |it| it.error_code)
            .await;
        let (mut found, mut questions) = (SourceGroups::default(), Vec::new());
        for (broker, list) in lists? {
            for group in list.groups.into_iter().filter(|it| filter.matches(&it.group_id)) {
                let name = group.group_id.to_string();
                let is_share = group.group_type.eq_ignore_ascii_case("share");
                let has_members = !["Empty", "Dead", ""].contains(&&*group.group_state);
                if ["consumer", "streams"].contains(&&*group.protocol_type) {
                    found.subscribers.insert(name.clone());
                }
                questions.push(async move {
                    let (kind, answer) = match is_share {
                        true => (OffsetKind::ShareStart, self.share_starts_at(broker, &name).await),
                        false => {
                            (OffsetKind::Committed, self.offsets_at(broker, &name, require_stable).await)
                        }
                    };
                    (name, kind, has_members, answer)
                });
            }
        }
        let mut answers = stream::iter(questions).buffer_unordered(IN_FLIGHT);
        while let Some((name, kind, has_members, answer)) = answers.next().await {
            found.add(name, kind, has_members, answer?);
        }
        found.left_out.sort();
        Ok(found)
    }
}

impl SourceGroups {
    pub(crate) fn has(&self, group: &str, topic: &str, index: i32) -> bool {
        let partitions = self.groups.get(group).and_then(|it| it.topics.get(topic));
        partitions.is_some_and(|all| all.iter().any(|it| it.partition_index == index))
    }

    pub(super) fn add(
        &mut self,
        name: String,
        kind: OffsetKind,
        has_members: bool,
        answer: OffsetFetchResponse,
    ) {
        if [ErrorCode::GroupAuthorizationFailed.code(), ErrorCode::UnsupportedVersion.code()]
            .contains(&answer.error_code)
        {
            self.left_out
                .extend(check(|| format!("group {name}"), answer.error_code).err().map(|it| it.to_string()));
            self.refused.insert(name);
            return;
        }
        let is_gone = answer.error_code == ErrorCode::GroupIdNotFound.code();
        let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
        if (answer.error_code != 0 && !is_gone) || partitions.any(|it| it.error_code != 0) {
            self.unsettled = Some(name.clone());
        }
        let topics = answer.topics.into_iter().map(|mut topic| {
            topic.partitions.retain(|it| it.error_code == 0 && it.committed_offset >= 0);
            (topic.name.to_string(), topic.partitions)
        });
        let topics = topics.filter(|(_, partitions)| !partitions.is_empty()).collect();
        self.groups.insert(name, GroupOffsets { kind, has_members, topics });
    }
}

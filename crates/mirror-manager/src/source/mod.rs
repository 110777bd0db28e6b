//! Questions to a source cluster. None of them changes anything there.

mod deletions;
mod groups;
mod point;
mod schemas;
pub(crate) mod settings;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use milena_client::{BrokerVersions, Client, ClientOptions, Error, Security, Target};
use milena_metadata::mirror::Mirror;
use milena_metadata::records::{METADATA_4_4, METADATA_VERSION};
use milena_security::{Acl, AclFields};
use milena_wire::describe_acls::DescribeAclsRequest;
use milena_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use milena_wire::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponseTopic};
use milena_wire::{ErrorCode, Request};

use crate::error::MirrorError;
pub(crate) use groups::{GroupOffsets, SourceGroups, Unlisted};
pub(crate) use point::SourcePoint;
pub(crate) use schemas::SourceSchemas;

pub(crate) use topics::{Catalog, Survey};

/// Longest time of one question with its retries.
const DEADLINE: Duration = Duration::from_secs(3);
/// Time-out of the answer to a question, which the source gives from its memory.
pub(crate) const QUESTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Why ACLs of a source cannot be copied.
pub(crate) const UNFIT_ACLS: &str = "are of kinds that Milena does not know, or name ranges of addresses that one of the clusters does not match";
/// Kafka's code for "any" in a filter of ACLs.
const ANY: i8 = 1;

/// A connection to the source of a mirror. Clones share it.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) client: Client,
    /// Empty if the source has none.
    pub(crate) cluster_id: String,
}

/// The topics of a source by name, as one of its brokers describes them.
#[derive(Default)]
pub(crate) struct Layout(pub(crate) BTreeMap<String, MetadataResponseTopic>);

/// An offset of a partition that can be asked for.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    LogStart,
    HighWatermark,
    LastStable,
}

/// What a source says about its ACLs.
pub(crate) enum SourceAcls {
    /// It has no authorizer.
    NotEnforced,
    /// It has one, and the mirror may not read them.
    Hidden,
    /// Its entries, and the number of those that Milena cannot hold.
    Listed(BTreeSet<Acl>, usize),
}

impl SourceAcls {
    /// All entries, or why there are not all. A part is never copied: the one that is missing might deny something.
    pub(crate) fn complete(self) -> Result<BTreeSet<Acl>, MirrorError> {
        match self {
            Self::Listed(entries, 0) => Ok(entries),
            Self::Listed(_, invalid) => Err(MirrorError::Refused(format!("{invalid} entries {UNFIT_ACLS}"))),
            Self::Hidden => Err(MirrorError::Refused("the source no longer shows them".to_owned())),
            Self::NotEnforced => Err(MirrorError::Refused("the source has no authorizer".to_owned())),
        }
    }
}

impl Source {
    /// Connects to whatever cluster answers at the mirror's addresses.
    pub(crate) async fn open(mirror: &Mirror, request_timeout: Duration) -> Result<Self, MirrorError> {
        let settings = &mirror.client.0;
        milena_mirror::check_client_settings(settings).map_err(MirrorError::Refused)?;
        let options = ClientOptions {
            client_id: settings
                .get("client.id")
                .cloned()
                .unwrap_or_else(|| format!("milena-mirror-{}", mirror.name)),
            security: Security::from_properties(settings)
                .map_err(|error| MirrorError::Refused(error.to_string()))?,
            connect_timeout: QUESTION_TIMEOUT,
            request_timeout,
            deadline: DEADLINE,
            ..ClientOptions::default()
        };
        let client = Client::connect(std::slice::from_ref(&mirror.bootstrap), options).await?;
        Ok(Self { cluster_id: client.metadata().cluster_id.clone().unwrap_or_default(), client })
    }

    /// The source in `kept`, which is connected first if there is none. Each later question for the layout checks that
    /// it is still the mirror's cluster.
    pub(crate) async fn of(
        mirror: &Mirror,
        kept: &mut Option<Self>,
        request_timeout: Duration,
    ) -> Result<Self, MirrorError> {
        if let Some(source) = kept {
            return Ok(source.clone());
        }
        let source = Self::open(mirror, request_timeout).await?;
        check_cluster(&mirror.source_cluster_id, &source.cluster_id)?;
        Ok(kept.insert(source).clone())
    }

    /// Whether another cluster has answered. After other errors the client is kept, because it knows all brokers, and
    /// the mirror's addresses may name only one that is down.
    pub(crate) fn is_replaced(&self) -> bool {
        self.client.metadata().cluster_id.as_deref().unwrap_or_default() != self.cluster_id
    }

    /// An error if some broker knows a later leader of these topics than `layout`. That came from a broker which is cut
    /// off from its controller, and whose logs seem to be at rest.
    pub(crate) async fn confirm_leaders(
        &self,
        layout: &Layout,
        names: &BTreeSet<String>,
    ) -> Result<(), MirrorError> {
        for broker in self.client.metadata().brokers.keys() {
            for (name, topic) in self.layout_at(Target::Broker(*broker), Some(names), false).await?.0 {
                for it in topic.partitions {
                    if layout.leader(&name, it.partition_index)?.1 < it.leader_epoch {
                        let index = it.partition_index;
                        return Err(MirrorError::Unavailable(format!(
                            "the source's brokers disagree on the leader of {name}-{index}"
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn ask<R>(
        &self,
        target: Target<'_>,
        request: R,
        most: i16,
    ) -> Result<R::Response, MirrorError>
    where
        R: Request + Send + 'static,
    {
        self.client.send_once(target, request, most).await.map_err(MirrorError::from)
    }

    /// Learns the addresses of the brokers, and asks for these topics; for all without `names`.
    pub(crate) async fn layout(&self, names: Option<&BTreeSet<String>>) -> Result<Layout, MirrorError> {
        self.client.refresh(&[]).await?;
        self.layout_at(Target::Any, names, false).await
    }

    /// Asks one broker. `with_operations` adds what the mirror may do with each topic.
    pub(crate) async fn layout_at(
        &self,
        target: Target<'_>,
        names: Option<&BTreeSet<String>>,
        with_operations: bool,
    ) -> Result<Layout, MirrorError> {
        let topic =
            |name: &String| MetadataRequestTopic { name: Some(name.as_str().into()), ..Default::default() };
        let request = MetadataRequest {
            topics: names.map(|names| names.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: with_operations,
            ..Default::default()
        };
        let answer = self.ask(target, request, i16::MAX).await?;
        check_cluster(&self.cluster_id, answer.cluster_id.as_deref().unwrap_or_default())?;
        // A Kafka with ZooKeeper answers so after its start, and would seem to have deleted all topics.
        if answer.brokers.is_empty() {
            return Err(MirrorError::Unavailable("a broker of the source has no metadata yet".to_owned()));
        }
        let named =
            answer.topics.into_iter().filter_map(|topic| Some((topic.name.as_ref()?.to_string(), topic)));
        Ok(Layout(named.collect()))
    }

    /// An offset of each partition, from its leader. It fails unless all are known.
    pub(crate) async fn offsets(
        &self,
        layout: &Layout,
        partitions: &[(String, i32)],
        bound: Bound,
    ) -> Result<BTreeMap<(String, i32), i64>, MirrorError> {
        let timestamp = if matches!(bound, Bound::LogStart) { -2 } else { -1 };
        let mut by_leader = BTreeMap::<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>>::new();
        for (topic, index) in partitions {
            let (leader, current_leader_epoch) = layout.leader(topic, *index)?;
            let partition = ListOffsetsPartition { partition_index: *index, current_leader_epoch, timestamp };
            by_leader.entry(leader).or_default().entry(topic).or_default().push(partition);
        }
        let asked = by_leader.into_iter().map(|(leader, topics)| {
            let topics = topics
                .into_iter()
                .map(|(name, partitions)| ListOffsetsTopic { name: name.into(), partitions });
            let isolation_level = matches!(bound, Bound::LastStable).into();
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level,
                topics: topics.collect(),
                timeout_ms: 0,
            };
            self.ask(Target::Broker(leader), request, i16::MAX)
        });
        let mut offsets = BTreeMap::new();
        for answer in join_all(asked.collect::<Vec<_>>()).await {
            for topic in answer?.topics {
                for it in topic.partitions {
                    check(|| format!("the offsets of {}-{}", topic.name, it.partition_index), it.error_code)?;
                    offsets.insert((topic.name.to_string(), it.partition_index), it.offset);
                }
            }
        }
        match partitions.iter().find(|it| offsets.get(it).is_none_or(|offset| *offset < 0)) {
            Some((topic, index)) => Err(MirrorError::Unavailable(format!(
                "the source does not tell the offsets of {topic}-{index}"
            ))),
            None => Ok(offsets),
        }
    }

    /// Its ACLs, for a cluster at `level`.
    pub(crate) async fn acls(&self) -> Result<SourceAcls, MirrorError> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        let answer = match self.client.send_once(Target::Any, request, i16::MAX).await {
            Err(Error::NoCommonVersion { .. }) => return Ok(SourceAcls::Hidden),
            answer => answer?,
        };
        match answer.error_code {
            code if code == ErrorCode::SecurityDisabled.code() => return Ok(SourceAcls::NotEnforced),
            code if code == ErrorCode::ClusterAuthorizationFailed.code() => return Ok(SourceAcls::Hidden),
            code => check(|| "its ACLs".to_owned(), code)?,
        }
        let entries = answer.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|it| {
                let fields = AclFields {
                    resource_type: resource.resource_type,
                    resource_name: &resource.resource_name,
                    pattern_type: resource.pattern_type,
                    principal: &it.principal,
                    host: &it.host,
                    operation: it.operation,
                    permission_type: it.permission_type,
                };
                Acl::new(fields).ok()
            })
        });
        let entries: Vec<Option<Acl>> = entries.collect();
        let (count, has_ranges) = (entries.len(), entries.iter().flatten().any(|acl| acl.host.is_range()));
        let both_match_ranges = has_ranges && self.matches_ranges().await?;
        let means_the_same =
            |acl: &Acl| !acl.host.is_range() || (both_match_ranges && acl.host.check().is_ok());
        let valid: Vec<Acl> = entries.into_iter().flatten().filter(means_the_same).collect();
        let invalid = count - valid.len();
        Ok(SourceAcls::Listed(valid.into_iter().collect(), invalid))
    }

    /// Asks anew, because the source may have been upgraded since the connection was opened.
    async fn matches_ranges(&self) -> Result<bool, MirrorError> {
        let answer = self.client.send_once(Target::Any, BrokerVersions::request(), i16::MAX).await?;
        let mut features = answer.finalized_features.iter();
        Ok(features.any(|it| it.name == *METADATA_VERSION && it.max_version_level >= METADATA_4_4))
    }
}

impl Layout {
    /// The leader of a partition and its epoch.
    pub(crate) fn leader(&self, topic: &str, index: i32) -> Result<(i32, i32), MirrorError> {
        let described = self
            .0
            .get(topic)
            .ok_or_else(|| MirrorError::Unavailable(format!("the source has no topic {topic}")))?;
        check(|| format!("topic {topic}"), described.error_code)?;
        let at = usize::try_from(index).ok().and_then(|at| described.partitions.get(at));
        let partition = at.filter(|it| it.partition_index == index);
        let partition =
            partition.or_else(|| described.partitions.iter().find(|it| it.partition_index == index));
        let led = partition.filter(|it| it.leader_id >= 0);
        led.map(|it| (it.leader_id, it.leader_epoch))
            .ok_or_else(|| MirrorError::Unavailable(format!("{topic}-{index} has no leader at the source")))
    }
}

/// An error unless the source's `code` for `what` is 0.
pub(crate) fn check(what: impl FnOnce() -> String, code: i16) -> Result<(), MirrorError> {
    match code {
        0 => Ok(()),
        code => Err(Error::refused(format!("the source refuses {}", what()), code, None).into()),
    }
}

fn check_cluster(expected: &str, found: &str) -> Result<(), MirrorError> {
    match found == expected {
        true => Ok(()),
        false => Err(MirrorError::Refused(format!(
            "cluster {found} answers at the source's addresses, but the mirror follows cluster {expected}"
        ))),
    }
}

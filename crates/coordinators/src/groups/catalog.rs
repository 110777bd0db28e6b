//! The cluster's metadata, permissions and group settings, in the form in which the coordinator reads them.

use std::sync::Arc;

use milena_config::{BrokerConfig, GroupConfig};
use milena_group::{Catalog, CatalogTopic, GroupTimings, GroupType, SharedCatalog, StreamsSettings, TopicId};
use milena_levels::Level;
use milena_metadata::{Image, Resource, Topic};
use milena_security::{Acls, Client, Operation, Principal, ResourceType};
use milena_server_common::access::Access;
use milena_server_common::settings::Settings;
use milena_server_common::view::View;
use milena_wire::Uuid;

/// Makes a [`Catalog`] of each image. Nothing is copied, so a cluster without consumer groups pays nothing.
#[derive(Clone)]
pub struct Catalogs {
    pub(super) view: Arc<View>,
    settings: Arc<Settings>,
    access: Arc<Access>,
    /// The lists of the last catalog, and how often they have changed.
    acls: Acls,
    acl_changes: u64,
    /// The topics that were hidden at the last call of [`Self::restored`].
    hidden: Vec<Uuid>,
}

impl Catalogs {
    /// Catalogs of the topics in `view`.
    pub fn new(view: Arc<View>, settings: Arc<Settings>, access: Arc<Access>) -> Self {
        Self { view, settings, access, acls: Acls::default(), acl_changes: 0, hidden: Vec::new() }
    }

    /// Of a cluster without topics.
    #[cfg(test)]
    pub(super) fn empty() -> Self {
        let view = Arc::new(View::new(Arc::default()));
        let settings = Settings::new(BrokerConfig::new(Default::default()).unwrap());
        Self::new(Arc::clone(&view), Arc::new(settings), Arc::new(Access::without_rules(view)))
    }

    /// The names of the topics that were restored since the last call.
    pub(super) fn restored(&mut self) -> Vec<String> {
        let image = self.view.image();
        let before =
            std::mem::replace(&mut self.hidden, image.deletions().iter().map(|it| it.0.id).collect());
        before.into_iter().filter_map(|id| Some(image.topic_by_id(id)?.name.to_string())).collect()
    }

    pub(super) fn current(&mut self) -> SharedCatalog {
        let image = Arc::clone(&self.view.image());
        self.acl_changes += u64::from(self.acls != *image.acls());
        self.acls = image.acls().clone();
        let (config, access) = (Arc::clone(&self.settings.broker()), Arc::clone(&self.access));
        SharedCatalog(Arc::new(ImageCatalog { image, config, access, acl_changes: self.acl_changes }))
    }
}

struct ImageCatalog {
    image: Arc<Image>,
    config: Arc<BrokerConfig>,
    access: Arc<Access>,
    acl_changes: u64,
}

impl Catalog for ImageCatalog {
    fn index(&self) -> u64 {
        self.image.index()
    }

    fn topics(&self) -> Box<dyn Iterator<Item = CatalogTopic<'_>> + '_> {
        Box::new(self.image.topics().map(listed))
    }

    fn topic(&self, name: &str) -> Option<CatalogTopic<'_>> {
        self.image.topic(name).map(listed)
    }

    fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.image.topic_by_id(Uuid(id.0)).map(|topic| &*topic.name)
    }

    fn public_id(&self, id: TopicId) -> TopicId {
        TopicId(self.image.to_public(Uuid(id.0)).0.0)
    }

    fn was_renamed(&self, id: TopicId) -> bool {
        self.image.was_renamed(Uuid(id.0))
    }

    fn is_hidden(&self, id: TopicId) -> bool {
        self.image.deletion(Uuid(id.0)).is_some()
    }

    fn hidden_topics(&self) -> Vec<(TopicId, &str)> {
        Vec::from_iter(self.image.deletions().into_iter().map(|(it, _)| (TopicId(it.id.0), &*it.name)))
    }

    fn is_copy(&self, id: TopicId) -> bool {
        self.image.mirrors().topic(Uuid(id.0)).is_some()
            || self.image.tiers().pointer(Uuid(id.0), 0).is_some()
    }

    fn keeps_positions(&self) -> bool {
        self.image.level() >= Level::DURABLE
    }

    fn may_describe(&self, principal: &str, client_host: &str, topic: &str) -> bool {
        if !self.access.has_rules() {
            return true;
        }
        let (Some(principal), Ok(host)) =
            (Principal::decode(principal), client_host.trim_start_matches('/').parse())
        else {
            return false;
        };
        self.access.shows_by(
            &self.image,
            &Client { principal, host },
            Operation::Describe,
            ResourceType::Topic,
            topic,
        )
    }

    fn permissions_version(&self) -> u64 {
        self.acl_changes
    }

    fn streams_settings(&self, group: &str) -> StreamsSettings {
        let config =
            GroupConfig::resolve(&self.image.overrides(&Resource::Group(group.to_owned())), &self.config);
        StreamsSettings {
            standby_replicas: config.streams_num_standby_replicas().max(0) as u32,
            rack_tags: config.streams_rack_aware_assignment_tags().to_vec(),
            initial_delay_ms: config.streams_initial_rebalance_delay_ms(),
            task_offset_interval_ms: config.streams_task_offset_interval_ms(),
            acceptable_recovery_lag: config.streams_acceptable_recovery_lag(),
        }
    }

    fn timings(&self, group: &str, group_type: GroupType) -> GroupTimings {
        let overrides = self.image.overrides(&Resource::Group(group.to_owned()));
        let config = GroupConfig::resolve(&overrides, &self.config);
        let (session_timeout_ms, interval_ms, assignment_interval_ms) = match group_type {
            GroupType::Share => (
                config.share_session_timeout_ms(),
                config.share_heartbeat_interval_ms(),
                config.share_assignment_interval_ms(),
            ),
            GroupType::Streams => (
                config.streams_session_timeout_ms(),
                config.streams_heartbeat_interval_ms(),
                config.streams_assignment_interval_ms(),
            ),
            GroupType::Classic | GroupType::Consumer => (
                config.consumer_session_timeout_ms(),
                config.consumer_heartbeat_interval_ms(),
                config.consumer_assignment_interval_ms(),
            ),
        };
        GroupTimings {
            session_timeout_ms,
            heartbeat_interval_ms: match interval_ms {
                interval_ms if interval_ms < session_timeout_ms => interval_ms,
                // Earlier releases start with such settings, so this one does too.
                _ => (session_timeout_ms / 3).max(1),
            },
            is_interval_set: GroupConfig::sets_heartbeat_interval(
                group_type.name(),
                &overrides,
                &self.config,
            ),
            assignment_interval_ms,
        }
    }
}

fn listed(topic: &Topic) -> CatalogTopic<'_> {
    CatalogTopic { name: &topic.name, id: TopicId(topic.id.0), partitions: topic.partitions.len() as i32 }
}

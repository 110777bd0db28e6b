//! The settings of one share group, in the form in which the leaders of its partitions use them.

use std::time::Duration;

use milena_config::{BrokerConfig, GroupConfig};
use milena_metadata::{Image, Resource};
use milena_share::{Limits, QueueRules};

/// The settings of one share group.
pub struct ShareSettings {
    /// The limits of its windows of records.
    pub limits: Limits,
    pub(crate) rules: QueueRules,
    /// The index of the metadata that has these settings.
    pub(crate) index: u64,
    pub(crate) read_committed: bool,
    /// Longest wait of an acknowledgement until it is stored.
    pub write_timeout: Duration,
    /// `group.share.max.share.sessions`.
    pub max_sessions: usize,
    pub(crate) config: GroupConfig,
}

impl ShareSettings {
    /// Whether the group's locks outlast a leader.
    pub fn stores_locks(&self) -> bool {
        self.rules.is_ordered
    }

    pub(crate) fn of(group: &str, image: &Image, broker: &BrokerConfig) -> Self {
        let config = GroupConfig::resolve(&image.overrides(&Resource::Group(group.to_owned())), broker);
        Self {
            limits: Limits {
                deliveries: config.share_delivery_count_limit().min(i32::from(i16::MAX - 1)) as i16,
                window: config.share_partition_max_record_locks().into(),
                lock_ms: config.share_record_lock_duration_ms() as u64,
                may_renew: config.share_renew_acknowledge_enable(),
                has_dead_letter_queue: !config.dead_letter_queue().is_empty(),
            },
            rules: QueueRules {
                is_ordered: config.share_order() == "key",
                reads_times: config.share_deliver_at_enable(),
                max_delayed: config.share_max_delayed_records() as usize,
                pause_ms: config.share_redelivery_backoff_ms().into(),
                max_pause_ms: config.share_redelivery_backoff_max_ms().into(),
            },
            index: image.index(),
            read_committed: config.share_isolation_level() == "read_committed",
            write_timeout: Duration::from_millis(broker.share_coordinator_write_timeout_ms() as u64),
            max_sessions: broker.group_share_max_share_sessions() as usize,
            config,
        }
    }
}

//! Consumer, share and streams groups, and committed offsets.

use crate::setting::{settings, words::*};

settings! { BrokerConfig part 4 GROUPS:
    /// Partitions of `__consumer_offsets`; a group's partition is reported to tools, its data lies in the quorum.
    offsets_topic_num_partitions: "offsets.topic.num.partitions", Int = 50, AtLeast(1), ReadOnly, Now;
    /// Replicas of `__consumer_offsets`; the default shrinks to the number of brokers.
    offsets_topic_replication_factor: "offsets.topic.replication.factor", Short = 3, AtLeast(1), ReadOnly, Now;
    /// Segment size of `__consumer_offsets`.
    offsets_topic_segment_bytes: "offsets.topic.segment.bytes", Int = 104_857_600, AtLeast(1), ReadOnly, Now;
    /// Codec of `__consumer_offsets`, as a number.
    offsets_topic_compression_codec: "offsets.topic.compression.codec", Int = 0, Any, ReadOnly,
        Accepted("offsets lie in the quorum's state");
    /// How long offsets of a group without members are kept.
    offsets_retention_minutes: "offsets.retention.minutes", Int = 10_080, AtLeast(1), ReadOnly, Now, Shared;
    /// How often expired offsets are looked for.
    offsets_retention_check_interval_ms: "offsets.retention.check.interval.ms", Long = 600_000, AtLeast(1), ReadOnly, Now;
    /// Longest a commit waits for its replication.
    offsets_commit_timeout_ms: "offsets.commit.timeout.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Read size when Kafka loads offsets.
    offsets_load_buffer_size: "offsets.load.buffer.size", Int = 5_242_880, AtLeast(1), ReadOnly,
        Accepted("a coordinator's state is always loaded");
    /// Longest text that may accompany a committed offset.
    offset_metadata_max_bytes: "offset.metadata.max.bytes", Int = 4096, AtLeast(0), ReadOnly, Now, Shared;
    /// Shortest session time-out a classic member may ask for.
    group_min_session_timeout_ms: "group.min.session.timeout.ms", Int = 6000, AtLeast(0), ReadOnly, Now, Shared;
    /// Longest session time-out a classic member may ask for.
    group_max_session_timeout_ms: "group.max.session.timeout.ms", Int = 1_800_000, AtLeast(0), ReadOnly, Now, Shared;
    /// How long the first rebalance of a group waits for more members.
    group_initial_rebalance_delay_ms: "group.initial.rebalance.delay.ms", Int = 0, AtLeast(0), ReadOnly, Now, Shared;
    /// Members of one classic group.
    group_max_size: "group.max.size", Int = 2147483647, AtLeast(1), ReadOnly, Now, Shared;
    /// Threads of the group coordinator.
    group_coordinator_threads: "group.coordinator.threads", Int = 4, AtLeast(1), ReadOnly,
        Accepted("groups are one replicated state machine");
    /// How long the coordinator gathers writes; -1 decides by itself.
    group_coordinator_append_linger_ms: "group.coordinator.append.linger.ms", Int = "-1", AtLeast(-1), ReadOnly,
        Accepted("writes that arrive during a flush share the next one");
    /// Group protocols that are served; only leaving out `consumer` or `streams` has an effect.
    group_coordinator_rebalance_protocols: "group.coordinator.rebalance.protocols", List = "classic,consumer,streams",
        Members(&["classic", "consumer", "share", "streams"]), ReadOnly, Now, Shared;
    /// Session time-out of consumer groups (new protocol).
    group_consumer_session_timeout_ms: "group.consumer.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now, Shared;
    /// Smallest session time-out of a consumer group.
    group_consumer_min_session_timeout_ms: "group.consumer.min.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now;
    /// Largest session time-out of a consumer group.
    group_consumer_max_session_timeout_ms: "group.consumer.max.session.timeout.ms", Int = 60_000, AtLeast(1), ReadOnly, Now;
    /// Longest heartbeat interval of consumer groups (new protocol); unless it is set, a shorter one is used at low load.
    group_consumer_heartbeat_interval_ms: "group.consumer.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now, Shared;
    /// Smallest heartbeat interval of a consumer group.
    group_consumer_min_heartbeat_interval_ms: "group.consumer.min.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Largest heartbeat interval of a consumer group.
    group_consumer_max_heartbeat_interval_ms: "group.consumer.max.heartbeat.interval.ms", Int = 15_000, AtLeast(1), ReadOnly, Now;
    /// Members of one consumer group (new protocol).
    group_consumer_max_size: "group.consumer.max.size", Int = 2147483647, AtLeast(1), ReadOnly, Now, Shared;
    /// Assignors offered to consumer groups (new protocol); the first is the default.
    group_consumer_assignors: "group.consumer.assignors", List = "uniform,range", Any, ReadOnly, Now, Compared;
    /// The directions in which a group with members may change between the classic and the new protocol.
    group_consumer_migration_policy: "group.consumer.migration.policy", Text = "bidirectional",
        OneOfAnyCase(&["disabled", "downgrade", "upgrade", "bidirectional"]), ReadOnly, Now, Shared;
    /// How often regular expressions of subscriptions are matched again.
    group_consumer_regex_refresh_interval_ms: "group.consumer.regex.refresh.interval.ms", Int = 600_000, AtLeast(10_000), ReadOnly,
        Accepted("regular expressions are matched again whenever topics or ACLs change");
    /// Session time-out of share groups.
    group_share_session_timeout_ms: "group.share.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now, Shared;
    /// Longest heartbeat interval of share groups; unless it is set, a shorter one is used at low load.
    group_share_heartbeat_interval_ms: "group.share.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Members of one share group.
    group_share_max_size: "group.share.max.size", Int = 200, Between(1, 1000), ReadOnly, Now, Shared;
    /// How often a record of a share group is delivered before it is given up.
    group_share_delivery_count_limit: "group.share.delivery.count.limit", Int = 5, Between(2, 10), ReadOnly, Now, Shared;
    /// How long a share consumer holds a record before it is offered again.
    group_share_record_lock_duration_ms: "group.share.record.lock.duration.ms", Int = 30_000, Between(1000, 60_000), ReadOnly, Now, Shared;
    /// Offsets of one partition that a share group works on at a time, from its first unfinished record on.
    group_share_partition_max_record_locks: "group.share.partition.max.record.locks", Int = 2000, Between(100, 10_000), ReadOnly, Now;
    /// Share sessions kept at the same time.
    group_share_max_share_sessions: "group.share.max.share.sessions", Int = 2000, AtLeast(1), ReadOnly, Now;
    /// Partitions of `__share_group_state`.
    share_coordinator_state_topic_num_partitions: "share.coordinator.state.topic.num.partitions", Int = 50, AtLeast(1), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// Replicas of `__share_group_state`.
    share_coordinator_state_topic_replication_factor: "share.coordinator.state.topic.replication.factor", Short = 3, AtLeast(1), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// `min.insync.replicas` of `__share_group_state`.
    share_coordinator_state_topic_min_isr: "share.coordinator.state.topic.min.isr", Short = 2, AtLeast(1), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// Segment size of `__share_group_state`.
    share_coordinator_state_topic_segment_bytes: "share.coordinator.state.topic.segment.bytes", Int = 104_857_600, AtLeast(1), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// Threads of the share coordinator.
    share_coordinator_threads: "share.coordinator.threads", Int = 1, AtLeast(1), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// Updates after which the share coordinator writes a whole snapshot.
    share_coordinator_snapshot_update_records_per_snapshot: "share.coordinator.snapshot.update.records.per.snapshot", Int = 500, AtLeast(0), ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// Longest an acknowledgement of a share consumer waits to be stored.
    share_coordinator_write_timeout_ms: "share.coordinator.write.timeout.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Session time-out of streams groups.
    group_streams_session_timeout_ms: "group.streams.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now, Shared;
    /// Heartbeat interval of streams groups.
    group_streams_heartbeat_interval_ms: "group.streams.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Standby replicas of each stateful task of a streams group.
    group_streams_num_standby_replicas: "group.streams.num.standby.replicas", Int = 0, AtLeast(0), ReadOnly, Now, Shared;
    /// How long the first rebalance of a streams group waits for more members.
    group_streams_initial_rebalance_delay_ms: "group.streams.initial.rebalance.delay.ms", Int = 3000, AtLeast(0), ReadOnly, Now;
    /// Shortest time between two assignments of a consumer group.
    group_consumer_assignment_interval_ms: "group.consumer.assignment.interval.ms", Int = 1000, AtLeast(0), ClusterWide, Now;
    /// Whether the assignments of a consumer group are computed on another thread.
    group_consumer_assignor_offload_enable: "group.consumer.assignor.offload.enable", Boolean = true, Any, ClusterWide, Accepted("the coordinator computes them");
    /// Smallest assignment interval that a consumer group may be given.
    group_consumer_min_assignment_interval_ms: "group.consumer.min.assignment.interval.ms", Int = 0, AtLeast(0), ReadOnly, Now;
    /// Largest assignment interval that a consumer group may be given.
    group_consumer_max_assignment_interval_ms: "group.consumer.max.assignment.interval.ms", Int = 15_000, AtLeast(0), ReadOnly, Now;
    /// Shortest time between two assignments of a share group.
    group_share_assignment_interval_ms: "group.share.assignment.interval.ms", Int = 1000, AtLeast(0), ClusterWide, Now;
    /// Whether the assignments of a share group are computed on another thread.
    group_share_assignor_offload_enable: "group.share.assignor.offload.enable", Boolean = true, Any, ClusterWide, Accepted("the coordinator computes them");
    /// Smallest assignment interval that a share group may be given.
    group_share_min_assignment_interval_ms: "group.share.min.assignment.interval.ms", Int = 0, AtLeast(0), ReadOnly, Now;
    /// Largest assignment interval that a share group may be given.
    group_share_max_assignment_interval_ms: "group.share.max.assignment.interval.ms", Int = 15_000, AtLeast(0), ReadOnly, Now;
    /// Shortest time between two assignments of a streams group.
    group_streams_assignment_interval_ms: "group.streams.assignment.interval.ms", Int = 1000, AtLeast(0), ClusterWide, Now;
    /// Smallest assignment interval that a streams group may be given.
    group_streams_min_assignment_interval_ms: "group.streams.min.assignment.interval.ms", Int = 0, AtLeast(0), ReadOnly, Now;
    /// Largest assignment interval that a streams group may be given.
    group_streams_max_assignment_interval_ms: "group.streams.max.assignment.interval.ms", Int = 15_000, AtLeast(0), ReadOnly, Now;
    /// Smallest session time-out of a share group.
    group_share_min_session_timeout_ms: "group.share.min.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now;
    /// Smallest heartbeat interval of a share group.
    group_share_min_heartbeat_interval_ms: "group.share.min.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Largest session time-out of a share group.
    group_share_max_session_timeout_ms: "group.share.max.session.timeout.ms", Int = 60_000, AtLeast(1), ReadOnly, Now;
    /// Largest heartbeat interval of a share group.
    group_share_max_heartbeat_interval_ms: "group.share.max.heartbeat.interval.ms", Int = 15_000, AtLeast(1), ReadOnly, Now;
    /// Smallest session time-out of a streams group.
    group_streams_min_session_timeout_ms: "group.streams.min.session.timeout.ms", Int = 45_000, AtLeast(1), ReadOnly, Now;
    /// Smallest heartbeat interval of a streams group.
    group_streams_min_heartbeat_interval_ms: "group.streams.min.heartbeat.interval.ms", Int = 5000, AtLeast(1), ReadOnly, Now;
    /// Largest session time-out of a streams group.
    group_streams_max_session_timeout_ms: "group.streams.max.session.timeout.ms", Int = 60_000, AtLeast(1), ReadOnly, Now;
    /// Largest heartbeat interval of a streams group.
    group_streams_max_heartbeat_interval_ms: "group.streams.max.heartbeat.interval.ms", Int = 15_000, AtLeast(1), ReadOnly, Now;
    /// Smallest number of deliveries that a share group may be given.
    group_share_min_delivery_count_limit: "group.share.min.delivery.count.limit", Int = 2, AtLeast(2), ReadOnly, Now;
    /// Smallest lock duration that a share group may be given.
    group_share_min_record_lock_duration_ms: "group.share.min.record.lock.duration.ms", Int = 15_000, AtLeast(1000), ReadOnly, Now;
    /// Smallest number of locked records of a partition that a share group may be given.
    group_share_min_partition_max_record_locks: "group.share.min.partition.max.record.locks", Int = 100, AtLeast(100), ReadOnly, Now;
    /// Largest number of deliveries that a share group may be given.
    group_share_max_delivery_count_limit: "group.share.max.delivery.count.limit", Int = 10, AtLeast(2), ReadOnly, Now;
    /// Largest lock duration that a share group may be given.
    group_share_max_record_lock_duration_ms: "group.share.max.record.lock.duration.ms", Int = 60_000, AtLeast(1000), ReadOnly, Now;
    /// Largest number of locked records of a partition that a share group may be given.
    group_share_max_partition_max_record_locks: "group.share.max.partition.max.record.locks", Int = 4000, AtLeast(100), ReadOnly, Now;
    /// Assignors of share groups.
    group_share_assignors: "group.share.assignors", List = "simple", Any, ReadOnly, Accepted("`simple` is the only assignor");
    /// Members of one streams group.
    group_streams_max_size: "group.streams.max.size", Int = 2147483647, AtLeast(1), ReadOnly, Now, Shared;
    /// Largest number of standby replicas that a streams group may be given.
    group_streams_max_standby_replicas: "group.streams.max.standby.replicas", Int = 2, AtLeast(0), ReadOnly, Now;
    /// Assignors of streams groups.
    group_streams_assignors: "group.streams.assignors", List = "sticky", Any, ReadOnly, Accepted("`sticky` is the only assignor");
    /// Client tags in which the instances that have the same task should differ.
    group_streams_rack_aware_assignment_tags: "group.streams.rack.aware.assignment.tags", List = "", Any, ReadOnly, Now;
    /// How often the members of a streams group report the offsets of their state stores.
    group_streams_task_offset_interval_ms: "group.streams.task.offset.interval.ms", Int = 60_000, AtLeast(1), ReadOnly, Now;
    /// Smallest such interval that a streams group may be given.
    group_streams_min_task_offset_interval_ms: "group.streams.min.task.offset.interval.ms", Int = 15_000, AtLeast(1), ReadOnly, Now;
    /// Lag in records up to which a member of a streams group counts a state store as caught up.
    group_streams_acceptable_recovery_lag: "group.streams.acceptable.recovery.lag", Long = 10_000, AtLeast(0), ReadOnly, Now;
    /// Warm-up tasks that a streams group may have at a time.
    group_streams_num_warmup_replicas: "group.streams.num.warmup.replicas", Int = 2, AtLeast(0), ReadOnly, Accepted("the assignor gives no warm-up tasks");
    /// Largest number of warm-up tasks that a streams group may be given.
    group_streams_max_warmup_replicas: "group.streams.max.warmup.replicas", Int = 20, AtLeast(0), ReadOnly, Accepted("the assignor gives no warm-up tasks");
    /// Whether the assignments of a streams group are computed on another thread.
    group_streams_assignor_offload_enable: "group.streams.assignor.offload.enable", Boolean = true, Any, ClusterWide, Accepted("the coordinator computes them");
    /// The Java class that stores descriptions of topologies.
    group_streams_topology_description_plugin_class: "group.streams.topology.description.plugin.class", Class = null, Any, ReadOnly,
        Accepted("the coordinator stores the descriptions itself");
    /// Threads that compute assignments beside the group coordinator.
    group_coordinator_background_threads: "group.coordinator.background.threads", Int = 2, AtLeast(1), ReadOnly, Accepted("groups are one replicated state machine");
    /// Largest write buffer that Kafka's group coordinator keeps for reuse.
    group_coordinator_cached_buffer_max_bytes: "group.coordinator.cached.buffer.max.bytes", Int = 1_048_588, AtLeast(524_288), ClusterWide, Accepted("groups are one replicated state machine");
    /// Largest write buffer that the share coordinator keeps for reuse.
    share_coordinator_cached_buffer_max_bytes: "share.coordinator.cached.buffer.max.bytes", Int = 1_048_588, AtLeast(524_288), ClusterWide,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// How long the share coordinator gathers writes; -1 decides by itself.
    share_coordinator_append_linger_ms: "share.coordinator.append.linger.ms", Int = "-1", AtLeast(-1), ReadOnly,
        Accepted("writes that arrive during a flush share the next one");
    /// Read size when Kafka loads the state of share groups.
    share_coordinator_load_buffer_size: "share.coordinator.load.buffer.size", Int = 5_242_880, AtLeast(1), ReadOnly, Accepted("a coordinator's state is always loaded");
    /// Codec of `__share_group_state`, as a number.
    share_coordinator_state_topic_compression_codec: "share.coordinator.state.topic.compression.codec", Int = 0, Any, ReadOnly,
        Accepted("the state of share groups lies in the Raft group `share`");
    /// How often Kafka clears its list of waiting share fetches.
    share_fetch_purgatory_purge_interval_requests: "share.fetch.purgatory.purge.interval.requests", Int = 1000, Any, ReadOnly, Accepted("waiting requests leave their lists at once");
    /// The name of a share group's dead letter queue must begin with this.
    dead_letter_queue_prefix: "errors.deadletterqueue.topic.name.prefix", Text = "dlq.", Any, ClusterWide, Now, Shared;
    /// Whether a dead letter queue that does not exist is created for its first record.
    dead_letter_queue_auto_create: "errors.deadletterqueue.auto.create.topics.enable", Boolean = false, Any, ClusterWide, Now, Shared;
}

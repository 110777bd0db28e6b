//! Quotas, budgets and metrics.

use crate::setting::{settings, words::*};

settings! { BrokerConfig part 8 CLIENTS:
    /// Samples of clients' rates. What a client may use at once is the allowance of all samples but the last.
    quota_window_num: "quota.window.num", Int = 11, AtLeast(1), ReadOnly, Now;
    /// Length of a sample of clients' rates.
    quota_window_size_seconds: "quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly, Now;
    /// Samples of changes of metadata. What a client may change at once is the allowance of all samples.
    controller_quota_window_num: "controller.quota.window.num", Int = 11, AtLeast(1), ReadOnly, Now;
    /// Length of a sample of changes of metadata.
    controller_quota_window_size_seconds: "controller.quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly, Now;
    /// Samples kept to measure replication.
    replication_quota_window_num: "replication.quota.window.num", Int = 11, AtLeast(1), ReadOnly, Later;
    /// Length of a sample of replication.
    replication_quota_window_size_seconds: "replication.quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly, Later;
    /// Samples kept to measure moves between data directories.
    alter_log_dirs_replication_quota_window_num: "alter.log.dirs.replication.quota.window.num", Int = 11, AtLeast(1), ReadOnly, Later;
    /// Length of a sample of moves between data directories.
    alter_log_dirs_replication_quota_window_size_seconds: "alter.log.dirs.replication.quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly, Later;
    /// Class that decides quotas.
    client_quota_callback_class: "client.quota.callback.class", Class = null, Any, ReadOnly,
        Accepted("no Java classes are loaded");
    /// New producer ids that a user may get from one broker in an hour, as `USER:NUMBER,...`. In these lists `*` is every
    /// other user, a client without a login goes by its address, and the number `none` exempts.
    budget_producer_ids: "milena.budget.producer.ids.per.hour", List = "", Any, ClusterWide, Now;
    /// New groups that a user may create in an hour, as `USER:NUMBER,...`.
    budget_groups: "milena.budget.groups.per.hour", List = "", Any, ClusterWide, Now;
    /// Connections that a user may have to one broker, as `USER:NUMBER,...`.
    budget_connections: "milena.budget.connections", List = "", Any, ClusterWide, Now;
    /// Bytes that the topics of a prefix may have together on one broker before their producers are refused, as
    /// `PREFIX:SIZE,...`, such as `shop-:50GiB`. In these lists the longest prefix of a topic decides, and `*` is the empty one:
    /// all other topics share it.
    budget_bytes: "milena.budget.bytes", List = "", Any, ClusterWide, Now;
    /// Partitions that the topics of a prefix may have together, as `PREFIX:NUMBER,...`.
    budget_partitions: "milena.budget.partitions", List = "", Any, ClusterWide, Now, Compared;
    /// A regular expression that the whole name of a new topic must match.
    budget_topic_names: "milena.budget.topic.names", Text = "", Any, ClusterWide, Now, Compared;
    /// Most partitions of one topic, as `PREFIX:NUMBER,...`.
    budget_topic_partitions: "milena.budget.topic.max.partitions", List = "", Any, ClusterWide, Now, Compared;
    /// Fewest replicas of a new topic, as `PREFIX:NUMBER,...`.
    budget_min_replicas: "milena.budget.topic.min.replicas", List = "", Any, ClusterWide, Now, Compared;
    /// Most replicas of a new topic, as `PREFIX:NUMBER,...`.
    budget_max_replicas: "milena.budget.topic.max.replicas", List = "", Any, ClusterWide, Now, Compared;
    /// Lowest `min.insync.replicas` that a topic may get, as `PREFIX:NUMBER,...`.
    budget_min_insync_replicas: "milena.budget.topic.min.insync.replicas", List = "", Any, ClusterWide, Now, Compared;
    /// Longest `retention.ms` that a topic may get, as `PREFIX:TIME,...`. Topics that are only compacted are exempt,
    /// and so are the repartition topics of Kafka Streams.
    budget_retention: "milena.budget.topic.max.retention.ms", List = "", Any, ClusterWide, Now, Compared;
    /// The budgets that log an excess and refuse nothing, such as `bytes,connections`; `*` for all.
    budget_log_only: "milena.budget.log.only", List = "", Any, ClusterWide, Now;
    /// Classes that report metrics.
    metric_reporters: "metric.reporters", List = "org.apache.kafka.common.metrics.JmxReporter", Any, ClusterWide,
        Accepted("metrics are served at milena.http.listener");
    /// Samples kept of every metric.
    metrics_num_samples: "metrics.num.samples", Int = 2, AtLeast(1), ReadOnly,
        Accepted("metrics are served at milena.http.listener");
    /// Length of a sample of a metric.
    metrics_sample_window_ms: "metrics.sample.window.ms", Long = 30_000, AtLeast(1), ReadOnly,
        Accepted("metrics are served at milena.http.listener");
    /// How detailed metrics are.
    metrics_recording_level: "metrics.recording.level", Text = "INFO", OneOf(&["INFO", "DEBUG", "TRACE"]), ReadOnly,
        Accepted("metrics are served at milena.http.listener");
    /// Largest push of metrics accepted from a client.
    telemetry_max_bytes: "telemetry.max.bytes", Int = 1_048_576, AtLeast(1), ReadOnly, Later;
    /// Classes of the older kind that report metrics.
    kafka_metrics_reporters: "kafka.metrics.reporters", List = "", Any, ReadOnly,
        Accepted("metrics are served at milena.http.listener");
    /// How often metrics reporters of the older kind are called.
    kafka_metrics_polling_interval_secs: "kafka.metrics.polling.interval.secs", Int = 10, AtLeast(1), ReadOnly,
        Accepted("metrics are served at milena.http.listener");
}

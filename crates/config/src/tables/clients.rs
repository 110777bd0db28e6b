//! Quotas and metrics.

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

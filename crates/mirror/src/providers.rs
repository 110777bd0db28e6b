//! Topics that a provider writes for itself. Its customers cannot stop that, so a promotion would never end.

use milena_metadata::mirror::NameFilter;

/// Not `_confluent-ksql-*` or `_schemas`: they hold the customer's data.
const PATTERNS: [&str; 15] = [
    "__amazon_msk_canary*",
    "__confluent.support.metrics",
    "_confluent-command",
    "_confluent-controlcenter*",
    "_confluent-link-metadata",
    "_confluent-metrics",
    "_confluent-monitoring",
    "_confluent-telemetry-metrics",
    "_confluent_balancer_*",
    "__redpanda.*",
    "_redpanda.*",
    "_redpanda_e2e_probe",
    "__strimzi_canary",
    "strimzi.cruisecontrol.*",
    "__*CruiseControl*",
];

/// The patterns that a new mirror excludes: all but those that `included` names.
pub fn provider_topics(included: &[String]) -> impl Iterator<Item = String> {
    let names =
        |it: &str, pattern| it != "*" && (NameFilter::fits(pattern, it) || NameFilter::fits(it, pattern));
    PATTERNS
        .into_iter()
        .filter(move |pattern| !included.iter().any(|it| names(it, pattern)))
        .map(str::to_owned)
}

/// Whether a topic is of this kind.
pub fn is_provider_topic(name: &str) -> bool {
    PATTERNS.iter().any(|pattern| NameFilter::fits(pattern, name))
}

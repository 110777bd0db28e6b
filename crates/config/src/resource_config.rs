//! Typed views of groups and of clients' metrics subscriptions.

use std::sync::Arc;

use crate::tables::resources::{client_metrics::CLIENT_METRICS, group::GROUP};
use crate::topic_config::resolve;
use crate::{BrokerConfig, Invalid, Overrides, Setting, Value};

const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";

/// Settings in force for one group.
#[derive(Debug, Clone)]
pub struct GroupConfig {
    values: Arc<[Value]>,
}

impl GroupConfig {
    /// The group's overrides on top of the broker's settings. A stored override that no longer parses is passed over, and
    /// one outside the broker's bounds counts as the nearest bound.
    pub fn resolve(overrides: &Overrides, broker: &BrokerConfig) -> Self {
        let mut overrides = overrides.clone();
        for (name, min, max) in bounds(broker) {
            if let Some(value) = number(&overrides, name) {
                overrides.insert(name.to_owned(), value.min(max).max(min).to_string());
            }
        }
        Self { values: resolve(GROUP, &overrides, broker) }
    }

    /// Whether the group or the broker sets the heartbeat interval of the consumer protocol.
    pub fn sets_heartbeat_interval(overrides: &Overrides, broker: &BrokerConfig) -> bool {
        overrides.contains_key(HEARTBEAT_INTERVAL) || broker.is_set("group.consumer.heartbeat.interval.ms")
    }

    /// Checks the overrides that change against the broker's bounds. The others may be older than the bounds.
    pub fn validate_change(now: &Overrides, next: &Overrides, broker: &BrokerConfig) -> Result<(), Invalid> {
        let changes = |name: &str| now.get(name) != next.get(name);
        for (name, min, max) in bounds(broker) {
            if let Some(value) = number(next, name).filter(|it| changes(name) && !(min..=max).contains(it)) {
                let (relation, bound) = if value < min { ("greater", ".min.") } else { ("less", ".max.") };
                let bound = name.replacen('.', bound, 1);
                return Err(Invalid::Conflict(format!(
                    "{name} must be {relation} than or equal to group.{bound}"
                )));
            }
        }
        let config = Self::resolve(next, broker);
        if (changes(SESSION_TIMEOUT) || changes(HEARTBEAT_INTERVAL))
            && config.consumer_session_timeout_ms() <= config.consumer_heartbeat_interval_ms()
        {
            return Err(Invalid::Conflict(format!(
                "{SESSION_TIMEOUT} must be greater than {HEARTBEAT_INTERVAL}"
            )));
        }
        Ok(())
    }

    /// Checks a group's overrides as a whole, as they would be stored.
    pub fn validate(overrides: &Overrides) -> Result<(), Invalid> {
        validate_rows(GROUP, overrides, Invalid::UnknownGroupConfig)
    }

    pub(crate) fn value(&self, _part: usize, index: usize) -> &Value {
        &self.values[index]
    }
}

/// The group settings that the broker limits, each with its lowest and highest value.
fn bounds(broker: &BrokerConfig) -> [(&'static str, i32, i32); 3] {
    [
        (
            HEARTBEAT_INTERVAL,
            broker.group_consumer_min_heartbeat_interval_ms(),
            broker.group_consumer_max_heartbeat_interval_ms(),
        ),
        (
            SESSION_TIMEOUT,
            broker.group_consumer_min_session_timeout_ms(),
            broker.group_consumer_max_session_timeout_ms(),
        ),
        (
            "consumer.assignment.interval.ms",
            broker.group_consumer_min_assignment_interval_ms(),
            broker.group_consumer_max_assignment_interval_ms(),
        ),
    ]
}

fn number(overrides: &Overrides, name: &str) -> Option<i32> {
    overrides.get(name)?.trim().parse().ok()
}

/// Settings in force for one client-metrics subscription.
#[derive(Debug, Clone)]
pub struct ClientMetricsConfig {
    values: Arc<[Value]>,
}

impl ClientMetricsConfig {
    /// The subscription's settings over their defaults. A stored override that no longer parses is passed over.
    pub fn resolve(overrides: &Overrides, broker: &BrokerConfig) -> Self {
        Self { values: resolve(CLIENT_METRICS, overrides, broker) }
    }

    /// Checks a subscription's overrides as a whole, as they would be stored.
    pub fn validate(overrides: &Overrides) -> Result<(), Invalid> {
        validate_rows(CLIENT_METRICS, overrides, Invalid::UnknownClientMetricsConfig)
    }

    pub(crate) fn value(&self, _part: usize, index: usize) -> &Value {
        &self.values[index]
    }
}

/// Every name known and every value acceptable; names first, as Kafka answers.
pub(crate) fn validate_rows(
    rows: &[Setting],
    overrides: &Overrides,
    unknown: fn(String) -> Invalid,
) -> Result<(), Invalid> {
    for (name, text) in overrides {
        let row = rows.iter().find(|row| row.name == name).ok_or_else(|| unknown(name.clone()))?;
        row.parse(text)?;
    }
    Ok(())
}

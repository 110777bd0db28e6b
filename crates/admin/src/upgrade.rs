//! Upgrades: what each node can read, the level that the cluster writes at, and how it is raised.

use milena_client::{Client, Error, Target};
use milena_levels::FEATURE;
use milena_wire::describe_cluster::{DescribeClusterRequest, Upgrade};
use milena_wire::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::{CHANGE_TIMEOUT_MS, check, cluster};

/// Kafka's code for a level that may only rise (KIP-778).
const UPGRADE: i8 = 1;

/// The upgrade status from a broker that knows levels, and that broker's id; `None` if all brokers run the first
/// release.
///
/// Brokers of that release ignore the query, so each broker is asked until one reports the status.
pub async fn status(client: &Client) -> Result<Option<(i32, Upgrade)>, Error> {
    let mut failed = None;
    for broker in cluster::members(client).await?.brokers.iter().filter(|broker| !broker.fenced) {
        let request = DescribeClusterRequest { include_upgrade: true, ..Default::default() };
        match client.send_once(Target::Broker(broker.id), request, i16::MAX).await {
            Ok(answer) if answer.upgrade.level > 0 => return Ok(Some((broker.id, answer.upgrade))),
            Ok(_) => {}
            Err(error) => failed = Some(error),
        }
    }
    failed.map_or(Ok(None), Err)
}

/// Raises the level that the cluster writes at. `broker` is one that knows levels.
pub async fn finalize(client: &Client, broker: i32, level: i16) -> Result<(), Error> {
    let request = UpdateFeaturesRequest {
        timeout_ms: CHANGE_TIMEOUT_MS,
        feature_updates: vec![FeatureUpdateKey {
            feature: FEATURE.into(),
            max_version_level: level,
            upgrade_type: UPGRADE,
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer = client.send_once(Target::Broker(broker), request, i16::MAX).await?;
    check(|| format!("raise the level to {level}"), answer.error_code, answer.error_message.as_deref())
}

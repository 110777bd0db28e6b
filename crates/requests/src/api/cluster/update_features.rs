//! UpdateFeatures (57), versions 0 to 2 (KIP-584): changes the finalized levels of features, all or none. Version 1
//! adds the direction of the change and validation without a change (KIP-778), 2 has no result per feature.

use std::sync::Arc;

use milena_cluster::{Cluster, releases};
use milena_levels::FEATURE;
use milena_metadata::decide::features::{self, FeatureUpdate, UpgradeType};
use milena_wire::ErrorCode;
use milena_wire::update_features::{
    FeatureUpdateKey, UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use tracing::info;

use crate::api::context::Context;

pub(crate) async fn answer(
    context: Context<Arc<Cluster>>,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let cluster = &context.parts;
    let names_direction = context.version >= 1;
    let wanted = |update: &FeatureUpdateKey| FeatureUpdate {
        name: update.feature.to_string(),
        level: update.max_version_level,
        upgrade: match (names_direction, update.allow_downgrade) {
            (true, _) => UpgradeType::from_code(update.upgrade_type),
            (false, true) => UpgradeType::SafeDowngrade,
            (false, false) => UpgradeType::Upgrade,
        },
    };
    let updates: Vec<FeatureUpdate> = request.feature_updates.iter().map(wanted).collect();
    let (node, validate_only) = (cluster.broker_id, request.validate_only);
    let members = match updates.iter().any(|update| update.name == FEATURE) {
        true => releases::ask(&cluster.members, &cluster.committed.image()).await,
        false => Vec::new(),
    };
    let changed = cluster
        .change(request.timeout_ms, |image| features::update(image, node, &updates, &members, validate_only))
        .await;
    match changed {
        Ok(()) => {
            for update in updates.iter().filter(|_| !validate_only) {
                info!(feature = update.name, level = update.level, "feature level finalized");
            }
            let result = |update: FeatureUpdateKey| UpdatableFeatureResult {
                feature: update.feature,
                error_code: ErrorCode::None.code(),
                // Apache Kafka returns the name of its error code here.
                error_message: Some("NONE".into()),
            };
            UpdateFeaturesResponse {
                error_message: None,
                results: request.feature_updates.into_iter().map(result).collect(),
                ..Default::default()
            }
        }
        Err(error) => UpdateFeaturesResponse {
            error_code: error.code.code(),
            error_message: Some(
                format!(
                    "The update failed for all features since the following feature had an error: {}",
                    error.message
                )
                .into(),
            ),
            ..Default::default()
        },
    }
}

//! ApiVersions (18), versions 0 to 5: returns the supported versions of all APIs, and the features of the cluster.
//!
//! Version 3 adds the client's software name (KIP-511) and features, 4 features whose lowest level is zero, 5 the
//! cluster and node that the client expects (KIP-1242).

use std::sync::Arc;

use milena_cluster::Cluster;
use milena_metadata::decide::features::{KRAFT, SUPPORTED};
use milena_wire::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use milena_wire::{ApiKey, ErrorCode, frame};

use crate::api::context::Context;
use crate::api::response::{Outcome, Started};

/// Response to an unsupported version of ApiVersions: in the format of version 0, with only the range of this API.
/// Every client can continue from it.
pub(crate) fn unsupported(correlation_id: i32) -> Started {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![range(ApiKey::ApiVersions)],
        ..Default::default()
    };
    Started::Done(match frame::encode_response(&response, 0, correlation_id) {
        Ok(answer) => Outcome::Answer(answer),
        Err(_) => Outcome::Close("response cannot be encoded"),
    })
}

pub(crate) fn answer(context: Context<Arc<Cluster>>, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let cluster = &context.parts;
    let tells_software = context.version >= 3;
    if tells_software
        && !(is_software_name(&request.client_software_name)
            && is_software_name(&request.client_software_version))
    {
        return ApiVersionsResponse { error_code: ErrorCode::InvalidRequest.code(), ..Default::default() };
    }
    let image = cluster.view.image();
    let refusal = match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => None,
        (None, _) | (_, -1) => Some(ErrorCode::InvalidRequest),
        expected => {
            (expected != (image.cluster_id(), cluster.broker_id.0)).then_some(ErrorCode::RebootstrapRequired)
        }
    };
    if let Some(code) = refusal {
        return ApiVersionsResponse { error_code: code.code(), ..Default::default() };
    }
    // Clients know Kafka's features; the level is shown by `milena cluster upgrade status`.
    let features = image.features().filter(|(name, _)| *name != milena_levels::FEATURE);
    let features = features.chain([(KRAFT.name, KRAFT.initial)]).map(|(name, level)| FinalizedFeatureKey {
        name: name.into(),
        max_version_level: level,
        min_version_level: level,
    });
    // Before version 4 a client treats a range that begins at zero as an error (KAFKA-17011).
    let knows_zero = context.version >= 4;
    let supported = SUPPORTED.iter().chain([&KRAFT]).filter(|feature| knows_zero || feature.min > 0);
    ApiVersionsResponse {
        api_keys: ApiKey::ALL.iter().copied().map(range).collect(),
        supported_features: supported
            .map(|feature| SupportedFeatureKey {
                name: feature.name.into(),
                min_version: feature.min,
                max_version: feature.max,
            })
            .collect(),
        finalized_features_epoch: image.index() as i64,
        finalized_features: features.collect(),
        ..Default::default()
    }
}

fn range(key: ApiKey) -> ApiVersion {
    let versions = key.advertised();
    ApiVersion { api_key: key.code(), min_version: *versions.start(), max_version: *versions.end() }
}

/// Letters and digits, with dots and hyphens in between.
fn is_software_name(name: &str) -> bool {
    let ends = [name.bytes().next(), name.bytes().last()];
    ends.iter().all(|end| end.is_some_and(|byte| byte.is_ascii_alphanumeric()))
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn software_names() {
        for (name, valid) in [
            ("apache-kafka-java", true),
            ("4.3.1", true),
            ("a", true),
            ("", false),
            ("-a", false),
            ("a.", false),
            ("a b", false),
            ("librdkafka_2", false),
        ] {
            assert_eq!(is_software_name(name), valid, "{name:?}");
        }
    }
}

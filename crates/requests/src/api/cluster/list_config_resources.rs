//! ListConfigResources (74), versions 0 and 1 (KIP-1142): lists the resources that have settings. Version 0 lists only
//! client-metrics subscriptions.

use std::sync::Arc;

use milena_metadata::Resource;
use milena_server_common::view::View;
use milena_wire::ErrorCode;
use milena_wire::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use crate::api::context::Context;

/// Resource types that can be listed: topics, brokers, broker loggers, client metrics, groups.
const LISTABLE: [i8; 5] = [2, 4, 8, 16, 32];

/// Lists the resources of the requested types; without types, all.
pub(crate) fn answer(
    context: Context<Arc<View>>,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let view = &context.parts;
    let types: &[i8] = match request.resource_types.as_slice() {
        _ if context.version == 0 => &[16],
        [] => &LISTABLE,
        named => named,
    };
    if types.iter().any(|code| !LISTABLE.contains(code)) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    let image = view.image();
    let mut found: Vec<(i8, String)> = Vec::new();
    for &code in types {
        match code {
            2 => found.extend(image.topics().map(|topic| (code, topic.name.to_string()))),
            4 | 8 => found.extend(image.live_brokers().map(|broker| (code, broker.id.0.to_string()))),
            _ => found.extend(
                image
                    .resources()
                    .filter(|resource| resource.code() == code)
                    .map(|resource: &Resource| (code, resource.name().to_owned())),
            ),
        }
    }
    let resources = found
        .into_iter()
        .map(|(resource_type, name)| ConfigResource { resource_name: name.into(), resource_type });
    ListConfigResourcesResponse { config_resources: resources.collect(), ..Default::default() }
}

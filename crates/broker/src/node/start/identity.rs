//! Restores a deleted `meta.properties` from the metadata log.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_log::MetaProperties;
use milena_metadata::{BrokerId, Image};
use milena_quorum::OpenError;
use milena_replica_manager::data_dir::DataDir;
use tokio::runtime::Handle;
use tracing::warn;

use super::StartError;
use crate::node::quorum;

/// Restores `meta.properties` in the directory with the metadata log, if it is missing.
pub(crate) async fn restore_meta(
    data_dir: &DataDir,
    config: &BrokerConfig,
    control: &Handle,
) -> Result<(), StartError> {
    let failed = |source| StartError::data_dir(data_dir.root())(source);
    if data_dir.meta().map_err(failed)?.is_some() || !data_dir.has_raft_log() {
        return Ok(());
    }
    let image = stored_image(data_dir, config, control).await?;
    let Some(cluster) = image.cluster_id() else {
        return match data_dir.partition_count() {
            // The node was not registered yet.
            0 => Ok(()),
            _ => Err(StartError::UnknownPartitions(data_dir.root().to_path_buf())),
        };
    };
    let Some(meta) = meta_of(&image, cluster, config.node_id()) else {
        let brokers = image.brokers().map(|broker| broker.id);
        let nodes = brokers.chain(image.controllers().map(|controller| controller.id));
        let nodes: Vec<String> = nodes.map(|id| format!("node {}", id.0)).collect();
        return Err(StartError::OtherOwner {
            dir: data_dir.root().to_path_buf(),
            owners: nodes.join(" or "),
            cluster: cluster.to_owned(),
            configured: config.node_id(),
        });
    };
    data_dir.restore_meta(&meta).map_err(failed)?;
    let MetaProperties { cluster_id, node_id, .. } = &meta;
    warn!(dir = %data_dir.root().display(), cluster_id, node_id, "meta.properties was missing; it is written again by what the metadata log says");
    Ok(())
}

/// The identity of a registered node: a broker's first directory is the one with the metadata log.
fn meta_of(image: &Image, cluster: &str, node_id: i32) -> Option<MetaProperties> {
    let directory = image.directory_of(BrokerId(node_id))?;
    Some(MetaProperties {
        cluster_id: cluster.to_owned(),
        node_id,
        directory_id: directory.to_string(),
        level: image.level(),
    })
}

async fn stored_image(
    data_dir: &DataDir,
    config: &BrokerConfig,
    control: &Handle,
) -> Result<Arc<Image>, OpenError> {
    let reading = quorum::stored_metadata(data_dir, config.node_id());
    control.spawn(reading).await.expect("reading the metadata log does not panic")
}

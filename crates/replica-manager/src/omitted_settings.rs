//! Lets the records go that [omitted settings](omitted) keep: when their time is over, or one of their disks runs low.
//! Every broker does so, since only it knows its disks.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use milena_cluster::Cluster;
use milena_disk::SpaceLevel;
use milena_metadata::Image;
use milena_metadata::decide::omitted::{self, Omitted};
use milena_server_common::clock;
use tracing::warn;

use crate::partitions::Partitions;

const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the future is dropped. It sleeps while no setting is omitted.
pub async fn run(cluster: Arc<Cluster>, partitions: Arc<Partitions>) {
    let is_over = |it: &Omitted| it.until_ms <= clock::unix_ms_for_ages();
    let is_due = |it: &Omitted| {
        is_over(it) || partitions.of_topic(it.topic).iter().any(|it| it.disk_space() >= SpaceLevel::Low)
    };
    let release = |image: &Image| Ok::<_, Infallible>(omitted::release(image, is_due));
    let all = || omitted::all(&cluster.view.image());
    while cluster.view.indexes().wait_for(|_| !all().is_empty()).await.is_ok() {
        // After a failure the next round does it.
        if all().iter().any(is_due)
            && let Ok(changed) = cluster.controller.change(release).await
        {
            for it in changed.answer {
                let Some(topic) = cluster.view.topic_by_id(it.topic).map(|it| it.name) else { continue };
                let cause = if is_over(&it) { "milena.undo.ms is over" } else { "a disk needs the space" };
                let setting = format!("{}={}", it.name, it.value);
                warn!(event = "setting", topic, setting, cause, "an omitted setting keeps records no longer");
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

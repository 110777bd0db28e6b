//! Measures this broker's links and disks for `milena doctor`.

use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::liveness::{Liveness, broker};
use milena_host::Instant;
use milena_host::NodeLocal;
use milena_log::fs::{self, Open};
use milena_peer::Peers;
use milena_quorum::NodeId;
use milena_reports::probes::{BULK_BYTES, Link, ProbeReport};
use milena_requests::api::services::Services;
use milena_server_common::task;
use tokio::sync::Mutex;
use tokio::time::timeout;

/// Most nodes to which one broker measures its link.
const MOST_LINKS: usize = 8;
/// More than the longest packet.
const LONG_BYTES: usize = 10_000;
/// Longest wait for each step.
const STEP: Duration = Duration::from_secs(2);
const BULK_STEP: Duration = Duration::from_secs(5);
/// A sync is repeated if it has taken longer.
const QUICK_SYNC: Duration = Duration::from_millis(100);

pub(crate) async fn report(services: &Services) -> ProbeReport {
    let (links, syncs_ms) = tokio::join!(links(services), syncs(services));
    ProbeReport { links, syncs_ms }
}

async fn links(services: &Services) -> Vec<Link> {
    let cluster = &services.cluster;
    let Some((peers, liveness)) = cluster.members.peers.as_ref().zip(cluster.liveness.as_ref()) else {
        return Vec::new();
    };
    let (image, voters) = (cluster.view.image(), cluster.cluster_raft.status().voters);
    let partitions =
        image.topics().flat_map(|it| &it.partitions).filter(|it| it.leader == Some(cluster.broker_id));
    let behind = BTreeSet::from_iter(
        partitions.flat_map(|it| it.replicas.iter().filter(|id| !it.isr.contains(id))).copied(),
    );
    let mut nodes = Vec::from_iter(cluster.members.addresses.all());
    nodes.retain(|(id, _)| broker(*id) != cluster.broker_id);
    nodes.sort_by_key(|(id, _)| {
        (liveness.lives(broker(*id)), !behind.contains(&broker(*id)), !voters.contains(id))
    });
    join_all(nodes.into_iter().take(MOST_LINKS).map(|(id, address)| link(peers, liveness, id, address))).await
}

async fn link(peers: &Peers, liveness: &Liveness, to: NodeId, address: String) -> Link {
    let (mut link, began) = (Link::default(), Instant::now());
    let _ = timeout(STEP, milena_transport::look_up(&address)).await;
    (link.to, link.address, link.look_up_ms) = (broker(to).0, address, ms(began.elapsed()));
    let usual = liveness.beats().round_trip(to);
    // The first call opens the connection.
    let [_, short, long, bulk] =
        peers.echo(to, [(0, STEP), (0, STEP), (LONG_BYTES, STEP), (BULK_BYTES, BULK_STEP)]).await;
    // The delay of a queue varies, and that of a route does not.
    let is_steady = short.is_some_and(|it| it.abs_diff(usual) <= usual / 20);
    let distance = if is_steady { Some(usual) } else { liveness.beats().least_round_trip(to) };
    (link.round_trip_ms, link.distance_ms) = (short.map(ms), distance.map(ms));
    link.bulk_ms = long.map(|_| ms(bulk.unwrap_or(BULK_STEP)));
    link.loses_long_packets =
        short.is_some() && long.is_none() && peers.echo(to, [(0, STEP)]).await[0].is_some();
    link
}

async fn syncs(services: &Services) -> Vec<(String, u64)> {
    // A disk that hangs holds one thread, however often the doctor asks.
    static TURN: NodeLocal<Mutex<()>> = NodeLocal::new(Mutex::default);
    let Ok(turn) = timeout(STEP, TURN.lock()).await.map(Arc::new) else { return Vec::new() };
    let measure = |root: &Path| {
        let (root, turn) = (root.to_owned(), Arc::clone(&turn));
        async move {
            let name = root.display().to_string();
            let took = timeout(STEP * 3, task::blocking(move || (shortest_sync(&root), turn).0)).await;
            Some((name, ms(took.unwrap_or(Some(Ok(STEP)))?.ok()?)))
        }
    };
    let dirs = services.data_dirs.all().iter().filter(|it| !it.has_failed());
    join_all(dirs.map(|it| measure(it.root()))).await.into_iter().flatten().collect()
}

fn shortest_sync(root: &Path) -> io::Result<Duration> {
    let (fs, path) = (fs::of_host(), root.join("milena.probe"));
    let file = fs.open(&path, Open::Truncate)?;
    let sync = || {
        let began = Instant::now();
        file.write_at(&[IoSlice::new(b"\n")], file.len()?).and_then(|_| file.sync()).map(|()| began.elapsed())
    };
    let shortest = sync().and_then(|first| Ok(if first < QUICK_SYNC { first } else { first.min(sync()?) }));
    fs.remove_file(&path).and(shortest)
}

fn ms(time: Duration) -> u64 {
    time.as_millis() as u64
}

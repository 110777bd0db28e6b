//! Collects the work that waits on this broker. It takes no lock of a log.

use std::time::Duration;

use milena_cluster::liveness::broker;
use milena_reports::progress::ProgressReport;
use milena_requests::api::services::Services;

/// How long a node of another history is reported after its latest call. A voter is reported until it is back.
const MET_FOR: Duration = Duration::from_secs(10);

pub(crate) fn report(services: &Services) -> ProgressReport {
    let (mut report, cluster) = (ProgressReport::default(), &services.cluster);
    let groups = cluster.liveness.iter().flat_map(|it| it.waiting_groups());
    report.groups_ms = groups.map(|(group, waited)| (group.name(), waited.as_millis() as u64)).collect();
    let image = cluster.view.image();
    for replica in services.partitions.visible() {
        let waited_ms = replica.uncommitted_ms();
        let partition = waited_ms.and_then(|_| image.partition(replica.topic_id, replica.index));
        let takes_writes = partition.is_some_and(|it| it.isr.len() >= it.effective_min_isr());
        let name = |ms| (format!("{}-{}", replica.topic, replica.index), ms);
        report.partitions_ms.extend(waited_ms.filter(|_| takes_writes).map(name));
    }
    report.late_transactions = services.partitions.with_late_transactions(&cluster.settings());
    let voters = cluster.cluster_raft.status().voters;
    let met = cluster.members.peers.iter().flat_map(|it| it.other_histories());
    let met = met.filter(|(id, at)| at.elapsed() < MET_FOR || voters.contains(id));
    report.other_histories = met.map(|(id, _)| broker(id).0).collect();
    report
}

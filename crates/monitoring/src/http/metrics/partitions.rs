//! Metrics with a series for each partition.
//!
//! A broker that leads many partitions folds them: the healthy ones of a topic are summed in one sample, and only the
//! leader reports offsets. Dashboards sum these families or look for the unhealthy partitions, so they stay correct.

use std::sync::Arc;

use milena_metadata::{BrokerId, Image, Partition, Topic};
use milena_replica_manager::replica::Replica;
use milena_requests::api::services::Services;

use crate::http::exposition::{Kind, Page};

/// Most partitions that a broker leads without folding them.
const MOST_UNFOLDED: usize = 2_000;

type NumberedPartition<'a> = (&'a Topic, i32, &'a Partition);

pub(super) fn render(page: &mut Page, services: &Services, image: &Image, reads_logs: bool) {
    let me = services.cluster.broker_id;
    let led: Vec<_> = led(image, me).collect();
    let folds = led.len() > MOST_UNFOLDED && !page.scrape.all_partitions;
    let is_healthy = |it: &Partition| !is_under_replicated(it) && it.has_preferred_leader();
    let (folded, single): (Vec<_>, Vec<_>) =
        led.iter().copied().partition(|(_, _, it)| folds && is_healthy(it));
    states(page, &single, &folded);
    let mut family = page.family("kafka_topic_partition_leader", Kind::Gauge, "Id of the leader.");
    for (topic, index, _) in &single {
        family.sample(&[("topic", &topic.name), ("partition", index)], me.0);
    }
    let help = "Healthy partitions that are summed by topic; /metrics?partitions=all shows each.";
    page.gauge("milena_metrics_folded_partitions", help, folded.len());
    topics(page, &led);
    if !reads_logs {
        return;
    }
    let leaders: Vec<_> =
        led.iter().filter_map(|(topic, index, _)| services.partitions.get(topic.id, *index)).collect();
    logs(page, &by_topic(services).concat(), &leaders, folds);
}

/// All partitions with their topics.
pub(super) fn all(image: &Image) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    image.topics().flat_map(|topic| topic.iter().map(move |(index, it)| (topic, index, &**it)))
}

/// The partitions that `broker` leads.
pub(super) fn led(image: &Image, broker: BrokerId) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    all(image).filter(move |(_, _, it)| it.leader == Some(broker))
}

pub(super) fn is_under_replicated(partition: &Partition) -> bool {
    partition.isr.len() < partition.replicas.len() - partition.adding.len()
}

pub(super) fn is_under_min_isr(partition: &Partition) -> bool {
    partition.isr.len() < partition.effective_min_isr()
}

pub(super) fn is_at_min_isr(partition: &Partition) -> bool {
    partition.isr.len() == partition.effective_min_isr()
}

/// Replicas on this broker, grouped by topic.
pub(super) fn by_topic(services: &Services) -> Vec<Vec<Arc<Replica>>> {
    let mut all = services.partitions.visible();
    all.sort_by(|one, other| (&one.topic, one.index).cmp(&(&other.topic, other.index)));
    all.chunk_by(|one, other| one.topic_id == other.topic_id).map(<[_]>::to_vec).collect()
}

fn states(page: &mut Page, single: &[NumberedPartition<'_>], folded: &[NumberedPartition<'_>]) {
    type PartitionMetric = fn(&Partition) -> usize;
    let families: [(&str, &str, PartitionMetric); 9] = [
        ("kafka_cluster_partition_underminisr", "1 if fewer are in sync than min.insync.replicas.", |it| {
            usize::from(is_under_min_isr(it))
        }),
        ("kafka_cluster_partition_atminisr", "1 if as many are in sync as min.insync.replicas.", |it| {
            usize::from(is_at_min_isr(it))
        }),
        ("kafka_cluster_partition_underreplicated", "1 if replicas are out of sync.", |it| {
            usize::from(is_under_replicated(it))
        }),
        ("kafka_cluster_partition_insyncreplicascount", "Replicas in sync.", |it| it.isr.len()),
        ("kafka_cluster_partition_replicascount", "Replicas.", |it| it.replicas.len()),
        ("kafka_topic_partition_in_sync_replica", "Replicas in sync.", |it| it.isr.len()),
        ("kafka_topic_partition_replicas", "Replicas.", |it| it.replicas.len()),
        ("kafka_topic_partition_under_replicated_partition", "1 if replicas are out of sync.", |it| {
            usize::from(is_under_replicated(it))
        }),
        ("kafka_topic_partition_leader_is_preferred", "1 if the first replica leads.", |it| {
            usize::from(it.has_preferred_leader())
        }),
    ];
    for (name, help, of) in families {
        let mut family = page.family(name, Kind::Gauge, help);
        for (topic, index, partition) in single {
            family.sample(&[("topic", &topic.name), ("partition", index)], of(partition));
        }
        for of_topic in folded.chunk_by(|one, other| one.0.id == other.0.id) {
            let sum: usize = of_topic.iter().map(|(_, _, it)| of(it)).sum();
            family.sample(&[("topic", &of_topic[0].0.name), ("partition", &"healthy")], sum);
        }
    }
}

/// The leader of the first partition reports its topic.
fn topics(page: &mut Page, led: &[NumberedPartition<'_>]) {
    let topics = || led.iter().filter(|(_, index, _)| *index == 0).map(|(topic, _, _)| topic);
    let mut family = page.family(
        "kafka_topic_partitions",
        Kind::Gauge,
        "Partitions; reported by the leader of the first.",
    );
    topics().for_each(|topic| family.sample(&[("topic", &topic.name)], topic.partitions.len()));
    if page.scrape.confluent {
        let mut family = page.family("kafka_partition_replicas", Kind::Gauge, "Replication factor.");
        topics().for_each(|topic| family.sample(&[("topic", &topic.name)], topic.replication_factor()));
    }
}

fn logs(page: &mut Page, all: &[Arc<Replica>], leaders: &[Arc<Replica>], folds: bool) {
    let mut add = |name, help, replicas: &[Arc<Replica>], of: fn(&Replica) -> i64| {
        let mut family = page.family(name, Kind::Gauge, help);
        for it in replicas {
            family.sample(&[("topic", &it.topic), ("partition", &it.index)], of(it));
        }
    };
    add("kafka_topic_partition_current_offset", "Next offset that consumers will see.", leaders, |it| {
        it.checkpointed().map_or(-1, |it| it.high_watermark.0)
    });
    add("kafka_topic_partition_oldest_offset", "First offset that is there.", leaders, |it| it.log_start().0);
    add("kafka_log_log_size", "Bytes of the log.", all, |it| it.size_bytes() as i64);
    let with_offsets = if folds { leaders } else { all };
    add("kafka_log_log_logstartoffset", "First offset of the log.", with_offsets, |it| it.log_start().0);
    add("kafka_log_log_logendoffset", "Next offset of the log.", with_offsets, |it| it.log_end().0);
    let help = "Most records that a follower on this broker lacks of its leader's high watermark.";
    let lag = all.iter().map(|it| it.follower_lag()).max().unwrap_or(0);
    page.family("kafka_server_replicafetchermanager_maxlag", Kind::Gauge, help)
        .sample(&[("clientid", &"Replica")], lag);
}

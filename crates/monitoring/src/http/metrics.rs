//! `/metrics`: metrics of this broker, under the names that existing dashboards use.
//!
//! Names that begin with `kafka_server_`, `kafka_controller_`, `kafka_cluster_`, `kafka_log_` and `kafka_network_` are
//! those that Prometheus' JMX exporter produces for Apache Kafka with Strimzi's rules; `kafka_brokers` and
//! `kafka_topic_partition_...` are those of `kafka_exporter`. Only the leader reports metrics of a partition, and only
//! the controller reports those of the cluster (other brokers report 0), so that sums over all brokers are correct.

mod connections;
mod partitions;
pub(super) mod quorum;
mod schemas;
pub(super) mod zones;

use std::time::Duration;

use milena_cluster::liveness::Liveness;
use milena_cluster::raft_leadership::is_followed;
use milena_controller::conditions;
use milena_host::Instant;
use milena_metadata::{Image, Partition};
use milena_requests::api::services::Services;
use milena_server_common::meters::Traffic;
use milena_server_common::{clock, platform};

use super::disks;
use super::exposition::{Kind, Page, Scrape};
use super::groups;
use super::peers;
use super::quotas;
use super::requests;
use super::shares;
use super::{mirrors, tiers, users};
use crate::monitor::BrokerMonitor;

use partitions::{all, by_topic, is_at_min_isr, is_under_min_isr, is_under_replicated, led};

/// A write that hangs holds the lock of its log. From this age of one on, the series that need such locks are absent.
const HANGING_WRITE: Duration = Duration::from_secs(1);

/// The page of a broker.
pub(crate) fn render(monitor: &BrokerMonitor, scrape: Scrape) -> String {
    let services = &*monitor.services;
    let image = services.cluster.view.image();
    let mut disks = services.data_dirs.all().iter().filter_map(|dir| dir.health().seen());
    let reads_logs = disks.all(|it| it.oldest_unfinished < HANGING_WRITE);
    let mut page = Page::new(scrape);
    broker(&mut page, services, &image);
    replicas(&mut page, services, &image);
    changes(&mut page, services);
    controller(
        &mut page,
        is_followed(&services.cluster.cluster_raft),
        &image,
        services.cluster.liveness.as_ref(),
    );
    traffic(&mut page, services);
    requests::render(&mut page, services);
    quotas::render(&mut page, services);
    users::render(&mut page, services);
    connections::render(&mut page, &services.meters);
    partitions::render(&mut page, services, &image, reads_logs);
    fetch_sessions(&mut page, services);
    transactions(&mut page, services);
    groups::render(&mut page, monitor);
    if reads_logs {
        shares::render(&mut page, &services.shares);
        mirrors::render(&mut page, &monitor.mirrors, &image);
        tiers::render(&mut page, &crate::tiers::report(monitor));
    }
    schemas::render(&mut page, &services.registry);
    disks::render(&mut page, services);
    cleaner(&mut page, services);
    let cluster = &services.cluster;
    quorum::render(&mut page, &cluster.cluster_raft, &cluster.controller.latency, &services.meters.rates);
    zones::raft_groups(&mut page, &cluster.members);
    zones::traffic(&mut page, services);
    peers::render(&mut page, &services.cluster.members);
    process(&mut page);
    page.into_text()
}

/// State and address of this broker.
fn broker(page: &mut Page, services: &Services, image: &Image) {
    let Some(me) = image.broker(services.cluster.broker_id) else { return };
    let help = "3: running; 6: handing over its partitions before it stops.";
    page.gauge("kafka_server_kafkaserver_brokerstate", help, if me.in_controlled_shutdown { 6 } else { 3 });
    if let Some(endpoint) = me.endpoints.first() {
        page.family("kafka_broker_info", Kind::Gauge, "Always 1; id and address are in the labels.")
            .sample(&[("id", &me.id), ("address", &format_args!("{}:{}", endpoint.host, endpoint.port))], 1);
    }
    let faults = image.listener_faults(me.id).iter().filter(|it| it.shuts_clients_out()).count();
    let help =
        "Listeners that this broker lacks and half of all have, or whose address another broker has too.";
    page.gauge("milena_listener_faults", help, faults);
    let different = milena_metadata::decide::broker_files::differences(image).len();
    page.gauge(
        "milena_different_settings",
        "Settings that must agree, and differ between brokers.",
        different,
    );
}

/// Incremental fetch sessions (Kafka's FetchSessionCache).
fn fetch_sessions(page: &mut Page, services: &Services) {
    let name = |metric: &str| format!("kafka_server_fetchsessioncache_{metric}");
    let (usage, evictions) = services.fetch_sessions.counts();
    page.gauge(&name("numincrementalfetchsessions"), "Fetch sessions of consumers.", usage.sessions);
    page.gauge(&name("numincrementalfetchpartitionscached"), "Partitions in them.", usage.partitions);
    page.counter(
        &name("incrementalfetchsessionevictions_total"),
        "Sessions that gave way to others.",
        evictions,
    );
}

/// Transactions, reported by their coordinator.
fn transactions(page: &mut Page, services: &Services) {
    let name = |metric: &str| format!("kafka_server_transaction_coordinator_metrics_{metric}");
    let coordinates = is_followed(&services.cluster.coordination_raft);
    let (ids, oldest_ms) = if coordinates { services.transactions.ids_and_oldest_ms() } else { (0, None) };
    page.gauge(&name("transactional_id_count"), "Transactional ids.", ids);
    let age_ms = oldest_ms.map_or(0, |began| (clock::unix_ms() - began).max(0));
    page.gauge(
        &name("active_transaction_total_time_max"),
        "Milliseconds since the oldest open one began.",
        age_ms,
    );
    let timeouts = services.transactions.timeouts.get();
    page.counter(&name("transaction_timeout_count"), "Transactions aborted after their time-out.", timeouts);
    let rate = services.meters.rates.of("transaction timeouts", timeouts, Instant::now());
    page.known_gauge(&name("transaction_timeout_rate"), "The same per second in the last minute.", rate);
}

/// Replicas and leaderships of this broker (Kafka's ReplicaManager).
fn replicas(page: &mut Page, services: &Services, image: &Image) {
    let me = services.cluster.broker_id;
    let mine = || all(image).filter(|(_, _, it)| it.replicas.contains(&me));
    let of_led = |matches: fn(&Partition) -> bool| led(image, me).filter(|(_, _, it)| matches(it)).count();
    let offline =
        mine().filter(|(topic, index, _)| services.partitions.get(topic.id, *index).is_none()).count();
    for (name, help, count) in [
        ("partitioncount", "Replicas that this broker should hold.", mine().count()),
        ("leadercount", "Partitions that it leads.", led(image, me).count()),
        (
            "underreplicatedpartitions",
            "Partitions led here with replicas out of sync.",
            of_led(is_under_replicated),
        ),
        (
            "underminisrpartitioncount",
            "Partitions led here that refuse acks=all: fewer in sync than min.insync.replicas.",
            of_led(is_under_min_isr),
        ),
        (
            "atminisrpartitioncount",
            "Partitions led here with as many in sync as min.insync.replicas.",
            of_led(is_at_min_isr),
        ),
        (
            "produceridcount",
            "Producers that the replicas remember, counted once for each partition. Each takes about 240 bytes.",
            services.partitions.all().iter().map(|it| it.last_producer_count()).sum(),
        ),
        (
            "reassigningpartitions",
            "Partitions led here that are being reassigned.",
            of_led(Partition::is_reassigning),
        ),
        (
            "partitionswithlatetransactionscount",
            "Partitions led here with a transaction that is open for longer than any may last.",
            services.partitions.with_late_transactions(&services.cluster.settings()).len(),
        ),
        ("offlinereplicacount", "Replicas of this broker whose log is not open.", offline),
    ] {
        page.gauge(&format!("kafka_server_replicamanager_{name}"), help, count);
    }
}

/// Changes of the partitions that this broker leads, since its start.
fn changes(page: &mut Page, services: &Services) {
    let changes = &services.partitions.changes;
    for (name, help, count) in [
        ("kafka_server_replicamanager_isrshrinks_total", "Replicas fell out of sync.", &changes.isr_shrinks),
        ("kafka_server_replicamanager_isrexpands_total", "Replicas came in sync.", &changes.isr_expands),
        ("milena_leader_elections_total", "Leaderships that this broker took over.", &changes.elections),
        (
            "kafka_controller_controllerstats_uncleanleaderelections_total",
            "Leaderships that this broker took over without all that was acknowledged.",
            &changes.unclean_elections,
        ),
    ] {
        page.counter(name, help, count.get());
    }
}

/// Cluster metrics, reported by the controller. Other brokers report 0, and so does a controller without contact to a
/// quorum: it can decide nothing, and there may be another one.
pub(super) fn controller(page: &mut Page, is_controller: bool, image: &Image, liveness: Option<&Liveness>) {
    let reported = |count: usize| if is_controller { count } else { 0 };
    let offline = all(image).filter(|(_, _, it)| it.leader.is_none()).count();
    let imbalanced =
        all(image).filter(|(_, _, it)| it.leader.is_some() && !it.has_preferred_leader()).count();
    let fenced = image.brokers().filter(|it| it.fenced).count();
    for (name, help, count) in [
        ("activecontrollercount", "1 at the controller, else 0.", 1),
        ("offlinepartitionscount", "Partitions without a leader.", offline),
        ("globaltopiccount", "Topics of the cluster.", image.topic_count()),
        ("globalpartitioncount", "Partitions of the cluster.", all(image).count()),
        ("preferredreplicaimbalancecount", "Partitions not led by their first replica.", imbalanced),
        ("activebrokercount", "Brokers that are not fenced.", image.live_brokers().count()),
        ("fencedbrokercount", "Registered brokers that are fenced.", fenced),
    ] {
        // Some of Confluent's dashboards take the average of these, which zeros would lower.
        if is_controller || !page.scrape.confluent || name == "activecontrollercount" {
            page.gauge(&format!("kafka_controller_kafkacontroller_{name}"), help, reported(count));
        }
    }
    page.gauge(
        "kafka_brokers",
        "Brokers that are not fenced, as this one sees it.",
        image.live_brokers().count(),
    );
    if is_controller {
        let help = "Always 1; the labels say what each registered broker does.";
        let mut family = page.family("milena_broker_condition", Kind::Gauge, help);
        for broker in conditions::of_all(image, &liveness.map(Liveness::all).unwrap_or_default()) {
            family.sample(&[("id", &broker.id), ("condition", &broker.metric_label())], 1);
        }
    }
}

type TrafficMetric = fn(&Traffic) -> u64;

/// Kafka's BrokerTopicMetrics, and the requests by API.
fn traffic(page: &mut Page, services: &Services) {
    let replica = by_topic(services);
    let families: [(&str, &str, TrafficMetric); 7] = [
        ("messagesin", "Records written by clients.", |it| it.messages_in.get()),
        ("bytesin", "Bytes written by clients.", |it| it.bytes_in.get()),
        ("bytesout", "Bytes read by clients.", |it| it.bytes_out.get()),
        ("totalproducerequests", "Writes to a partition.", |it| it.produce_requests.get()),
        ("failedproducerequests", "Writes to a partition that failed.", |it| {
            it.failed_produce_requests.get()
        }),
        ("totalfetchrequests", "Reads of a partition.", |it| it.fetch_requests.get()),
        ("failedfetchrequests", "Reads of a partition that failed.", |it| it.failed_fetch_requests.get()),
    ];
    for (name, help, of) in families {
        let name = format!("kafka_server_brokertopicmetrics_{name}_total");
        let mut family = page.family(&name, Kind::Counter, help);
        family.sample(&[], of(&services.partitions.traffic));
        for topic in &replica {
            let sum: u64 = topic.iter().map(|it| of(&it.traffic)).sum();
            if sum > 0 {
                family.sample(&[("topic", &topic[0].topic)], sum);
            }
        }
    }
    page.gauge(
        "kafka_server_socket_server_metrics_connection_count",
        "Connections of clients.",
        services.meters.connections(),
    );
    page.counter(
        "kafka_server_socket_server_metrics_connection_creation_total",
        "Connections of clients since the start.",
        services.meters.accepted(),
    );
    page.counter(
        "kafka_server_socket_server_metrics_successful_authentication_total",
        "Clients that a listener with TLS or logins has let in.",
        services.meters.successful_authentications.get(),
    );
    page.counter(
        "kafka_server_socket_server_metrics_failed_authentication_total",
        "Clients that a listener with TLS or logins has refused.",
        services.meters.failed_authentications.get(),
    );
    if !services.certificates.is_empty() {
        let help = "Seconds until the certificate of a listener expires; negative if it has.";
        let mut family = page.family("milena_tls_certificate_expiry_seconds", Kind::Gauge, help);
        for certificate in &services.certificates {
            family.sample(&[("listener", &certificate.listener)], certificate.seconds_left());
        }
        let help = "1 if a listener has not taken its renewed certificate.";
        let mut family = page.family("milena_tls_renewal_refused", Kind::Gauge, help);
        for certificate in &services.certificates {
            family.sample(&[("listener", &certificate.listener)], u8::from(certificate.refusal().is_some()));
        }
    }
}

fn cleaner(page: &mut Page, services: &Services) {
    let meters = &services.cleaner;
    let name = |metric: &str| format!("kafka_log_logcleaner_{metric}");
    let help = "Share of the bytes that the last cleaning kept.";
    page.gauge(&name("cleaner_recopy_percent"), help, meters.recopy_percent());
    let help = "How full the last cleaning's table of keys was.";
    page.gauge(&name("max_buffer_utilization_percent"), help, meters.buffer_utilization_percent());
    page.gauge(&name("max_clean_time_secs"), "The longest cleaning.", meters.longest_secs());
    let help = "How far a record is past its max.compaction.lag.ms.";
    page.gauge(&name("max_compaction_delay_secs"), help, meters.compaction_delay_secs());
    page.gauge(&name("deadthreadcount"), "Always 0: a partition that fails is set aside.", 0);
    let name = |metric: &str| format!("kafka_log_logcleanermanager_{metric}");
    let help = "Dirty share of the dirtiest partition.";
    page.gauge(&name("max_dirty_percent"), help, meters.dirty_percent());
    let help = "Milliseconds since the cleaner last looked at partitions.";
    page.gauge(&name("time_since_last_run_ms"), help, meters.since_last_run_ms(clock::unix_ms()));
    let set_aside: Vec<_> =
        services.partitions.visible().into_iter().filter(|replica| replica.is_uncleanable()).collect();
    let of_dirs: Vec<_> = services
        .data_dirs
        .of_partitions()
        .iter()
        .map(|dir| {
            let in_dir = set_aside.iter().filter(|replica| dir.hosts(replica));
            let bytes: u64 = in_dir.clone().map(|replica| replica.last_size_bytes()).sum();
            (dir.root().display(), [in_dir.count() as u64, bytes])
        })
        .collect();
    for (at, metric, help) in [
        (0, "uncleanable_partitions_count", "Partitions whose cleaning failed."),
        (1, "uncleanable_bytes", "Bytes of those."),
    ] {
        let mut family = page.family(&name(metric), Kind::Gauge, help);
        of_dirs.iter().for_each(|(dir, values)| family.sample(&[("logDirectory", dir)], values[at]));
    }
    for (metric, help, counter) in [
        ("milena_cleaner_runs_total", "Cleanings that came to their end.", &meters.cleanings),
        ("milena_cleaner_read_bytes_total", "Bytes that the cleaner read.", &meters.bytes_read),
        ("milena_cleaner_written_bytes_total", "Bytes that the cleaner wrote.", &meters.bytes_written),
    ] {
        page.counter(metric, help, counter.get());
    }
}

/// Process metrics, under the names of Prometheus' client libraries. Only values that are cheap to read.
pub(super) fn process(page: &mut Page) {
    if let Some(bytes) = platform::resident_bytes() {
        page.gauge("process_resident_memory_bytes", "Resident memory.", bytes);
    }
    if let Some(seconds) = platform::cpu_seconds() {
        page.counter("process_cpu_seconds_total", "CPU time used.", seconds);
    }
    if let Some(open) = platform::open_descriptors() {
        page.gauge("process_open_fds", "Open descriptors.", open.saturating_sub(1));
    }
    if let Some((read, written)) = platform::disk_bytes() {
        page.counter("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes read from disk.", read);
        page.counter("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes written to disk.", written);
    }
    page.family("milena_build_info", Kind::Gauge, "Always 1; the version is in the label.")
        .sample(&[("version", &env!("CARGO_PKG_VERSION"))], 1);
}

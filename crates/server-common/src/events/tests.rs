use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use milena_metadata::records::{BrokerChanged, ConfigSet, PartitionSet, TopicCreated};
use milena_metadata::{BrokerId, Image, Partition, Record, Resource};
use milena_reports::{EventFilter, TimelineEvent};
use milena_wire::Uuid;
use tempfile::TempDir;

use super::backlog::{Backlog, MOST, Origin};
use super::changes::describe;
use super::files::{EventFiles, FILE_BYTES};
use super::timeline::Timeline;

const TOPIC: Uuid = Uuid([7; 16]);

/// The timeline of a new process.
fn timeline(dir: &Path) -> Timeline {
    Timeline {
        backlog: Box::leak(Box::new(Mutex::new(Backlog::new()))),
        ..Timeline::new(1, dir, Arc::default())
    }
}

fn event(kind: &str, time_ms: i64) -> TimelineEvent {
    TimelineEvent {
        time_ms,
        kind: kind.to_owned(),
        message: "a \"line\"\nmore".to_owned(),
        ..Default::default()
    }
}

async fn note(timeline: &Timeline, kind: &str, time_ms: i64) {
    timeline.backlog.lock().unwrap().push(event(kind, time_ms));
    timeline.write().await;
}

async fn times(timeline: &Timeline) -> Vec<i64> {
    timeline.read(EventFilter::default()).await.events.iter().map(|it| it.time_ms).collect()
}

#[tokio::test]
async fn events_survive_a_crash_in_the_middle_of_a_line() {
    let dir = TempDir::new().unwrap();
    for (kind, time_ms) in [("isr", 1), ("login", 2), ("isr", 3)] {
        note(&timeline(dir.path()), kind, time_ms).await;
    }
    let file = fs::File::options().write(true).open(dir.path().join("events.jsonl")).unwrap();
    file.set_len(file.metadata().unwrap().len() - 9).unwrap();
    let restarted = timeline(dir.path());
    note(&restarted, "isr", 4).await;
    assert_eq!(times(&restarted).await, [1, 2, 4]);
    let newest = restarted.read(EventFilter { until_ms: 3, limit: 1, ..Default::default() }).await;
    assert_eq!(
        (newest.events, newest.truncated),
        (vec![TimelineEvent { node: 1, ..event("login", 2) }], true)
    );
}

#[tokio::test]
async fn events_that_the_disk_refuses_are_shown_and_written_later() {
    let root = TempDir::new().unwrap();
    let dir = root.path().join("missing");
    let running = timeline(&dir);
    note(&running, "disk", 1).await;
    assert_eq!(times(&running).await, [1]);
    fs::create_dir(&dir).unwrap();
    running.write().await;
    assert_eq!((times(&running).await, times(&timeline(&dir)).await), (vec![1], vec![1]));
}

#[tokio::test(start_paused = true)]
async fn write_that_never_ends_stops_neither_noting_nor_reading() {
    let dir = TempDir::new().unwrap();
    let running = timeline(dir.path());
    let _stalled = running.files.lock().await;
    for second in 0..MOST as i64 + 5 {
        note(&running, "disk", second * 1000).await;
    }
    let list = running.read(EventFilter { limit: usize::MAX, ..Default::default() }).await;
    assert_eq!((list.events.len(), list.events[0].time_ms, list.warnings.len()), (MOST, 5_000, 1));
}

#[test]
fn flood_of_clients_is_bounded_and_displaces_nothing_else() {
    let mut backlog = Backlog::new();
    (0..=60).for_each(|second| {
        backlog.push(TimelineEvent { cause: Some("ö".repeat(9_000)), ..event("login", second * 1000) })
    });
    let (kept, _) = backlog.unwritten(Origin::Clients, 1);
    assert_eq!((kept.len(), kept[11].time_ms), (12, 60_000));
    assert_eq!(kept[0].cause, Some("ö".repeat(500) + "..."));
    assert_eq!(kept[10].message, "further events of this kind are left out for up to a minute");

    let dir = TempDir::new().unwrap();
    let files = EventFiles(dir.path().to_owned());
    files.append(Origin::Cluster, &[event("election", 0)]).unwrap();
    for time_ms in 1..=5 {
        let large = TimelineEvent { message: "x".repeat(FILE_BYTES as usize / 3), ..event("login", time_ms) };
        files.append(Origin::Clients, &[large]).unwrap();
    }
    let kept: Vec<_> = files.read(&EventFilter::default()).events.iter().map(|it| it.time_ms).collect();
    assert_eq!(kept, [0, 3, 4, 5]);
}

/// Led by the first in-sync replica.
fn partition(replicas: &[i32], isr: &[i32]) -> Partition {
    let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
    Partition::new(ids(replicas), ids(isr), 1)
}

fn set(index: i32, partition: Partition) -> Record {
    PartitionSet { topic: TOPIC, index, partition }.into()
}

#[test]
fn commands_are_described_with_their_causes_and_without_secrets() {
    let created = TopicCreated { id: TOPIC, name: "t".to_owned() }.into();
    let records = [
        created,
        set(0, partition(&[1, 2], &[1, 2])),
        set(1, partition(&[1, 2], &[1, 2])),
        set(2, partition(&[1, 2], &[])),
    ];
    let before = Image::default().with(1, &records);
    let fenced = BrokerChanged { id: BrokerId(1), fenced: true, in_controlled_shutdown: false }.into();
    let setting = |name: &str| {
        ConfigSet { resource: Resource::ALL_BROKERS, name: name.to_owned(), value: Some("7".to_owned()) }
            .into()
    };
    for (records, want) in [
        (
            vec![fenced, set(0, partition(&[1, 2], &[2])), set(1, partition(&[1, 2], &[2]))],
            &[
                "broker 1 is fenced",
                "leader changed from broker 1 to broker 2 | broker 1 is fenced | 2 | t-0,t-1",
                "broker 1 left the ISR | broker 1 is fenced | 2 | t-0,t-1",
            ][..],
        ),
        (
            vec![set(0, partition(&[1, 2], &[1]))],
            &["broker 2 left the ISR | it did not keep up with the leader | 1 | t-0"],
        ),
        (
            vec![set(0, partition(&[1], &[1]))],
            &[
                "broker 2 left the ISR | the replica was reassigned | 1 | t-0",
                "replicas are now on brokers 1 | 1 | t-0",
            ],
        ),
        (
            vec![set(2, Partition { recovering: true, ..partition(&[1, 2], &[2]) })],
            &[
                "leader changed from none to broker 2 | unclean election: acknowledged records may be lost | 1 | t-2",
                "broker 2 joined the ISR | it was elected | 1 | t-2",
            ],
        ),
        (
            vec![setting("max.connections"), setting("ssl.key.password"), setting("unknown")],
            &[
                "max.connections of all brokers changed from the default to 7",
                "ssl.key.password of all brokers changed from the default to a hidden value",
                "unknown of all brokers changed from the default to a hidden value",
            ],
        ),
    ] {
        let line = |it: TimelineEvent| {
            [it.message]
                .into_iter()
                .chain(it.cause)
                .chain(it.details.into_values())
                .collect::<Vec<_>>()
                .join(" | ")
        };
        assert_eq!(describe(&before, &records).into_iter().map(line).collect::<Vec<_>>(), want);
    }
}

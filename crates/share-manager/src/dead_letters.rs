//! Writes the records that a share group has given up to its dead letter queue (KIP-1191).
//!
//! A record is first stored as given up, then written to the queue, then finished. A new leader repeats the second step, so
//! the queue may get a record twice. While the queue cannot be written the record stays in the window.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use milena_config::TopicConfig;
use milena_metadata::decide::topics::{self, NewTopic};
use milena_metadata::{Image, Resource};
use milena_replica::FetchRefusal;
use milena_reports::DeadLetterFailure;
use milena_server_common::clock;
use milena_share::{DeadLetterFormat, GivenUp, Window};
use milena_wire::ErrorCode;
use tokio::time::Instant;
use tracing::{error, info, warn};

use super::Shares;
use super::partition::SharePartition;
use super::settings::ShareSettings;

/// The pause after a failure doubles from the first to the last of these.
const PAUSES: [Duration; 2] = [Duration::from_millis(50), Duration::from_secs(5)];
/// A failure that lasts is logged again after this time.
const REMINDER: Duration = Duration::from_secs(10 * 60);
/// Most bytes read from the log for one batch.
const READ_BYTES: usize = 1 << 20;
/// The largest batch that nodes send each other.
const MAX_BATCH_BYTES: usize = milena_quorum::MAX_COMMAND;
/// Most ranges of records for one batch.
const MAX_RANGES: usize = 1_000;
const CREATE_TIMEOUT_MS: i32 = 5_000;
/// Most failures in a report.
pub(crate) const MAX_REPORTED: usize = 100;

impl Shares {
    /// Partitions led here whose dead letters cannot be written, the stopped ones first.
    pub fn dead_letter_failures(&self) -> Vec<DeadLetterFailure> {
        let failure = |it: &Arc<SharePartition>| it.dead_letter_failure.lock().unwrap().as_deref().cloned();
        let mut failures: Vec<_> = self.all().iter().filter_map(failure).collect();
        failures.sort_by_key(|it| !it.stopped);
        failures.truncate(MAX_REPORTED);
        failures
    }
}

/// Whether the caller must run [`write_all`]: records wait, and no earlier call is at work.
pub(crate) fn begins(partition: &Arc<SharePartition>) -> bool {
    partition.look(|window| window.given_up().next().is_some()) == Some(true)
        && !partition.is_writing_dead_letters.swap(true, Ordering::AcqRel)
}

/// Works until no record waits, or the partition is retired.
pub(crate) async fn write_all(shares: &Shares, partition: Arc<SharePartition>) {
    let (mut pause, mut logged) = (PAUSES[0], None::<(Failure, Instant)>);
    let waiting = || partition.look(|it| (it.given_up().take(MAX_RANGES).collect::<Vec<_>>(), it.version()));
    while let Some((given_up, version)) = waiting().filter(|(given_up, _)| !given_up.is_empty()) {
        let settings = shares.settings(&partition.id.group);
        let stored = partition.confirmation(version).stored(Instant::now() + settings.write_timeout).await;
        let written = match stored {
            Ok(()) => write(shares, &partition, &settings, &given_up).await,
            Err(_) => {
                Err("the state of the share group cannot be stored; check that most voters run".to_owned())
            }
        };
        match written {
            Ok(end) => {
                // Records between these may have been given up meanwhile.
                let written = given_up.iter().map(|it| it.offsets.start..it.offsets.end.min(end));
                partition.change(|window| written.for_each(|offsets| window.dead_lettered(offsets)));
                pause = PAUSES[0];
                if logged.take().is_some() {
                    *partition.dead_letter_failure.lock().unwrap() = None;
                    log_recovery(&partition);
                }
            }
            Err(cause) => {
                let is_full = |it: &Window| it.capacity(&settings.limits) <= 0;
                let Some(is_stopped) = partition.look(is_full) else { break };
                let failure = Failure { cause, is_stopped };
                let is_news =
                    logged.as_ref().is_none_or(|(it, at)| *it != failure || at.elapsed() >= REMINDER);
                // The first failure is often a change of leaders.
                if pause > PAUSES[0] && is_news {
                    let queue = settings.config.dead_letter_queue();
                    *partition.dead_letter_failure.lock().unwrap() =
                        Some(failure.report(&partition, queue).into());
                    failure.log(&partition, queue);
                    logged = Some((failure, Instant::now()));
                }
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(PAUSES[1]);
            }
        }
    }
    *partition.dead_letter_failure.lock().unwrap() = None;
    partition.is_writing_dead_letters.store(false, Ordering::Release);
}

/// For a partition of the dead letter queue of the group that reads it.
pub(crate) fn warn_of_loop(partition: &SharePartition) {
    let (group, topic, partition) = names(partition);
    warn!(
        event = "group",
        group,
        topic,
        partition,
        "the share group reads its own dead letter queue, so a record that it gives up comes back without end; read the \
         queue with another group, or change errors.deadletterqueue.topic.name"
    );
}

/// Why dead letters wait.
#[derive(PartialEq)]
struct Failure {
    cause: String,
    /// The window is full, so the partition delivers no new records.
    is_stopped: bool,
}

impl Failure {
    fn report(&self, partition: &SharePartition, queue: &str) -> DeadLetterFailure {
        let (group, topic, index) = names(partition);
        DeadLetterFailure {
            group,
            partition: format!("{topic}-{index}"),
            queue: format!("{queue:.250}"),
            cause: self.cause.clone(),
            stopped: self.is_stopped,
        }
    }

    fn log(&self, partition: &SharePartition, queue: &str) {
        let ((group, topic, partition), queue) = (names(partition), format!("{queue:.250}"));
        let cause = self.cause.as_str();
        match self.is_stopped {
            true => error!(
                event = "group",
                group,
                topic,
                partition,
                queue,
                cause,
                "dead letters not written; the share group has stopped in this partition until they are"
            ),
            false => warn!(
                event = "group",
                group,
                topic,
                partition,
                queue,
                cause,
                "dead letters not written; the share group keeps them, and stops in this partition when its window is full"
            ),
        }
    }
}

fn log_recovery(partition: &SharePartition) {
    let (group, topic, partition) = names(partition);
    info!(
        event = "group",
        group, topic, partition, "the share group no longer waits for its dead letter queue"
    );
}

/// Group, topic and partition, for the log.
pub(crate) fn names(partition: &SharePartition) -> (String, &str, i32) {
    (format!("{:.250}", partition.id.group), &partition.replica().topic, partition.id.partition)
}

/// Writes one batch. Returns the offset below which `given_up` are done, or why none is.
async fn write(
    shares: &Shares,
    partition: &Arc<SharePartition>,
    settings: &ShareSettings,
    given_up: &[GivenUp],
) -> Result<i64, String> {
    let name = settings.config.dead_letter_queue();
    if name.is_empty() {
        return Ok(i64::MAX);
    }
    let image = with_queue(shares, settings).await?;
    let queue = image
        .topic(name)
        .ok_or("the topic does not exist; create it with errors.deadletterqueue.group.enable=true")?;
    let config =
        TopicConfig::resolve(&image.overrides(&Resource::Topic(name.to_owned())), &shares.cluster.settings());
    if !config.is_dead_letter_queue() {
        return Err(
            "the topic does not take dead letters; set errors.deadletterqueue.group.enable=true on it".into(),
        );
    }
    let first = given_up[0].offsets.start;
    let log = partition.read(first, READ_BYTES, false).await.map_err(|refusal| {
        if matches!(refusal, FetchRefusal::OutOfRange) {
            partition.follow_log_start();
        }
        format!("the record cannot be read: {}", refusal.code().message())
    })?;
    let (of, given_up) = (Arc::clone(partition), given_up.to_vec());
    let copies_records = settings.config.dead_letter_queue_copies_records();
    let inflating = milena_host::thread::spawn_blocking(move || {
        let format = DeadLetterFormat {
            group: &of.id.group,
            topic: &of.replica().topic,
            partition: of.id.partition,
            copies_records,
            max_batch_bytes: (config.max_message_bytes().min(config.segment_bytes()) as usize)
                .min(MAX_BATCH_BYTES),
            now_ms: clock::unix_ms(),
        };
        match config.compacts() {
            true => format.batch_for_compaction(&given_up, &log.records),
            false => format.batch(&given_up, &log.records),
        }
    });
    let letters = inflating.await.map_err(|error| format!("the record cannot be read: {error}"))?;
    if letters.end <= first {
        return Err("the record is not readable yet".into());
    }
    if let Some(batch) = letters.batch {
        let index = partition.id.partition % queue.partitions.len() as i32;
        match shares.append_dead_letters(queue.id, index, batch).await {
            ErrorCode::None => shares.meters.dead_letters.add(letters.count as u64),
            code => return Err(format!("partition {index} of the queue: {}", explanation(code))),
        }
    }
    Ok(letters.end)
}

/// Why the leader of the queue has refused a batch, and what to do.
fn explanation(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::MessageTooLarge => "a dead letter exceeds its max.message.bytes; raise that",
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "it has fewer in-sync replicas than min.insync.replicas; start the brokers that are down"
        }
        ErrorCode::InvalidTimestamp => {
            "it refuses the time of this broker; raise its message.timestamp.before.max.ms and \
             message.timestamp.after.max.ms, or set the clocks"
        }
        ErrorCode::KafkaStorageError => "the disk of its leader is full or has failed; see milena doctor",
        ErrorCode::LeaderNotAvailable => "it has no leader; see milena cluster health",
        code => code.message(),
    }
}

/// The metadata, after the queue was created if the settings ask for that.
async fn with_queue(shares: &Shares, settings: &ShareSettings) -> Result<Arc<Image>, String> {
    let (cluster, name) = (&shares.cluster, settings.config.dead_letter_queue());
    let broker = Arc::clone(&cluster.settings());
    settings.config.check_dead_letter_queue(&broker).map_err(|error| error.to_string())?;
    if cluster.view.image().topic(name).is_none() && broker.dead_letter_queue_auto_create() {
        let create = |image: &Image| {
            let mut queue = NewTopic::automatic(name, &broker, image.live_brokers().count());
            queue.configs.push(("errors.deadletterqueue.group.enable".into(), Some("true".into())));
            topics::create(image, &broker, &[queue], false, &mut milena_random::word)
        };
        let created = cluster.change(CREATE_TIMEOUT_MS, create).await.map_err(|error| error.message)?;
        if let Some((_, Err(refusal))) =
            created.first().filter(|_| cluster.view.image().topic(name).is_none())
        {
            return Err(refusal.to_string());
        }
    }
    Ok(Arc::clone(&cluster.view.image()))
}

//! Writes log lines to a pipe, socket or terminal on a thread of its own. If the reader stops, lines are dropped: a
//! thread that waited for it could not send heartbeats or apply metadata. Each line that is lost is counted.
//! Only a client's change waits for the reader, so that the audit log lacks none.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use tokio::runtime::{Handle, RuntimeFlavor};
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

/// Most bytes that wait for the reader, beside those that are being written.
const MAX_BYTES: usize = 1 << 20;
/// The limit for the authorizer's decisions. Any client can cause them, so they must not make the broker wait.
const MAX_DECISION_BYTES: usize = 8 << 20;
/// Beyond this limit, the audit log's lines about changes wait.
const MAX_CHANGE_BYTES: usize = 16 << 20;
/// A reader that takes no line for this long has stopped.
const STALL: Duration = Duration::from_secs(1);
/// Longest wait for a slow reader when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { lines: Vec::new(), dropped: 0, writing_since: None, is_stall_noted: false });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    lines: Vec<u8>,
    dropped: u64,
    /// When the write of the current line began.
    writing_since: Option<Instant>,
    is_stall_noted: bool,
}

impl Queue {
    fn is_stalled(&self) -> bool {
        self.writing_since.is_some_and(|it| it.elapsed() >= STALL)
    }
}

/// The writer for standard output. A file has no reader to wait for, and gets each line at once.
pub(crate) fn start() -> Output {
    let output = io::stdout().as_fd().try_clone_to_owned().and_then(|it| std::fs::File::from(it).metadata());
    let is_direct = output.is_ok_and(|it| it.is_file())
        || std::thread::Builder::new().name("log-output".to_owned()).spawn(write_lines).is_err();
    if is_direct { Output::Direct } else { Output::Queued { limit: MAX_BYTES } }
}

/// Waits until all lines are written, unless the reader has stopped.
pub(crate) fn flush() {
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    while !flush_briefly() && !QUEUE.lock().unwrap().is_stalled() && Instant::now() < deadline {}
}

/// Returns whether all lines are written.
fn flush_briefly() -> bool {
    let is_busy = |it: &mut Queue| it.writing_since.is_some() || !it.lines.is_empty();
    !CHANGED.wait_timeout_while(QUEUE.lock().unwrap(), STALL, is_busy).unwrap().1.timed_out()
}

/// How a line reaches standard output.
#[derive(Clone, Copy)]
pub(crate) enum Output {
    Direct,
    Queued {
        limit: usize,
    },
    /// A line of the audit log about a change, which is never dropped.
    Change,
    /// The line about a panic, after which the process ends.
    Last,
}

impl MakeWriter<'_> for Output {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, line: &Metadata<'_>) -> Self {
        match (self, line.target()) {
            (Self::Direct, _) => Self::Direct,
            (_, "milena_host::critical") => Self::Last,
            // Unlike a denial, a change has the client's host as a field.
            (_, milena_reports::AUDIT_LOG) if line.fields().field("host").is_some() => Self::Change,
            (_, milena_reports::AUDIT_LOG) => Self::Queued { limit: MAX_DECISION_BYTES },
            _ => *self,
        }
    }
}

impl Write for Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match *self {
            Self::Direct => write_line(line),
            Self::Queued { limit } => enqueue(line, limit),
            Self::Change => {
                enqueue(line, usize::MAX);
                wait_for_room();
            }
            Self::Last => {
                enqueue(line, usize::MAX);
                flush_briefly();
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn enqueue(line: &[u8], limit: usize) {
    let mut queue = QUEUE.lock().unwrap();
    if (queue.is_stalled() || queue.lines.len() >= MAX_BYTES)
        && !std::mem::replace(&mut queue.is_stall_noted, true)
    {
        milena_broker::note_unread_output();
    }
    if queue.lines.len() < limit {
        queue.lines.extend_from_slice(line);
        CHANGED.notify_all();
    } else {
        queue.dropped += 1;
        milena_broker::note_dropped_line();
    }
}

/// The broker's other tasks move to another thread meanwhile. The console has only one.
fn wait_for_room() {
    let is_full = |it: &mut Queue| it.lines.len() >= MAX_CHANGE_BYTES;
    if is_full(&mut QUEUE.lock().unwrap()) {
        let wait = || drop(CHANGED.wait_while(QUEUE.lock().unwrap(), is_full));
        match Handle::try_current().map(|it| it.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
            _ => wait(),
        }
    }
}

fn write_line(line: &[u8]) {
    if io::stdout().write_all(line).is_err() {
        milena_broker::note_dropped_line();
    }
}

fn write_lines() {
    loop {
        let mut queue = CHANGED.wait_while(QUEUE.lock().unwrap(), |it| it.lines.is_empty()).unwrap();
        let writing_since = Some(Instant::now());
        let empty = Queue { lines: Vec::new(), dropped: 0, writing_since, is_stall_noted: false };
        let taken = std::mem::replace(&mut *queue, empty);
        drop(queue);
        CHANGED.notify_all();
        if taken.dropped > 0 {
            tracing::warn!(
                lines = taken.dropped,
                event = "node",
                "log lines were dropped: standard output was not read"
            );
        }
        // One by one, so that they do not mix with those of another process.
        for line in taken.lines.split_inclusive(|it| *it == b'\n') {
            write_line(line);
            QUEUE.lock().unwrap().writing_since = Some(Instant::now());
        }
        QUEUE.lock().unwrap().writing_since = None;
        CHANGED.notify_all();
    }
}

//! Writes log lines to a pipe, socket or terminal on a thread of its own. If the reader stops, lines are dropped: a
//! thread that waited for it could not send heartbeats or apply metadata.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};

/// Most bytes that wait for the reader, beside those that are being written.
const MAX_BYTES: usize = 1 << 20;
/// Longest wait for the reader when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

static QUEUE: Mutex<Queue> = Mutex::new(Queue { lines: Vec::new(), dropped: 0, is_writing: false });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    lines: Vec<u8>,
    dropped: u64,
    is_writing: bool,
}

/// The writer for standard output. A file has no reader to wait for, and gets each line at once.
pub(crate) fn start() -> BoxMakeWriter {
    let output = io::stdout().as_fd().try_clone_to_owned().and_then(|it| std::fs::File::from(it).metadata());
    if output.is_ok_and(|it| it.is_file())
        || std::thread::Builder::new().name("log-output".to_owned()).spawn(write_lines).is_err()
    {
        return BoxMakeWriter::new(io::stdout);
    }
    // The process ends after the line about a panic.
    let last = (|| Line { is_last: true }).with_filter(|it| it.target() == "milena_critical");
    BoxMakeWriter::new(last.or_else(|| Line { is_last: false }))
}

/// Waits until all lines are written, but not for long.
pub(crate) fn flush() {
    let is_busy = |it: &mut Queue| it.is_writing || !it.lines.is_empty();
    drop(CHANGED.wait_timeout_while(QUEUE.lock().unwrap(), FLUSH_TIMEOUT, is_busy));
}

struct Line {
    is_last: bool,
}

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &mut *QUEUE.lock().unwrap() {
            queue if queue.lines.len() < MAX_BYTES => queue.lines.extend_from_slice(line),
            queue => queue.dropped += 1,
        }
        CHANGED.notify_all();
        if self.is_last {
            flush();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines() {
    loop {
        let mut queue = CHANGED.wait_while(QUEUE.lock().unwrap(), |it| it.lines.is_empty()).unwrap();
        let taken = std::mem::replace(&mut *queue, Queue { lines: Vec::new(), dropped: 0, is_writing: true });
        drop(queue);
        if taken.dropped > 0 {
            tracing::warn!(
                lines = taken.dropped,
                event = "node",
                "log lines were dropped: standard output was not read"
            );
        }
        // One by one, so that they do not mix with those of another process. An error has no place to go.
        let _ = taken.lines.split_inclusive(|it| *it == b'\n').try_for_each(|it| io::stdout().write_all(it));
        QUEUE.lock().unwrap().is_writing = false;
        CHANGED.notify_all();
    }
}

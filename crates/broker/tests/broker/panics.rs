//! Panics in a running node. Each case runs in a process of its own, whose log panics at one of the node's lines: the
//! panic so begins within the product's code, which needs no switch for it.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};

use tempfile::TempDir;
use tracing::field::Field;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use crate::cluster::{settings, start_together, try_start};
use crate::common::{Broker, TIMEOUT, batch, bytes, free_ports};

/// Names the log line in the process of a case.
const PANIC_AT: &str = "PANIC_AT_LOG_LINE";

#[test]
fn panic_in_a_task_that_the_node_needs_ends_the_process_with_its_name() {
    if is_a_case() {
        let (dirs, ports) = ([(); 3].map(|()| TempDir::new().unwrap()), free_ports::<3>());
        let mut brokers = start_together(&dirs, &ports, &[1, 2, 3]);
        brokers[0].connect().create_replicated_topic("orders", 3, 3);
        brokers.pop().unwrap().stop();
        let _returned = try_start(dirs[2].path(), &settings(3, &ports, &[1, 2, 3]), None);
        // The panic ends this wait.
        return std::thread::sleep(TIMEOUT);
    }
    for (line, task) in [
        ("group leader", "Raft leadership"),
        ("sent a heartbeat", "Raft"),
        ("this broker is the controller", "controller"),
        ("coordinating consumer groups", "group coordinator"),
        // On a blocking thread, for which the task waits.
        ("metadata applied", "metadata applier"),
        ("ISR changed", "ISR updater"),
    ] {
        let (code, said) = run_case(line);
        assert_eq!(code, Some(101), "{said}");
        assert!(said.contains(&format!("the task `{task}` has panicked")), "{line}: {said}");
    }
}

#[test]
fn panic_in_a_request_ends_only_its_connection() {
    if is_a_case() {
        let (_dir, broker) = Broker::fresh();
        let (mut victim, mut other) = (broker.connect(), broker.connect());
        other.create_topic("orders", 1);
        // The header of a Produce request, and no body.
        victim.write(&[0, 0, 0, 10, 0, 0, 0, 3, 0, 0, 0, 1, 0, 0]);
        assert_eq!(victim.frame(), None);
        for (offset, mut connection) in [(0, other), (1, broker.connect())] {
            let answer = connection.produce("orders", bytes(batch(&["a"])));
            assert_eq!((answer.error_code, answer.base_offset), (0, offset));
        }
        return broker.stop();
    }
    let (code, said) = run_case("malformed request");
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("provoked at `malformed request`"), "{said}");
}

/// Runs the calling test again as a case; returns its exit code and standard error.
fn run_case(line: &str) -> (Option<i32>, String) {
    // A process that exits removes no directory.
    let dir = TempDir::new().unwrap();
    let mut case = Command::new(std::env::current_exe().unwrap());
    case.args(["--exact", "--nocapture", std::thread::current().name().unwrap()]);
    let Output { status, stderr, .. } = case.env(PANIC_AT, line).env("TMPDIR", dir.path()).output().unwrap();
    (status.code(), String::from_utf8_lossy(&stderr).into_owned())
}

/// Whether this process runs a case, whose log then panics.
fn is_a_case() -> bool {
    let Ok(line) = std::env::var(PANIC_AT) else { return false };
    tracing_subscriber::registry().with(PanicOnce { line, has_panicked: AtomicBool::new(false) }).init();
    true
}

struct PanicOnce {
    line: String,
    has_panicked: AtomicBool,
}

impl<S: tracing::Subscriber> Layer<S> for PanicOnce {
    fn enabled(&self, line: &tracing::Metadata<'_>, _context: Context<'_, S>) -> bool {
        // All lines of the libraries would make the node too slow.
        ["milena", "openraft::core::heartbeat"].iter().any(|it| line.target().starts_with(it))
    }

    fn on_event(&self, event: &tracing::Event<'_>, _context: Context<'_, S>) {
        event.record(&mut |_: &Field, value: &dyn std::fmt::Debug| {
            if format!("{value:?}").contains(&self.line) && !self.has_panicked.swap(true, Ordering::SeqCst) {
                panic!("provoked at `{}`", self.line);
            }
        });
    }
}

//! What drills ask of the operating system: signals, and a few of its tools.

use std::future::poll_fn;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::task::Poll;
use std::time::Duration;

use milena_admin::failure::{Failure, Outcome};
use milena_host::Instant;
use milena_tool_common::platform;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, geteuid, kill_process, test_kill_process, waitid};
use tokio::signal::unix::SignalKind;

/// Whether mounts and network namespaces can be made.
pub fn is_root() -> bool {
    geteuid().is_root()
}

/// Whether a program can be found.
pub fn has(program: &str) -> bool {
    find(program).is_some()
}

fn find(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    // Debian keeps system tools where the PATH of some users does not look.
    let folders = std::env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]);
    folders.map(|folder| folder.join(program)).find(|it| it.is_file())
}

/// Runs a program to its end. If it fails, the error contains its message.
pub fn run(program: &str, arguments: &[&str]) -> Outcome {
    output(program, arguments).map(drop)
}

/// As [`run`], and returns what the program has printed.
pub fn output(program: &str, arguments: &[&str]) -> Outcome<String> {
    let path = find(program).unwrap_or_else(|| program.into());
    let done = Command::new(path).args(arguments).stdin(Stdio::null()).output();
    let done = done.map_err(|error| Failure::new(format!("cannot run {program}: {error}")))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let words = String::from_utf8_lossy(&done.stderr);
    Err(Failure::new(format!("{program} {} failed: {}", arguments.join(" "), words.trim())))
}

/// Sends a signal to a process.
pub fn signal(pid: u32, signal: Signal) -> Outcome {
    kill_process(process(pid)?, signal)
        .map_err(|error| Failure::new(format!("cannot signal process {pid}: {error}")))
}

/// Whether a process runs. A zombie process does not count.
pub fn is_alive(pid: u32) -> bool {
    let Ok(process) = process(pid) else { return false };
    test_kill_process(process).is_ok() && !platform::has_ended(pid)
}

/// Waits until a child of this process has stopped after SIGSTOP, or ended.
pub fn await_stop(pid: u32) -> Outcome {
    let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    let waited = waitid(WaitId::Pid(process(pid)?), options);
    waited.map(drop).map_err(|error| Failure::new(format!("cannot wait for process {pid}: {error}")))
}

fn process(pid: u32) -> Outcome<Pid> {
    i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .ok_or_else(|| Failure::new(format!("{pid} is not a process id")))
}

/// Polls `holds` every few milliseconds. Returns whether it became true in time.
pub async fn wait_until(timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let end = Instant::now() + timeout;
    loop {
        if holds() {
            return true;
        }
        if Instant::now() >= end {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Completes on SIGINT, SIGTERM or SIGHUP. From this call on they do not end the process.
pub fn interrupted() -> impl Future<Output = ()> {
    let hangup = (!platform::IS_LINUX || platform::hangup_ends_process()).then(SignalKind::hangup);
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
    let mut signals: Vec<_> = kinds.filter_map(|kind| tokio::signal::unix::signal(kind).ok()).collect();
    poll_fn(move |context| match signals.iter_mut().any(|it| it.poll_recv(context).is_ready()) {
        true => Poll::Ready(()),
        false => Poll::Pending,
    })
}

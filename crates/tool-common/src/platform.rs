//! What differs between operating systems: facts about other processes, which Linux has in `/proc`, and a few limits
//! and system calls.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::process::Rlimit;

/// Whether there are `/proc`, namespaces and loop mounts. Commands that need them refuse elsewhere.
pub const IS_LINUX: bool = cfg!(target_os = "linux");

/// `OPEN_MAX` of macOS. The hard limit is infinite there, but a soft limit above this may be refused or not honoured.
const OPEN_MAX: u64 = 10_240;

/// The value to raise the limit of open files to; `None` is infinite.
pub fn most_open_files(limit: Rlimit) -> Option<u64> {
    match IS_LINUX {
        true => limit.maximum,
        false => limit.current.map(|current| limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX).max(current)),
    }
}

/// The file of this program. macOS names the link that was called, and a link's name would choose one of Kafka's tools.
pub fn own_program() -> io::Result<PathBuf> {
    let program = std::env::current_exe()?;
    if IS_LINUX { Ok(program) } else { program.canonicalize() }
}

/// Whether standard output is a pipe or socket whose reader has closed it. A tool that only waits would not notice.
pub fn reader_is_gone() -> bool {
    // macOS reports nothing unless an event is asked for.
    let (asked, gone) = if IS_LINUX {
        (PollFlags::empty(), PollFlags::ERR | PollFlags::HUP)
    } else {
        (PollFlags::OUT, PollFlags::HUP)
    };
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, asked)];
    let no_wait = Timespec { tv_sec: 0, tv_nsec: 0 };
    rustix::event::poll(&mut polled, Some(&no_wait)).is_ok() && polled[0].revents().intersects(gone)
}

/// Waits until a terminal has a line for this process. A read would stop the process if its job is in the background of
/// a shell, or goes there during the read. Other input is not waited for.
pub fn await_terminal_line() {
    let (stdin, interval) = (io::stdin(), Timespec { tv_sec: 0, tv_nsec: 200_000_000 });
    loop {
        let Ok(foreground) = rustix::termios::tcgetpgrp(&stdin) else { return };
        let mut polled = [PollFd::new(&stdin, PollFlags::IN)];
        let is_ours = |group| group == rustix::process::getpgrp();
        let polled = if is_ours(foreground) { &mut polled[..] } else { &mut [] };
        if rustix::event::poll(polled, Some(&interval)) == Ok(1)
            && rustix::termios::tcgetpgrp(&stdin).is_ok_and(is_ours)
        {
            return;
        }
    }
}

/// Whether SIGHUP is known to end this process. It does not under `nohup`, nor as the first process of a container.
pub fn hangup_ends_process() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored =
        status.lines().find_map(|it| u64::from_str_radix(it.strip_prefix("SigIgn:")?.trim(), 16).ok());
    std::process::id() != 1 && ignored.is_some_and(|signals| signals & 1 == 0)
}

/// Lets the kernel kill the processes of `command` when the thread that starts them ends, also by SIGKILL.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "std has no safe way to make a system call between fork and exec")]
pub fn end_with_this_thread(command: &mut Command) {
    use std::os::unix::process::CommandExt;

    use rustix::process::{Signal, getpid, getppid, set_parent_process_death_signal};
    let parent = getpid();
    let ask = move || {
        set_parent_process_death_signal(Some(Signal::KILL))?;
        // The parent may have died before that call.
        if getppid() == Some(parent) { Ok(()) } else { Err(io::ErrorKind::Interrupted.into()) }
    };
    // SAFETY: `ask` makes two system calls. It allocates nothing and takes no lock.
    unsafe { command.pre_exec(ask) };
}

/// Does nothing: such processes outlive a parent that is killed.
#[cfg(not(target_os = "linux"))]
pub fn end_with_this_thread(_: &mut Command) {}

/// The other processes that run this program. It finds them only on Linux.
pub fn processes_of_this_program() -> impl Iterator<Item = u32> {
    let program = own_program().map(installed).unwrap_or_default();
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(move |folder| {
        let pid: u32 = folder.file_name().to_str()?.parse().ok()?;
        let running = fs::read_link(folder.path().join("exe")).ok()?;
        (pid != std::process::id() && installed(running) == program).then_some(pid)
    })
}

/// The words that a process was started with; empty if they are unknown.
pub fn command_line(pid: u32) -> Vec<OsString> {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    // A zero byte ends each word.
    let words = bytes.split_inclusive(|byte| *byte == 0).map(|word| word.strip_suffix(&[0]).unwrap_or(word));
    words.map(|word| OsString::from_vec(word.to_vec())).collect()
}

/// The variables that a process was started with, each as `NAME=value` and a zero byte.
pub fn environment(pid: u32) -> io::Result<Vec<u8>> {
    fs::read(format!("/proc/{pid}/environ"))
}

/// The directory that a process runs in, if it is known.
pub fn working_directory(pid: u32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/cwd")).ok()
}

/// Whether a process is known to be a zombie or gone.
pub fn has_ended(pid: u32) -> bool {
    match fs::read_to_string(format!("/proc/{pid}/stat")) {
        Ok(stat) => stat.rsplit_once(')').is_some_and(|(_, rest)| rest.trim_start().starts_with('Z')),
        Err(_) => Path::new("/proc/self/stat").exists(),
    }
}

/// Where the program of a process was installed: the system marks the path once the file has been replaced or deleted.
fn installed(program: PathBuf) -> PathBuf {
    match program.as_os_str().as_bytes().strip_suffix(b" (deleted)") {
        Some(path) => OsStr::from_bytes(path).into(),
        None => program,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_program_is_known_by_its_old_path() {
        for (running, want) in [
            ("/usr/bin/milena", "/usr/bin/milena"),
            ("/usr/bin/milena (deleted)", "/usr/bin/milena"),
            ("/usr/bin/other (deleted)", "/usr/bin/other"),
        ] {
            assert_eq!(installed(running.into()), PathBuf::from(want));
        }
    }
}

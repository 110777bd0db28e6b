//! What Linux tells about this process in `/proc` and `/sys`. Other systems lack these files: there every value is
//! unknown, and metrics and reports leave it out. So do simulated nodes.
#![allow(clippy::disallowed_methods, reason = "it reads the facts of the real process")]

use std::fs;
use std::path::Path;

/// Bytes that this process may use: the machine's memory, or less if a control group of the process, such as a
/// container's, allows less.
pub fn memory_limit() -> Option<u64> {
    limit(&read)
}

/// Lets the calling thread give way to the others. Only on Linux does a thread have a priority of its own.
pub fn lower_thread_priority() {
    if cfg!(target_os = "linux") {
        let _ = rustix::process::nice(10);
    }
}

/// The resident memory of this process.
pub fn resident_bytes() -> Option<u64> {
    status_bytes("VmRSS:")
}

/// The memory of this process that is swapped out.
pub fn swapped_bytes() -> Option<u64> {
    status_bytes("VmSwap:")
}

/// Time in user and kernel mode together.
pub fn cpu_seconds() -> Option<f64> {
    let stat = read("/proc/self/stat")?;
    // Fields are counted after the process name, which may contain any character.
    let mut ticks = stat.rsplit(')').next()?.split_whitespace().skip(11).map(|it| it.parse::<u64>().ok());
    let (user, system) = (ticks.next()??, ticks.next()??);
    Some((user + system) as f64 / rustix::param::clock_ticks_per_second().max(1) as f64)
}

/// Includes the descriptor that counting takes.
pub fn open_descriptors() -> Option<usize> {
    fs::read_dir("/proc/self/fd").ok().filter(|_| !milena_host::is_simulated()).map(Iterator::count)
}

/// Bytes read from disk and bytes written to it.
pub fn disk_bytes() -> Option<(u64, u64)> {
    let io = read("/proc/self/io")?;
    let field = |name: &str| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    field("read_bytes:").zip(field("write_bytes:"))
}

/// Whether the file of this program is known to have been replaced or deleted.
pub fn is_binary_replaced() -> bool {
    fs::read_link("/proc/self/exe").is_ok_and(|it| it.to_string_lossy().ends_with(" (deleted)"))
}

/// The type of the file system that holds `path`.
pub fn file_system_of(path: &Path) -> Option<String> {
    file_system(&read("/proc/self/mounts")?, &path.canonicalize().ok()?)
}

fn status_bytes(name: &str) -> Option<u64> {
    let status = read("/proc/self/status")?;
    let kib = status.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"))?;
    Some(kib.trim().parse::<u64>().ok()? << 10)
}

fn read(path: &str) -> Option<String> {
    (!milena_host::is_simulated()).then(|| fs::read_to_string(path).ok())?
}

/// The smallest limit that applies; `None` if there is none. `read` returns the text of a file.
fn limit(read: &dyn Fn(&str) -> Option<String>) -> Option<u64> {
    let groups = read("/proc/self/cgroup").unwrap_or_default();
    let of_groups = groups.lines().flat_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, path) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
        let files: &[(&str, &str)] = match controllers {
            "" => &[("/sys/fs/cgroup", "memory.max")],
            _ if controllers.split(',').any(|it| it == "memory") => {
                &[("/sys/fs/cgroup/memory", "memory.limit_in_bytes")]
            }
            _ => &[],
        };
        files.iter().flat_map(move |(root, file)| {
            // The limits of parent groups apply as well. In a container, the group may appear as the root.
            let ends = path.rmatch_indices('/').map(|(at, _)| at).chain([path.len()]);
            ends.map(move |end| format!("{root}{}/{file}", path[..end].trim_end_matches('/')))
        })
    });
    // A group without a limit contains "max".
    let of_groups = of_groups.filter_map(|file| read(&file)?.trim().parse().ok());
    of_groups.chain(of_machine(read)).min()
}

fn of_machine(read: &dyn Fn(&str) -> Option<String>) -> Option<u64> {
    let text = read("/proc/meminfo")?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.trim().trim_end_matches("kB").trim().parse::<u64>().ok().map(|kib| kib << 10)
}

/// The type of the innermost and latest mount that holds `path`.
fn file_system(mounts: &str, path: &Path) -> Option<String> {
    let holding = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?.replace("\\040", " "), fields.next()?);
        path.starts_with(&point).then_some((point.len(), kind))
    });
    holding.max_by_key(|(length, _)| *length).map(|(_, kind)| kind.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const MACHINE: (&str, &str) = ("/proc/meminfo", "MemTotal:        8388608 kB\nMemFree: 1 kB\n");

    #[test]
    fn smallest_limit_of_machine_and_groups_counts() {
        const UNLIMITED: &str = "9223372036854771712\n";
        for (what, files, want) in [
            ("a machine", &[MACHINE][..], Some(8192)),
            (
                "a container with version 2",
                &[MACHINE, ("/proc/self/cgroup", "0::/\n"), ("/sys/fs/cgroup/memory.max", "268435456\n")],
                Some(256),
            ),
            (
                "a service within a limited slice",
                &[
                    MACHINE,
                    ("/proc/self/cgroup", "0::/a.slice/b.service\n"),
                    ("/sys/fs/cgroup/a.slice/b.service/memory.max", "max\n"),
                    ("/sys/fs/cgroup/a.slice/memory.max", "1073741824\n"),
                ],
                Some(1024),
            ),
            (
                "a container with version 1, whose path is that of the host",
                &[
                    MACHINE,
                    ("/proc/self/cgroup", "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n"),
                    ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n"),
                ],
                Some(512),
            ),
            (
                "no limit in version 1",
                &[
                    MACHINE,
                    ("/proc/self/cgroup", "4:memory:/\n"),
                    ("/sys/fs/cgroup/memory/memory.limit_in_bytes", UNLIMITED),
                ],
                Some(8192),
            ),
            ("another system", &[], None),
        ] {
            let read = |path: &str| files.iter().find(|it| it.0 == path).map(|it| it.1.to_owned());
            assert_eq!(limit(&read), want.map(|mib| mib * MIB), "{what}");
        }
    }

    #[test]
    fn innermost_mount_counts() {
        let mounts = "a / ext4 rw\nb /data xfs rw\nc /data tmpfs rw\nd /my\\040disk nfs4 rw\n";
        for (path, want) in [("/database", "ext4"), ("/data/1", "tmpfs"), ("/my disk/1", "nfs4")] {
            assert_eq!(file_system(mounts, Path::new(path)).as_deref(), Some(want), "{path}");
        }
    }
}

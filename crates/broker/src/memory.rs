//! Determines how much memory this process may use, and the limits that depend on it: the machine's memory, or less if
//! a control group of the process, such as a container's, allows less.

use std::fs;

use milena_config::BrokerConfig;

/// Requests may use this fraction of the memory, and responses as much again. The rest is for the broker itself, for
/// batches being written, and for the kernel's page cache.
const MEMORY_FRACTION: u64 = 8;

/// Most bytes of requests in memory, for all connections together.
pub(crate) fn for_requests(config: &BrokerConfig) -> usize {
    bound(config, "milena.request.memory.bytes", config.request_memory_bytes(), limit(&read))
}

/// Most bytes of responses that wait to be sent, for all connections together.
pub(crate) fn for_answers(config: &BrokerConfig) -> usize {
    bound(config, "milena.answer.memory.bytes", config.answer_memory_bytes(), limit(&read))
}

/// Bytes that machine and container allow.
pub(crate) fn allowed() -> Option<u64> {
    limit(&read)
}

/// The configured limit, or the default if it does not exceed the fraction of the memory.
fn bound(config: &BrokerConfig, setting: &str, bytes: i64, limit: Option<u64>) -> usize {
    let bytes = bytes.max(0) as usize;
    match limit {
        Some(limit) if !config.is_set(setting) => bytes.min((limit / MEMORY_FRACTION) as usize),
        _ => bytes,
    }
}

fn read(path: &str) -> Option<String> {
    fs::read_to_string(path).ok()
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
    fn bound_is_a_share_of_little_memory_unless_it_is_set() {
        const SETTING: &str = "milena.request.memory.bytes";
        let unset = BrokerConfig::new(Default::default()).unwrap();
        let bytes = unset.request_memory_bytes();
        for (limit, want) in [(Some(256 * MIB), 32), (Some(8192 * MIB), 256), (None, 256)] {
            assert_eq!(bound(&unset, SETTING, bytes, limit) as u64, want * MIB, "{limit:?}");
        }
        let set = BrokerConfig::new([(SETTING.into(), bytes.to_string())].into()).unwrap();
        assert_eq!(bound(&set, SETTING, bytes, Some(256 * MIB)) as u64, 256 * MIB);
    }
}

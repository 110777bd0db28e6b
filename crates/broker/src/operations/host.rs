//! Collects facts about this process and its machine. `milena doctor` judges them.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

use crate::api::services::Services;
use crate::reports::{DirReport, HostReport};
use crate::{clock, memory};

pub(super) fn report(services: &Services) -> HostReport {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bytes = |name: &str| {
        let kib = status.lines().find_map(|line| line.strip_prefix(name)?.strip_suffix("kB"))?;
        Some(kib.trim().parse::<u64>().ok()? << 10)
    };
    let certificates = services.certificates.iter().map(|it| (it.listener.to_string(), it.seconds_left()));
    HostReport {
        release: env!("CARGO_PKG_VERSION").to_owned(),
        kernel: rustix::system::uname().release().to_string_lossy().into_owned(),
        time_ms: clock::unix_ms(),
        up_ms: clock::monotonic_ms(),
        binary_replaced: fs::read_link("/proc/self/exe")
            .is_ok_and(|it| it.to_string_lossy().ends_with(" (deleted)")),
        open_files: fs::read_dir("/proc/self/fd").ok().map(|open| open.count() as u64),
        open_files_limit: getrlimit(Resource::Nofile).current,
        resident_bytes: bytes("VmRSS:"),
        swapped_bytes: bytes("VmSwap:"),
        memory_limit_bytes: memory::allowed(),
        connections: services.meters.connections(),
        certificate_seconds: certificates.collect(),
        dirs: dirs(services),
    }
}

fn dirs(services: &Services) -> Vec<DirReport> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let open = services.data_dirs.all().iter().map(|dir| {
        let (total_bytes, free_bytes) =
            dir.volume_bytes().map(|(total, free)| (total as u64, free as u64)).unzip();
        DirReport {
            path: dir.root().display().to_string(),
            file_system: dir.root().canonicalize().ok().and_then(|path| file_system(&mounts, &path)),
            total_bytes,
            free_bytes,
            level: dir.health().level() as u8,
            standstill_ms: dir.health().seen().map_or(0, |seen| seen.standstill.as_millis() as u64),
            failed: dir.has_failed(),
        }
    });
    let unusable = services.data_dirs.unusable().iter();
    open.chain(unusable.map(|path| DirReport {
        path: path.display().to_string(),
        failed: true,
        ..DirReport::default()
    }))
    .collect()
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

    #[test]
    fn innermost_mount_counts() {
        let mounts = "a / ext4 rw\nb /data xfs rw\nc /data tmpfs rw\nd /my\\040disk nfs4 rw\n";
        for (path, want) in [("/database", "ext4"), ("/data/1", "tmpfs"), ("/my disk/1", "nfs4")] {
            assert_eq!(file_system(mounts, Path::new(path)).as_deref(), Some(want), "{path}");
        }
    }
}

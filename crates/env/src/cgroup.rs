//! The memory limit of this process's control group, and the memory of its machine. Known on Linux only.

use std::io::{self, ErrorKind};
use std::path::Path;

/// Version 1 writes a number just below 2^63 for "no limit".
const UNLIMITED_BYTES: u64 = 1 << 60;

/// Returns the lowest memory limit of this process's control group and those above it, in bytes; `None` if there is
/// none that this process may read.
///
/// # Errors
/// If the limit is unknown, for example because the process has no file descriptor left.
#[allow(clippy::disallowed_methods)] // /sys exists nowhere else.
pub fn memory_limit() -> io::Result<Option<u64>> {
    known_limit_in(&|path| std::fs::read_to_string(path))
}

/// Returns the memory of this machine in bytes, if it is known.
#[allow(clippy::disallowed_methods)] // /proc exists nowhere else.
pub fn machine_memory() -> Option<u64> {
    let all = std::fs::read_to_string("/proc/meminfo").ok()?;
    let total = all.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    total.trim().parse::<u64>().ok()?.checked_mul(1 << 10)
}

fn known_limit_in(read: &dyn Fn(&Path) -> io::Result<String>) -> io::Result<Option<u64>> {
    let failure = std::cell::Cell::new(None);
    let note = |error: io::Error| {
        if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) {
            failure.set(Some(error));
        }
    };
    let limit = limit_in(&|path| read(path).map_err(note).ok());
    failure.take().map_or(Ok(limit), Err)
}

fn limit_in(read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let limit = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (root, name) = match controllers {
            "" => ("/sys/fs/cgroup", "memory.max"),
            listed if listed.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        // A container may have its own group mounted at the root, whatever the path is.
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        groups.filter_map(|group| read(&Path::new(root).join(group).join(name))?.trim().parse().ok()).min()
    };
    groups.lines().filter_map(limit).min().filter(|bytes| *bytes < UNLIMITED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        limit_in(&|path| {
            let mut all = files.iter().copied().chain([("/proc/self/cgroup", groups)]);
            all.find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n"))
        })
    }

    #[test]
    fn the_lowest_limit_counts_in_both_versions() {
        assert_eq!(limit("0::/", &[("/sys/fs/cgroup/memory.max", "536870912")]), Some(512 << 20));
        assert_eq!(limit("0::/", &[("/sys/fs/cgroup/memory.max", "max")]), None);
        let nested = [("/sys/fs/cgroup/pod/one/memory.max", "max"), ("/sys/fs/cgroup/pod/memory.max", "700")];
        assert_eq!(limit("0::/pod/one", &nested), Some(700));
        let (first, file) =
            ("5:cpu:/x\n4:memory:/docker/1\n0::/", "/sys/fs/cgroup/memory/memory.limit_in_bytes");
        assert_eq!(limit(first, &[(file, "900")]), Some(900));
        assert_eq!(limit(first, &[(file, "9223372036854771712")]), None);
        assert_eq!(limit_in(&|_| None), None);
    }

    #[test]
    fn a_file_that_cannot_be_read_now_does_not_lift_the_limit() {
        let failing = |kind: ErrorKind| {
            let read =
                |path: &Path| if path.starts_with("/proc") { Ok("0::/".into()) } else { Err(kind.into()) };
            known_limit_in(&read).ok()
        };
        assert_eq!([ErrorKind::NotFound, ErrorKind::OutOfMemory].map(failing), [Some(None), None]);
    }
}

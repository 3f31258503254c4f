//! What the operating system counts for this process. Other systems than Linux report only the limit on open files.

#![allow(clippy::disallowed_methods)] // /proc exists nowhere else.

use rustix::param::{clock_ticks_per_second, page_size};

/// Resources that this process uses. A value that cannot be read is `None`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProcessUse {
    /// Processor time, in seconds.
    pub cpu_seconds: Option<f64>,
    /// Start of the process, in seconds since 1970-01-01 UTC.
    pub started_at: Option<f64>,
    /// Memory that is in RAM, in bytes.
    pub resident_bytes: Option<u64>,
    /// Address space, in bytes.
    pub virtual_bytes: Option<u64>,
    /// Limit of the address space in bytes; `u64::MAX` if there is none.
    pub max_virtual_bytes: Option<u64>,
    /// Open file descriptors.
    pub open_files: Option<u64>,
    /// Maximum number of open file descriptors.
    pub max_open_files: Option<u64>,
    /// Bytes that the network namespace, which is that of the pod, has received.
    pub received_bytes: Option<u64>,
    /// Bytes that the network namespace has sent.
    pub sent_bytes: Option<u64>,
}

/// Reads the resources that this process uses.
pub fn usage() -> ProcessUse {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let mut usage = of_stat(&read("/proc/self/stat"), &read("/proc/stat"));
    let (limits, netstat) = (read("/proc/self/limits"), read("/proc/self/net/netstat"));
    usage.max_open_files = max_open_files();
    usage.max_virtual_bytes = limit(&limits, "Max address space");
    // The descriptor of the directory itself is closed again.
    usage.open_files =
        std::fs::read_dir("/proc/self/fd").ok().map(|files| (files.count() as u64).saturating_sub(1));
    usage.received_bytes = counted(&netstat, "IpExt:", "InOctets");
    usage.sent_bytes = counted(&netstat, "IpExt:", "OutOctets");
    usage
}

/// Returns the limit on this process's file descriptors, or `None` if it cannot be read.
#[cfg(target_os = "linux")]
pub fn max_open_files() -> Option<u64> {
    limit(&std::fs::read_to_string("/proc/self/limits").ok()?, "Max open files")
}

/// Returns the limit on this process's file descriptors. It is unknown if the process has none of its own, because
/// one of the kernel applies then.
#[cfg(not(target_os = "linux"))]
pub fn max_open_files() -> Option<u64> {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current
}

/// Returns the highest limit on file descriptors that a process with these limits can set. `None` is no limit.
pub fn highest_file_limit(limit: rustix::process::Rlimit) -> Option<u64> {
    /// macOS has no hard limit by default, but may refuse a soft limit above this one (setrlimit(2), "COMPATIBILITY").
    const OPEN_MAX: u64 = 10_240;

    if cfg!(target_os = "macos") {
        limit.current.map(|current| current.max(limit.maximum.unwrap_or(OPEN_MAX).min(OPEN_MAX)))
    } else {
        limit.maximum
    }
}

/// Reads the lines of `/proc/self/stat` and `/proc/stat`.
fn of_stat(own: &str, system: &str) -> ProcessUse {
    // The name of the program, in parentheses, may contain spaces. `fields` begins with the third field.
    let fields: Vec<&str> = own.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().collect();
    let field = |number: usize| fields.get(number - 3).and_then(|field| field.parse::<u64>().ok());
    let seconds = |ticks: u64| ticks as f64 / clock_ticks_per_second() as f64;
    let booted = system.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
    ProcessUse {
        cpu_seconds: field(14).zip(field(15)).map(|(user, kernel)| seconds(user + kernel)),
        started_at: field(22).zip(booted).map(|(ticks, booted)| booted + seconds(ticks)),
        virtual_bytes: field(23),
        resident_bytes: field(24).map(|pages| pages * page_size() as u64),
        ..ProcessUse::default()
    }
}

/// Returns the soft limit with this name from `/proc/self/limits`.
fn limit(limits: &str, name: &str) -> Option<u64> {
    match limits.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()? {
        "unlimited" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

/// Returns a value of `/proc/self/net/netstat`, where a line with names precedes the line with their values.
fn counted(netstat: &str, group: &str, name: &str) -> Option<u64> {
    let mut lines = netstat.lines().filter(|line| line.starts_with(group));
    let (names, values) = (lines.next()?, lines.next()?);
    let mut pairs = names.split_whitespace().zip(values.split_whitespace());
    pairs.find(|(found, _)| *found == name)?.1.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_text_is_read() {
        let own = "7 (a b) c) S 1 7 7 0 -1 4194560 9 0 1 0 150 50 0 0 20 0 4 0 300 1000000 25 184467 1";
        let usage = of_stat(own, "cpu  1 2\nbtime 1700000000\n");
        let ticks = clock_ticks_per_second() as f64;
        assert_eq!(usage.cpu_seconds, Some(200.0 / ticks));
        assert_eq!(usage.started_at, Some(1_700_000_000.0 + 300.0 / ticks));
        assert_eq!(usage.virtual_bytes, Some(1_000_000));
        assert_eq!(usage.resident_bytes, Some(25 * page_size() as u64));
        let limits = "Limit       Soft Limit  Hard Limit  Units\nMax open files   1024   4096   files\nMax address space   unlimited unlimited bytes\n";
        assert_eq!(limit(limits, "Max open files"), Some(1024));
        assert_eq!(limit(limits, "Max address space"), Some(u64::MAX));
        let netstat = "TcpExt: A B\nTcpExt: 1 2\nIpExt: InMcastPkts InOctets OutOctets\nIpExt: 0 77 88\n";
        assert_eq!(counted(netstat, "IpExt:", "InOctets"), Some(77));
        assert_eq!(counted(netstat, "IpExt:", "OutOctets"), Some(88));
    }

    #[test]
    fn a_system_without_these_files_has_no_values() {
        assert_eq!(of_stat("", ""), ProcessUse::default());
        assert_eq!((limit("", "Max open files"), counted("", "IpExt:", "InOctets")), (None, None));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_uses_something() {
        let usage = usage();
        assert!(usage.resident_bytes.is_some_and(|bytes| bytes > 1 << 20), "{usage:?}");
        assert!(usage.open_files.is_some_and(|files| files > 2), "{usage:?}");
        assert!(usage.started_at.is_some_and(|at| at > 1.6e9), "{usage:?}");
    }
}

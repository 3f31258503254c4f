//! Resources that a process uses, from `/proc`.

use std::time::Duration;

/// Returns the CPU time of a process so far, in user and system mode.
pub fn cpu(pid: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    // The command name may hold any character, so count the fields from the end: `utime` and `stime` are the
    // 12th and 13th from there.
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    let ticks: u64 = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
    // USER_HZ is 100 on all Linux systems that we support.
    Duration::from_millis(ticks * 10)
}

/// Returns the resident memory of a process in bytes, without the mapped program, which is large in a test build.
pub fn resident(pid: u32) -> u64 {
    memory(pid, "RssAnon:").unwrap()
}

/// Returns the highest resident memory of a process so far, in bytes; `None` once it has ended.
pub fn peak(pid: u32) -> Option<u64> {
    memory(pid, "VmHWM:")
}

/// Returns the part of a process's resident memory that is its mapped program, in bytes.
pub fn program(pid: u32) -> u64 {
    memory(pid, "RssFile:").unwrap()
}

fn memory(pid: u32, label: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(label))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10)
}

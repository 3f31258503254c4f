//! Scheduler time slices. A thread that needs the CPU only for moments requests the shortest slice. Linux
//! 6.12 and later then schedule it at once, instead of letting it wait until the running thread has used up
//! its slice. The thread gets no larger share of CPU time than before, and the request needs no privilege.

#![allow(unsafe_code)] // Neither the standard library nor rustix has these system calls.

use std::io;

/// The shortest slice that the kernel accepts, in nanoseconds.
const SHORTEST_NS: u64 = 100_000;

/// Requests the shortest time slice for the calling thread. Earlier kernels ignore the request.
///
/// # Errors
/// Returns an error if the kernel lacks the system call or denies it. The thread then runs as before.
pub(super) fn shorten() -> io::Result<()> {
    let mut attributes = attributes()?;
    // Leave a thread alone if it was deliberately given another scheduling policy.
    if attributes.sched_policy != libc::SCHED_OTHER as u32 {
        return Ok(());
    }
    attributes.sched_runtime = SHORTEST_NS;
    // SAFETY: the kernel only reads the structure, whose size is in its own first field.
    checked(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

/// Returns the scheduling attributes of the calling thread.
fn attributes() -> io::Result<libc::sched_attr> {
    let size = size_of::<libc::sched_attr>() as u32;
    let mut attributes = libc::sched_attr {
        size,
        sched_policy: 0,
        sched_flags: 0,
        sched_nice: 0,
        sched_priority: 0,
        sched_runtime: 0,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: the pointer is to a structure of the given size, for which any numbers are valid.
    checked(unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) })?;
    Ok(attributes)
}

fn checked(result: libc::c_long) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_gets_the_shortest_slices_and_keeps_all_else() {
        let before = attributes().unwrap();
        shorten().unwrap();
        let after = attributes().unwrap();
        // Kernels without a slice for each thread report 0.
        let expected = if before.sched_runtime == 0 { 0 } else { SHORTEST_NS };
        assert_eq!(after.sched_runtime, expected);
        let rest = |attributes: &libc::sched_attr| {
            (attributes.sched_policy, attributes.sched_flags, attributes.sched_nice)
        };
        assert_eq!(rest(&after), rest(&before));
    }
}

//! Replaces the operating system's clocks with simulated time in threads that simulate.
//!
//! Some crates read the clock directly instead of using `env`: hyper for the `date` header, and h2 to decide
//! how long it remembers a stream that was reset. With real time, the traffic on the simulated network would
//! depend on the speed of the machine, and not only on the seed. So programs that use this package
//! define the C library's `clock_gettime`, which `std::time` calls. Threads that do not simulate still get
//! the kernel's time.

use std::cell::Cell;

use rustix::time::{ClockId, clock_gettime as kernel_time};
use setstone_fakes::simulated_files::ON_VIRTUAL_TIME;

use super::BEGIN_UNIX_MILLIS;

/// Start of the monotonic clock. It is late enough to subtract some hours from an instant.
const BEGIN_MONOTONIC_MILLIS: u64 = 1_000_000_000;

thread_local! {
    static NOW: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Guard: until it is dropped, the clocks of this thread show simulated time.
#[derive(Debug)]
pub struct Simulated(());

impl Simulated {
    /// Switches this thread to simulated time, starting at zero.
    pub fn begin() -> Self {
        NOW.set(Some(0));
        ON_VIRTUAL_TIME.set(true);
        Self(())
    }
}

impl Drop for Simulated {
    fn drop(&mut self) {
        NOW.set(None);
        ON_VIRTUAL_TIME.set(false);
    }
}

/// Sets the simulated time to this many milliseconds after the start.
pub fn set(millis: u64) {
    NOW.set(Some(millis));
}

/// The C library's `struct timespec` on 64-bit Linux.
#[repr(C)]
#[derive(Debug)]
pub struct Timespec {
    seconds: i64,
    nanos: i64,
}

/// Works as in POSIX. Returns -1 for clocks that no crate here uses.
#[allow(unsafe_code)] // Interface of the C library; there is no other way to replace a dependency's clock.
#[unsafe(no_mangle)]
extern "C" fn clock_gettime(clock: i32, time: Option<&mut Timespec>) -> i32 {
    let (Some(time), Ok(clock)) = (time, ClockId::try_from(clock)) else { return -1 };
    let begin = match clock {
        ClockId::Realtime | ClockId::RealtimeCoarse => Some(BEGIN_UNIX_MILLIS),
        ClockId::Monotonic | ClockId::MonotonicRaw | ClockId::MonotonicCoarse | ClockId::Boottime => {
            Some(BEGIN_MONOTONIC_MILLIS)
        }
        _ => None,
    };
    *time = if let (Some(begin), Some(now)) = (begin, NOW.get()) {
        let millis = (begin + now).cast_signed();
        Timespec { seconds: millis / 1_000, nanos: millis % 1_000 * 1_000_000 }
    } else {
        let now = kernel_time(clock);
        Timespec { seconds: now.tv_sec, nanos: now.tv_nsec }
    };
    0
}

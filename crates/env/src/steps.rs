//! Long work in steps under a lock.
//!
//! An ordinary unlock only wakes a waiting thread. A loop that takes the lock again at once has it before that thread runs,
//! and so holds up the thread for all of its steps.

use parking_lot::{MappedMutexGuard, MutexGuard, RwLockWriteGuard};

/// The guard of an exclusive lock. A reader needs none of this, because it never overtakes a waiting writer.
pub trait Exclusive {
    /// Unlocks. If a thread waits, the lock goes directly to it.
    fn pass_on(self);
}

impl<T> Exclusive for MutexGuard<'_, T> {
    fn pass_on(self) {
        Self::unlock_fair(self);
    }
}

impl<T> Exclusive for MappedMutexGuard<'_, T> {
    fn pass_on(self) {
        Self::unlock_fair(self);
    }
}

impl<T> Exclusive for RwLockWriteGuard<'_, T> {
    fn pass_on(self) {
        Self::unlock_fair(self);
    }
}

/// Runs one step under the lock of `guard`. A thread that waits for the lock gets it before the next step.
pub fn step<G: Exclusive, R>(mut guard: G, work: impl FnOnce(&mut G) -> R) -> R {
    let result = work(&mut guard);
    guard.pass_on();
    result
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::path::{Path, PathBuf};
    use std::sync::OnceLock;

    use parking_lot::{Mutex, RwLock};

    use super::*;

    /// Returns whether a thread sleeps or has ended. `thread` is its folder in `/proc`.
    fn is_idle(thread: &Path) -> bool {
        let stat = std::fs::read_to_string(thread.join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_none_or(|(_, fields)| fields.starts_with('S'))
    }

    /// Returns the number of steps until a thread that waits from the first step on has had the lock.
    fn steps_before_waiter<G>(lock: impl Fn() -> G + Sync) -> usize
    where
        G: Exclusive + std::ops::DerefMut<Target = bool>,
    {
        let waiter = OnceLock::<PathBuf>::new();
        let mut guard = lock();
        std::thread::scope(|threads| {
            threads.spawn(|| {
                waiter.set(std::fs::canonicalize("/proc/thread-self").unwrap()).unwrap();
                *lock() = true;
            });
            let mut steps = 0;
            while !*guard {
                step(guard, |_| {
                    while !is_idle(waiter.wait()) {
                        std::thread::yield_now();
                    }
                });
                guard = lock();
                steps += 1;
            }
            steps
        })
    }

    #[test]
    fn a_waiter_gets_the_lock_between_two_steps() {
        // An ordinary unlock lets the waiter in by chance, but not each time.
        for _ in 0..50 {
            let (plain, mapped, shared) = (Mutex::new(false), Mutex::new([false]), RwLock::new(false));
            let steps = [
                steps_before_waiter(|| plain.lock()),
                steps_before_waiter(|| MutexGuard::map(mapped.lock(), |[only]| only)),
                steps_before_waiter(|| shared.write()),
            ];
            // The waiter may sleep once before it waits, when it allocates its place in the queue.
            assert!(steps.iter().all(|steps| *steps <= 2), "{steps:?}");
        }
    }
}

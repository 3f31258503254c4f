//! Waits on a worker of the runtime that do not stop its other tasks, such as heartbeats.
//!
//! A worker that is about to block passes its tasks to another thread. tokio panics if that is tried on some kinds of
//! runtimes and offers no way to ask, so only the threads of a runtime that this crate has built do it.

use std::cell::Cell;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Time for which a worker waits for a lock before it passes its other tasks to another thread.
const LOCK_PATIENCE: Duration = Duration::from_millis(5);
/// Time after which an idle thread of an embedded member ends. Periodic duties wake the threads in turn, so this must be
/// shorter than their intervals.
const EMBEDDED_THREAD_IDLE: Duration = Duration::from_millis(20);

thread_local! {
    static IS_OWN: Cell<bool> = const { Cell::new(false) };
    static IS_EMBEDDED: Cell<bool> = const { Cell::new(false) };
}

/// Returns a runtime with this number of workers, on which [`may_block`] has its effect.
pub fn runtime(workers: usize) -> std::io::Result<tokio::runtime::Runtime> {
    builder(workers, || ()).build()
}

/// The same for a member inside another program, with threads that first call `prepare`.
///
/// That program chooses the allocator. glibc's has an arena for each thread, and each arena keeps its gaps. A thread
/// that ends leaves its arena to the next one, so idle threads end soon.
pub fn embedded_runtime(
    workers: usize,
    prepare: impl Fn() + Send + Sync + 'static,
) -> std::io::Result<tokio::runtime::Runtime> {
    let prepare = move || {
        IS_EMBEDDED.set(true);
        prepare();
    };
    builder(workers, prepare).thread_keep_alive(EMBEDDED_THREAD_IDLE).build()
}

fn builder(workers: usize, prepare: impl Fn() + Send + Sync + 'static) -> tokio::runtime::Builder {
    let prepare = move || {
        IS_OWN.set(true);
        prepare();
    };
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(workers).thread_name("setstone-worker").on_thread_start(prepare).enable_all();
    builder
}

/// Returns half of the cores, but at least one: the default number of a member's workers.
///
/// The log's thread, the kernel's network code and the clients need the other half. Workers with little to do
/// spend most of their time waking each other.
pub fn half_of_cores() -> usize {
    std::thread::available_parallelism().map_or(1, |cores| cores.get() / 2).max(1)
}

/// Starts a thread that owns a runtime.
#[allow(clippy::disallowed_methods)] // A simulation has no runtimes but its own.
pub fn spawn_thread(name: &str, run: impl FnOnce() + Send + 'static) -> std::io::Result<()> {
    std::thread::Builder::new().name(name.into()).spawn(run).map(drop)
}

/// Returns whether [`may_block`] has an effect on this thread.
pub fn is_own() -> bool {
    IS_OWN.get()
}

/// Returns whether this thread is one of an [`embedded_runtime`].
pub fn is_embedded() -> bool {
    IS_EMBEDDED.get()
}

/// Runs `work`, which may take long. The other tasks of this worker continue meanwhile. It costs some microseconds.
#[allow(clippy::disallowed_methods)] // The one place that blocks a worker.
pub fn may_block<T>(work: impl FnOnce() -> T) -> T {
    if is_own() {
        return tokio::task::block_in_place(work);
    }
    work()
}

/// Like [`may_block`] if `is_long`; otherwise it only runs `work`.
pub fn may_block_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long { may_block(work) } else { work() }
}

/// Takes a lock that may be held for long.
pub fn lock<T>(lock: &Mutex<T>) -> MutexGuard<'_, T> {
    lock.try_lock_for(LOCK_PATIENCE).unwrap_or_else(|| may_block(|| lock.lock()))
}

/// Like [`lock`], for reading.
pub fn read<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.try_read_for(LOCK_PATIENCE).unwrap_or_else(|| may_block(|| lock.read()))
}

/// Like [`lock`], for writing.
pub fn write<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.try_write_for(LOCK_PATIENCE).unwrap_or_else(|| may_block(|| lock.write()))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    #[test]
    fn the_only_worker_runs_other_tasks_while_one_waits_for_a_lock() {
        let (runtime, state) = (runtime(1).unwrap(), Arc::new(RwLock::new(7)));
        let held = state.write();
        let ((waits, waiting), (beats, beaten)) = (mpsc::channel(), mpsc::channel());
        let shared = state.clone();
        let reader = runtime.spawn(async move {
            waits.send(()).unwrap();
            *read(&shared)
        });
        waiting.recv().unwrap();
        runtime.spawn(async move { beats.send(()).unwrap() });
        let has_beaten = beaten.recv_timeout(Duration::from_mins(1)).is_ok();
        drop(held);
        assert!(has_beaten);
        assert_eq!(runtime.block_on(reader).unwrap(), 7);
    }

    #[test]
    fn a_runtime_of_the_host_is_left_alone() {
        let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
        assert_eq!(tokio::task::LocalSet::new().block_on(&runtime, async { may_block(|| 7) }), 7);
    }
}

//! Waits that block the thread, for tests without a runtime.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Deadline for a condition in another process.
pub const PATIENCE: Duration = Duration::from_mins(1);
/// Pause between two attempts. It leaves the processor to the other process.
const PAUSE: Duration = Duration::from_millis(20);

/// Runs a future to its end. It gets its own thread and runtime, so the caller may be in a runtime, too.
pub fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let run = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future);
    std::thread::scope(|threads| threads.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Repeats an attempt until it succeeds. Panics with the last error after `patience`.
#[track_caller]
pub fn retry<T, E: Display>(patience: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + patience;
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(error) => assert!(Instant::now() < deadline, "not in time: {error}"),
        }
        // Another process announces nothing. The pause only spaces the attempts; the condition ends the wait.
        std::thread::sleep(PAUSE);
    }
}

/// Polls until there is an answer.
#[track_caller]
pub fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    retry(PATIENCE, || look().ok_or(what))
}

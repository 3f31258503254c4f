//! Errors and panics of a program's tasks.

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures::FutureExt as _;

/// Error of a job's handler or of a daily task. The operator `?` converts every error and every text to it.
pub type TaskError = Box<dyn std::error::Error + Send + Sync>;

/// Calls the closure of a task, which may panic before it has returned its future.
pub(crate) fn begin<F>(call: impl FnOnce() -> F) -> Result<F, String> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| describe(&*panic))
}

/// Runs what [`begin`] has returned. An error or a panic becomes its text.
pub(crate) async fn finish<T, E: fmt::Display>(
    begun: Result<impl Future<Output = Result<T, E>>, String>,
) -> Result<T, String> {
    let running = AssertUnwindSafe(begun?).catch_unwind();
    running.await.map_err(|panic| describe(&*panic))?.map_err(|error| error.to_string())
}

fn describe(panic: &(dyn Any + Send)) -> String {
    let message =
        panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
    format!("panic: {}", message.unwrap_or("no message"))
}

//! The threads that run an embedded member, and those that close it when its [`Node`](super::Node) is dropped.
//!
//! One thread applies all writes, so that the key index lies in one arena of the program's allocator.

use std::sync::{Arc, LazyLock, mpsc};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{oneshot, watch};
use tracing::Dispatch;

use super::life::{Life, Plan};
use super::quiet;
use crate::env::workers;
use crate::error::{Error, StartError};
use crate::limits;

/// Time for a dropped node to close its disk. A large state takes seconds; a disk that hangs would take for ever.
const CLOSE_AFTER_DROP: Duration = Duration::from_secs(30);

/// Number of dropped nodes in this process that still hold their directories.
static CLOSING: LazyLock<watch::Sender<usize>> = LazyLock::new(watch::Sender::default);

/// Counts a dropped node until it is closed.
struct Closing {
    /// Its receiver learns of the end when this is dropped.
    _done: mpsc::Sender<()>,
}

impl Closing {
    fn new() -> (Self, mpsc::Receiver<()>) {
        CLOSING.send_modify(|count| *count += 1);
        let (done, ended) = mpsc::channel();
        (Self { _done: done }, ended)
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        CLOSING.send_modify(|count| *count -= 1);
    }
}

/// Runs `start`. If a directory is locked while dropped nodes are closing, waits for them and runs it again.
pub(super) async fn after_dropped_nodes<T, F>(start: impl Fn() -> F) -> Result<T, StartError>
where
    F: Future<Output = Result<T, StartError>>,
{
    let mut closing = CLOSING.subscribe();
    let deadline = tokio::time::Instant::now() + CLOSE_AFTER_DROP;
    loop {
        let are_closing = *closing.borrow_and_update() > 0;
        let started = start().await;
        let may_pass = are_closing && matches!(started, Err(StartError::Locked(_)));
        if !may_pass || tokio::time::timeout_at(deadline, closing.changed()).await.is_err() {
            return started;
        }
    }
}

/// The runtime of a member.
pub(super) struct Home {
    runtime: Handle,
    /// Tells the thread that owns the runtime to close the member; `None` if the runtime is the program's.
    owner: Option<oneshot::Sender<Closing>>,
}

impl Home {
    /// Starts a member on the caller's runtime.
    pub(super) async fn of_caller(plan: Plan) -> Result<(Arc<Life>, Self), StartError> {
        Ok((Life::begin(plan).await?, Self { runtime: Handle::current(), owner: None }))
    }

    /// Starts a member on a new runtime with this number of workers. If the caller drops the future, the member is
    /// closed as soon as it has started.
    pub(super) async fn of_its_own(mut plan: Plan, count: usize) -> Result<(Arc<Life>, Self), StartError> {
        let log = quiet::of_caller();
        if let Some(log) = &log {
            plan.env.tasks = quiet::tasks(plan.env.tasks, log.clone());
        }
        let (report, started) = oneshot::channel();
        workers::spawn_thread("setstone", move || own(plan, count, log, report))
            .map_err(|error| Error::Start(format!("cannot start a thread: {error}")))?;
        started.await.map_err(|_| Error::Start("the member's thread ended during the start".into()))?
    }

    /// Returns the runtime, if the member has one of its own.
    pub(super) fn own_runtime(&self) -> Option<Handle> {
        self.owner.as_ref().map(|_| self.runtime.clone())
    }

    /// Closes the member on another thread. Waits for that, unless the caller is in a runtime.
    pub(super) fn close(self, life: Arc<Life>) {
        // A runtime without threads runs the member's tasks only when the program enters it again.
        let proceeds =
            self.runtime.runtime_flavor() != RuntimeFlavor::CurrentThread || life.instance().tasks.is_empty();
        let (closing, ended) = Closing::new();
        if let Some(owner) = self.owner {
            drop(life);
            // An error means that the thread has ended.
            let _ = owner.send(closing);
        } else if let Err(error) = workers::spawn_thread("setstone-close", move || close_aside(life, closing))
        {
            tracing::warn!(%error, "cannot start a thread to close the dropped member");
        }
        if proceeds && Handle::try_current().is_err() {
            // Nothing is ever sent.
            let _ = ended.recv_timeout(CLOSE_AFTER_DROP);
        }
    }
}

/// Owns the runtime of a member, from its start until its node is dropped.
fn own(
    plan: Plan,
    count: usize,
    log: Option<Dispatch>,
    report: oneshot::Sender<Result<(Arc<Life>, Home), StartError>>,
) {
    let _log = log.as_ref().map(tracing::dispatcher::set_default);
    let runtime = match workers::embedded_runtime(count, move || quiet::use_on_this_thread(log.as_ref())) {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ =
                report.send(Err(Error::Start(format!("cannot start the member's threads: {error}")).into()));
            return;
        }
    };
    let closing = runtime.block_on(async {
        let life = match Life::begin(plan).await {
            Ok(life) => life,
            Err(error) => {
                let _ = report.send(Err(error));
                return None;
            }
        };
        let (owner, dropped) = oneshot::channel();
        // If the caller has given up, this drops `owner`.
        let _ = report.send(Ok((life.clone(), Home { runtime: Handle::current(), owner: Some(owner) })));
        let closing = dropped.await.unwrap_or_else(|_| Closing::new().0);
        close(&life).await;
        Some(closing)
    });
    // What still runs has no more work to do.
    runtime.shutdown_timeout(limits::STOP_STEP);
    drop(closing);
}

/// Closes a member whose runtime may be gone.
fn close_aside(life: Arc<Life>, closing: Closing) {
    match tokio::runtime::Builder::new_current_thread().enable_time().build() {
        Ok(runtime) => {
            runtime.block_on(close(&life));
            runtime.shutdown_background();
        }
        Err(error) => tracing::warn!(%error, "cannot close the dropped member"),
    }
    drop((life, closing));
}

async fn close(life: &Life) {
    if tokio::time::timeout(CLOSE_AFTER_DROP, life.close()).await.is_err() {
        tracing::warn!("the dropped member did not close in time; its directory may stay locked");
    }
}

/// Returns the default number of workers: half of the cores, as for `setstone serve`, but only a few.
pub(super) fn default_workers() -> usize {
    workers::half_of_cores().min(limits::EMBEDDED_WORKERS)
}

//! Starts the tasks of a member, and keeps their rows and panics.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::duty::Duty;
use super::tasks::{Supervised, Task};
use crate::env::observer;
use crate::error::shortened;
use crate::status::{DutyStatus, FailedTask};

/// The supervisor of one run of a member. Clones share its state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Supervisor {
    duties: Arc<Mutex<BTreeMap<Supervised, Duty>>>,
    /// The message of each task's first panic.
    panics: watch::Sender<BTreeMap<Supervised, String>>,
    #[cfg(test)]
    pub(crate) faults: super::faults::Faults,
}

impl Supervisor {
    /// Starts a task, for which `owner` waits at a stop. This is the only way to start one that outlives a call.
    pub(crate) fn spawn(&self, task: Task, owner: &TaskTracker, work: BoxFuture<'static, ()>) {
        if Supervised::from(task).patience().is_some() {
            // A duty that hangs before its first report must have a row too.
            self.duty(task);
        }
        let supervisor = self.clone();
        let work = async move { supervisor.guard(task.into(), work).await };
        // The kernel accepts connections even for a suspended process.
        if matches!(task, Task::PeerPort | Task::ClientPort | Task::AdminPort) {
            owner.spawn(work);
        } else {
            owner.spawn(observer::stoppable(work));
        }
    }

    /// Runs a part of a task; `None` if it has panicked.
    pub(super) async fn guard<T>(&self, task: Supervised, work: BoxFuture<'_, T>) -> Option<T> {
        #[cfg(test)]
        let work = self.faults.inject(task, work);
        catch_panic(work).await.map_err(|message| self.note_panic(task, message)).ok()
    }

    pub(super) fn note_panic(&self, task: Supervised, panic: String) {
        let effect = if task.is_vital() { "this member stops" } else { "restart this member" };
        tracing::error!(task = task.name(), panic, "a task has panicked, which is a bug; {effect}");
        self.panics.send_modify(|panics| {
            panics.entry(task).or_insert(panic);
        });
    }

    /// Returns the row of a task. The first call adds it to the status.
    pub(crate) fn duty(&self, task: impl Into<Supervised>) -> Duty {
        self.duties.lock().entry(task.into()).or_default().clone()
    }

    /// Gives each duty its whole patience again, after a time in which the member did not serve.
    pub(crate) fn excuse_duties(&self) {
        self.duties.lock().values().for_each(Duty::excuse);
    }

    /// Returns the rows of the duties that were started.
    pub(crate) fn duties(&self) -> Vec<DutyStatus> {
        let duties = self.duties.lock();
        duties.iter().filter_map(|(task, duty)| Some(duty.status(task.name(), task.patience()?))).collect()
    }

    pub(crate) fn failed_tasks(&self) -> Vec<FailedTask> {
        let panics = self.panics.borrow();
        panics
            .iter()
            .map(|(task, panic)| FailedTask { name: task.name().into(), panic: panic.clone() })
            .collect()
    }

    /// Waits until a vital task has panicked, and describes that.
    pub(crate) async fn failed(&self) -> String {
        let mut panics = self.panics.subscribe();
        loop {
            if let Some((task, panic)) = panics.borrow_and_update().iter().find(|(task, _)| task.is_vital()) {
                return format!("the task {} has panicked: {panic}", task.name());
            }
            // Cannot fail, because `self` has the sender.
            let _ = panics.changed().await;
        }
    }
}

/// Runs a future, and returns the message of its panic as an error.
pub(crate) async fn catch_panic<T>(work: impl Future<Output = T>) -> Result<T, String> {
    AssertUnwindSafe(work).catch_unwind().await.map_err(|payload| message_of(&*payload))
}

pub(super) fn message_of(payload: &(dyn Any + Send)) -> String {
    let formatted = payload.downcast_ref::<String>().map(String::as_str);
    shortened(formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message"))
}

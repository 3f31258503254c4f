//! Lets a test make any task panic or hang, wherever it waits.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tokio::sync::watch;

use super::tasks::Supervised;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Panic,
    Hang,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Faults(watch::Sender<BTreeMap<Supervised, Fault>>);

impl Faults {
    /// Replaces all faults. A task that hung continues.
    pub(crate) fn set(&self, faults: impl IntoIterator<Item = (Supervised, Fault)>) {
        self.0.send_replace(faults.into_iter().collect());
    }

    pub(super) async fn inject<T>(&self, task: Supervised, mut work: BoxFuture<'_, T>) -> T {
        let mut faults = self.0.subscribe();
        loop {
            let fault = faults.borrow_and_update().get(&task).copied();
            if fault == Some(Fault::Panic) {
                std::panic::resume_unwind(Box::new("on purpose"));
            }
            tokio::select! {
                biased;
                _ = faults.changed() => {}
                output = &mut work, if fault.is_none() => return output,
            }
        }
    }
}

//! The way from an embedded client to the instance of its member that runs at present.

use std::sync::Arc;

use tokio::sync::watch;

use super::local::Local;
use crate::error::Error;
use crate::limits::REQUEST_TIMEOUT;

/// The newest instance of a member, as its clients see it.
pub(crate) struct Link {
    pub(crate) local: Arc<Local>,
    /// Whether another instance follows if this one stops.
    pub(crate) may_restart: bool,
}

impl Link {
    pub(crate) fn new(local: Local, may_restart: bool) -> Self {
        Self { local: Arc::new(local), may_restart }
    }

    /// Returns whether the instance has stopped, and the next one has yet to come.
    pub(super) fn is_restarting(&self) -> bool {
        self.may_restart && self.local.refusing.is_cancelled()
    }
}

/// Returns the instance that runs. During a restart, waits for it as long as a request may take.
pub(super) async fn current(link: &watch::Receiver<Link>) -> Result<Arc<Local>, Error> {
    if let Some(local) =
        Some(link.borrow()).filter(|link| !link.is_restarting()).map(|link| link.local.clone())
    {
        return Ok(local);
    }
    let restarted = tokio::time::timeout(REQUEST_TIMEOUT, after_restart(link.clone())).await;
    restarted.map_err(|_| restarting())
}

/// Returns the error of a call that meets a restart.
pub(super) fn restarting() -> Error {
    Error::NotServing("the member is restarting".into())
}

/// Waits until no restart is under way, and returns the newest instance.
pub(super) async fn after_restart(mut link: watch::Receiver<Link>) -> Arc<Local> {
    // An error means that the node is gone. Its last instance then refuses every call.
    let _ = link.wait_for(|link| !link.is_restarting()).await;
    link.borrow().local.clone()
}

//! The protocol that follows HTTP/1 on a connection, such as a websocket.
//!
//! A handler that answers with a change of protocols leaves a future here. The connection's own task runs it
//! after HTTP has ended, so that the connection is counted and stopped like any other.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;

/// What follows HTTP/1 on one connection. Cheap to clone.
#[derive(Clone, Default)]
pub struct Afterwards(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl Afterwards {
    /// Sets the future to run once HTTP has ended. It must not hold this `Afterwards`, or neither would ever
    /// be dropped.
    pub fn set(&self, next: impl Future<Output = ()> + Send + 'static) {
        *self.0.lock() = Some(Box::pin(next));
    }

    /// Takes the future, if one was set.
    pub(super) fn take(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().take()
    }
}

impl fmt::Debug for Afterwards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Afterwards").field(&self.0.lock().is_some()).finish()
    }
}

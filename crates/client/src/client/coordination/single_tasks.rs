//! The link between a member and the single tasks that run through its client.

use std::time::Duration;

use bytes::Bytes;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error::Error;

/// The single tasks and the claimed jobs of one member, which end with it.
#[derive(Clone, Debug, Default)]
pub struct SingleTasks {
    pub(crate) ending: CancellationToken,
    pub(crate) places: TaskTracker,
    /// Name of the member; `None` for a remote client.
    pub(crate) member: Option<Bytes>,
}

impl SingleTasks {
    /// Returns the tasks of the member with this name.
    pub fn of_member(name: &str) -> Self {
        Self { member: Some(Bytes::copy_from_slice(name.as_bytes())), ..Self::default() }
    }

    /// Ends all tasks, now and later. They give up their places.
    pub fn end(&self) {
        self.ending.cancel();
        self.places.close();
    }

    /// Waits until the tasks have ended, and their places are free.
    pub async fn ended(&self) {
        self.places.wait().await;
    }

    pub(crate) async fn pause(&self, time: Duration) -> Result<(), Error> {
        self.ending.run_until_cancelled(tokio::time::sleep(time)).await.ok_or(Error::Stopped)
    }
}

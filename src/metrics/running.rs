//! The request that a task serves, and where its time goes.
//!
//! The API opens a [`Running`] for each request, as a value of its task. The parts below note how long they
//! waited, and need no argument for that. Outside of a request, notes have no effect. A note costs one or two
//! readings of the clock and no allocation.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

/// Number of bytes of a request's message that a log line can show.
const MESSAGE_START_BYTES: usize = 256;

/// Generates [`Stage`] and its names from one list.
macro_rules! stages {
    ($($(#[$text:meta])* $stage:ident = $name:literal;)*) => {
        /// A part of the time of a request.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Stage { $($(#[$text])* $stage),* }

        /// Names of all stages, in the order in which a request passes them.
        pub const STAGES: &[(Stage, &str)] = &[$((Stage::$stage, $name)),*];
    };
}

stages! {
    /// Until a quorum confirmed the leader for a linearizable read.
    ReadIndex = "read index";
    /// Between this member and the leader.
    Leader = "leader";
    /// Behind the log entry before.
    Queue = "queue";
    /// Until the leader had the log entry on its disk.
    Disk = "disk";
    /// Until a majority had the log entry too.
    Quorum = "quorum";
    /// Until the log entry was applied.
    Apply = "apply";
    /// Reading from the applied state.
    Read = "read";
}

/// Time that a request spent in each stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stages([Duration; STAGES.len()]);

impl Stages {
    /// Adds time to a stage.
    pub fn add(&mut self, stage: Stage, time: Duration) {
        if let Some(spent) = self.0.get_mut(stage as usize) {
            *spent += time;
        }
    }

    /// Returns the time in a stage.
    pub fn of(&self, stage: Stage) -> Duration {
        self.0.get(stage as usize).copied().unwrap_or_default()
    }

    /// Returns the time in all stages.
    pub fn sum(&self) -> Duration {
        self.0.iter().sum()
    }
}

/// The start of a request's message, for a log line about the request.
#[derive(Clone, Debug)]
pub struct MessageStart {
    message: Bytes,
    /// Size of the whole message in bytes.
    pub size: usize,
}

impl MessageStart {
    /// Returns the start, which holds the keys of a usual transaction of Kubernetes: a comparison and a write of the
    /// same key.
    pub fn bytes(&self) -> &[u8] {
        self.message.get(..MESSAGE_START_BYTES).unwrap_or(&self.message)
    }
}

/// A request in progress.
#[derive(Debug)]
pub struct Running {
    /// When the request came.
    pub since: Instant,
    /// The client's address.
    pub client: SocketAddr,
    stages: Cell<Stages>,
    message: RefCell<Bytes>,
}

tokio::task_local! {
    static RUNNING: Running;
}

/// Serves a request of `client`, which has just come.
// An async function would keep the request's future twice.
pub fn serve<F: Future>(client: SocketAddr, request: F) -> impl Future<Output = F::Output> {
    let running =
        Running { since: Instant::now(), client, stages: Cell::default(), message: RefCell::default() };
    RUNNING.scope(running, request)
}

/// Calls `look` with the request that this task serves. `None` if it serves none.
pub fn look<T>(look: impl FnOnce(&Running) -> T) -> Option<T> {
    RUNNING.try_with(look).ok()
}

/// Notes the message of the request.
pub fn received(message: &Bytes) {
    look(|running| running.message.replace(message.clone()));
}

/// Notes that the request spent `time` in `stage`.
pub fn spent(stage: Stage, time: Duration) {
    look(|running| {
        let mut stages = running.stages.get();
        stages.add(stage, time);
        running.stages.set(stages);
    });
}

/// Measures a stage until the result is dropped, also if the request is given up.
pub fn enter(stage: Stage) -> Entered {
    Entered { stage, since: Instant::now() }
}

/// A stage that the request is in.
#[derive(Debug)]
#[must_use]
pub struct Entered {
    stage: Stage,
    since: Instant,
}

impl Drop for Entered {
    fn drop(&mut self) {
        spent(self.stage, self.since.elapsed());
    }
}

impl Running {
    /// Returns the time that the request has spent in each stage.
    pub fn stages(&self) -> Stages {
        self.stages.get()
    }

    /// Returns the start of the request's message.
    pub fn message(&self) -> MessageStart {
        let message = self.message.borrow().clone();
        let size = message.len();
        MessageStart { message, size }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_request_knows_where_its_time_went() {
        let client = SocketAddr::from(([127, 0, 0, 1], 7));
        let request = async {
            received(&Bytes::from_static(&[7; 300]));
            let entered = enter(Stage::ReadIndex);
            tokio::time::advance(SECOND).await;
            drop(entered);
            let given_up = async {
                let _entered = enter(Stage::Apply);
                std::future::pending::<()>().await;
            };
            assert!(tokio::time::timeout(2 * SECOND, given_up).await.is_err());
            spent(Stage::Apply, SECOND);
            look(|running| (running.stages(), running.message(), running.since.elapsed(), running.client))
        };
        let (stages, message, elapsed, of) = serve(client, request).await.unwrap();
        assert_eq!((stages.of(Stage::ReadIndex), stages.of(Stage::Apply)), (SECOND, 3 * SECOND));
        assert_eq!((stages.sum(), elapsed, of), (4 * SECOND, 3 * SECOND, client));
        assert_eq!((message.size, message.bytes()), (300, &[7; MESSAGE_START_BYTES][..]));
    }

    #[test]
    fn notes_outside_of_a_request_have_no_effect() {
        received(&Bytes::from_static(b"a"));
        spent(Stage::Read, SECOND);
        assert!(look(|_| ()).is_none());
    }

    #[test]
    fn a_stage_is_its_place_in_the_list() {
        for (place, (stage, _)) in STAGES.iter().enumerate() {
            assert_eq!(*stage as usize, place);
        }
    }
}

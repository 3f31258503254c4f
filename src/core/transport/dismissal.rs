//! A member lets its clients go: all of them if its disk is sick (`docs/design/isolation.md`), and those that need the
//! leader if it is cut off (`docs/design/connections.md`).

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::first_bytes::Rewound;
use crate::core::limits;

/// How far a member that is cut off from its leader has sent its clients away. A stage includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// It is not cut off.
    #[default]
    Linked,
    /// Its link works again. Calls that need the leader are still refused, except renewals.
    Mended,
    /// Its link is broken, so renewals end too.
    CutOff,
    /// Balancers avoid the member by now, so its connections end.
    Settled,
    /// It gets no entries, so watches and waits end.
    Starved,
}

/// Tells connections and streams when their clients must use another member. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dismissal(Arc<State>);

#[derive(Debug, Default)]
struct State {
    stopping: CancellationToken,
    stage: watch::Sender<Stage>,
    /// Time of the last serializable read while the member was cut off.
    last_reader: Mutex<Option<Instant>>,
    /// Replaced when a dismissal ends.
    current: Mutex<Tokens>,
}

#[derive(Debug, Default)]
struct Tokens {
    all: CancellationToken,
    /// Children of `all`, each for the next beginning of its stage.
    stages: Vec<(Stage, CancellationToken)>,
}

impl Tokens {
    fn new(stopping: &CancellationToken) -> Self {
        let all = stopping.child_token();
        let stages = [Stage::CutOff, Stage::Settled, Stage::Starved].map(|stage| (stage, all.child_token()));
        Self { all, stages: stages.into() }
    }
}

impl Dismissal {
    /// Clients are also dismissed, for good, when `stopping` is cancelled.
    pub(crate) fn new(stopping: CancellationToken) -> Self {
        Self(Arc::new(State { current: Mutex::new(Tokens::new(&stopping)), stopping, ..State::default() }))
    }

    /// Returns a token that is cancelled when the clients of this moment must leave.
    pub(crate) fn token(&self) -> CancellationToken {
        self.0.current.lock().all.clone()
    }

    /// The same, and also when the member next enters `stage`.
    pub(crate) fn token_until(&self, stage: Stage) -> CancellationToken {
        let current = self.0.current.lock();
        current.stages.iter().find(|(of, _)| *of == stage).map_or(&current.all, |(_, token)| token).clone()
    }

    /// Returns whether the member has dismissed its clients, and is not stopping.
    pub(crate) fn is_active(&self) -> bool {
        self.0.current.lock().all.is_cancelled() && !self.0.stopping.is_cancelled()
    }

    /// Begins or ends a dismissal.
    pub(crate) fn set(&self, is_active: bool) {
        let mut current = self.0.current.lock();
        if is_active {
            current.all.cancel();
        } else if current.all.is_cancelled() {
            *current = Tokens::new(&self.0.stopping);
        }
    }

    pub(crate) fn stage(&self) -> Stage {
        *self.0.stage.borrow()
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.stage() > Stage::Linked
    }

    /// Notes a serializable read.
    pub(crate) fn note_reader(&self) {
        if self.is_cut_off() {
            *self.0.last_reader.lock() = Some(Instant::now());
        }
    }

    /// Returns for how long a member that is cut off holds back the settings of a new connection. A reader that has no
    /// other member waits that long after each of its refused calls.
    pub(super) fn settings_wait(&self) -> Duration {
        let has_readers = self.0.last_reader.lock().is_some_and(|at| at.elapsed() < limits::READER_MEMORY);
        if has_readers { limits::READER_SETTINGS_WAIT } else { limits::CUT_OFF_SETTINGS_WAIT }
    }

    /// Waits until the member is not cut off.
    pub(crate) async fn linked(&self) {
        // Fails only if the sender is gone, and `self` owns it.
        drop(self.0.stage.subscribe().wait_for(|stage| *stage == Stage::Linked).await);
    }

    pub(crate) fn set_stage(&self, stage: Stage) {
        let Tokens { all, stages } = &mut *self.0.current.lock();
        let before = self.0.stage.send_replace(stage);
        for (_, token) in stages.iter_mut().filter(|(of, _)| before < *of && *of <= stage) {
            std::mem::replace(token, all.child_token()).cancel();
        }
    }
}

/// Returns an HTTP/2 connection if its client sends a request without waiting for the server, as probes do.
pub(super) async fn with_first_request(mut stream: Rewound) -> Option<Rewound> {
    tokio::time::timeout(limits::FIRST_REQUEST_TIME, stream.wait_for_request()).await.ok()?.ok()?;
    Some(stream)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::super::first_bytes::{HEADERS, PREFACE, protocol_of};
    use super::*;

    #[test]
    fn clients_that_come_after_a_dismissal_stay_until_the_stop() {
        let stopping = CancellationToken::new();
        let dismissal = Dismissal::new(stopping.clone());
        let before = dismissal.token();
        dismissal.set(true);
        assert!(before.is_cancelled() && dismissal.is_active());
        dismissal.set(false);
        let after = dismissal.token();
        assert!(!after.is_cancelled() && !dismissal.is_active());
        stopping.cancel();
        dismissal.set(false);
        assert!(after.is_cancelled() && dismissal.token().is_cancelled() && !dismissal.is_active());
    }

    #[test]
    fn a_stage_ends_only_what_has_begun_before_it() {
        let dismissal = Dismissal::new(CancellationToken::new());
        let tokens =
            || [Stage::CutOff, Stage::Settled, Stage::Starved].map(|stage| dismissal.token_until(stage));
        let ended_by = |change: &dyn Fn()| {
            let before = tokens();
            change();
            before.map(|token| token.is_cancelled())
        };
        assert_eq!(ended_by(&|| dismissal.set_stage(Stage::CutOff)), [true, false, false]);
        assert_eq!(ended_by(&|| dismissal.set_stage(Stage::Starved)), [false, true, true]);
        for stage in [Stage::Starved, Stage::Settled, Stage::Linked] {
            assert_eq!(ended_by(&|| dismissal.set_stage(stage)), [false; 3]);
        }
        assert!(!dismissal.token().is_cancelled());
        assert_eq!(ended_by(&|| dismissal.set(true)), [true; 3]);
        dismissal.set(false);
        assert_eq!(ended_by(&|| ()), [false; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_does_not_wait_for_settings_is_served() {
        let settings = [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 9];
        for (request, is_served) in [(&[][..], false), (&[0, 0, 0, HEADERS, 5, 0, 0, 0, 1][..], true)] {
            let (mut client, server) = tokio::io::duplex(1_024);
            let sent = [&PREFACE[..], &settings, request].concat();
            client.write_all(&sent).await.unwrap();
            let served = with_first_request(protocol_of(Box::new(server)).await.unwrap().1).await;
            assert_eq!(served.is_some(), is_served);
            if let Some(mut stream) = served {
                let mut again = vec![0; sent.len()];
                stream.read_exact(&mut again).await.unwrap();
                assert_eq!(again, sent);
            }
        }
    }
}

//! When connections begin and end, so that their clients see no error (`docs/design/connections.md`).

use std::time::Duration;

use http::header::CONNECTION;
use http::{HeaderValue, Response, StatusCode};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::limits;

/// The phases of a member that concern its clients. Each token is cancelled when its phase begins.
#[derive(Clone, Debug)]
pub(crate) struct Phases {
    /// The process has caught up once.
    pub(crate) started: CancellationToken,
    /// The member is unready for good, and its ports will stop.
    pub(crate) draining: CancellationToken,
    /// The member cannot carry out calls any more.
    pub(crate) closing: CancellationToken,
}

impl Default for Phases {
    /// Returns phases that have all begun, so that a port delays neither the beginning nor the end of a connection.
    fn default() -> Self {
        let begun = CancellationToken::new();
        begun.cancel();
        Self { started: begun.clone(), draining: begun.clone(), closing: begun }
    }
}

/// The end of an HTTP/2 connection. Each token is cancelled at its step.
#[derive(Clone, Debug, Default)]
pub(super) struct GoAway {
    pub(super) requested: CancellationToken,
    /// GOAWAY precedes all frames that are queued from now on.
    pub(super) queued: CancellationToken,
}

/// Makes the client of one connection connect anew. Its open calls and streams continue.
#[derive(Debug)]
pub(crate) struct Reconnection {
    opened: Instant,
    go_away: GoAway,
    /// `None` for a connection from the time of the drain. Its client would only return once more.
    draining: Option<CancellationToken>,
}

impl Reconnection {
    pub(super) fn new(go_away: GoAway, phases: &Phases) -> Self {
        let draining = Some(phases.draining.clone()).filter(|draining| !draining.is_cancelled());
        Self { opened: Instant::now(), go_away, draining }
    }

    /// Requests a new connection, unless this one is new.
    pub(crate) fn request(&self) {
        if self.age() >= limits::RECONNECT_AGE {
            self.demand();
        }
    }

    /// Requests a new connection in any case.
    pub(crate) fn demand(&self) {
        self.go_away.requested.cancel();
    }

    /// Waits until an HTTP/2 client learns of the request before it gets any further frame.
    pub(crate) async fn announced(&self) {
        self.go_away.queued.cancelled().await;
    }

    pub(crate) fn age(&self) -> Duration {
        self.opened.elapsed()
    }

    /// Returns whether the client should use a new connection.
    pub(crate) fn is_requested(&self) -> bool {
        self.go_away.requested.is_cancelled()
    }

    /// Makes an HTTP/1 response the last one of its connection, if the client should reconnect.
    pub(crate) fn announce<B>(&self, response: &mut Response<B>) {
        let is_due =
            self.is_requested() || self.draining.as_ref().is_some_and(CancellationToken::is_cancelled);
        if is_due && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

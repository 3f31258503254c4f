//! A member with a sick disk lets its clients go (`docs/design/isolation.md`).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::first_bytes::Rewound;
use crate::core::limits;

/// Tells connections and streams when their clients must use another member. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dismissal(Arc<State>);

#[derive(Debug, Default)]
struct State {
    stopping: CancellationToken,
    /// Replaced when a dismissal ends.
    current: Mutex<CancellationToken>,
}

impl Dismissal {
    /// Clients are also dismissed, for good, when `stopping` is cancelled.
    pub(crate) fn new(stopping: CancellationToken) -> Self {
        Self(Arc::new(State { current: Mutex::new(stopping.child_token()), stopping }))
    }

    /// Returns a token that is cancelled when the clients of this moment must leave.
    pub(crate) fn token(&self) -> CancellationToken {
        self.0.current.lock().clone()
    }

    /// Returns whether the member has dismissed its clients, and is not stopping.
    pub(crate) fn is_active(&self) -> bool {
        self.0.current.lock().is_cancelled() && !self.0.stopping.is_cancelled()
    }

    /// Begins or ends a dismissal.
    pub(crate) fn set(&self, is_active: bool) {
        let mut current = self.0.current.lock();
        if is_active {
            current.cancel();
        } else if current.is_cancelled() {
            *current = self.0.stopping.child_token();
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

//! When a new HTTP/2 connection gets its settings from a member that sends its clients away
//! (`docs/design/connections.md`). gRPC's libraries use a connection only after them.
//!
//! A connection that waits for them counts toward the limits of its port and its address.
//!
//! A member that is cut off sends them after a short wait if the client may have no other member: after recent
//! serializable reads, in `setstone etcd`, and before balancers avoid this member.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::first_bytes::Rewound;
use crate::dismissal::Dismissal;
use crate::limits;

/// Time for which a member that has dismissed its clients waits for the first request of an HTTP/2 connection.
const FIRST_REQUEST_TIME: Duration = Duration::from_millis(200);
/// Time after a serializable read for which the wait is short. That quadruples the failures of clients with all endpoints.
const SHORT_WAIT_AFTER_READ: Duration = Duration::from_secs(10);

/// What a member knows about clients that may have no other endpoint. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Dependents {
    /// Whether such clients are usual, as at a member that replaces etcd.
    are_usual: bool,
    /// Time of the last serializable read of a gRPC library.
    last_read: Arc<Mutex<Option<Instant>>>,
}

impl Dependents {
    pub(crate) fn new(are_usual: bool) -> Self {
        Self { are_usual, ..Self::default() }
    }

    /// Notes a serializable read of a gRPC library.
    pub(crate) fn note_read(&self) {
        *self.last_read.lock() = Some(Instant::now());
    }
}

/// Waits while the member is cut off, and the client has sent no request. Returns `None` if the connection must be closed.
pub(super) async fn while_cut_off(
    stream: &mut Rewound,
    dismissal: &Dismissal,
    dependents: &Dependents,
) -> Option<()> {
    let Some(partition) = dismissal.partition() else { return Some(()) };
    let since_read = dependents.last_read.lock().map_or(Duration::MAX, |at| at.elapsed());
    let released = async {
        tokio::select! {
            biased;
            () = dismissal.linked() => Some(()),
            request = stream.wait_for_request() => request.ok(),
        }
    };
    // Until the partition has settled, a balancer may have chosen this member for the client's only connection.
    if since_read < limits::READER_MEMORY || dependents.are_usual || !partition.is_settled {
        let is_short = since_read < SHORT_WAIT_AFTER_READ;
        let wait = if is_short { limits::READER_SETTINGS_WAIT } else { limits::CUT_OFF_SETTINGS_WAIT };
        timeout(wait, released).await.unwrap_or(Some(()))
    } else {
        timeout(limits::SETTINGS_WAIT, released).await.ok()?
    }
}

/// Returns an HTTP/2 connection if its client sends a request without waiting for the server, as probes do.
pub(super) async fn with_first_request(mut stream: Rewound) -> Option<Rewound> {
    timeout(FIRST_REQUEST_TIME, stream.wait_for_request()).await.ok()?.ok()?;
    Some(stream)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::super::first_bytes::{HEADERS, PREFACE, protocol_of};
    use super::*;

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

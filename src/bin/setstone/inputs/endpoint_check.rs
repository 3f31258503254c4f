//! Warns if a command's endpoints belong to different clusters. Most commands make one call to one endpoint, so their
//! own answers cannot show that.

use std::io::Write as _;
use std::sync::mpsc;
use std::time::Duration;
use std::time::Instant;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use setstone::client::{Connection, Endpoint, Options};
use setstone_client::internal;
use setstone_proto::etcdserverpb::{AuthStatusRequest, AuthStatusResponse};

use crate::printing::text;

/// Time for which a short command waits to learn whether its endpoints belong to one cluster: TCP, TLS and one call to a
/// region that is 80 ms away. A silent endpoint delays the command by that much.
const ENDPOINT_CHECK_WAIT: Duration = Duration::from_millis(300);

/// A check that runs beside the command. Dropping it waits for the check, up to `ENDPOINT_CHECK_WAIT` after
/// its start.
#[derive(Debug, Default)]
pub(crate) struct EndpointCheck(Mutex<Option<Begun>>);

/// When a check began, and a channel that closes at its end.
type Begun = (Instant, mpsc::Receiver<()>);

impl EndpointCheck {
    /// Starts the check, once.
    pub(crate) fn start(&self, endpoints: Vec<Endpoint>, options: &Options) {
        let mut started = self.0.lock();
        if endpoints.len() < 2 || started.is_some() {
            return;
        }
        let (options, (running, ended)) = (Options { credentials: None, ..options.clone() }, mpsc::channel());
        *started = Some((Instant::now(), ended));
        // A thread of its own, because the command's runtime would wait for a name lookup that hangs. The command does
        // not depend on the check, so it goes on without the thread.
        let _ = std::thread::Builder::new().spawn(move || {
            if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
                runtime.block_on(compare(endpoints, &options));
            }
            drop(running);
        });
    }
}

impl Drop for EndpointCheck {
    fn drop(&mut self) {
        if let Some((began, ended)) = self.0.get_mut() {
            let _ = ended.recv_timeout(ENDPOINT_CHECK_WAIT.saturating_sub(began.elapsed()));
        }
    }
}

async fn compare(endpoints: Vec<Endpoint>, options: &Options) {
    let mut answers: FuturesUnordered<_> =
        endpoints.into_iter().map(|endpoint| cluster_of(Connection::new(endpoint, options))).collect();
    let mut first = None;
    while let Some(answer) = answers.next().await {
        let Some((other, its_cluster)) = answer else { continue };
        let (one, cluster) = first.get_or_insert_with(|| (other.clone(), its_cluster));
        if *cluster != its_cluster {
            let _ =
                writeln!(std::io::stderr(), "setstone: warning: {}", internal::mixed_clusters(one, &other));
            return;
        }
    }
}

/// Returns the name of an endpoint and the id of its cluster, by the one method that needs no user.
async fn cluster_of(member: Connection) -> Option<(String, u64)> {
    let answer: AuthStatusResponse =
        internal::ask_member(&member, "/etcdserverpb.Auth/AuthStatus", AuthStatusRequest {}).await.ok()?;
    Some((text::name(member.endpoint().authority()), answer.header?.cluster_id))
}

//! Accept loop for the playground's own servers. Limits the number of connections, and serves each on its own
//! task. An edge.
//!
//! Invariant: the connections end with the task that accepts them. Called by `api_server` and `control`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Wait after a failed accept.
const RETRY: Duration = Duration::from_millis(50);

/// Serves accepted connections, at most `most` at a time, until `accepted` ends. `what` names the server in
/// the log.
pub(super) async fn accept<S, F>(
    what: &'static str,
    most: usize,
    accepted: impl Stream<Item = io::Result<S>>,
    serve: impl Fn(S) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut accepted = std::pin::pin!(accepted);
    let permits = Arc::new(Semaphore::new(most));
    let mut connections = JoinSet::new();
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        match accepted.next().await {
            Some(Ok(stream)) => {
                let serving = serve(stream);
                connections.spawn(async move {
                    let _permit = permit;
                    serving.await;
                });
            }
            Some(Err(error)) => {
                tracing::warn!(%error, what, "cannot accept a connection; retrying");
                tokio::time::sleep(RETRY).await;
            }
            None => return,
        }
        while connections.try_join_next().is_some() {}
    }
}

//! Retirement of a member whose pod will not return.

use std::sync::Arc;

use tokio::time::{Instant, sleep, timeout_at};

use crate::discovery::PeerChannels;
use crate::limits;
use crate::membership::ports::leader_client::leader_client;
use crate::membership::ports::local::Local;
use crate::proto::peer::{RetireRequest, retire_response};

/// Asks the leader to retire this member until it is removed or `deadline` passes.
///
/// # Errors
/// Returns the last known reason why this disk is still a member. The leader removes it later, once it has
/// stopped answering.
pub async fn leave(local: Arc<dyn Local>, channels: &PeerChannels, deadline: Instant) -> Result<(), String> {
    let mut reason = "no leader was asked".to_owned();
    loop {
        match timeout_at(deadline, ask(local.as_ref(), channels)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(said)) => reason = said,
            Err(_) => return Err(reason),
        }
        if timeout_at(deadline, sleep(limits::RETIRE_RETRY)).await.is_err() {
            return Err(reason);
        }
    }
}

async fn ask(local: &dyn Local, channels: &PeerChannels) -> Result<(), String> {
    let ((asked, mut client), disk) = (leader_client(local, channels)?, local.disk());
    let request = RetireRequest { asked: asked.clone(), cluster_id: disk.cluster.0, node_id: disk.node_id.0 };
    let answer = client.retire(request).await.map_err(|status| format!("{asked}: {}", status.message()))?;
    match answer.into_inner().outcome {
        Some(retire_response::Outcome::Retired(_)) => Ok(()),
        Some(retire_response::Outcome::Pending(reason)) => Err(format!("{asked}: {reason}")),
        None => Err(format!("the answer of {asked} is empty")),
    }
}

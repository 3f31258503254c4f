//! Calls to a remote cluster that the commands and the standby share.

pub use setstone_client::internal::watch_now;

use setstone_client::internal;

use crate::client::{Client as _, Connection, Remote};
use crate::error::Error;
use crate::proto::sharing::{Limit, LimitsResponse, ListLimitsRequest};

/// Returns the endpoint of the leader, or the first one that answers: an empty cluster can only be restored
/// into through its leader for the first minutes.
pub async fn leader(connections: &[Connection]) -> Result<Connection, Error> {
    let (mut answering, mut last) = (None, Error::NoLeader);
    for connection in connections.iter().cloned() {
        match connection.status().await {
            Ok(status) if status.value.leader == Some(status.header.member) => return Ok(connection),
            Ok(_) => answering = answering.or(Some(connection)),
            Err(error) => last = error,
        }
    }
    answering.ok_or(last)
}

/// Returns the limits of all prefixes, and their usage.
pub async fn list_limits(cluster: &Remote) -> Result<LimitsResponse, Error> {
    internal::call(cluster, "/setstone.sharing.v1.Sharing/ListLimits", false, ListLimitsRequest {}).await
}

/// Returns a cluster's limits; `None` for etcd.
pub async fn prefix_limits(cluster: &Remote) -> Result<Option<Vec<Limit>>, Error> {
    match list_limits(cluster).await {
        Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => Ok(None),
        answer => Ok(Some(answer?.limits)),
    }
}

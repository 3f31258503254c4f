//! Calls to a remote cluster that the commands and the standby share.

use setstone_client::internal;

use crate::client::{Client as _, Connection, Remote};
use crate::core::error::Error;
use crate::core::proto::sharing::{Limit, LimitsResponse, ListLimitsRequest};

/// Returns the endpoint of the leader, or the first one that answers: an empty cluster can only be restored
/// into through its leader for the first minutes.
pub(crate) async fn leader(connections: &[Connection]) -> Result<Connection, Error> {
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

pub(crate) async fn list_limits(cluster: &Remote) -> Result<LimitsResponse, Error> {
    internal::call(cluster, "/setstone.sharing.v1.Sharing/ListLimits", false, ListLimitsRequest {}).await
}

/// Returns a cluster's limits; `None` for etcd, and for a version without limits.
pub(crate) async fn prefix_limits(cluster: &Remote) -> Result<Option<Vec<Limit>>, Error> {
    match list_limits(cluster).await {
        // While a member lacks the call, the cluster is below the level of limits.
        Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => Ok(None),
        answer => Ok(Some(answer?.limits)),
    }
}

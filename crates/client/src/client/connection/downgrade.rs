//! Asks a cluster for a downgrade to an older version of etcd.

use super::failure::Kind;
use super::{attempt, timed, wire};
use crate::client::{Answer, Remote};
use crate::error::Error;
use crate::proto::etcdserverpb::DowngradeRequest;
use crate::proto::etcdserverpb::downgrade_request::DowngradeAction;

impl Remote {
    /// Asks whether a downgrade is possible, starts it, or cancels it. Returns the version of the cluster.
    pub(crate) async fn downgrade(
        &self,
        action: DowngradeAction,
        version: &str,
    ) -> Result<Answer<String>, Error> {
        let request = DowngradeRequest { action: action as i32, version: version.to_owned() };
        let ask = |mut on: super::Connection, limit| {
            let request = timed(request.clone(), limit);
            async move {
                let call = on.maintenance.downgrade(request);
                let response = attempt(Kind::Write, limit, &on.endpoint, call).await?;
                Ok(wire::answer(response.header.as_ref(), response.version))
            }
        };
        self.run(Kind::Write, ask).await
    }
}

//! The cluster that follows.

use bytes::Bytes;
use setstone_client::internal;
use tokio::time::{Instant, sleep};

use super::errors::{PAUSE, cannot};
use super::local::Local;
use super::roles;
use super::snapshot::{self, Snapshot};
use crate::client::content::item::Item;
use crate::client::{Answer, Client, Following, Refusal, Remote, StoreHash};
use crate::embedded::cluster_calls::{leader, list_limits};
use crate::error::{Error, ErrorKind};
use crate::limits;
use crate::mvcc::auth::ROOT;
use crate::mvcc::conditions::Standby;
use crate::mvcc::role::RoleChange;
use crate::proto::sharing::Limit;
use crate::proto::standby::RoleState;
use crate::proto::status::{Findings, StandbyRequest};
use crate::raft::codec;

/// The cluster.
#[derive(Clone)]
pub struct Target {
    /// Client of the user that the cluster knows at present.
    remote: Remote,
    /// Clients of other users. Those of the source replace those of the cluster.
    spares: Vec<Remote>,
    pub local: Local,
}

/// Returns whether the cluster does not take the caller for an administrator.
fn is_denied(error: &Error) -> bool {
    use Refusal::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    matches!(error.kind(), ErrorKind::Refused(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
}

impl Target {
    pub fn new(remote: Remote, spares: Vec<Remote>, local: Local) -> Self {
        Self { remote, spares, local }
    }

    pub fn remote(&self) -> &Remote {
        &self.remote
    }

    /// Makes a call. Changes the user if the cluster knows only another one.
    pub async fn call<T>(&mut self, call: impl AsyncFn(&Remote) -> Result<T, Error>) -> Result<T, Error> {
        let mut result = call(&self.remote).await;
        if !result.as_ref().is_err_and(is_denied) {
            return result;
        }
        for spare in &mut self.spares {
            match spare.following().await {
                Ok(_) => {
                    std::mem::swap(&mut self.remote, spare);
                    return call(&self.remote).await;
                }
                Err(error) if is_denied(&error) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    /// Returns what the cluster follows, and its revision.
    pub async fn state(&mut self) -> Result<Answer<Following>, Error> {
        self.call(async |remote| remote.following().await).await
    }

    /// Returns the role of the cluster.
    pub async fn role(&mut self) -> Result<RoleState, Error> {
        self.call(roles::read).await.map_err(cannot("read the state of the cluster"))
    }

    /// Changes the role, if the cluster is still in the turn of `known`. Returns the new state.
    pub async fn change(&mut self, known: &RoleState, change: RoleChange) -> Result<RoleState, Error> {
        self.call(async |remote| roles::change(remote, known, change.clone()).await).await
    }

    /// Closes the primary `ours` in favour of `theirs` at `address`, and returns its new state. It halts, so only a reload
    /// discards its data.
    pub(crate) async fn yield_to(
        &mut self,
        ours: &RoleState,
        theirs: &RoleState,
        address: String,
    ) -> Result<RoleState, Error> {
        // A later failover back to this cluster must jump above that one, even if the other cluster is silent then.
        if let Some(failover) = theirs.promotion.filter(|it| it.failover && roles::records_purposes(ours)) {
            self.change(ours, RoleChange::ReplacedAt(failover.revision)).await?;
        }
        self.change(ours, RoleChange::Demote { primary: theirs.cluster, address, halts: true }).await
    }

    /// Records whether the cluster is the target of a move, which serves linearizable reads. Below level 6, all do.
    pub(crate) async fn mark_move_target(&mut self, is_target: bool) -> Result<(), Error> {
        for _ in 0..limits::STANDBY_TURNS {
            let ours = self.call(roles::read).await?;
            if !roles::records_purposes(&ours) || ours.move_target == is_target {
                break;
            }
            self.change(&ours, RoleChange::MoveTarget(is_target)).await?;
        }
        Ok(())
    }

    /// Refuses a cluster that would take no writes after its opening.
    pub(crate) async fn check_alarms(&self) -> Result<(), Error> {
        if self.remote.alarms().await?.value.is_empty() {
            return Ok(());
        }
        Err(Error::Invalid(
            "the cluster has an alarm, and would refuse writes; `setstone alarm list` shows it".into(),
        ))
    }

    /// Refuses a standby with a member that stays full. The first write there would raise NOSPACE for all members.
    pub(crate) async fn check_room(&self) -> Result<(), Error> {
        let until = Instant::now() + limits::STANDBY_FULL_PATIENCE;
        while roles::is_full(&self.remote).await? {
            if Instant::now() >= until {
                return Err(Error::Invalid(
                    "the cluster has no room for writes below its quota. Raise its --quota-backend-bytes, or compact the \
                     source and run `setstone defrag` here".into(),
                ));
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Refuses a cluster that neither follows nor is empty, before anything is loaded.
    pub(crate) async fn check_takes_a_snapshot(&mut self) -> Result<(), Error> {
        let state = self.state().await?;
        if state.value.source.is_some() {
            return Ok(());
        }
        let revision = state.header.revision;
        let has_others = |names: Answer<Vec<String>>| names.value.iter().any(|name| name != ROOT);
        let what = if revision > 1 {
            format!("holds data already and is at revision {revision}")
        } else if !self.remote.leases().await?.value.is_empty() {
            "has leases".into()
        } else if has_others(self.remote.user_list().await?) || has_others(self.remote.role_list().await?) {
            "has users or roles besides root".into()
        } else {
            return Ok(());
        };
        Err(Error::Invalid(format!(
            "the cluster at --endpoints {what}; only an empty cluster can load another store. If a cut-over has opened \
             it, the move is complete"
        )))
    }

    async fn call_standby(&self, request: StandbyRequest) -> Result<Findings, Error> {
        // Findings that are added twice change nothing, so the call may be repeated as a read is.
        Box::pin(internal::call(&self.remote, "/setstone.status.v1.Status/Standby", false, request)).await
    }

    /// Returns what is known of the cluster as a standby.
    pub async fn findings(&self) -> Result<Standby, Error> {
        self.call_standby(StandbyRequest::default()).await.map(codec::findings_from_wire)
    }

    /// Adds findings, if the cluster follows the one with the id `source`.
    pub async fn record(&self, source: u64, found: Standby) -> Result<(), Error> {
        match self.call_standby(StandbyRequest { source, found: Some(codec::findings_to_wire(found)) }).await
        {
            // The next look at the cluster finds out what has happened.
            Err(error) if error.is_remote_refusal(Refusal::NotFollowing) => Ok(()),
            recorded => recorded.map(drop),
        }
    }

    /// Returns the hash of the password of `root`, if authentication is enabled. Only a snapshot has it.
    pub(crate) async fn root_password(&self) -> Result<Option<Bytes>, Error> {
        if !self.remote.auth_status().await?.value.enabled {
            return Ok(None);
        }
        let mut content = self.snapshot().await?.content().await?;
        while let Some(item) = content.next().map_err(|error| Error::Storage(error.to_string()))? {
            if let Some(Item::User(user)) = item.item
                && user.name == ROOT
            {
                return Ok(Some(user.password));
            }
        }
        Err(Error::NotServing("the snapshot of the cluster lacks the user root".into()))
    }

    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        snapshot::fetch(&self.remote, &self.local, "the snapshot of the cluster").await
    }

    /// Returns whether the cluster has these prefix limits, whatever their use.
    pub(crate) async fn has_limits(&self, theirs: &[Limit]) -> Result<bool, Error> {
        let rule = |limit: &Limit| (limit.prefix.clone(), limit.max_keys, limit.max_bytes);
        Ok(list_limits(&self.remote).await?.limits.iter().map(rule).eq(theirs.iter().map(rule)))
    }

    /// Returns the hash of all pairs at the newest revision.
    pub async fn hash(&self) -> Result<StoreHash, Error> {
        let connection = leader(self.remote.connections()).await?;
        Ok(connection.with_timeout(limits::CALLER_LONG_TIMEOUT).hash(0).await?.value)
    }
}

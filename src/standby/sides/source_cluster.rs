//! The calls to the source.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};

use super::errors::{cannot, is_unimplemented};
use super::local::Local;
use super::roles;
use super::snapshot::{self, Snapshot};
use crate::client::{
    Alarm, AlarmKind, Answer, AuthStatus, Client, Consistency, Following, Header, LeaseLife, NodeId, Range,
    Refusal, Remote, StoreHash, Watch, Watcher,
};
use crate::embedded::cluster_calls::watch_now;
use crate::embedded::cluster_calls::{leader, prefix_limits};
use crate::error::Error;
use crate::limits;
use crate::proto::sharing::Limit;
use crate::proto::standby::RoleState;

/// Number of leases that are asked for at the same time.
const QUESTIONS: usize = 64;
/// A key that needs no permission beyond those for a snapshot.
const SOME_KEY: &[u8] = b"\0";

/// The etcd, or the Setstone cluster in its place.
#[derive(Clone, Debug)]
pub struct SourceCluster(Remote, Local);

/// What a source is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Etcd,
    Setstone,
}

impl SourceCluster {
    pub fn new(remote: Remote, local: Local) -> Self {
        Self(remote, local)
    }

    pub fn remote(&self) -> &Remote {
        &self.0
    }

    pub fn local(&self) -> &Local {
        &self.1
    }

    /// Returns the role of a source that has one.
    pub async fn role(&self) -> Result<RoleState, Error> {
        roles::read(&self.0).await.map_err(cannot("read the state of the source"))
    }

    /// The same, and tells the source after which revision `standby` needs its changes.
    pub async fn role_for(&self, standby: &RoleState, revision: i64) -> Result<RoleState, Error> {
        roles::read_for(&self.0, standby, revision).await.map_err(cannot("read the state of the source"))
    }

    /// Returns what the source is, and as much of a role as it tells.
    pub async fn probe(&self) -> Result<(Kind, RoleState), Error> {
        let probe = async {
            if let Some(state) = roles::read_if_any(&self.0).await? {
                return Ok((Kind::Setstone, state));
            }
            if self.setstone().await?.is_some() {
                return Err(roles::too_old(&self.0));
            }
            let Header { cluster, revision, .. } = self.read(0).await?;
            let corrupt = !self.corrupt().await?.is_empty();
            Ok((Kind::Etcd, RoleState { cluster: cluster.0, revision, corrupt, ..RoleState::default() }))
        };
        probe.await.map_err(cannot("read from the source at --from"))
    }

    /// Asks each endpoint once. Returns the error of one that disagrees about TLS within `limit`.
    pub async fn tls_error(&self, limit: std::time::Duration) -> Option<Error> {
        let asked =
            self.0.connections().iter().map(|endpoint| tokio::time::timeout(limit, endpoint.status()));
        let answers = futures::future::join_all(asked).await;
        answers
            .into_iter()
            .flatten()
            .filter_map(Result::err)
            .find(|error| crate::error::Reason::of(error).is_tls())
    }

    /// Returns the cluster id, and the revision after all acknowledged writes.
    pub async fn newest(&self) -> Result<(u64, i64), Error> {
        let header = self.read(0).await?;
        Ok((header.cluster.0, header.revision))
    }

    async fn read(&self, revision: i64) -> Result<Header, Error> {
        let range =
            Range { key: Bytes::from_static(SOME_KEY), revision, count_only: true, ..Range::default() };
        Ok(self.0.get(range, Consistency::Linearizable).await?.header)
    }

    /// Returns the revision and the compacted revision of a Setstone cluster; `None` for etcd.
    pub async fn setstone(&self) -> Result<Option<Answer<Following>>, Error> {
        match self.0.following().await {
            Err(error) if is_unimplemented(&error) => Ok(None),
            state => state.map(Some),
        }
    }

    /// Returns the prefix limits; `None` for etcd.
    pub async fn limits(&self) -> Result<Option<Vec<Limit>>, Error> {
        prefix_limits(&self.0).await
    }

    /// Returns the state of authentication. Each change of users and roles raises the revision. etcd 3.4 does not tell.
    pub async fn users(&self) -> Result<Option<AuthStatus>, Error> {
        match self.0.auth_status().await {
            Err(error) if is_unimplemented(&error) => Ok(None),
            status => Ok(Some(status?.value)),
        }
    }

    /// Returns the state of authentication, from a snapshot if necessary. Nothing else shows a changed password.
    pub(crate) async fn users_at_any_cost(&self) -> Result<AuthStatus, Error> {
        if let Some(status) = self.users().await? {
            return Ok(status);
        }
        let head = self.snapshot().await?.head;
        Ok(AuthStatus { enabled: head.auth_enabled, revision: head.auth_revision })
    }

    /// Watches all keys from a revision on.
    pub fn watch(&self, start_revision: i64) -> Watcher {
        let all = Bytes::from_static(b"\0");
        watch_now(&self.0, Watch { key: all.clone(), range_end: all, start_revision, ..Watch::default() })
    }

    /// Returns the compacted revision, which is between `low`, an earlier one, and `high`; 0 if there is none. etcd tells
    /// it only with a hash of the whole store, but refuses reads below it.
    pub async fn compacted(&self, low: i64, high: i64) -> Result<i64, Error> {
        if let Some(state) = self.setstone().await? {
            return Ok(state.value.compacted.min(high));
        }
        search(low, high, async |revision| self.is_compacted(revision).await).await
    }

    /// Returns whether a revision is below the compacted one.
    pub(crate) async fn is_compacted(&self, revision: i64) -> Result<bool, Error> {
        match self.read(revision).await {
            Ok(_) => Ok(false),
            Err(error) if is_compacted(&error) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns all leases.
    pub async fn leases(&self) -> Result<Vec<i64>, Error> {
        // The leader grants leases, and knows all of them.
        Ok(leader(self.0.connections()).await?.leases().await?.value)
    }

    /// Returns the times to live of leases in seconds. One that has ended gets the shortest time: the deletion of its
    /// keys is on its way.
    pub(crate) async fn times_to_live(
        &self,
        leases: impl IntoIterator<Item = i64>,
    ) -> Result<BTreeMap<i64, i64>, Error> {
        let lives = self.lives(leases, false).await?;
        Ok(lives.into_iter().map(|(id, life)| (id, life.value.granted.max(1))).collect())
    }

    /// Returns what is left of leases, with their keys or without.
    pub(crate) async fn lives(
        &self,
        leases: impl IntoIterator<Item = i64>,
        with_keys: bool,
    ) -> Result<Vec<(i64, Answer<LeaseLife>)>, Error> {
        let ask = |id: i64| async move { Ok::<_, Error>((id, self.0.time_to_live(id, with_keys).await?)) };
        futures::stream::iter(leases).map(ask).buffer_unordered(QUESTIONS).try_collect().await
    }

    /// Returns the hash of all pairs at a revision; 0 stands for the newest.
    pub async fn hash(&self, revision: i64) -> Result<StoreHash, Error> {
        let connection = leader(self.0.connections()).await?.with_timeout(limits::CALLER_LONG_TIMEOUT);
        let Answer { header, value } = connection.hash(revision).await?;
        // Before 3.6, etcd does not name the revision of the hash. Its header has the newest one at the time of the hash.
        let hash_revision = [value.hash_revision, revision].into_iter().find(|known| *known != 0);
        Ok(StoreHash { hash_revision: hash_revision.unwrap_or(header.revision), ..value })
    }

    /// Returns the members that have the alarm CORRUPT.
    pub async fn corrupt(&self) -> Result<BTreeSet<u64>, Error> {
        let alarms = self.0.alarms().await?.value.into_iter();
        Ok(alarms.filter(|alarm| alarm.kind == AlarmKind::Corrupt).map(|alarm| alarm.member.0).collect())
    }

    /// Raises or clears the alarm CORRUPT of a member.
    pub(crate) async fn set_corrupt(&self, member: u64, is_raised: bool) -> Result<(), Error> {
        let alarm = Alarm { kind: AlarmKind::Corrupt, member: NodeId(member) };
        self.0.set_alarm(alarm, is_raised).await.map(drop)
    }

    /// Returns a snapshot with all writes that were acknowledged before the call.
    pub async fn snapshot(&self) -> Result<Snapshot, Error> {
        let newest = self.probe().await?.1.revision;
        let snapshot = snapshot::fetch(&self.0, &self.1, "the snapshot of the source").await?;
        check_age(snapshot.head.revision, newest)?;
        Ok(snapshot)
    }
}

/// Returns whether the etcd has refused a revision because it is compacted.
pub(crate) fn is_compacted(error: &Error) -> bool {
    error.kind() == crate::ErrorKind::Refused(Refusal::Compacted)
}

/// Returns the first revision from `low` to `high` that is not compacted; 0 if that is the first one of all.
async fn search(
    low: i64,
    high: i64,
    is_compacted: impl AsyncFn(i64) -> Result<bool, Error>,
) -> Result<i64, Error> {
    let (mut refused, mut read) = (low - 1, high);
    // In most cases nothing was compacted since the last time.
    let mut middle = low.max(1);
    while refused + 1 < read {
        if middle <= 0 || is_compacted(middle).await? {
            refused = middle;
        } else {
            read = middle;
        }
        middle = refused + (read - refused) / 2;
    }
    // A store that was never compacted can be read from revision 1 on.
    Ok(if read > 1 { read } else { 0 })
}

/// Refuses a snapshot that lacks revisions which the etcd had before it was taken: that of a member which lags behind.
/// Clients of the cluster would see its revision go back.
fn check_age(revision: i64, newest: i64) -> Result<(), Error> {
    if revision >= newest {
        return Ok(());
    }
    Err(Error::NotServing(format!(
        "a member of the source lags behind: its snapshot is of revision {revision}, and the source is at {newest}. \
         If this lasts, write any key at the source"
    )))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::super::errors::may_pass;
    use super::*;

    #[test]
    fn the_snapshot_of_a_member_that_lags_is_taken_again() {
        assert!(check_age(7, 7).is_ok() && check_age(8, 7).is_ok());
        assert!(may_pass(&check_age(6, 7).unwrap_err()));
    }

    #[tokio::test]
    async fn the_compacted_revision_is_found_with_few_reads() {
        for high in 1..40 {
            for compacted in [0].into_iter().chain(2..=high) {
                for low in (0..=compacted).filter(|low| *low != 1) {
                    let reads = Cell::new(0);
                    let is_compacted = async |revision| {
                        reads.set(reads.get() + 1);
                        assert!((1..=high).contains(&revision));
                        Ok(revision < compacted)
                    };
                    assert_eq!(search(low, high, is_compacted).await.unwrap(), compacted, "{low} {high}");
                    assert!(reads.get() <= if low == compacted { 1 } else { 7 }, "{low} {high} {compacted}");
                }
            }
        }
    }
}

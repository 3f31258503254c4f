//! [`Store`]: the replicated store, as `api` and the embedded client use it.

pub(crate) mod backup;
pub(crate) mod partial;
pub(crate) mod usage;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
pub use setstone_client::client::{EventInfo, MemberInfo, StoreHash};

use self::backup::Backup;
use self::partial::{Partial, Written};
use super::machine::access::{AccessState, Authentication};
use crate::core::budget::Share;
use crate::core::error::Error;
use crate::core::identity::{ClusterId, MemberIds, NodeId};
use crate::core::mvcc::State;
use crate::core::mvcc::alarm::Alarm;
use crate::core::mvcc::auth::Principal;
use crate::core::mvcc::command::{Lifetime, Range, RangeResult, Reply, Request, Txn, TxnResult};
use crate::core::mvcc::restore::RestoreMode;
use crate::core::mvcc::role::RoleChange;
use crate::core::proto::content::{Head, Item};
use crate::core::proto::standby::{FeedRequest, FeedResponse, RoleState};

/// The progress of a member. The header of every answer is made from it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Id of the cluster; 0 before the first bootstrap.
    pub cluster: ClusterId,
    /// Id of this member; 0 before the first bootstrap.
    pub member: NodeId,
    /// The leader. `None` if the leader has not sent anything within an election time-out, or if this member
    /// leads and no quorum has answered it for as long.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Index of the last entry that this member knows to be committed.
    pub committed_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Revision of the store.
    pub revision: i64,
    /// Revision up to which the history was compacted.
    pub compacted: i64,
    /// Number of leases.
    pub leases: usize,
    /// Number of keys that are attached to leases.
    pub lease_keys: usize,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// Whether an operator added this member as a learner and has not promoted it. Then it serves only what
    /// etcd's learners serve.
    pub is_held_back: bool,
    /// Why this member does not serve; `None` if it does.
    pub failure: Option<String>,
}

/// The parts of [`Position`] that are in the header of every answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// Id of the cluster; 0 before the first bootstrap.
    pub cluster: ClusterId,
    /// Id of the member that answers; 0 before the first bootstrap.
    pub member: NodeId,
    /// The current term.
    pub term: u64,
}

impl From<&Position> for Origin {
    fn from(position: &Position) -> Self {
        Self { cluster: position.cluster, member: position.member, term: position.term }
    }
}

/// Disk space that a member uses, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskUse {
    /// Files of the state engine, or the history with raw values if that is larger.
    pub state: u64,
    /// The part of `state` that the history occupies. The rest can be reused, and a defragmentation frees it.
    pub state_in_use: u64,
    /// Number of keys in the store, not bytes.
    pub keys: u64,
    /// Files of the log.
    pub log: u64,
    /// Files of the snapshots.
    pub snapshots: u64,
}

/// A question about a lease to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseQuestion {
    /// Id of the lease.
    pub id: i64,
    /// Whether to renew the lease before the answer.
    pub renew: bool,
}

/// Items of a content, in the order that `content.proto` states. After an error, a restore is abandoned.
pub type Items<'a> = BoxStream<'a, Result<Item, Error>>;

/// The changes of a store. An error is the last item.
pub(crate) type Feed = BoxStream<'static, Result<FeedResponse, Error>>;

/// The replicated store. Every call returns within [`crate::core::limits::REQUEST_TIMEOUT`], unless its
/// documentation says otherwise. The time for which it waits for its turn behind other calls, and the time to read a
/// large answer, come on top.
pub(crate) trait Store: Send + Sync + 'static {
    /// Proposes a request at the leader, and waits until it is applied. It waits for the turn of the client that has
    /// `share`, or else for that of the member itself. A physical compaction returns when this member has removed the old
    /// records, and has no time limit.
    ///
    /// # Errors
    /// Any [`Error`] except `Start` and `Remote`.
    fn write<'a>(
        &'a self,
        request: Request,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Written, Error>>;
    /// Returns a wait if [`Store::look`] would block now, because a long entry is being applied.
    fn busy(&self) -> Option<BoxFuture<'_, ()>>;
    /// Describes this member's disk, if it is sick while those of a majority are sound.
    fn sick_disk(&self) -> Option<String>;
    /// Whether this member has yet to apply a write that it answered while it dismissed its clients. A serializable read
    /// then needs [`Store::barrier`] too, so that the writer finds its write.
    fn lacks_answered_write(&self) -> bool {
        false
    }
    /// Grants a lease for the caller `by`, with a time to live in seconds. Replaces an id of 0 by a random
    /// one, and a time that is shorter than an election by the shortest one that a leader can keep. It waits for
    /// its turn as a write does.
    ///
    /// # Errors
    /// As [`Store::write`].
    fn grant<'a>(
        &'a self,
        by: Principal,
        id: i64,
        ttl: i64,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>>;
    /// Asks the leader for the time left of a lease. The leader first confirms with a quorum that it still
    /// leads. Unless the question renews the lease, the call also waits until this member has applied what
    /// the leader had applied.
    fn lifetime(&self, question: LeaseQuestion) -> BoxFuture<'_, Result<Lifetime, Error>>;
    /// The ids of the leases in the local state. At the leader, the next to expire is the first.
    fn leases(&self) -> Vec<i64>;
    /// The keys that are attached to a lease in the local state, in order.
    fn lease_keys(&self, id: i64) -> Vec<Bytes>;
    /// Waits until this member has applied everything that was acknowledged before the call, by a read index.
    /// A read after it is linearizable.
    fn barrier(&self) -> BoxFuture<'_, Result<(), Error>>;
    /// Reads a range of any size from the local state.
    fn range(&self, range: Range) -> BoxFuture<'_, Result<Partial<RangeResult>, Error>>;
    /// Reads the first pairs of a range from the local state, in the order of their keys. Stops at the limit
    /// of the range, or after the pair that fills `bytes` bytes; the count does not include the rest.
    fn range_part(&self, range: Range, bytes: usize) -> BoxFuture<'_, Result<RangeResult, Error>>;
    /// Runs a transaction of any size on the local state, without the log. `share` is as for [`Store::write`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if one of its branches holds more than ranges.
    fn read_txn<'a>(
        &'a self,
        txn: Txn,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Partial<TxnResult>, Error>>;
    /// Hashes the local state at a revision as etcd's `HashKV` does; 0 means the newest.
    fn hash(&self, revision: i64) -> BoxFuture<'_, Result<StoreHash, Error>>;
    /// Returns a checksum of what clients have stored as the engine records it, and its revision. It is the
    /// same after a restart, and may differ between members.
    fn hash_all(&self) -> BoxFuture<'_, Result<(u32, i64), Error>>;
    /// The alarms in the local state.
    fn alarms(&self) -> Vec<Alarm>;
    /// Returns a lower bound of the live bytes that `--compact-near-quota` can still make room for. With a time, asks
    /// for a survey of the history if the last one is outdated, and waits for it at most that long.
    fn room_without_history(&self, _survey: Option<Duration>) -> BoxFuture<'_, u64> {
        Box::pin(std::future::ready(0))
    }
    /// Rewrites the files of this member's state engine without dead data. Has no time limit. Reads and
    /// writes continue.
    fn defragment(&self) -> BoxFuture<'_, Result<(), Error>>;
    /// Makes a snapshot of the local state for a client.
    ///
    /// # Errors
    /// [`Error::TooManyRequests`] if [`crate::core::limits::SNAPSHOT_CLIENTS`] others keep it waiting for too long;
    /// [`crate::core::mvcc::command::Refusal::NoSpace`] if this member's volume has no room for it.
    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>>;
    /// Replaces keys, leases, users and roles of the cluster by those of a backup, at one log entry. Until then,
    /// clients use the present content, and it stays if anything fails. Has no time limit, but each item must
    /// come within [`crate::core::limits::RESTORE_IDLE`]. Returns the reply to the last entry, whose revision is that
    /// of the new content, and its term.
    ///
    /// `by` must be allowed to administer the cluster; a member that restores by itself passes
    /// [`Principal::member`]. With [`RestoreMode::Rewrite`] the items contain the last change of each existing
    /// key and no others (`backups::live`), with the other modes all changes of the backup, which keep their
    /// revisions; [`RestoreMode`] says which store takes them. Dropping the future abandons the restore.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the backup is too large or damaged, or the level of the cluster is too low. If
    /// [`Error::is_outcome_unknown`], the content may have changed. After any other error it has not.
    fn restore<'a>(
        &'a self,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        items: Items<'a>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>>;
    /// Ends the following of another store, if this one has the given revision; 0 stands for any. Clients may then
    /// write. Changes nothing if the store follows none.
    ///
    /// # Errors
    /// As [`Store::write`].
    fn open_for_writes(&self, by: Principal, revision: i64) -> BoxFuture<'_, Result<(Reply, u64), Error>>;
    /// Returns the role of the cluster, with everything that was acknowledged before the call; `None` below level 5.
    fn role(&self) -> BoxFuture<'_, Result<Option<RoleState>, Error>>;
    /// Whether the cluster is demoted in the local state, cheap enough for every request.
    fn is_demoted(&self) -> bool;
    /// Whether the store follows another one in the local state, cheap enough for every request.
    fn follows(&self) -> bool {
        false
    }
    /// Proposes a change for one turn of a cluster that has a role. Only [`Store::role`] tells whether it had an effect.
    fn change_role(&self, by: Principal, turn: u64, change: RoleChange) -> BoxFuture<'_, Result<(), Error>>;
    /// Opens a feed, which ends when the user `by` changes. Has no time limit, because it may first read all keys.
    fn feed(&self, by: Principal, request: FeedRequest) -> BoxFuture<'_, Result<Feed, Error>>;
    /// Waits until the member has started and no longer refuses requests for that reason.
    fn opened(&self) -> BoxFuture<'_, ()>;
    /// Whether this member has applied what was acknowledged before its process started. All later changes of
    /// the local state are new.
    fn is_caught_up(&self) -> bool;
    /// The tokens and the status of authentication in the local state; `None` if the store has no users. The
    /// result says nothing about the cluster before [`Store::is_caught_up`].
    fn access(&self) -> Option<&AccessState>;
    /// Calls `look` once with the local applied state, which does not change during the call. Does nothing
    /// before consensus runs.
    fn look(&self, look: &mut dyn FnMut(&State));
    /// Waits until this member has applied the entry `index`.
    fn applied(&self, index: u64) -> BoxFuture<'_, ()>;
    /// The progress of this member.
    fn position(&self) -> Position;
    /// The origin of an answer, cheap enough for every request.
    fn origin(&self) -> Origin;
    /// The ids under which clients know the members; all other methods use node ids. The result says nothing about
    /// the cluster while [`Position::applied_index`] is 0.
    fn member_ids(&self) -> MemberIds;
    /// [`Position::is_held_back`], cheap enough for every request.
    fn is_held_back(&self) -> bool;
    /// The members in the local applied state.
    fn members(&self) -> Vec<MemberInfo>;
    /// The latest events in the local applied state; the oldest first.
    fn events(&self) -> Vec<EventInfo>;
    /// The disk space that this member uses.
    fn disk_use(&self) -> DiskUse;
}

impl dyn Store {
    /// Returns whether callers must authenticate.
    pub(crate) fn authentication(&self) -> Authentication<'_> {
        if !self.is_caught_up() {
            return Authentication::Unknown;
        }
        match self.access() {
            Some(access) if access.is_enabled() => Authentication::Enabled(access),
            Some(_) | None => Authentication::Disabled,
        }
    }

    /// Returns the alarms that have an effect on this member.
    pub(crate) fn own_alarms(&self) -> Vec<Alarm> {
        let (mut alarms, member) = (self.alarms(), self.origin().member);
        if !alarms.is_empty() {
            self.look(&mut |state| alarms.retain(|alarm| state.cluster().alarms.affects(*alarm, member)));
        }
        alarms
    }

    /// Waits until [`Store::is_caught_up`] before a call that describes this member. Operators make such calls
    /// when nothing else works, so this does not wait for an election.
    ///
    /// # Errors
    /// The reason why the member has not caught up.
    pub(crate) async fn catch_up_if_led(&self) -> Result<(), String> {
        if self.is_caught_up() {
            return Ok(());
        }
        match self.position() {
            Position { failure: Some(reason), .. } => Err(reason),
            Position { leader: None, .. } => Err(Error::NoLeader.to_string()),
            Position { leader: Some(_), .. } => self.barrier().await.map_err(|error| error.to_string()),
        }
    }
}

/// A shared [`Store`].
pub(crate) type SharedStore = Arc<dyn Store>;

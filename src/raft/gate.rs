//! [`Gate`]: the store of a node before and after consensus starts. Before that, it refuses every request
//! with the reason.
//!
//! A process that was killed may have answered reads with entries that its disk does not know to be
//! committed. To keep reads from going backwards, local reads wait until the new process has applied one read
//! index. Until then the member also does not know the users of the cluster. etcd does not answer clients before
//! that either.
//!
//! In quarantine it refuses every call that the content answers (`docs/design/digest.md`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::adapters::state_machine::wait_applied;
use super::callers::CallerKind;
use super::machine::Machine;
use super::machine::access::{AccessState, Authentication};
use super::member::Consensus;
use super::store::backup::Backup;
use super::store::partial::{Partial, Written};
use super::store::{DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, StoreHash};
use crate::budget::Share;
use crate::dismissal::Dismissal;
use crate::error::Error;
use crate::identity::{FIRST_ADDED, MemberIds};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::alarm::Alarm;
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Lifetime, Range, RangeResult, Reply, Request, Txn, TxnResult};
use crate::mvcc::restore::RestoreMode;
use crate::mvcc::role::RoleChange;
use crate::mvcc::usage::{UsageQuery, UsageReport};
use crate::proto::content::Head;
use crate::proto::standby::{FeedRequest, RoleState};
use crate::supervisor::Task;

/// The replicated store, as `api` and the embedded client call it. It opens when consensus starts. Cheap to clone.
///
/// Every call returns within [`limits::REQUEST_TIMEOUT`], unless its documentation says otherwise. The time for which it
/// waits for its turn behind other calls, and the time to read a large answer, come on top. The futures are boxed,
/// because they would enlarge the future of every call of the API.
#[derive(Clone, Default)]
pub struct Gate {
    inner: Arc<Inner>,
    /// Whether the callers are clients of the ports.
    is_remote: bool,
}

#[derive(Default)]
struct Inner {
    consensus: OnceLock<Consensus>,
    is_open: watch::Sender<bool>,
    /// Whether this process has applied a read index.
    caught_up: AtomicBool,
    /// Cancelled at the same time, for tasks that wait.
    started: CancellationToken,
    why_closed: RwLock<String>,
    correction: OnceLock<Correction>,
    dismissal: Dismissal,
}

/// Corrects an entry of the membership before clients see it.
type Correction = Box<dyn Fn(&mut MemberInfo) + Send + Sync>;

impl Gate {
    /// Returns a closed gate. `why` is the reason for clients.
    pub fn new(why: &str) -> Self {
        let gate = Self::default();
        gate.explain(why);
        gate
    }

    /// Returns the same store for the clients of the ports, which can be dismissed.
    pub(crate) fn for_remote_clients(&self) -> Self {
        Self { inner: self.inner.clone(), is_remote: true }
    }

    /// Returns the state that tells remote clients to use other members. Their calls then wait neither for the disk nor for
    /// the leader.
    pub(crate) fn dismissal(&self) -> &Dismissal {
        &self.inner.dismissal
    }

    fn caller(&self) -> CallerKind<'_> {
        if self.is_remote { CallerKind::Remote(self.dismissal()) } else { CallerKind::Embedded }
    }

    /// Runs a read that may wait for the disk or the leader. Fails if its client must repeat it at another member.
    async fn unless_dismissed<T>(&self, read: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        let consensus = self.linked(self.get()?)?;
        tokio::select! {
            biased;
            result = read => result,
            () = self.caller().dismissed(|faults| faults.has_sick_disk || faults.partition.is_some()) => {
                self.linked(consensus)?;
                Err(Error::NotServing(format!("the disk of {} is sick; use another member", consensus.core.id())))
            }
        }
    }

    /// Returns `consensus` for a call that needs the leader.
    fn linked<'a>(&self, consensus: &'a Consensus) -> Result<&'a Consensus, Error> {
        if self.caller().is_cut_off() { Err(Error::NoLeader) } else { Ok(consensus) }
    }

    /// Sets the correction of the member list. Call it once.
    pub(crate) fn correct_members(&self, correct: impl Fn(&mut MemberInfo) + Send + Sync + 'static) {
        self.inner.correction.get_or_init(|| Box::new(correct));
    }

    /// Changes the reason why the gate is closed.
    pub fn explain(&self, why: &str) {
        why.clone_into(&mut self.inner.why_closed.write());
    }

    /// Opens the gate. Call it once.
    pub fn open(&self, consensus: Consensus) {
        // A second call changes nothing. Consensus starts once in a process.
        let _ = self.inner.consensus.set(consensus);
        if let Some(consensus) = self.consensus() {
            // Before a client needs it, so that this member can answer local reads if it loses its quorum later.
            let gate = self.clone();
            consensus.core.spawn(Task::Job, async move { gate.catch_up().await });
        }
        self.inner.is_open.send_replace(true);
    }

    /// Returns consensus, if it runs.
    pub fn consensus(&self) -> Option<&Consensus> {
        self.inner.consensus.get()
    }

    /// Returns a token that is cancelled when this process has applied a read index.
    pub(crate) fn started(&self) -> CancellationToken {
        self.inner.started.clone()
    }

    fn machine(&self) -> Option<&Machine> {
        self.consensus().map(|consensus| &**consensus.core.machine())
    }

    fn note_caught_up(&self) {
        if !self.is_caught_up() {
            self.inner.caught_up.store(true, Ordering::Release);
            self.inner.started.cancel();
        }
    }

    fn get(&self) -> Result<&Consensus, Error> {
        self.consensus().ok_or_else(|| Error::NotServing(self.inner.why_closed.read().clone()))
    }

    /// Returns consensus after its state has everything that an earlier process can have shown.
    async fn caught_up(&self) -> Result<&Consensus, Error> {
        let consensus = self.get()?;
        if !self.inner.caught_up.load(Ordering::Acquire) {
            consensus.reads.barrier().await?;
            self.note_caught_up();
        }
        Ok(consensus)
    }

    /// Returns consensus for a read of the content.
    async fn readable(&self) -> Result<&Consensus, Error> {
        let consensus = self.caught_up().await?;
        consensus.core.check_quarantine().map(|()| consensus)
    }

    /// Returns consensus for a call that the content answers.
    fn serving(&self) -> Result<&Consensus, Error> {
        let consensus = self.get()?;
        consensus.core.check_quarantine().map(|()| consensus)
    }

    /// Waits until this process has applied a read index, however long that takes.
    pub(crate) async fn catch_up(&self) {
        while self.caught_up().await.is_err() {
            // Some errors come at once. The pause prevents a busy loop.
            tokio::time::sleep(limits::HEARTBEAT).await;
        }
    }
}

impl Gate {
    /// Proposes a request at the leader, and waits until it is applied. It waits for the turn of the client that has
    /// `share`, or else for that of the member itself. A physical compaction returns when this member has removed the old
    /// records, and has no time limit.
    ///
    /// # Errors
    /// Any [`Error`] except `Start` and `Remote`.
    pub(crate) fn write<'a>(
        &'a self,
        request: Request,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        if matches!(request.command, Command::Cluster(_)) {
            return Box::pin(async move {
                self.linked(self.get()?)?.writes.write_for(self.caller(), request, share).await
            });
        }
        Box::pin(async move {
            let written = self.linked(self.serving()?)?.writes.write_for(self.caller(), request, share).await;
            // The quarantine may have begun meanwhile. The other members may then have another result.
            self.serving().map_err(|error| Error::OutcomeUnknown(error.to_string()))?;
            written
        })
    }

    /// Returns a wait if [`Gate::look`] would block now, because a long entry is being applied.
    pub(crate) fn busy(&self) -> Option<BoxFuture<'_, ()>> {
        self.machine().filter(|machine| machine.is_busy()).map(|machine| machine.wait_idle().boxed())
    }

    /// Describes this member's disk, if it is sick while those of a majority are sound.
    pub(crate) fn sick_disk(&self) -> Option<String> {
        self.consensus()?.leadership.sick_disk()
    }

    /// Whether this member has yet to apply a write that it answered while it dismissed its clients. A serializable read
    /// then needs [`Gate::barrier`] too, so that the writer finds its write.
    pub(crate) fn lacks_answered_write(&self) -> bool {
        self.consensus().is_some_and(|consensus| consensus.reads.lacks_answered_write())
    }

    /// Grants a lease for the caller `by`, with a time to live in seconds. Replaces an id of 0 by a random
    /// one, and a time that is shorter than an election by the shortest one that a leader can keep. It waits for
    /// its turn as a write does.
    ///
    /// # Errors
    /// As [`Gate::write`].
    pub(crate) fn grant<'a>(
        &'a self,
        by: Principal,
        id: i64,
        ttl: i64,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        Box::pin(async move {
            self.linked(self.serving()?)?.leases.grant_for(self.caller(), by, id, ttl, share).await
        })
    }

    /// Asks the leader for the time left of a lease. The leader first confirms with a quorum that it still
    /// leads. Unless the question renews the lease, the call also waits until this member has applied what
    /// the leader had applied.
    pub(crate) fn lifetime(&self, question: LeaseQuestion) -> BoxFuture<'_, Result<Lifetime, Error>> {
        Box::pin(async move {
            let asked = self.serving()?.leases.lifetime(question);
            if question.renew { asked.await } else { self.unless_dismissed(Box::pin(asked)).await }
        })
    }

    /// The ids of the leases in the local state. At the leader, the next to expire is the first.
    pub(crate) fn leases(&self) -> Vec<i64> {
        self.consensus().map_or_default(|consensus| consensus.leases.ids())
    }

    /// The keys that are attached to a lease in the local state, in order.
    pub(crate) fn lease_keys(&self, id: i64) -> Vec<Bytes> {
        let keys = |state: &State| Some(state.leases().get(id)?.keys().map(Bytes::copy_from_slice).collect());
        self.machine().and_then(|machine| machine.with_state(keys)).unwrap_or_default()
    }

    /// Waits until this member has applied everything that was acknowledged before the call, by a read index.
    /// A read after it is linearizable.
    pub(crate) fn barrier(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.unless_dismissed(Box::pin(self.get()?.reads.barrier())).await?;
            self.note_caught_up();
            self.serving().map(drop)
        })
    }

    /// Reads a range of any size from the local state.
    pub(crate) fn range(&self, range: Range) -> BoxFuture<'_, Result<Partial<RangeResult>, Error>> {
        Box::pin(async move { self.readable().await?.reads.range(range).await })
    }

    /// Reads the first pairs of a range from the local state, in the order of their keys. Stops at the limit
    /// of the range, or after the pair that fills `bytes` bytes of memory. The result has no count. `share` is as for
    /// [`Gate::write`].
    pub(crate) fn range_part<'a>(
        &'a self,
        range: Range,
        bytes: usize,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<RangeResult, Error>> {
        Box::pin(async move { self.readable().await?.reads.range_part(range, bytes, share).await })
    }

    /// Runs a transaction of any size on the local state, without the log. `share` is as for [`Gate::write`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if one of its branches holds more than ranges.
    pub(crate) fn read_txn<'a>(
        &'a self,
        txn: Txn,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Partial<TxnResult>, Error>> {
        Box::pin(async move { self.readable().await?.reads.read_txn(txn, share).await })
    }

    /// Hashes the local state at a revision as etcd's `HashKV` does; 0 means the newest.
    pub(crate) fn hash(&self, revision: i64) -> BoxFuture<'_, Result<StoreHash, Error>> {
        Box::pin(async move { self.caught_up().await?.reads.hash(revision).await })
    }

    /// Returns a checksum of what clients have stored as the engine records it, and its revision. It is the
    /// same after a restart, and may differ between members.
    pub(crate) fn hash_all(&self) -> BoxFuture<'_, Result<(u32, i64), Error>> {
        Box::pin(async move { self.caught_up().await?.reads.hash_all().await })
    }

    /// The alarms in the local state.
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        self.machine().map_or_default(Machine::alarms)
    }

    /// Returns a lower bound of the live bytes that `--compact-near-quota` can still make room for. With a time, asks
    /// for a survey of the history if the last one is outdated, and waits for it at most that long.
    pub(crate) fn room_without_history(&self, survey: Option<Duration>) -> BoxFuture<'_, u64> {
        Box::pin(async move {
            let Some(consensus) = self.consensus() else { return 0 };
            consensus.quota.surveyed_room(survey).await
        })
    }

    /// Rewrites the files of this member's state engine without dead data. Has no time limit. Reads and
    /// writes continue.
    pub(crate) fn defragment(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.get()?.state_keeper.defragment().await })
    }

    /// Makes a snapshot of the local state for a client.
    ///
    /// # Errors
    /// [`Error::TooManyRequests`] if [`crate::limits::SNAPSHOT_CLIENTS`] others keep it waiting for too long;
    /// [`crate::mvcc::command::Refusal::NoSpace`] if this member's volume has no room for it.
    pub(crate) fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>> {
        Box::pin(async move { self.readable().await?.backups.backup().await })
    }

    /// Replaces keys, leases, users and roles of the cluster by those of a backup, at one log entry. Until then,
    /// clients use the present content, and it stays if anything fails. Has no time limit, but each item must
    /// come within [`crate::limits::RESTORE_IDLE`]. Returns the reply to the last entry, whose revision is that
    /// of the new content, and its term.
    ///
    /// `by` must be allowed to administer the cluster; a member that restores by itself passes
    /// [`Principal::member`]. With [`RestoreMode::Rewrite`] the items contain the last change of each existing
    /// key and no others (`backups::live`), with the other modes all changes of the backup, which keep their
    /// revisions; [`RestoreMode`] says which store takes them. Dropping the future abandons the restore.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the backup is too large or damaged. If
    /// [`Error::is_outcome_unknown`], the content may have changed. After any other error it has not.
    pub(crate) fn restore<'a>(
        &'a self,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        items: Items<'a>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        Box::pin(async move { self.get()?.backups.restore(by, mode, head, items).await })
    }

    /// Ends the following of another store, if this one has the given revision; 0 stands for any. Clients may then
    /// write. Changes nothing if the store follows none.
    ///
    /// # Errors
    /// As [`Gate::write`].
    pub(crate) fn open_for_writes(
        &self,
        by: Principal,
        revision: i64,
    ) -> BoxFuture<'_, Result<(Reply, u64), Error>> {
        Box::pin(async move { self.get()?.backups.open_for_writes(by, revision).await })
    }

    /// Returns the role of the cluster, with everything that was acknowledged before the call.
    pub(crate) fn role(&self) -> BoxFuture<'_, Result<RoleState, Error>> {
        Box::pin(async move { self.unless_dismissed(Box::pin(self.serving()?.backups.role())).await })
    }

    /// Whether the cluster is demoted in the local state, cheap enough for every request.
    pub(crate) fn is_demoted(&self) -> bool {
        self.machine().is_some_and(Machine::is_demoted)
    }

    /// Whether the store follows another one in the local state, cheap enough for every request.
    pub(crate) fn follows(&self) -> bool {
        self.machine().is_some_and(Machine::follows)
    }

    /// Proposes a change for one turn of a cluster that has a role. Only [`Gate::role`] tells whether it had an effect.
    pub(crate) fn change_role(
        &self,
        by: Principal,
        turn: u64,
        change: RoleChange,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.serving()?.backups.change_role(by, turn, change).await })
    }

    /// Opens a feed, which ends when the user `by` changes. Has no time limit, because it may first read all keys.
    pub(crate) fn feed(
        &self,
        by: Principal,
        request: FeedRequest,
    ) -> BoxFuture<'_, Result<super::store::Feed, Error>> {
        Box::pin(async move { self.readable().await?.backups.feed(by, request).await })
    }

    /// Waits until the member has started and no longer refuses requests for that reason.
    pub(crate) fn opened(&self) -> BoxFuture<'_, ()> {
        if self.consensus().is_some() {
            return Box::pin(std::future::ready(()));
        }
        let mut is_open = self.inner.is_open.subscribe();
        Box::pin(async move {
            // The sender lives as long as the gate.
            let _ = is_open.wait_for(|open| *open).await;
        })
    }

    /// Whether this member has applied what was acknowledged before its process started. All later changes of
    /// the local state are new.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.inner.caught_up.load(Ordering::Acquire)
    }

    /// The tokens and the status of authentication in the local state; `None` before consensus runs. The
    /// result says nothing about the cluster before [`Gate::is_caught_up`].
    pub(crate) fn access(&self) -> Option<&AccessState> {
        self.machine().map(Machine::access)
    }

    /// Calls `look` once with the local applied state, which does not change during the call. Does nothing
    /// before consensus runs.
    pub(crate) fn look(&self, look: &mut dyn FnMut(&State)) {
        if let Some(machine) = self.machine() {
            machine.with_state(look);
        }
    }

    /// Waits until this member has applied the entry `index`.
    pub(crate) fn applied(&self, index: u64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match self.consensus() {
                Some(consensus) if wait_applied(consensus.core.machine(), index).await.is_ok() => {}
                _ => std::future::pending().await,
            }
        })
    }

    /// The progress of this member.
    pub(crate) fn position(&self) -> Position {
        self.get().map_or_else(
            |error| Position { failure: Some(error.to_string()), ..Position::default() },
            |consensus| consensus.reads.position(),
        )
    }

    /// The origin of an answer, cheap enough for every request.
    pub(crate) fn origin(&self) -> Origin {
        self.consensus().map_or_default(|consensus| consensus.reads.origin())
    }

    /// The ids under which clients know the members; all other methods use node ids. The result says nothing about
    /// the cluster while [`Position::applied_index`] is 0.
    pub(crate) fn member_ids(&self) -> MemberIds {
        self.machine().map_or_default(Machine::member_ids)
    }

    /// [`Position::is_held_back`], cheap enough for every request.
    pub(crate) fn is_held_back(&self) -> bool {
        self.consensus().is_some_and(|consensus| {
            consensus.core.id().ordinal() >= FIRST_ADDED && consensus.reads.position().is_held_back
        })
    }

    /// The members in the local applied state.
    pub(crate) fn members(&self) -> Vec<MemberInfo> {
        let mut members = self.consensus().map_or_default(|consensus| consensus.reads.members());
        if let Some(correct) = self.inner.correction.get() {
            members.iter_mut().for_each(correct);
        }
        members
    }

    /// The latest events in the local applied state; the oldest first.
    pub(crate) fn events(&self) -> Vec<EventInfo> {
        self.consensus().map_or_default(|consensus| consensus.reads.events())
    }

    /// The disk space that this member uses.
    pub(crate) fn disk_use(&self) -> DiskUse {
        self.consensus().map_or_default(|consensus| consensus.quota.disk_use())
    }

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

    /// Waits until [`Gate::is_caught_up`] before a call that describes this member. Operators make such calls
    /// when nothing else works, so this does not wait for an election.
    ///
    /// # Errors
    /// The reason why the member has not caught up.
    pub(crate) async fn catch_up_if_led(&self) -> Result<(), String> {
        if self.is_caught_up() {
            return Ok(());
        }
        let shortage = self.consensus().and_then(|consensus| consensus.free_space.plan().shortage);
        // No client can read the status of this member, so the reason must name it.
        let explain =
            |error: Error| shortage.map_or(error.to_string(), |shortage| format!("{error}; {shortage}"));
        match self.position() {
            Position { failure: Some(reason), .. } => Err(reason),
            Position { leader: None, .. } => Err(explain(Error::NoLeader)),
            Position { leader: Some(_), .. } => self.barrier().await.map_err(explain),
        }
    }

    /// Returns what fills the local state, as far as `user` may read it; `None` stands for the member itself.
    pub(crate) async fn usage(
        &self,
        query: UsageQuery,
        user: Option<&str>,
        share: &Share,
    ) -> Result<UsageReport, Error> {
        self.machine().ok_or(Error::NoLeader)?.usage(query, user, share).await
    }
}

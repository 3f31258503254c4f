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
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::callers::{CallerKind, Faults};
use super::handle::Consensus;
use super::leadership::link_watch;
use super::machine::access::AccessState;
use super::store::backup::Backup;
use super::store::partial::{Partial, Written};
use super::store::{
    DiskUse, EventInfo, Items, LeaseQuestion, MemberInfo, Origin, Position, Store, StoreHash,
};
use crate::core::budget::Share;
use crate::core::error::Error;
use crate::core::identity::MemberIds;
use crate::core::limits;
use crate::core::mvcc::State;
use crate::core::mvcc::alarm::Alarm;
use crate::core::mvcc::auth::Principal;
use crate::core::mvcc::command::{Command, Lifetime, Range, RangeResult, Reply, Request, Txn, TxnResult};
use crate::core::mvcc::restore::RestoreMode;
use crate::core::mvcc::role::RoleChange;
use crate::core::proto::content::Head;
use crate::core::proto::standby::{FeedRequest, RoleState};
use crate::core::supervisor::Task;

/// The store of a node, which opens when consensus starts. Cheap to clone.
#[derive(Clone, Default)]
pub struct Gate {
    inner: Arc<Inner>,
    caller: CallerKind,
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
        Self { inner: self.inner.clone(), caller: CallerKind::Remote }
    }

    /// Sets why remote clients must use other members. Their calls then wait neither for the disk nor for the leader.
    pub(crate) fn set_faults(&self, faults: Faults) {
        if let Some(consensus) = self.consensus() {
            consensus.inner.remote_clients.set_faults(faults);
        }
    }

    /// Runs a read that may wait for the disk or the leader. Fails if its client must repeat it at another member.
    async fn unless_dismissed<T>(&self, read: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        let consensus = self.linked(self.get()?)?;
        tokio::select! {
            biased;
            result = read => result,
            () = consensus.inner.remote_clients.dismissed(self.caller, |faults| *faults != Faults::default()) => {
                self.linked(consensus)?;
                Err(Error::NotServing(format!("the disk of {} is sick; use another member", consensus.id())))
            }
        }
    }

    /// Returns `consensus` for a call that needs the leader.
    fn linked<'a>(&self, consensus: &'a Consensus) -> Result<&'a Consensus, Error> {
        if consensus.inner.remote_clients.is_cut_off(self.caller) {
            Err(Error::NoLeader)
        } else {
            Ok(consensus)
        }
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
            consensus.spawn(Task::Job, async move { gate.catch_up().await });
            // A member that starts has its own way to keep clients away.
            let (started, member) = (self.started(), consensus.clone());
            consensus.spawn(Task::LinkWatch, async move {
                started.cancelled().await;
                link_watch::run(&member).await;
            });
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
            consensus.barrier().await?;
            self.note_caught_up();
        }
        Ok(consensus)
    }

    /// Returns consensus for a read of the content.
    async fn readable(&self) -> Result<&Consensus, Error> {
        let consensus = self.caught_up().await?;
        consensus.check_quarantine().map(|()| consensus)
    }

    /// Returns consensus for a call that the content answers.
    fn serving(&self) -> Result<&Consensus, Error> {
        let consensus = self.get()?;
        consensus.check_quarantine().map(|()| consensus)
    }

    /// Waits until this process has applied a read index, however long that takes.
    pub(crate) async fn catch_up(&self) {
        while self.caught_up().await.is_err() {
            // Some errors come at once. The pause prevents a busy loop.
            tokio::time::sleep(limits::HEARTBEAT).await;
        }
    }
}

impl Store for Gate {
    fn write<'a>(
        &'a self,
        request: Request,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        if matches!(request.command, Command::Cluster(_)) {
            return Box::pin(async move {
                self.linked(self.get()?)?.write_for(self.caller, request, share).await
            });
        }
        Box::pin(async move {
            let written = self.linked(self.serving()?)?.write_for(self.caller, request, share).await;
            // The quarantine may have begun meanwhile. The other members may then have another result.
            self.serving().map_err(|error| Error::OutcomeUnknown(error.to_string()))?;
            written
        })
    }

    fn busy(&self) -> Option<BoxFuture<'_, ()>> {
        self.consensus()?.busy()
    }

    fn sick_disk(&self) -> Option<String> {
        self.consensus()?.sick_disk()
    }

    fn lacks_answered_write(&self) -> bool {
        self.consensus().is_some_and(|consensus| {
            let answered = consensus.inner.remote_clients.answered_early();
            answered > 0 && consensus.machine().applied().is_none_or(|applied| applied.index < answered)
        })
    }

    fn grant<'a>(
        &'a self,
        by: Principal,
        id: i64,
        ttl: i64,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        match self.serving().and_then(|consensus| self.linked(consensus)) {
            Ok(consensus) => Box::pin(consensus.grant_for(self.caller, by, id, ttl, share)),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn lifetime(&self, question: LeaseQuestion) -> BoxFuture<'_, Result<Lifetime, Error>> {
        match self.serving() {
            Ok(consensus) if question.renew => consensus.lifetime(question),
            Ok(consensus) => Box::pin(self.unless_dismissed(consensus.lifetime(question))),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn leases(&self) -> Vec<i64> {
        self.get().map_or_else(|_| Vec::new(), Store::leases)
    }

    fn lease_keys(&self, id: i64) -> Vec<Bytes> {
        self.get().map_or_else(|_| Vec::new(), |consensus| consensus.lease_keys(id))
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.unless_dismissed(self.get()?.barrier()).await?;
            self.note_caught_up();
            self.serving().map(drop)
        })
    }

    fn range(&self, range: Range) -> BoxFuture<'_, Result<Partial<RangeResult>, Error>> {
        Box::pin(async move { self.readable().await?.range(range).await })
    }

    fn range_part(&self, range: Range, bytes: usize) -> BoxFuture<'_, Result<RangeResult, Error>> {
        Box::pin(async move { self.readable().await?.range_part(range, bytes).await })
    }

    fn read_txn<'a>(
        &'a self,
        txn: Txn,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Partial<TxnResult>, Error>> {
        Box::pin(async move { self.readable().await?.read_txn(txn, share).await })
    }

    fn hash(&self, revision: i64) -> BoxFuture<'_, Result<StoreHash, Error>> {
        Box::pin(async move { self.caught_up().await?.hash(revision).await })
    }

    fn hash_all(&self) -> BoxFuture<'_, Result<(u32, i64), Error>> {
        Box::pin(async move { self.caught_up().await?.hash_all().await })
    }

    fn alarms(&self) -> Vec<Alarm> {
        self.get().map_or_else(|_| Vec::new(), Store::alarms)
    }

    fn room_without_history(&self, survey: Option<Duration>) -> BoxFuture<'_, u64> {
        match self.get() {
            Ok(consensus) => consensus.room_without_history(survey),
            Err(_) => Box::pin(std::future::ready(0)),
        }
    }

    fn defragment(&self) -> BoxFuture<'_, Result<(), Error>> {
        match self.get() {
            Ok(consensus) => consensus.defragment(),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>> {
        Box::pin(async move { self.readable().await?.backup().await })
    }

    fn restore<'a>(
        &'a self,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        items: Items<'a>,
    ) -> BoxFuture<'a, Result<(Reply, u64), Error>> {
        match self.get() {
            Ok(consensus) => consensus.restore(by, mode, head, items),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn open_for_writes(&self, by: Principal, revision: i64) -> BoxFuture<'_, Result<(Reply, u64), Error>> {
        match self.get() {
            Ok(consensus) => consensus.open_for_writes(by, revision),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn role(&self) -> BoxFuture<'_, Result<Option<RoleState>, Error>> {
        Box::pin(async move { self.unless_dismissed(self.serving()?.role()).await })
    }

    fn is_demoted(&self) -> bool {
        self.consensus().is_some_and(Store::is_demoted)
    }

    fn follows(&self) -> bool {
        self.consensus().is_some_and(Store::follows)
    }

    fn change_role(&self, by: Principal, turn: u64, change: RoleChange) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move { self.serving()?.change_role(by, turn, change).await })
    }

    fn feed(&self, by: Principal, request: FeedRequest) -> BoxFuture<'_, Result<super::store::Feed, Error>> {
        Box::pin(async move { self.readable().await?.feed(by, request).await })
    }

    fn opened(&self) -> BoxFuture<'_, ()> {
        if self.consensus().is_some() {
            return Box::pin(std::future::ready(()));
        }
        let mut is_open = self.inner.is_open.subscribe();
        Box::pin(async move {
            // The sender lives as long as the gate.
            let _ = is_open.wait_for(|open| *open).await;
        })
    }

    fn is_caught_up(&self) -> bool {
        self.inner.caught_up.load(Ordering::Acquire)
    }

    fn access(&self) -> Option<&AccessState> {
        self.consensus().and_then(Store::access)
    }

    fn look(&self, look: &mut dyn FnMut(&State)) {
        if let Some(consensus) = self.consensus() {
            consensus.look(look);
        }
    }

    fn applied(&self, index: u64) -> BoxFuture<'_, ()> {
        match self.consensus() {
            Some(consensus) => consensus.applied(index),
            None => Box::pin(std::future::pending()),
        }
    }

    fn position(&self) -> Position {
        self.get().map_or_else(
            |error| Position { failure: Some(error.to_string()), ..Position::default() },
            Store::position,
        )
    }

    fn origin(&self) -> Origin {
        self.get().map_or_else(|_| Origin::default(), Store::origin)
    }

    fn member_ids(&self) -> MemberIds {
        self.consensus().map(Store::member_ids).unwrap_or_default()
    }

    fn is_held_back(&self) -> bool {
        self.get().is_ok_and(Store::is_held_back)
    }

    fn members(&self) -> Vec<MemberInfo> {
        let mut members = self.get().map_or_else(|_| Vec::new(), Store::members);
        if let Some(correct) = self.inner.correction.get() {
            members.iter_mut().for_each(correct);
        }
        members
    }

    fn events(&self) -> Vec<EventInfo> {
        self.get().map_or_else(|_| Vec::new(), Store::events)
    }

    fn disk_use(&self) -> DiskUse {
        self.get().map_or_else(|_| DiskUse::default(), Store::disk_use)
    }
}

//! The calls of the embedded client at one instance of its member.
//!
//! It makes the checks that `api` makes for remote callers, before anything is proposed. While the member
//! starts, a remote client retries; this one waits, at most for the time of one request.
//!
//! The client acts as the member itself, so it has every permission even while authentication is enabled: any
//! code in the process could read the member's memory anyway.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::local_audit::{AuditLine, audited};
use super::{Starting, local_pages};
use crate::audit::Audit;
use crate::client::{
    Alarm, Answer, Consistency, EventInfo, Header, LeaseGranted, LeaseLife, MemberChange, MemberInfo, Pages,
    Short, Snapshot, Status, StoreHash,
};
use crate::error::{Error, StartError};
use crate::limits::{PerRequest, REQUEST_BYTES, REQUEST_TIMEOUT, TXN_OPERATIONS};
use crate::mvcc::KeyValue;
use crate::mvcc::alarm::{AlarmCommand, Cause};
use crate::mvcc::auth::Principal;
use crate::mvcc::check;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{
    Command, Compact, Compare, DeleteRange, Deleted, Lifetime, Operand, Outcome, Put, Range, RangeResult,
    Request, Txn, TxnOp, TxnResult,
};
use crate::mvcc::lease::LeaseCommand;
use crate::raft::Gate;
use crate::raft::partial::whole;
use crate::raft::store::{LeaseQuestion, Origin};
use crate::watch::Hub;

/// What the embedded client needs of its node besides the store.
pub(crate) trait NodeServices: Send + Sync {
    /// Returns when the change is complete.
    fn change_members(&self, change: MemberChange) -> Short<'_, ()>;
    /// Returns the hash to store for a password.
    fn hash_password(&self, password: String) -> Short<'_, Bytes>;
}

/// The store of one instance of a member. The methods are those of [`Client`](super::Client).
pub(crate) struct Local {
    pub(crate) store: Gate,
    pub(crate) hub: Hub,
    /// The watches of the node's clients that have not begun yet.
    pub(crate) starting: Starting,
    /// `None` without a node.
    pub(crate) node: Option<Arc<dyn NodeServices>>,
    pub(crate) limits: PerRequest,
    /// The quota in bytes; not positive if there is none.
    pub(crate) quota: i64,
    /// Whether `--compact-near-quota` is set.
    pub(crate) compacts: bool,
    /// The calls that a stop waits for.
    pub(crate) calls: TaskTracker,
    /// Cancelled when the instance takes no more calls.
    pub(crate) refusing: CancellationToken,
    /// The error that has ended the instance.
    pub(crate) failed: watch::Receiver<Option<StartError>>,
    pub(crate) audit: Option<Audit>,
    pub(crate) backup_key_file: Option<std::path::PathBuf>,
}

impl Local {
    /// Returns a store without a node, with the default limits.
    pub(crate) fn new(store: Gate, hub: Hub) -> Self {
        Self {
            store,
            hub,
            starting: Starting::default(),
            node: None,
            limits: PerRequest { request_bytes: REQUEST_BYTES, txn_operations: TXN_OPERATIONS },
            quota: 0,
            compacts: false,
            calls: TaskTracker::new(),
            refusing: CancellationToken::new(),
            failed: watch::channel(None).1,
            audit: None,
            backup_key_file: None,
        }
    }

    pub(super) fn node(&self) -> Result<&dyn NodeServices, Error> {
        self.node.as_deref().ok_or_else(|| Error::NotServing("there is no node".into()))
    }

    /// Waits while the member starts, and until the watches that were called before have begun. If that takes too
    /// long, the store itself refuses the request, with the reason.
    async fn opened(&self) {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let _ = timeout_at(deadline, self.store.opened()).await;
        let _ = self.starting.wait(deadline).await;
    }

    /// Waits until the member's state has everything that was acknowledged before its start.
    async fn caught_up(&self) -> Result<(), Error> {
        if self.store.is_caught_up() { Ok(()) } else { self.barrier().await }
    }

    /// Waits until a read sees every write that was acknowledged before.
    pub(super) async fn barrier(&self) -> Result<(), Error> {
        self.opened().await;
        self.store.barrier().await
    }

    fn header(&self, revision: i64, term: u64) -> Header {
        let position = self.store.position();
        Header { cluster: position.cluster, member: position.member, revision, term }
    }

    pub(super) async fn propose(&self, command: Command) -> Result<Answer<Outcome>, Error> {
        check_size(&command, self.limits.request_bytes)?;
        self.opened().await;
        let mut line = AuditLine::of(self.audit.as_ref(), &self.store, &command);
        let written =
            async { self.store.write(Request::of(Principal::member(), command), None).await?.whole().await };
        let (reply, term) = AuditLine::written(&mut line, written.await)?;
        Ok(Answer { header: self.header(reply.revision, term), value: reply.outcome })
    }

    /// Runs a read-only transaction. It is linearizable without an entry in the log.
    async fn read_txn(&self, txn: Txn) -> Result<Answer<TxnResult>, Error> {
        self.barrier().await?;
        let value = whole(|| self.store.read_txn(txn.clone(), None)).await?;
        Ok(Answer { header: self.header(value.revision, self.store.position().term), value })
    }

    pub(super) fn local_answer<T>(&self, value: T) -> Answer<T> {
        let position = self.store.position();
        Answer { header: self.header(position.revision, position.term), value }
    }
}

impl Local {
    /// Returns what [`Local::get`] would, if that needs no wait. It needs no runtime, and holds nothing afterwards.
    pub(super) fn get_cached(&self, range: &Range, consistency: Consistency) -> Option<Answer<RangeResult>> {
        let consensus = self.store.consensus().filter(|_| self.store.is_caught_up())?;
        if check::range(range).is_err() || self.refusing.is_cancelled() || !self.starting.is_over() {
            return None;
        }
        let value = consensus.reads.get_cached(range, consistency == Consistency::Linearizable)?;
        let Origin { cluster, member, term } = self.store.origin();
        Some(Answer { header: Header { cluster, member, revision: value.revision, term }, value })
    }

    pub(super) async fn get(
        &self,
        range: Range,
        consistency: Consistency,
    ) -> Result<Answer<RangeResult>, Error> {
        check(check::range(&range))?;
        if consistency == Consistency::Linearizable {
            self.barrier().await?;
        } else {
            self.opened().await;
        }
        let value = whole(|| self.store.range(range.clone())).await?;
        Ok(Answer { header: self.header(value.revision, self.store.position().term), value })
    }

    pub(super) async fn put(&self, put: Put) -> Result<Answer<Option<KeyValue>>, Error> {
        check(check::put(&put))?;
        let answer = self.propose(Command::Put(put)).await?;
        match answer.value {
            Outcome::Put(previous) => Ok(Answer { header: answer.header, value: previous }),
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn delete(&self, delete: DeleteRange) -> Result<Answer<Deleted>, Error> {
        check(check::delete_range(&delete))?;
        let answer = self.propose(Command::DeleteRange(delete)).await?;
        match answer.value {
            Outcome::DeleteRange(deleted) => Ok(Answer { header: answer.header, value: deleted }),
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn txn(&self, txn: Txn) -> Result<Answer<TxnResult>, Error> {
        check::nesting(&txn).map_err(|deep| Error::Invalid(deep.to_string()))?;
        check(check::txn(&txn, self.limits.txn_operations))?;
        if txn.is_read_only() {
            return self.read_txn(txn).await;
        }
        let answer = self.propose(Command::Txn(txn)).await?;
        match answer.value {
            Outcome::Txn(result) => Ok(Answer { header: answer.header, value: result }),
            _ => Err(mismatch()),
        }
    }

    pub(super) fn pages(self: Arc<Self>, range: Range) -> Pages {
        local_pages::open(self.store.clone(), Box::pin(async move { self.barrier().await }), range)
    }

    pub(super) async fn compact(&self, compact: Compact) -> Result<Answer<()>, Error> {
        let answer = self.propose(Command::Compact(compact)).await?;
        Ok(Answer { header: answer.header, value: () })
    }

    pub(super) async fn grant(&self, id: i64, ttl: i64) -> Result<Answer<LeaseGranted>, Error> {
        self.opened().await;
        let mut line =
            AuditLine::of(self.audit.as_ref(), &self.store, &Command::Lease(LeaseCommand::Grant { id, ttl }));
        let (reply, term) =
            AuditLine::written(&mut line, self.store.grant(Principal::member(), id, ttl, None).await)?;
        match reply.outcome {
            Outcome::Granted { id, ttl } => {
                Ok(Answer { header: self.header(reply.revision, term), value: LeaseGranted { id, ttl } })
            }
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn revoke(&self, id: i64) -> Result<Answer<()>, Error> {
        let answer = self.propose(Command::Lease(LeaseCommand::Revoke { id })).await?;
        Ok(Answer { header: answer.header, value: () })
    }

    pub(super) async fn keep_alive(&self, id: i64) -> Result<Answer<i64>, Error> {
        self.opened().await;
        let before = self.local_answer(());
        let lifetime = self.store.lifetime(LeaseQuestion { id, renew: true }).await?;
        Ok(Answer { header: before.header, value: lifetime.ttl.max(0) })
    }

    pub(super) async fn time_to_live(&self, id: i64, keys: bool) -> Result<Answer<LeaseLife>, Error> {
        self.opened().await;
        let Lifetime { ttl, granted } = self.store.lifetime(LeaseQuestion { id, renew: false }).await?;
        let keys = if keys && ttl >= 0 { self.store.lease_keys(id) } else { Vec::new() };
        Ok(self.local_answer(LeaseLife { ttl, granted, keys }))
    }

    pub(super) async fn leases(&self) -> Result<Answer<Vec<i64>>, Error> {
        self.barrier().await?;
        Ok(self.local_answer(self.store.leases()))
    }

    pub(super) async fn status(&self) -> Result<Answer<Status>, Error> {
        self.caught_up().await?;
        let position = self.store.position();
        let disk = self.store.disk_use();
        let bytes = i64::try_from(disk.state).unwrap_or(i64::MAX);
        let in_use = i64::try_from(disk.state_in_use).unwrap_or(i64::MAX).min(bytes);
        let alarms = self.store.alarms();
        let alarms = alarms.iter().map(|alarm| format!("alarm {} of {}", alarm.kind.name(), alarm.member));
        let no_leader = position.leader.is_none().then(|| "no leader".to_owned());
        Ok(self.local_answer(Status {
            version: env!("CARGO_PKG_VERSION").into(),
            storage_version: String::new(),
            db_size: bytes,
            db_size_in_use: in_use,
            leader: position.leader,
            term: position.term,
            index: position.last_index,
            applied_index: position.applied_index,
            is_learner: position.is_learner,
            errors: position.failure.into_iter().chain(no_leader).chain(alarms).collect(),
        }))
    }

    pub(super) async fn members(&self) -> Result<Answer<Vec<MemberInfo>>, Error> {
        self.barrier().await?;
        Ok(self.local_answer(self.store.members()))
    }

    pub(super) async fn change_members(
        &self,
        change: MemberChange,
    ) -> Result<Answer<Vec<MemberInfo>>, Error> {
        self.opened().await;
        let method = match change {
            MemberChange::Add { .. } => "MemberAdd",
            MemberChange::Promote(_) => "MemberPromote",
            _ => "MemberRemove",
        };
        audited(self.audit.as_ref(), method, self.node()?.change_members(change)).await?;
        self.members().await
    }

    pub(super) async fn resize(&self, size: u16) -> Result<Answer<()>, Error> {
        let resize =
            ClusterCommand::resize(u32::from(size)).map_err(|error| Error::Invalid(error.to_string()))?;
        self.propose(Command::Cluster(resize)).await?;
        Ok(self.local_answer(()))
    }

    #[allow(clippy::unused_async)] // Like all other calls.
    pub(super) async fn events(&self) -> Result<Answer<Vec<EventInfo>>, Error> {
        Ok(self.local_answer(self.store.events()))
    }

    pub(super) async fn hash(&self, revision: i64) -> Result<Answer<StoreHash>, Error> {
        self.opened().await;
        let hash = self.store.hash(revision).await?;
        Ok(self.local_answer(hash))
    }

    pub(super) async fn alarms(&self) -> Result<Answer<Vec<Alarm>>, Error> {
        self.barrier().await?;
        Ok(self.local_answer(self.store.alarms()))
    }

    pub(super) async fn set_alarm(&self, alarm: Alarm, raised: bool) -> Result<Answer<Vec<Alarm>>, Error> {
        let command = ClusterCommand::Alarm(AlarmCommand { alarm, cause: Cause::Held, raised });
        let answer = self.propose(Command::Cluster(command)).await?;
        match answer.value {
            Outcome::Alarms(alarms) => Ok(Answer { header: answer.header, value: alarms }),
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn defragment(&self) -> Result<Answer<()>, Error> {
        audited(self.audit.as_ref(), "Defragment", self.store.defragment()).await?;
        Ok(self.local_answer(()))
    }

    pub(super) async fn snapshot(&self) -> Result<Answer<Snapshot>, Error> {
        self.opened().await;
        let backup = audited(self.audit.as_ref(), "Snapshot", self.store.backup()).await?;
        let header = self.header(backup.revision(), self.store.position().term);
        Ok(Answer { header, value: super::local_snapshot::open(backup) })
    }
}

/// Returns the error of a result that belongs to another command. This is a defect of the store; the command
/// was executed.
fn mismatch() -> Error {
    Error::OutcomeUnknown("the store returned the result of another command".into())
}

fn check(form: Result<(), check::Invalid>) -> Result<(), Error> {
    form.map_err(|invalid| Error::Invalid(invalid.to_string()))
}

/// Rejects a request above the size limit. Only keys and values count; their encoding adds little.
fn check_size(command: &Command, most: usize) -> Result<(), Error> {
    let bytes = match command {
        Command::Put(put) => put.key.len() + put.value.len(),
        Command::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
        Command::Txn(txn) => txn_bytes(txn),
        Command::Compact(_)
        | Command::Lease(_)
        | Command::Cluster(_)
        | Command::Auth(_)
        | Command::Limit(_)
        | Command::Restore(_) => 0,
    };
    if bytes > most {
        return Err(Error::Invalid(format!("the request has {bytes} bytes; the maximum is {most}")));
    }
    Ok(())
}

fn txn_bytes(txn: &Txn) -> usize {
    let compare = |compare: &Compare| {
        let operand = if let Operand::Value(value) = &compare.operand { value.len() } else { 0 };
        compare.key.len() + compare.range_end.len() + operand
    };
    let operation = |op: &TxnOp| match op {
        TxnOp::Range(range) => range.key.len() + range.range_end.len(),
        TxnOp::Put(put) => put.key.len() + put.value.len(),
        TxnOp::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
        TxnOp::Txn(txn) => txn_bytes(txn),
    };
    txn.compares.iter().map(compare).sum::<usize>()
        + txn.success.iter().chain(&txn.failure).map(operation).sum::<usize>()
}

//! Writes: a request goes to the proposer of the leader, and its reply comes back.
//!
//! A request is sent again only if it certainly was not applied, and never will be: the leader did not propose it, or
//! this member's own log shows that its term has ended without it (`machine::own_writes`). If that is uncertain, the
//! caller gets [`Error::OutcomeUnknown`], because a second attempt could apply the request twice.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::Writes;
use super::waiting_write::WaitingWrite;
use crate::budget::{Share, Turn};
use crate::error::Error;
use crate::identity::{Level, NodeId};
use crate::limits::{self, Threshold};
use crate::metrics::running::{self, Stage};
use crate::mvcc::check;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Outcome, Refusal, Reply, Request};
use crate::proto::lists::{self, Allowance};
use crate::proto::log;
use crate::raft::adapters::state_machine::wait_applied;
use crate::raft::callers::CallerKind;
use crate::raft::codec::{self, Inbound, Outbound, Stamp};
use crate::raft::core::full_or_closed;
use crate::raft::entry_times::WriteTimes;
use crate::raft::machine::{Expected, Fate, LongRead, operations};
use crate::raft::messages::wire::{Applied, Proposed};
use crate::raft::proposals::forward::{Forwarded, LeaderRequest, PendingForward};
use crate::raft::proposals::proposer::{Pending, ReplyTo};
use crate::raft::quota::Fit;
use crate::raft::space::room::Growth;
use crate::raft::store::partial::{Lists, Written, unanswered};

/// Cost of each key that a write deletes or compares, in bytes. Applying it takes as long as writing this much.
const WRITE_COST_OF_KEY_BYTES: usize = 256;

/// An applied request, and the pairs that its reply lacks.
type Sent = (Applied, Option<Box<LongRead>>);

/// Refuses a request that another member could not receive.
fn check_size(bytes: usize) -> Result<(), Error> {
    let most = limits::REQUEST_BYTES_MAX + (limits::RECEIVED_MESSAGE_BYTES - limits::REQUEST_BYTES);
    if bytes > most {
        return Err(Error::Invalid(format!("the request has {bytes} bytes; the limit is {most}")));
    }
    Ok(())
}

/// Waits for the leader's answer to a write, or for what this member's own log shows of it.
async fn outcome(
    writes: &Writes,
    mut answer: oneshot::Receiver<Proposed>,
    mut expected: Expected<'_>,
) -> Result<Sent, Error> {
    let answered = |answer: Result<Proposed, _>| {
        let proposed = answer.unwrap_or_else(|_| Err(Error::OutcomeUnknown("the member stopped".into())));
        proposed.map(|applied| (applied, None))
    };
    let known = |fate| match fate {
        Fate::Applied(at, reply, reading) => Some(Ok((
            Applied { term: at.term, index: at.index, reply, times: WriteTimes::default() },
            reading,
        ))),
        Fate::Missed => Some(Err(Error::NoLeader)),
        Fate::Unknown => None,
    };
    tokio::select! {
        biased;
        answer = &mut answer => match answered(answer) {
            Err(error) if error.is_outcome_unknown() => {
                known(Box::pin(writes.fate_without_answer(&mut expected)).await).unwrap_or(Err(error))
            }
            result => result,
        },
        fate = expected.fate() => match known(fate) {
            Some(result) => result,
            None => answered(answer.await),
        },
    }
}

impl Writes {
    /// Proposes a request of this member itself, and returns the whole reply with its term.
    pub(crate) async fn propose(self: &Arc<Self>, request: Request) -> Result<(Reply, u64), Error> {
        self.write_for(CallerKind::Member, request, None).await?.whole().await
    }

    /// Proposes a request of this member itself, which waits for no client. Returns its reply, with the entry that
    /// applied it. While there is no leader, it waits for one until `deadline`.
    pub(crate) async fn propose_until(&self, request: Request, deadline: Instant) -> Result<Applied, Error> {
        self.core.wait_for_floor(deadline).await?;
        let growth = self.check_command(&request.command)?;
        let (mut applied, reading) =
            self.send(CallerKind::Member, Outbound::new(request), growth, deadline).await?;
        if let (Ok(reply), Some(reading)) = (&mut applied.reply, reading) {
            let collected = Lists::new(self.core.machine(), reading).collect(&mut reply.outcome);
            collected.await.map_err(|error| unanswered(&error))?;
        }
        Ok(applied)
    }

    /// Checks a request of `caller`, and proposes it in the turn of `share`.
    pub(in crate::raft) fn write_for<'a>(
        self: &'a Arc<Self>,
        caller: CallerKind<'a>,
        request: Request,
        share: Option<&'a Share>,
    ) -> BoxFuture<'a, Result<Written, Error>> {
        Box::pin(async move {
            let machine = self.core.machine();
            let mut timed = self.core.metrics().request(operations::kind(&request.command));
            let sent =
                self.check_and_propose(caller, request, share.unwrap_or_else(|| machine.own_share())).await;
            timed.ends(sent.as_ref().is_ok_and(|(applied, _)| applied.reply.is_ok()));
            let (applied, reading) = sent?;
            let lists = reading.map(|reading| Lists::new(machine, reading));
            Ok(Written { reply: applied.reply?, term: applied.term, lists })
        })
    }

    async fn check_and_propose(
        self: &Arc<Self>,
        caller: CallerKind<'_>,
        request: Request,
        share: &Share,
    ) -> Result<Sent, Error> {
        self.core.wait_for_floor(Instant::now() + limits::REQUEST_TIMEOUT).await?;
        self.check_backlog()?;
        if let Command::Cluster(ClusterCommand::Alarm(alarm)) = &request.command {
            // Boxed, because it would enlarge the future of every write.
            Box::pin(self.guard_alarm(*alarm)).await?;
        }
        let Fit::Fits(_room) = self.quota.check_room(&request.command).await? else {
            self.raise_for_quota().await;
            return Err(Refusal::NoSpace.into());
        };
        let physical = if let Command::Compact(compact) = &request.command {
            compact.physical.then_some(compact.revision)
        } else {
            None
        };
        let written = self.propose_in_turn(caller, request, share).await?;
        if let Some(revision) = physical.filter(|_| written.0.reply.is_ok()) {
            // As in etcd, without a time limit: a large store takes longer than a request. The client can give up.
            tokio::select! {
                () = self.core.machine().wait_compacted_on_disk(revision) => {}
                () = self.core.stopping().cancelled() => {
                    let why = "compacted, but this member stopped before the old records were removed";
                    return Err(Error::OutcomeUnknown(why.into()));
                }
            }
        }
        Ok(written)
    }

    /// Proposes a client's request in the client's turn.
    async fn propose_in_turn(
        &self,
        caller: CallerKind<'_>,
        request: Request,
        share: &Share,
    ) -> Result<Sent, Error> {
        let (growth, keys) =
            (self.check_command(&request.command)?, self.keys_visited(&request.command).await);
        let request = Outbound::new(request);
        let (_turn, deadline) = self.turn(share, request.raw_bytes + keys * WRITE_COST_OF_KEY_BYTES).await?;
        self.send(caller, request, growth, deadline).await
    }

    async fn keys_visited(&self, command: &Command) -> usize {
        if !command.may_visit_many() {
            return 0;
        }
        self.core.machine().wait_idle().await;
        self.core
            .machine()
            .with_state(|state| state.keys_visited(command, false, Threshold::LongApplyKeys.get()))
    }

    /// Waits for a client's turn to write. Returns it with the deadline of the write. Waiting does not count towards
    /// [`limits::REQUEST_TIMEOUT`] as long as the cluster applies other writes.
    async fn turn(&self, share: &Share, cost: usize) -> Result<(Turn, Instant), Error> {
        let (mut turn, came) = (pin!(share.write(cost)), Instant::now());
        let mut deadline = came + limits::REQUEST_TIMEOUT;
        if let Poll::Ready(turn) = futures::poll!(&mut turn) {
            return Ok((turn, deadline));
        }
        let _waiting = running::enter(Stage::Queue);
        loop {
            let applied = self.core.machine().applied();
            let granted = tokio::time::timeout_at(deadline, &mut turn).await;
            if self.core.machine().applied() != applied && came.elapsed() < limits::UNREAD_TIMEOUT {
                deadline = Instant::now() + limits::REQUEST_TIMEOUT;
            }
            if Instant::now() >= deadline {
                return Err(if self.peers.leader_is_alive() {
                    Error::TooManyRequests
                } else {
                    Error::NoLeader
                });
            }
            if let Ok(turn) = granted {
                return Ok((turn, deadline));
            }
        }
    }

    /// Encodes a request, and sends it to one leader after the other, until it is applied or refused.
    async fn send(
        &self,
        caller: CallerKind<'_>,
        request: Outbound,
        growth: Growth,
        deadline: Instant,
    ) -> Result<Sent, Error> {
        let size = (request.raw_bytes, growth);
        check_size(request.raw_bytes)?;
        let mut request = request.encode(self.codec.map(|codec| codec.at(self.core.level())));
        let (length, is_own) = (request.len(), matches!(caller, CallerKind::Member));
        loop {
            let (leader, term) =
                if is_own { self.core.leader_and_term() } else { self.peers.route().leader_and_term() };
            let attempt = match leader {
                Some(leader) => {
                    let stamp = Stamp::new(self.next_write.fetch_add(1, Ordering::Relaxed), term);
                    request = stamp.put_on(request, length);
                    match self.core.machine().own_writes().expect(stamp) {
                        None => Err(Error::NoLeader),
                        Some(expected) => {
                            self.propose_at(leader, request.clone(), expected, size, deadline).await
                        }
                    }
                }
                None => Err(Error::NoLeader),
            };
            match attempt {
                // Nothing was applied, so the next leader can be asked.
                Err(Error::NoLeader) => {}
                Err(error) => return Err(error),
                Ok(sent) => {
                    self.wait_for_own_apply(caller, &sent.0, deadline).await;
                    return Ok(sent);
                }
            }
            if is_own {
                self.core.wait_for_another_leader(leader, deadline, Error::NoLeader).await?;
            } else {
                self.peers.wait_for_another_route(leader, deadline, Error::NoLeader).await?;
            }
        }
    }

    /// Waits until this member has applied a committed write. The client may send a serializable read here next, and must
    /// find what it wrote. The write is done in any case, so a follower that lags must not turn it into an error.
    async fn wait_for_own_apply(&self, caller: CallerKind<'_>, write: &Applied, deadline: Instant) {
        let index = write.index;
        let machine = self.core.machine();
        if machine.applied().is_some_and(|applied| applied.index >= index) {
            return;
        }
        // A new lease already ages at the leader, and its owner cannot renew it before this answer.
        let is_grant =
            write.reply.as_ref().is_ok_and(|reply| matches!(reply.outcome, Outcome::Granted { .. }));
        let is_sick = async { self.sickness.clone().wait_for(Option::is_some).await.is_ok() };
        let _applying = running::enter(Stage::Apply);
        tokio::select! {
            biased;
            _ = tokio::time::timeout_at(deadline, wait_applied(machine, index)) => {}
            () = caller.dismissed(|faults| faults.has_sick_disk) => {
                self.reads.note_answered_early(index);
            }
            true = is_sick, if is_grant => {}
        }
    }

    /// Waits for the fate of a write whose answer is lost. If only the stream broke and the leader stays, the log
    /// may never show it. So this gives up when the leader has had time for the write, and all that is committed by
    /// then is applied here.
    async fn fate_without_answer(&self, expected: &mut Expected<'_>) -> Fate {
        let patience = self.peers.liveness().election_max + self.peers.liveness().slack();
        if let Ok(fate) = tokio::time::timeout(patience, expected.fate()).await {
            return fate;
        }
        tokio::select! {
            fate = expected.fate() => fate,
            // The barrier outlasts an election. Whether it passes or fails, there is nothing more to wait for.
            _ = self.reads.barrier() => expected.fate().now_or_never().unwrap_or(Fate::Unknown),
        }
    }

    /// Returns the effect of a command on free space. Refuses one that a member could not apply.
    fn check_command(&self, command: &Command) -> Result<Growth, Error> {
        if let Command::Txn(txn) = command {
            check::nesting(txn).map_err(|deep| Error::Invalid(deep.to_string()))?;
        }
        self.check_level(codec::level_of(command))?;
        Ok(Growth::of(command))
    }

    fn check_level(&self, needed: Level) -> Result<(), Error> {
        if needed > self.core.level() {
            let text = format!(
                "not every member can read this request, which needs {needed}; the cluster is at {}",
                self.core.level()
            );
            return Err(Error::Invalid(text));
        }
        Ok(())
    }

    /// Checks the level of a follower's request. The follower may have applied a rise of the level before this member.
    async fn await_level(&self, needed: Level) -> Result<(), Error> {
        if needed > self.core.level() {
            // The follower repeats a request after this error.
            Box::pin(self.reads.barrier()).await.map_err(|_| Error::NoLeader)?;
        }
        self.check_level(needed)
    }

    async fn propose_at(
        &self,
        leader: NodeId,
        request: Bytes,
        expected: Expected<'_>,
        (raw_bytes, growth): (usize, Growth),
        deadline: Instant,
    ) -> Result<Sent, Error> {
        if self.core.stopping().is_cancelled() {
            return Err(Error::Stopped);
        }
        let held = self.waiting.enter(raw_bytes)?;
        let (reply, answer) = oneshot::channel();
        let reply = ReplyTo::caller(reply);
        let is_mine = leader == self.core.id();
        if is_mine {
            let pending = Pending { request, growth, reply, held };
            self.proposals.try_send(pending).map_err(|error| full_or_closed(&error))?;
        } else {
            let waiting = PendingForward { request: LeaderRequest::Propose(request), reply, _held: held };
            let forwarded = Forwarded { leader, waiting };
            self.forwards.try_send(forwarded).map_err(|error| full_or_closed(&error))?;
        }
        let waiting = WaitingWrite::new(&self.core, is_mine);
        let Ok(written) = tokio::time::timeout_at(deadline, outcome(self, answer, expected)).await else {
            return Err(Error::OutcomeUnknown("the deadline passed before the answer came".into()));
        };
        waiting.answered(written.as_ref().map_or_default(|(applied, _)| applied.times));
        written
    }

    /// Refuses a new request while this member has applied far fewer entries than its log holds, as etcd
    /// does.
    fn check_backlog(&self) -> Result<(), Error> {
        let applied = self.core.machine().applied().map_or(0, |id| id.index);
        let metrics = self.core.raft().metrics();
        let last = metrics.borrow_watched().last_log_index.unwrap_or(0);
        if last.saturating_sub(applied) > limits::APPLY_GAP_ENTRIES {
            return Err(Error::TooManyRequests);
        }
        Ok(())
    }

    /// Hands a request that a follower has forwarded to the proposer. Refuses a request that this version, or
    /// a member of this cluster, does not understand: once in the log, it would stop every such member.
    pub(crate) async fn enqueue(&self, request: Bytes, reply: ReplyTo) {
        if let Err(error) = lists::count::<log::Request>(&request, Allowance::Content) {
            tracing::warn!(%error, "a member sent a request that cannot be applied");
            return reply.answer(Err(Error::Invalid(error.to_string())));
        }
        let (raw_bytes, growth) = match Inbound::decode(&request) {
            Ok(Inbound { request, level, raw_bytes }) => match self.await_level(level).await {
                Ok(()) => (raw_bytes, Growth::of(&request.command)),
                Err(error) => return reply.answer(Err(error)),
            },
            Err(error) => {
                tracing::warn!(%error, "a member sent a request that cannot be applied");
                return reply.answer(Err(Error::Invalid(error.to_string())));
            }
        };
        match self.waiting.enter(raw_bytes) {
            Ok(held) => {
                let pending = Pending { request, growth, reply, held };
                if let Err(mpsc::error::SendError(pending)) = self.proposals.send(pending).await {
                    pending.reply.answer(Err(Error::Stopped));
                }
            }
            Err(error) => reply.answer(Err(error)),
        }
    }
}

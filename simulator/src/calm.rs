//! The calm phases that end some runs. Nothing is faulty but what a phase names, so the cluster must keep the
//! bounds that follow from its ground.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use futures::{FutureExt as _, StreamExt as _};
use setstone_fakes::noise;
use setstone_types::hash::mix;
use tokio::time::{sleep, timeout};

use super::ground::{Bounds, millis};
use super::shared::Shared;
use super::upkeep::Treatment;
use super::workload::Caller;
use super::world::{Dice, Pod};
use crate::client::{Client as _, Consistency};
use crate::error::Error;
use crate::limits;
use crate::mvcc::command::{Put, Range, Txn, TxnOp};

/// Share of the seeds that end with calm phases, in percent.
const SHARE: u64 = 25;
/// Pause between two calls.
const AGAIN: Duration = Duration::from_millis(100);
/// The lease that nothing renews, and its time to live in seconds.
const LEASE: i64 = 999_998;
const TTL: i64 = 5;
/// Number of terms that replacing a leader may take: the votes may split once.
const TERMS: u64 = 2;
/// The load that a follower cannot keep up with: its multiple of the follower's bandwidth, the size of a write, the number
/// of writes at a time, and the size of all.
const LOAD_FACTOR: u64 = 3;
const LOAD_WRITE_BYTES: u64 = 100_000;
const LOAD_WRITES: usize = 32;
const LOAD_BYTES: u64 = 20_000_000;
/// Size of the entries that may be on their way to a follower. The leader keeps them.
const WINDOW: u64 = limits::PEER_STREAM_WINDOW as u64;
/// Size of the largest value, in bytes. The rest of a request is for its key.
const LARGEST_VALUE: u64 = limits::REQUEST_BYTES as u64 - 1_024;
/// How many times its missing data a member may get: from the log, in a snapshot that overtakes it, and a repetition.
const COPIES: u64 = 3;

/// A failed check.
type Checked<T = ()> = Result<T, String>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Phase {
    MovingVote,
    Steady,
    DeadLeader,
    SlowFollower,
    CatchUp,
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Self::MovingVote => "a vote that moves",
            Self::Steady => "a steady leader",
            Self::DeadLeader => "a dead leader",
            Self::SlowFollower => "a follower that cannot keep up",
            Self::CatchUp => "a follower that catches up",
        }
    }
}

/// Returns the phases of a seed: all of them, or none.
pub(super) fn phases(seed: u64) -> &'static [Phase] {
    if Dice::new(mix(seed) ^ 0x7368_6172).chance(SHARE) {
        &[Phase::MovingVote, Phase::Steady, Phase::DeadLeader, Phase::SlowFollower, Phase::CatchUp]
    } else {
        &[]
    }
}

struct Calm<'a> {
    shared: &'a Shared,
    caller: Caller,
    bounds: Bounds,
    dice: Dice,
    /// The pods that serve.
    members: Vec<u16>,
}

/// The cluster at one moment.
struct Standing {
    leader: u16,
    term: u64,
    voters: Vec<u16>,
}

/// Runs the phases after all other tests. The driver limits the time that no bound does.
pub(super) async fn run(shared: &Shared, place: &Pod) {
    if shared.calm.is_empty() {
        return;
    }
    // The simulated TCP repeats no lost message. Its connection may work in one direction, until a ping ends it.
    sleep(limits::PEER_KEEPALIVE + limits::PEER_PING_TIMEOUT).await;
    // The audit has checked that the other pods have a reason to wait.
    let members: Vec<u16> =
        shared.reports.borrow().iter().filter(|(_, report)| report.serving).map(|(pod, _)| *pod).collect();
    if members.is_empty() {
        return shared.count("runs without a calm phase");
    }
    let mut calm = Calm {
        shared,
        caller: Caller::new("calm", shared.clone(), place, 2 * limits::REQUEST_TIMEOUT),
        bounds: shared.ground.bounds(&shared.plan),
        dice: Dice::new(mix(shared.plan.seed) ^ 0x6361_6c6d),
        members,
    };
    if let Err(wrong) = calm.run().await {
        shared.complain(wrong);
    }
}

/// Returns all of `members` but one.
fn without(members: &[u16], one: u16) -> Vec<u16> {
    members.iter().copied().filter(|member| *member != one).collect()
}

/// Returns a put whose value does not compress, so that it loads links and logs with all of its bytes.
fn filled(key: &str, bytes: u64) -> Put {
    let value = noise(0, usize::try_from(bytes).unwrap_or_default());
    Put { key: key.to_owned().into(), value, ..Put::default() }
}

impl Calm<'_> {
    async fn run(&mut self) -> Checked {
        for phase in self.shared.calm {
            let standing = self.begin(phase.name()).await;
            // Most phases take a member away.
            let is_whole = standing.voters.iter().all(|voter| self.members.contains(voter));
            match phase {
                Phase::MovingVote => self.moving_vote(&standing, is_whole).await?,
                Phase::Steady => self.steady(&standing).await?,
                _ if standing.voters.len() < 3 || !is_whole => break,
                Phase::DeadLeader => self.dead_leader(&standing).await?,
                Phase::SlowFollower => self.slow_follower(&standing).await?,
                Phase::CatchUp => self.catch_up(&standing).await?,
            }
        }
        Ok(())
    }

    fn now(&self) -> u64 {
        self.shared.now.millis()
    }

    /// Waits until every member takes a write and answers a read, so that nothing is left of the phase before.
    async fn begin(&mut self, phase: &str) -> Standing {
        self.shared.treat(Treatment::Calm);
        self.shared
            .waiting_for
            .replace(format!("a write and a read through every member, before the phase with {phase}"));
        for member in self.members.iter().map(|member| usize::from(*member)) {
            // A member that is far behind may acknowledge a write before it has applied it. A read waits for that.
            while self.caller.touch(member).await.is_err() || self.caller.newest(member).await.is_err() {
                self.caller.forget(member);
                sleep(AGAIN).await;
            }
        }
        let standing = self.standing(&self.members).await;
        self.shared.trace.add(&format!("CALM {phase}: {} leads term {}", standing.leader, standing.term));
        self.shared.waiting_for.replace(format!("the end of the phase with {phase}"));
        standing
    }

    /// Asks `members` in turn until one has a leader.
    async fn standing(&self, members: &[u16]) -> Standing {
        loop {
            for connection in
                members.iter().filter_map(|member| self.caller.member(usize::from(*member)).ok())
            {
                if let Ok(all) = connection.members().await
                    && let Ok(status) = connection.status().await
                    && let Some(leader) = status.value.leader
                {
                    let voters = all.value.iter().filter(|one| !one.is_learner).map(|one| one.id.ordinal());
                    return Standing {
                        leader: leader.ordinal(),
                        term: status.value.term,
                        voters: voters.collect(),
                    };
                }
            }
            sleep(AGAIN).await;
        }
    }

    /// Checks a measured value against its bound. The trace shows both.
    fn within(&self, what: &str, value: u64, bound: u64) -> Checked {
        let text = format!("{what}: {value}, and the ground allows {bound}");
        self.shared.trace.add(&format!("CALM {text}"));
        if value > bound { Err(text) } else { Ok(()) }
    }

    /// Returns the number of terms since `before`. Checks that only `allowed` of them and slow disks were causes.
    async fn elections(&self, before: &Standing, members: &[u16], allowed: u64) -> Checked<u64> {
        let terms = self.standing(members).await.term.saturating_sub(before.term);
        self.within("ELECTION: new terms", terms, allowed + self.shared.ground.slow_disks())?;
        Ok(terms)
    }

    /// Returns a bound that leaves time for each member with a slow disk to hand over.
    fn with_handovers(&self, bound: u64) -> u64 {
        bound + self.shared.ground.slow_disks() * self.bounds.failover
    }

    /// Checks that each of `members` takes a write within `bound`, from now on.
    async fn serve_within(&self, what: &str, members: &[u16], bound: u64) -> Checked {
        let begin = self.now();
        let serve = async |member: &u16| {
            while self.caller.touch(usize::from(*member)).await.is_err() {
                sleep(AGAIN).await;
            }
        };
        // The time that has passed tells whether it was too late.
        let _ = timeout(Duration::from_millis(bound) + AGAIN, join_all(members.iter().map(serve))).await;
        self.within(&format!("{what}: ms until {members:?} took a write"), self.now() - begin, bound)
    }

    /// Returns whether a spare is due to take the vote of a higher ordinal. The only voter keeps its vote.
    fn is_vote_due(&self, standing: &Standing) -> bool {
        let mut spares = self.members.iter().filter(|member| !standing.voters.contains(member));
        standing.voters.len() > 1 && spares.any(|spare| Some(spare) < standing.voters.iter().max())
    }

    /// A spare takes the vote of a higher ordinal in time, and no call fails. Only a leader that loses its vote hands over.
    async fn moving_vote(&self, before: &Standing, is_whole: bool) -> Checked {
        // No such vote moves while a voter is missing.
        if !is_whole || !self.is_vote_due(before) {
            return Ok(());
        }
        let spares = self.shared.spares.borrow().clone();
        let probation = spares.map_or(limits::MOVE_VOTE_AFTER, |spares| spares.move_vote_after);
        // The spare may have been absent once. After a hand-over, the successor observes it anew.
        let observed = probation + probation / limits::STEADY_FACTOR + 2 * limits::SURVEY_INTERVAL;
        let (begin, bound) = (self.now(), millis(observed) + self.bounds.failover + 2 * self.bounds.call);
        let moved = async {
            while self.now() - begin <= bound && self.is_vote_due(&self.standing(&self.members).await) {
                sleep(AGAIN).await;
            }
            self.now() - begin
        };
        let (took, longest) = self.beside_calls(moved).await;
        let handovers = u64::from(before.voters.iter().max() == Some(&before.leader));
        self.elections(before, &self.members, handovers).await?;
        // A member with a sick disk refuses calls, and gets no vote.
        if !self.shared.ground.has_unequal_disks() {
            self.within("VOTE: ms until the lowest ordinals voted", took, bound)?;
            self.within("SERVICE: ms of the longest call", longest?, (1 + handovers) * self.bounds.call)?;
            self.shared.count("votes that moved beside calls");
        }
        Ok(())
    }

    /// Calls every member until `work` is done. Returns also the time of the longest call, unless one has failed.
    async fn beside_calls<T>(&self, work: impl Future<Output = T>) -> (T, Checked<u64>) {
        let (is_over, longest, failure) = (Cell::new(false), Cell::new(0), RefCell::new(None));
        let call = async |member: &u16| {
            while !is_over.get() {
                let begin = self.now();
                if let Err(error) = self.read_or_write(usize::from(*member)).await {
                    failure.replace(Some(format!(
                        "SERVICE: a call at member {member} failed at {begin}: {error}"
                    )));
                }
                longest.set(longest.get().max(self.now() - begin));
                sleep(AGAIN).await;
            }
        };
        let work = work.inspect(|_| is_over.set(true));
        let (done, _) = futures::join!(work, join_all(self.members.iter().map(call)));
        (done, failure.take().map_or(Ok(longest.get()), Err))
    }

    /// Every call at every member succeeds in time, the leader stays, and a lease ends in time.
    async fn steady(&self, before: &Standing) -> Checked {
        // The leader confirms its lead and commits the end; then a read shows it.
        let late = 2 * self.bounds.call;
        let latest = self.with_handovers(late) + self.shared.ground.slow_disks() * TTL.unsigned_abs() * 1_000;
        let (overdue, longest) = self.beside_calls(self.lease(latest)).await;
        if self.elections(before, &self.members, 0).await? > 0 {
            // A new leader grants the full time again, and calls may fail while it takes over.
            return overdue.map(drop);
        }
        self.within("SERVICE: ms of the longest call", longest?, self.bounds.call)?;
        self.within("LATE: ms that a lease was overdue under a steady leader", overdue?, late)?;
        self.shared.count("steady leaders");
        Ok(())
    }

    async fn read_or_write(&self, member: usize) -> Result<(), Error> {
        if self.dice.chance(50) {
            return self.caller.touch(member).await;
        }
        let range = Range { key: Caller::TOUCHED.into(), ..Range::default() };
        self.caller.member(member)?.get(range, Consistency::Linearizable).await.map(drop)
    }

    /// Takes a lease and lets it expire. Returns by how much it outlived its time, which is at most `late`.
    async fn lease(&self, late: u64) -> Checked<u64> {
        let member = usize::from(self.dice.pick(&self.members).copied().unwrap_or_default());
        let connection = self.caller.member(member).map_err(|error| error.to_string())?;
        let (mut lease, mut asked) = (LEASE, self.now());
        let ttl = loop {
            match connection.grant(lease, TTL).await {
                Ok(granted) => break granted.value.ttl.unsigned_abs() * 1_000,
                Err(_) => sleep(AGAIN).await,
            }
            (lease, asked) = (lease - 1, self.now());
        };
        let due = self.now() + ttl;
        while self.now() <= due + late
            && !self.caller.leases(member).await.is_ok_and(|all| !all.contains(&lease))
        {
            sleep(AGAIN).await;
        }
        if self.now() < asked + ttl {
            return Err(format!("EARLY: lease {lease} was promised until {}, but is gone", asked + ttl));
        }
        let overdue = self.now().saturating_sub(due);
        self.within("LATE: ms that a lease without renewals was overdue", overdue, late).map(|()| overdue)
    }

    /// The other members replace a leader that has lost its power. It returns without an election.
    async fn dead_leader(&self, before: &Standing) -> Checked {
        let others = without(&self.members, before.leader);
        self.shared.treat(Treatment::PowerOff(before.leader));
        sleep(AGAIN).await;
        self.serve_within("FAILOVER", &others, self.with_handovers(self.bounds.failover)).await?;
        self.elections(before, &others, TERMS).await?;
        let replaced = self.standing(&others).await;
        self.shared.treat(Treatment::PowerOn);
        self.serve_within("RETURN", &[before.leader], self.with_handovers(self.bounds.restart)).await?;
        self.elections(&replaced, &others, 0).await?;
        self.shared.count("dead leaders replaced");
        Ok(())
    }

    /// Returns the follower that has the narrowest link to the leader, and its bytes per second.
    fn narrowest(&self, leader: u16) -> Option<(u64, u16)> {
        let followers = without(&self.members, leader).into_iter();
        followers.filter_map(|member| Some((self.shared.ground.rate(leader, member)?, member))).min()
    }

    /// Writes go on and the leader's log keeps its size, although a follower answers but cannot keep up.
    async fn slow_follower(&self, before: &Standing) -> Checked {
        let (ground, leader) = (&self.shared.ground, before.leader);
        let wide = before.voters.iter().filter(|voter| ground.rate(leader, **voter).is_none()).count();
        let cut = ground.cut(&self.shared.plan, leader);
        // The load must last for longer than the leader takes to cut its log.
        let is_outrun = |(rate, _): &(u64, u16)| LOAD_FACTOR * rate * cut / 1_000 < LOAD_BYTES;
        let Some((rate, slow)) =
            self.narrowest(leader).filter(is_outrun).filter(|_| 2 * wide > before.voters.len())
        else {
            return Ok(());
        };
        let pause = LOAD_WRITE_BYTES * 1_000 / (LOAD_FACTOR * rate);
        let writes = (LOAD_BYTES / LOAD_WRITE_BYTES).min(3 * cut / pause + WINDOW / LOAD_WRITE_BYTES);
        // A leader that watches its volume also keeps what the follower misses during a transfer.
        let snapshot = self.shared.reports.borrow().get(&leader).map_or(0, |report| report.snapshot_bytes);
        let transfer = ground.transfer(leader, &[slow], snapshot + WINDOW) + self.bounds.failover;
        let cut = cut + if self.shared.plan.tuning.maintenance.disk_reserve_bytes > 0 { transfer } else { 0 };
        // The time at which each write was acknowledged.
        let (sent, acknowledged) = (Cell::new(0), RefCell::new(Vec::new()));
        let (failure, excess) = (RefCell::new(None), Cell::new((0, 0)));
        let paced = futures::stream::iter(0..writes).then(|_| sleep(Duration::from_millis(pause)));
        let load = paced.for_each_concurrent(LOAD_WRITES, async |()| {
            sent.set(sent.get() + 1);
            match self.fill_log(leader).await {
                Ok(()) => acknowledged.borrow_mut().push(self.now()),
                Err(error) => {
                    *failure.borrow_mut() = Some(format!("SERVICE: a write at the leader failed: {error}"));
                }
            }
            let old = acknowledged.borrow().partition_point(|at| at + cut < self.now()) as u64;
            let (size, bound) = self.log_size(leader, (sent.get() - old) * LOAD_WRITE_BYTES);
            let (worst, its_bound) = excess.get();
            if size + its_bound > worst + bound || its_bound == 0 {
                excess.set((size, bound));
            }
        });
        load.await;
        if self.elections(before, &self.members, 0).await? == 0 {
            failure.take().map_or(Ok(()), Err)?;
            self.within("LOG: bytes in the log of the leader", excess.get().0, excess.get().1)?;
            self.shared.count("logs kept short beside a slow follower");
        }
        Ok(())
    }

    /// Makes a write that lengthens the log, but not the store: its put stands in the branch that is not taken.
    async fn fill_log(&self, member: u16) -> Result<(), Error> {
        let failure = vec![TxnOp::Put(filled(Caller::TOUCHED, LOAD_WRITE_BYTES))];
        self.caller.member(usize::from(member))?.txn(Txn { failure, ..Txn::default() }).await.map(drop)
    }

    /// Returns the size of a member's log, and its bound: twice the size that triggers a snapshot or the [`WINDOW`], and the `recent` bytes
    /// that it had no time to cut.
    fn log_size(&self, member: u16, recent: u64) -> (u64, u64) {
        let reports = self.shared.reports.borrow();
        let (log, snapshot) =
            reports.get(&member).map_or((0, 0), |report| (report.log_bytes, report.snapshot_bytes));
        let kept = WINDOW.max(2 * snapshot.max(self.shared.plan.tuning.log_bytes_before_snapshot));
        (log, kept + recent + LOAD_WRITE_BYTES)
    }

    /// Large values pass narrow links, and a follower that has missed them gets them about once.
    async fn catch_up(&self, before: &Standing) -> Checked {
        let (ground, leader) = (&self.shared.ground, before.leader);
        let Some((_, away)) = self.narrowest(leader) else { return Ok(()) };
        let others = without(&self.members, away);
        let mut missed = self.shared.reports.borrow().get(&leader).map_or(0, |report| report.snapshot_bytes);
        self.shared.treat(Treatment::PowerOff(away));
        for (key, bytes) in
            [("large.0", self.dice.within(100_000, LARGEST_VALUE)), ("large.1", LARGEST_VALUE)]
        {
            missed += bytes;
            let connection = self.caller.member(usize::from(leader)).map_err(|error| error.to_string())?;
            // The value may need longer than a call waits. The next write waits behind it.
            let _ = connection.put(filled(key, bytes)).await;
            let transfer = ground.transfer(leader, &without(&others, leader), bytes);
            self.serve_within("TRANSFER", &others, self.with_handovers(transfer + 2 * self.bounds.call))
                .await?;
        }
        // After a long absence the leader has cut its log, and sends a snapshot.
        sleep(Duration::from_millis(if self.dice.chance(50) {
            0
        } else {
            6_000 + ground.cut(&self.shared.plan, leader)
        }))
        .await;
        let (sender, sent) = (self.standing(&others).await.leader, self.shared.links.sent_to(away));
        self.shared.treat(Treatment::PowerOn);
        let bound = self.with_handovers(self.bounds.restart + ground.transfer(sender, &[away], missed));
        self.serve_within("TRANSFER", &[away], bound).await?;
        self.within(
            "TRANSFER: bytes for a member that catches up",
            self.shared.links.sent_to(away) - sent,
            COPIES * missed,
        )?;
        self.elections(before, &others, 0).await?;
        self.shared.count("members that caught up behind a narrow link");
        Ok(())
    }
}

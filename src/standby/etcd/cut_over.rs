//! The cut-over: a preflight, then the etcd is blocked, both stores are compared, and the cluster is opened.
//!
//! Both sides must never accept writes. So the etcd is unblocked after a failure only while the cluster certainly stays
//! closed: before it was asked to open, or after it has refused for good.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::block::Block;
use super::hashes::{self, Hashes};
use super::mover::{End, Mover};
use super::{preflight, renewals};
use crate::client::Refusal;
use crate::error::Error;
use crate::limits::{self, MIGRATE_PATIENCE};
use crate::standby::sides::descent;
use crate::standby::sides::errors::{Failure, Interrupt, PAUSE, cannot};

/// Number of comparisons that must find different stores before another snapshot is loaded. While a store removes
/// compacted changes, its hash may differ.
const MIGRATE_COMPARISONS: u32 = 5;
/// Number of snapshots that a cut-over loads because the stores differ, or users have changed at the last moment.
const MIGRATE_RELOADS: u32 = 2;
/// Time for which the revision of the etcd must stay before the cluster is opened. Otherwise a cut-over could fit
/// between two writes of a client that still runs.
const MIGRATE_QUIET: Duration = Duration::from_secs(1);

/// What the operator has asked for.
#[derive(Clone, Copy, Debug, Default)]
pub struct CutOver {
    /// Whether the etcd is blocked.
    pub stops_writes: bool,
    /// Whether an etcd may stay writable.
    pub leaves_open: bool,
    /// Whether clients may still renew leases at the etcd.
    pub ignores_leases: bool,
    /// Time from the end of the preflight until the cluster is asked to open, and again for its answer.
    pub limit: Duration,
}

/// End of a cut-over that has not failed. Each has the revision at which clients may write.
#[derive(Clone, Copy, Debug)]
pub enum Moved {
    /// This process has opened the cluster.
    ByThisCommand(i64),
    /// Another one has.
    ByAnother(i64),
}

/// End of one attempt.
enum Attempt {
    /// The cluster is open.
    Open(Moved),
    /// The cluster may be open.
    Unknown(Failure),
    /// The cluster is closed.
    Failed(Failure),
    /// The cluster is closed, and must load another snapshot for this reason.
    Load(String),
}

impl CutOver {
    /// Runs the preflight alone. Returns what it has found out about the stores.
    pub async fn check(self, mover: &mut Mover) -> Result<String, Error> {
        mover.check_source().await?;
        if preflight::try_calls(mover, true).await?.is_inherited() {
            mover.progress.tell("the source refuses writes, because an earlier cut-over did not end");
        }
        let follows = mover.to.state().await?.value.source == Some(mover.source);
        if !follows {
            mover.old.snapshot().await.map_err(cannot("read a snapshot of the source"))?;
        }
        mover.to.check_room().await?;
        let started = Instant::now();
        mover.old.users_at_any_cost().await?;
        let found = match (follows, hashes::compare(&mover.old, &mover.to).await?) {
            (false, _) => "the cluster has not loaded the source yet".into(),
            (true, Hashes::Equal(revision)) => format!("both stores are equal at revision {revision}"),
            (true, Hashes::Different(revision)) => {
                format!(
                    "the stores differ at revision {revision}, so the cut-over will compare their snapshots"
                )
            }
            (true, Hashes::Unrelated) => "the cluster is behind the source".into(),
        };
        preflight::check_time(started.elapsed(), self.limit)?;
        self.check_leases_aloud(mover).await?;
        Ok(found)
    }

    /// Cuts over. `interrupt` ends that early, and returns the reason.
    pub async fn run(self, mover: &mut Mover, mut interrupt: Interrupt) -> Result<Moved, Failure> {
        let mut load = None;
        for _ in 0..=MIGRATE_RELOADS {
            let (block, end) = tokio::select! {
                biased;
                reason = &mut interrupt => return Err(reason),
                prepared = Box::pin(self.prepare(mover, load.take())) => prepared?,
            };
            let attempt = match end {
                End::Opened(revision) => Attempt::Open(Moved::ByAnother(revision)),
                End::Load(why) => Attempt::Load(why),
                End::Reached(_) if self.stops_writes => self.blocked(mover, &block, &mut interrupt).await,
                End::Reached(_) => self.attempt(mover, &block, &mut interrupt).await,
            };
            match attempt {
                Attempt::Open(moved) => return Ok(moved),
                Attempt::Unknown(failure) | Attempt::Failed(failure) => return Err(failure),
                Attempt::Load(why) => load = Some(why),
            }
        }
        let why = load.unwrap_or_default();
        Err(Failure::Failed(format!("{why}, although the cluster has loaded other snapshots")))
    }

    /// Runs the preflight, and brings the cluster near the etcd. With a reason in `load`, it loads a snapshot first.
    async fn prepare(self, mover: &mut Mover, load: Option<String>) -> Result<(Block, End), Error> {
        let stops_writes = self.stops_writes;
        let calls = async |mover: &mut Mover| preflight::try_calls(mover, stops_writes).await;
        let block = mover.retry(MIGRATE_PATIENCE, calls).await?;
        if let Some(why) = load {
            mover.retry(MIGRATE_PATIENCE, async |mover| mover.load(&why).await).await?;
        }
        if let end @ End::Opened(_) = mover.retry(MIGRATE_PATIENCE, Mover::catch_up).await? {
            return Ok((block, end));
        }
        mover.retry(MIGRATE_PATIENCE, async |mover| self.check_leases_aloud(mover).await).await?;
        if stops_writes {
            mover.retry(MIGRATE_PATIENCE, async |mover| mover.to.check_room().await).await?;
        }
        let end = mover.retry(MIGRATE_PATIENCE, async |mover| Box::pin(self.rehearse(mover)).await).await?;
        Ok((block, end))
    }

    /// Compares both stores while the etcd accepts writes, and measures the time for that.
    async fn rehearse(self, mover: &mut Mover) -> Result<End, Error> {
        let mut differences = 0;
        loop {
            if let end @ End::Opened(_) = mover.catch_up().await? {
                return Ok(end);
            }
            let started = Instant::now();
            if let Some(end) = mover.compare(true).await? {
                return Ok(end);
            }
            let hashes = hashes::compare(&mover.old, &mover.to).await?;
            preflight::check_time(started.elapsed(), self.limit)?;
            let Hashes::Different(revision) = hashes else { return mover.catch_up().await };
            if let Some(end) = count_difference(&mut differences, revision) {
                return Ok(end);
            }
            sleep(PAUSE).await;
        }
    }

    pub(crate) async fn check_leases(self, mover: &Mover) -> Result<usize, Error> {
        if self.ignores_leases { Ok(0) } else { renewals::check(&mover.old, &mover.progress).await }
    }

    async fn check_leases_aloud(self, mover: &Mover) -> Result<(), Error> {
        let unknown = self.check_leases(mover).await?;
        if unknown > 0 {
            mover.progress.tell(&format!(
                "leases of more than {} s that no lock uses are not watched; there are {unknown}. Stop the clients \
                 that renew them",
                limits::MIGRATE_WATCHED_TTL
            ));
        }
        Ok(())
    }

    /// Makes an attempt while the etcd is blocked, and unblocks it if the cluster stays closed.
    async fn blocked(self, mover: &mut Mover, block: &Block, interrupt: &mut Interrupt) -> Attempt {
        mover.progress.tell(&format!(
            "the source refuses writes from now on; if the cluster is not asked to open within {} s, that ends",
            self.limit.as_secs_f64()
        ));
        let attempt = block.with_pulse(Box::pin(self.attempt(mover, block, interrupt))).await;
        let failed = match &attempt {
            Attempt::Open(_) | Attempt::Unknown(_) => return attempt,
            Attempt::Failed(failure) => failure.text(&mover.progress),
            Attempt::Load(text) => text.clone(),
        };
        let left = match (block.clear().await, attempt) {
            (Ok(()), attempt @ Attempt::Load(_)) => return attempt,
            (Ok(()), _) if mover.old.corrupt().await.is_ok_and(|alarms| !alarms.is_empty()) => {
                format!(
                    "The source still refuses writes, because another cut-over runs or was killed. {UNBLOCK}"
                )
            }
            (Ok(()), _) => "The source accepts writes again".into(),
            (Err(error), _) => format!("The source may still refuse writes ({error}). {UNBLOCK}"),
        };
        Attempt::Failed(Failure::Failed(format!("{failed}. {left}")))
    }

    /// Waits until both stores are equal, and opens the cluster.
    async fn attempt(self, mover: &mut Mover, block: &Block, interrupt: &mut Interrupt) -> Attempt {
        let deadline = Instant::now() + self.limit;
        // This is not interrupted, because the etcd could apply a dropped call after the alarm was cleared.
        let is_raised = !self.stops_writes || block.raise().await.is_ok();
        mover.obstacle = "a call was not answered".into();
        let end = tokio::select! {
            biased;
            reason = interrupt => return Attempt::Failed(reason),
            () = sleep_until(deadline) => None,
            end = self.settle(mover, block, is_raised) => Some(end),
        };
        match end {
            Some(Ok(End::Reached(revision))) => self.open(mover, revision).await,
            Some(Ok(End::Opened(revision))) => Attempt::Open(Moved::ByAnother(revision)),
            Some(Ok(End::Load(why))) => Attempt::Load(why),
            Some(Err(error)) => Attempt::Failed(error.into()),
            None => {
                let (seconds, why) = (self.limit.as_secs_f64(), &mover.obstacle);
                let text = format!(
                    "the cut-over did not succeed within {seconds} s: {why}. The cluster takes no writes"
                );
                Attempt::Failed(Failure::Failed(text))
            }
        }
    }

    /// Follows until both stores are equal, and the etcd changes no more. The caller has the deadline.
    async fn settle(self, mover: &mut Mover, block: &Block, is_raised: bool) -> Result<End, Error> {
        if !is_raised {
            mover.retry(Duration::MAX, async |_| block.raise().await).await?;
        }
        mover.retry(Duration::MAX, async |_| block.check_alone().await).await?;
        // A client may have taken a lock since the preflight.
        mover.retry(Duration::MAX, async |mover| self.check_leases(mover).await).await?;
        let mut differences = 0;
        let end = mover.retry(Duration::MAX, async |mover| equalize(mover, &mut differences).await).await?;
        if self.stops_writes {
            mover.retry(Duration::MAX, async |_| block.check_raised().await).await?;
        }
        Ok(end)
    }

    /// Opens the cluster. A signal does not end this, because the outcome would stay unknown.
    async fn open(self, mover: &mut Mover, revision: i64) -> Attempt {
        let open = async |mover: &mut Mover| mover.to.remote().open_for_writes(revision).await;
        let why = match timeout(self.limit, mover.retry(Duration::MAX, open)).await {
            Ok(Ok(answer)) if answer.header.revision >= revision => {
                return Attempt::Open(Moved::ByThisCommand(revision));
            }
            Ok(Ok(answer)) => format!("it is open at revision {}", answer.header.revision),
            // The revision of the cluster never goes back, so it also refuses an earlier request that is still on its
            // way. No other error excludes that such a request has opened it.
            Ok(Err(error)) if error.is_remote_refusal(Refusal::NotContinued) => {
                let text = format!(
                    "the cluster refused to open, because the source changed after revision {revision}"
                );
                return Attempt::Failed(Failure::Failed(text));
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => mover.obstacle.clone(),
        };
        let etcd =
            if self.stops_writes { "the source stays blocked" } else { "let no client write to the source" };
        let text = format!(
            "the cluster was asked to open at revision {revision}, and has not confirmed that: {why}. It may accept \
             writes, so {etcd}. If `setstone status` shows that the cluster follows, start this command again. If it \
             is at that revision or above and follows no longer, the move is complete. To go back to the source, stop \
             the cluster for good, and then run `etcdctl alarm disarm` on the source"
        );
        Attempt::Unknown(Failure::Unknown(text))
    }
}

/// Advice for an etcd that stays blocked after a failure.
const UNBLOCK: &str = "If no cut-over runs and `setstone status` shows that the cluster follows, run `etcdctl alarm \
                       disarm` on the source";

/// Follows and compares, until both stores are equal at the newest revision of the etcd.
async fn equalize(mover: &mut Mover, differences: &mut u32) -> Result<End, Error> {
    loop {
        let (_, newest) = mover.old.newest().await?;
        let quiet = Instant::now() + MIGRATE_QUIET;
        if let end @ (End::Opened(_) | End::Load(_)) = mover.follow(Some(newest)).await? {
            return Ok(end);
        }
        sleep_until(quiet).await;
        if let Some(end) = mover.compare(true).await? {
            return Ok(end);
        }
        let hashes = match hashes::compare(&mover.old, &mover.to).await? {
            Hashes::Unrelated => Box::pin(compare_after_gap(mover)).await?,
            hashes => hashes,
        };
        let (_, now) = mover.old.newest().await?;
        mover.obstacle = match hashes {
            _ if now != newest => {
                format!("the source still changes, now at revision {now}; stop its clients")
            }
            Hashes::Equal(revision) if revision == newest => return Ok(End::Reached(revision)),
            Hashes::Different(revision) => match count_difference(differences, revision) {
                Some(end) => return Ok(end),
                None => format!("the stores differ at revision {revision}"),
            },
            Hashes::Equal(_) | Hashes::Unrelated => {
                "the stores are not compacted at the same revision".into()
            }
        };
    }
}

/// Compares the snapshots if a gap in the history of the source has left the cluster compacted above it. Their hashes then
/// stay unrelated.
async fn compare_after_gap(mover: &mut Mover) -> Result<Hashes, Error> {
    let (ours, theirs) = (mover.to.state().await?, mover.old.setstone().await?);
    if theirs.is_none_or(|theirs| theirs.value.compacted >= ours.value.compacted) {
        return Ok(Hashes::Unrelated);
    }
    Ok(match descent::fetch(&mover.old, &mover.to, false).await? {
        Ok(_) => Hashes::Equal(ours.header.revision),
        Err(_) => Hashes::Different(ours.header.revision),
    })
}

/// Counts a comparison that found different stores. Returns the end if there were too many.
fn count_difference(count: &mut u32, revision: i64) -> Option<End> {
    *count += 1;
    (*count >= MIGRATE_COMPARISONS).then(|| End::Load(format!("the stores differ at revision {revision}")))
}

//! Keeps the cluster at the revision of a source without a feed, called the etcd: loads a snapshot, and repeats every change.
//!
//! The cluster knows what it follows and at which revision, so this process keeps nothing that another one would need.
//! Whatever it cannot repeat, it gets by loading another snapshot: a compacted history, changed users, a transaction
//! that is larger than a request may be. It takes neither changes nor a snapshot before it has checked that the etcd
//! continues the history of the cluster.
//!
//! Changes of keys come from a watch. Leases, prefix limits, the compacted revision and the auth revision are polled
//! every 30 s and before the cut-over. After a change of users, the content is first marked as outdated, which stops
//! all processes from advancing it beyond the new snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt as _;
use setstone_client::internal::has_resumed;
use tokio::time::{Instant, sleep, sleep_until};

use super::batch::{batches, item};
use super::hashes::{self, Hashes};
use crate::client::content::{Change, Item, Lease, Repeat, item::Item as Kind};
use crate::client::{Client, Following, Refusal, WatchEvent, Watched, Watcher};
use crate::embedded::cluster_calls::leader;
use crate::error::Error;
use crate::identity::ClusterId;
use crate::limits;
use crate::mvcc::conditions::Standby;
use crate::mvcc::role::NO_SOURCE;
use crate::standby::sides::descent::{self, Break, judge_revisions};
use crate::standby::sides::errors::{PAUSE, cannot, may_pass, needs_snapshot};
use crate::standby::sides::load;
use crate::standby::sides::progress::Progress;
use crate::standby::sides::samples::Samples;
use crate::standby::sides::source_cluster::SourceCluster;
use crate::standby::sides::target::Target;

/// Time for which a watch may be silent although the etcd is ahead. Its member may lag behind, or hang. The time doubles
/// for the next watch, because etcd may need long to read its history.
const MIGRATE_SILENCE: Duration = Duration::from_secs(5);
/// Interval at which leases, users, prefix limits and the compacted revision are compared.
const COMPARE: Duration = Duration::from_secs(30);
/// Number of events that are repeated together at most, unless a single message has more.
const EVENTS: usize = 4 * limits::RESTORE_PIECE_ITEMS;

/// Why the changes of the etcd are not followed any more.
#[derive(Debug)]
pub enum End {
    /// The cluster has reached its goal, and is at this revision.
    Reached(i64),
    /// Another process has opened the cluster, which is at this revision.
    Opened(i64),
    /// The cluster must load another snapshot, for this reason.
    Load(String),
}

/// The two sides of a move.
pub struct Mover {
    pub old: SourceCluster,
    pub to: Target,
    pub progress: Progress,
    /// Id of the etcd's cluster.
    pub source: u64,
    /// What has kept the move from going on most recently.
    pub obstacle: String,
    /// Whether a snapshot may replace other keys at the same revision.
    pub mends: bool,
    /// Whether the cluster is left without a note when the etcd is refused.
    is_dry: bool,
    /// A watch whose store was checked, and the last revision that it delivered. The check reads both stores.
    checked: Option<(Watcher, i64)>,
    samples: Samples,
    /// Revision of the cluster when it was last seen to follow the etcd; 0 if it never was.
    revision: i64,
    /// Id of the cluster at that time.
    cluster: ClusterId,
    /// Times to live of the leases that keys have named.
    leases: BTreeMap<i64, i64>,
    /// Time for which the next watch may be silent.
    silence: Duration,
}

impl Mover {
    /// Checks that both sides answer, and that the cluster can take the etcd. What fails here is a mistake in the
    /// arguments, and is not tried again.
    pub async fn new(old: SourceCluster, mut to: Target, progress: &Progress) -> Result<Self, Error> {
        let (source, _) = old.newest().await.map_err(cannot("read from the source at --from"))?;
        to.check_takes_a_snapshot().await?;
        let (progress, obstacle, leases) = (progress.clone(), String::new(), BTreeMap::new());
        Ok(Self {
            old,
            to,
            progress,
            source,
            obstacle,
            mends: false,
            is_dry: false,
            checked: None,
            samples: Samples::default(),
            revision: 0,
            cluster: ClusterId::default(),
            leases,
            silence: MIGRATE_SILENCE,
        })
    }

    /// Repeats a step after errors that may pass, until the cluster has not advanced for the time `patience`.
    pub(crate) async fn retry<T>(
        &mut self,
        patience: Duration,
        mut step: impl AsyncFnMut(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut stuck: Option<(i64, Instant)> = None;
        loop {
            let error = match Box::pin(step(self)).await {
                Err(error) if may_pass(&error) => error,
                result => return result,
            };
            stuck.take_if(|(revision, _)| *revision != self.revision);
            if stuck.get_or_insert((self.revision, Instant::now())).1.elapsed() >= patience {
                return Err(error);
            }
            self.obstacle = error.to_string();
            self.progress.tell(&format!("{error}; trying again"));
            sleep(PAUSE).await;
        }
    }

    /// Follows until another process opens the cluster. Returns its revision.
    pub(crate) async fn follow_to_the_end(&mut self) -> Result<i64, Error> {
        loop {
            match self.follow(None).await? {
                End::Reached(revision) | End::Opened(revision) => return Ok(revision),
                End::Load(why) => self.load(&why).await?,
            }
        }
    }

    /// Brings the cluster near the etcd. Loads snapshots as necessary, so it never returns [`End::Load`].
    pub(crate) async fn catch_up(&mut self) -> Result<End, Error> {
        for _ in 0..limits::MIGRATE_CATCH_UPS {
            let (_, newest) = self.old.newest().await?;
            match self.follow(Some(newest)).await? {
                End::Load(why) => self.load(&why).await?,
                End::Reached(revision) if self.old.newest().await?.1 - revision > limits::MIGRATE_LAG => {}
                end => return Ok(end),
            }
        }
        Err(Error::Invalid(
            "the cluster does not catch up with the source; make its clients write less".into(),
        ))
    }

    /// Loads a snapshot.
    pub async fn load(&mut self, why: &str) -> Result<(), Error> {
        self.checked = None;
        if let Err(End::Opened(_)) = self.state().await? {
            return Ok(());
        }
        self.observe().await?;
        self.progress.tell(&format!("{why}: loading a snapshot"));
        match Box::pin(load::load(&self.old, &mut self.to, self.source, self.mends, &self.progress)).await {
            // Another process opened the cluster meanwhile, as the next look at it shows.
            Err(error) if self.revision > 0 && error.is_remote_refusal(Refusal::NotEmpty) => Ok(()),
            Ok(Err(found)) => Err(self.halt(found).await),
            loaded => loaded.map(drop),
        }
    }

    /// Refuses an etcd that is older than the cluster, or another one. Changes nothing.
    pub(crate) async fn check_source(&mut self) -> Result<(), Error> {
        self.is_dry = true;
        let _ = self.state().await?;
        self.observe().await.map(drop)
    }

    /// Returns the newest revision of the etcd. Halts if that contradicts the last look at the cluster.
    async fn observe(&mut self) -> Result<i64, Error> {
        let time = self.to.local.now();
        let (source, newest) = self.old.newest().await.map_err(cannot("read from the source"))?;
        if source != self.source {
            let found = Break::Foreign { followed: ClusterId(self.source), found: ClusterId(source) };
            return Err(self.halt(found).await);
        }
        if let (1.., Err(found)) = (self.revision, judge_revisions(self.revision, newest)) {
            return Err(self.halt(found).await);
        }
        self.samples.add(time, newest);
        Ok(newest)
    }

    /// Notes in the cluster that it refuses the etcd, and returns the error for that. The note outlives the evidence,
    /// which later writes and a compaction of the etcd can remove.
    async fn halt(&mut self, found: Break) -> Error {
        let note = match found {
            Break::Foreign { followed, .. } => {
                Some((followed.0, Standby { is_foreign: true, ..Standby::default() }))
            }
            Break::Older(_) | Break::Jumped(_) | Break::Diverged => {
                Some((self.source, Standby { is_halted: true, ..Standby::default() }))
            }
            Break::Earlier | Break::OwnWrites => None,
        };
        if let Some((source, refusal)) = note.filter(|_| !self.is_dry)
            && let Err(error) = self.to.record(source, refusal).await
        {
            return cannot("note that the cluster refuses its source")(error);
        }
        found.error()
    }

    /// Begins a watch after the revision of the cluster, and then checks that the etcd continues its history.
    async fn begin(&mut self) -> Result<Result<(Watcher, i64), End>, Error> {
        self.observe().await?;
        let revision = self.revision;
        if self.old.is_compacted(revision).await? {
            return self.after_compaction(revision).await.map(Err);
        }
        let mut watcher = self.old.watch(revision + 1);
        if !matches!(watcher.next().await.transpose()?, Some(Watched::Began(_))) {
            return Err(Error::NotServing("the watch of the source did not begin".into()));
        }
        if !matches!(hashes::compare(&self.old, &self.to).await?, Hashes::Equal(at) if at >= revision) {
            self.progress
                .tell("the hashes do not show that the source continues the cluster: comparing snapshots");
            if let Err(found) = descent::fetch(&self.old, &self.to, self.mends).await? {
                return Err(self.halt(found).await);
            }
        }
        Ok(Ok((watcher, revision)))
    }

    /// Returns what the cluster follows and notes its revision, or returns why it cannot repeat changes.
    async fn state(&mut self) -> Result<Result<Following, End>, Error> {
        let state = self.to.state().await.map_err(cannot("read the state of the cluster"))?;
        let revision = state.header.revision;
        match state.value.source {
            Some(source) if source == self.source => {
                (self.revision, self.cluster) = (revision, state.header.cluster);
                let known = self.to.findings().await.map_err(cannot("read the state of the cluster"))?;
                if known.is_halted {
                    return Err(self.halt(Break::Earlier).await);
                }
                if known.is_outdated {
                    return Ok(Err(End::Load("the content of the cluster is outdated".into())));
                }
                Ok(Ok(state.value))
            }
            source if source == Some(NO_SOURCE) || source.is_none() && self.revision == 0 => {
                self.revision = 0;
                Ok(Err(End::Load("the cluster does not follow the source yet".into())))
            }
            Some(followed) if self.revision == 0 => {
                let found = Break::Foreign { followed: ClusterId(followed), found: ClusterId(self.source) };
                Err(self.halt(found).await)
            }
            Some(_) => Err(Error::Invalid("the cluster follows another store now; this command ends".into())),
            None if state.header.cluster != self.cluster => Err(Error::Invalid(format!(
                "the cluster {} followed the source, and {} answers in its place now, without following it. No cut-over \
                 has opened it: keep the clients on the source, and start the move again with an empty cluster",
                self.cluster, state.header.cluster
            ))),
            None if revision >= self.revision => Ok(Err(End::Opened(revision))),
            None => Err(Error::Invalid(format!(
                "the cluster was at revision {} and is at {revision} now: it has lost its content",
                self.revision
            ))),
        }
    }

    /// Repeats changes until the cluster has the revision `goal`; without one, for as long as that is possible.
    pub async fn follow(&mut self, goal: Option<i64>) -> Result<End, Error> {
        let checked = self.checked.take();
        if let Err(end) = self.state().await? {
            return Ok(end);
        }
        let begun = if let Some(checked) = checked { Ok(checked) } else { Box::pin(self.begin()).await? };
        // Another process may be ahead of this watch.
        let (mut watcher, mut revision) = match begun {
            Ok(begun) => begun,
            Err(end) => return Ok(end),
        };
        let mut silent_since = None;
        let mut look = Instant::now();
        let mut compare = if goal.is_some() { look + COMPARE } else { look };
        loop {
            // The next times count from the end of a step. Otherwise slow steps would keep the events waiting for ever.
            let end = tokio::select! {
                biased;
                () = sleep_until(look) => {
                    let end = self.look(revision, &mut silent_since).await?;
                    look = Instant::now() + limits::STANDBY_LOOK;
                    end
                }
                () = sleep_until(compare) => {
                    let end = self.compare(false).await?;
                    (compare, silent_since) = (Instant::now() + COMPARE, None);
                    end
                }
                found = watcher.next() => match found.transpose()? {
                    Some(Watched::Events(events)) => {
                        (self.silence, silent_since) = (MIGRATE_SILENCE, None);
                        let events = more(events, &mut watcher);
                        check_unbroken(&watcher)?;
                        revision = events.last().map_or(revision, |event| event.kv.mod_revision);
                        self.repeat_events(events).await?
                    }
                    Some(Watched::Began(_) | Watched::Progress(_)) => None,
                    Some(Watched::Compacted(_)) => Some(self.after_compaction(revision).await?),
                    None => return Err(Error::NotServing("the watch of the source ended".into())),
                },
            };
            if let Some(end) = end {
                return Ok(end);
            }
            check_unbroken(&watcher)?;
            if goal.is_some_and(|goal| revision >= goal) {
                self.checked = Some((watcher, revision));
                return Ok(End::Reached(revision));
            }
        }
    }

    /// Returns the end of a watch whose history after `revision` is compacted.
    async fn after_compaction(&mut self, revision: i64) -> Result<End, Error> {
        match self.state().await? {
            Err(end) => Ok(end),
            // A snapshot would stop the other process too.
            Ok(_) if self.revision > revision => Err(Error::NotServing("another process is ahead".into())),
            Ok(_) => {
                Ok(End::Load(format!("the source is compacted above revision {revision} of the cluster")))
            }
        }
    }

    async fn repeat_events(&mut self, events: Vec<WatchEvent>) -> Result<Option<End>, Error> {
        for changes in batches(events) {
            let named: Vec<i64> = changes.iter().map(|change| change.lease).filter(|id| *id != 0).collect();
            let unknown = named.iter().copied().filter(|id| !self.leases.contains_key(id));
            let learned =
                self.old.times_to_live(unknown).await.map_err(cannot("read leases of the source"))?;
            self.leases.extend(learned);
            let leases = named.iter().filter_map(|id| Some((*id, *self.leases.get(id)?))).collect();
            if let Some(end) = self.repeat(leases, changes, Repeat::default()).await? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Sends changes, leases and what else `repeat` holds.
    async fn repeat(
        &mut self,
        leases: BTreeMap<i64, i64>,
        changes: Vec<Change>,
        repeat: Repeat,
    ) -> Result<Option<End>, Error> {
        let lease = |(id, ttl)| Item::from(Kind::Lease(Lease { id, ttl }));
        let items = leases.into_iter().map(lease).chain(changes.into_iter().map(item)).collect();
        let result = self.to.remote().repeat(Repeat { source: self.source, items, ..repeat }).await;
        let Err(error) = result else { return Ok(None) };
        if error.is_remote_refusal(Refusal::NotFollowing) {
            let again = |_| Err(Error::NotServing("the cluster has loaded another snapshot".into()));
            return self.state().await?.map_or_else(|end| Ok(Some(end)), again);
        }
        if needs_snapshot(&error) {
            return Ok(Some(End::Load(error.to_string())));
        }
        Err(error)
    }

    /// Reports the lag of a watch that has delivered `revision`, and checks that both sides are still the same ones.
    async fn look(
        &mut self,
        revision: i64,
        silent_since: &mut Option<Instant>,
    ) -> Result<Option<End>, Error> {
        if let Err(end) = self.state().await? {
            return Ok(Some(end));
        }
        let newest = self.observe().await?;
        self.progress.lag(revision, newest);
        if newest > revision && silent_since.get_or_insert_with(Instant::now).elapsed() > self.silence {
            // An older etcd forgets a deletion at the compacted revision, and does not end the watch that needs it.
            if self.old.is_compacted(revision).await? {
                return self.after_compaction(revision).await.map(Some);
            }
            self.silence = self.silence.saturating_mul(2);
            return Err(Error::NotServing(format!(
                "the watch of the source is silent after revision {revision}"
            )));
        }
        self.to.record(self.source, self.samples.findings(revision)).await.map(|()| None)
    }

    /// Compares what is not among the changes of keys: users, prefix limits, leases, and the compacted revision. `all`
    /// also compares what is expensive: the times to live of leases that are known, and the users of etcd 3.4.
    pub async fn compare(&mut self, all: bool) -> Result<Option<End>, Error> {
        let state = match self.state().await? {
            Ok(state) => state,
            Err(end) => return Ok(Some(end)),
        };
        let old = &self.old;
        let users =
            Box::pin(async { if all { old.users_at_any_cost().await.map(Some) } else { old.users().await } });
        // No change is repeated meanwhile, and the etcd may be far away.
        let compacted = old.compacted(state.compacted, self.revision);
        let all_four = futures::future::try_join4(users, old.limits(), old.leases(), compacted);
        let (users, prefix_limits, theirs, compacted) = Box::pin(all_four).await?;
        let is_enabled = self.to.remote().auth_status().await?.value.enabled;
        if users.is_some_and(|users| !load::has_users(users, is_enabled, &state)) {
            return Ok(Some(End::Load("users or roles of the source have changed".into())));
        }
        if let Some(theirs) = prefix_limits
            && !self.to.has_limits(&theirs).await?
        {
            return Ok(Some(End::Load("prefix limits of the source have changed".into())));
        }
        let theirs: BTreeSet<i64> = theirs.into_iter().collect();
        let ours: BTreeSet<i64> =
            leader(self.to.remote().connections()).await?.leases().await?.value.into_iter().collect();
        let is_unknown = |id: &i64| all || !ours.contains(id);
        let leases = self.old.times_to_live(theirs.iter().copied().filter(is_unknown)).await?;
        let ended_leases: Vec<i64> = ours.difference(&theirs).copied().collect();
        self.leases.retain(|id, _| theirs.contains(id));
        self.leases.extend(leases.clone());
        let leases: Vec<(i64, i64)> = leases.into_iter().collect();
        let granted = leases
            .chunks(limits::RESTORE_PIECE_ITEMS)
            .map(|part| (part.iter().copied().collect(), Repeat::default()));
        let ended = ended_leases
            .chunks(limits::RESTORE_PIECE_ITEMS)
            .map(|part| (BTreeMap::new(), Repeat { ended_leases: part.to_vec(), ..Repeat::default() }));
        let is_compacted = compacted != state.compacted;
        let compact =
            is_compacted.then(|| (BTreeMap::new(), Repeat { compacted, ..Repeat::default() })).into_iter();
        for (leases, repeat) in ended.chain(granted).chain(compact) {
            if let Some(end) = self.repeat(leases, Vec::new(), repeat).await? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }
}

/// Ends a watch that has resumed by itself. The etcd may have returned with another history.
fn check_unbroken(watcher: &Watcher) -> Result<(), Error> {
    if has_resumed(watcher) {
        Err(Error::NotServing("the watch of the source was interrupted".into()))
    } else {
        Ok(())
    }
}

/// Adds the events that have arrived already. Another item among them ends the watch, and the next one begins with it.
fn more(mut events: Vec<WatchEvent>, watcher: &mut Watcher) -> Vec<WatchEvent> {
    while events.len() < EVENTS
        && let Some(Some(Ok(Watched::Events(next)))) = watcher.next().now_or_never()
    {
        events.extend(next);
    }
    events
}

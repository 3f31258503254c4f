//! What a leader does in the folder of backups (docs/design/changes.md): it begins a timeline, uploads the changes
//! (`changes`), asks what a restore would give (`inspection`), and reports the result.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::failures::are_alike;
use super::uploads::Uploading;
use crate::backups::folder::names::Chain;
use crate::backups::folder::notes::{Branch, Note};
use crate::backups::folder::{Expected, Tip};
use crate::backups::place::PlaceError;
use crate::error::Error;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Request};
use crate::mvcc::conditions::{Failing, Uploads};
use crate::mvcc::timeline::Timeline;
use crate::raft::machine::View;
use crate::supervisor::{Duty, Task};

const SLOW: &str = "the folder is slow, or does not answer";

/// Why uploads do not go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Store(#[from] Error),
}

/// The chain of changes that a new leader finds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Found {
    None,
    /// The store continues it.
    Open(Tip),
    /// Its last piece is damaged, refused, or ahead of the store.
    Closed(Tip),
    /// The store has another change at its last revision.
    Forked(Tip),
}

/// What a leader knows about its uploads.
#[derive(Debug, Default)]
pub(super) struct Standing {
    /// Revision at which the chain ends; `None` until the folder was read.
    pub(super) uploaded: Option<i64>,
    pub(super) expected: Expected,
    /// When the last piece was uploaded, how long that took, and its size in bytes.
    pub(super) last_piece: Option<(Instant, Duration, usize)>,
    /// The error of the step that is being repeated.
    pub(super) failure: Option<String>,
    /// Since when every attempt to take over has ended with the folder's refusal of its last piece.
    pub(super) refused_since: Option<Instant>,
    pub(super) restore: Restore,
    /// Since when the folder cannot be inspected, and why.
    pub(super) unreadable: Option<(Instant, String)>,
    /// Whether the chain must end, because the folder has lost some of it.
    pub(super) must_mend: bool,
    /// The uploads whose keys were checked, each with the reason if it cannot be decrypted.
    pub(super) key_checks: BTreeMap<String, Option<String>>,
    /// The keys for which those were checked.
    pub(super) checked_keys: Vec<String>,
}

/// Whether a restore would give the newest upload.
#[derive(Clone, Debug, Default)]
pub(super) enum Restore {
    #[default]
    NotAsked,
    Works,
    /// Since when that is known, and why.
    Fails(Instant, String),
}

/// Does a leader's part whenever this member leads, until consensus ends.
pub(super) async fn run(member: Uploading) {
    let mut last_term = None;
    let duty = member.core.duty(Task::Tenure);
    loop {
        duty.rests(limits::AUDIT_INTERVAL);
        let (leader, term) = member.core.leader_and_term();
        if member.leads(term) {
            let (began, start) = (Instant::now(), OnceLock::new());
            Tenure {
                member: &member,
                duty: &duty,
                term,
                is_first_of_term: last_term.replace(term) != Some(term),
                began,
                start,
                keys: OnceLock::new(),
                standing: Mutex::default(),
                hold: Mutex::default(),
            }
            .run()
            .await;
            *member.progress.own.lock() = None;
            *member.progress.uploaded.lock() = None;
            member.progress.unbased.end_if(|_| true);
            member.progress.unbased.end_renewal(Instant::now());
            member.core.metrics().changes.lag.set(0);
            member.core.metrics().changes.unusable.set(0);
            continue;
        }
        tokio::select! {
            // A quarantine may end.
            () = sleep(limits::PIECE_INTERVAL), if leader == Some(member.core.id()) => {}
            () = sleep(limits::AUDIT_INTERVAL) => {}
            is_running = member.core.wait_for_leader_change(leader) => if !is_running { return },
        }
    }
}

/// The work of one leader in one timeline.
pub(super) struct Tenure<'a> {
    pub(super) member: &'a Uploading,
    /// The row of the inspection.
    pub(super) duty: &'a Duty,
    pub(super) term: u64,
    is_first_of_term: bool,
    pub(super) began: Instant,
    /// Revision after which the changes belong to this tenure.
    start: OnceLock<i64>,
    /// The keys with which it has begun to upload.
    keys: OnceLock<Option<Vec<String>>>,
    pub(super) standing: Mutex<Standing>,
    /// Keeps compaction from removing the changes that come next.
    pub(super) hold: Mutex<Option<View>>,
}

impl Tenure<'_> {
    /// Runs until another timeline has begun, or must begin.
    async fn run(&self) {
        let work = async {
            let (own, found) = self.retry(|| self.take_over()).await;
            self.keys.get_or_init(|| self.member.folder.places.key_names());
            *self.member.progress.own.lock() = Some(own);
            tokio::select! {
                () = self.upload(own, found), if self.member.world.keeping.changes => {}
                () = self.inspect(own) => {}
            }
        };
        // Each is large, and this member's other tasks would pay for it.
        tokio::select! {
            () = Box::pin(work) => {}
            () = self.measure() => {}
            ((), ()) = Box::pin(futures::future::join(self.report(), self.note_roles())) => {}
        }
    }

    /// Notes each change of the role in the folder at once, so that no seed opens a demoted cluster.
    async fn note_roles(&self) {
        let mut role = self.member.core.machine().watch_role();
        while role.changed().await.is_ok() {
            if let Some(note) = self.member.role_note().await {
                // After a failure, the next inspection writes the note, or reports that it cannot.
                let _ = self.member.folder.note(&Note::Role(note)).await;
            }
        }
    }

    /// Repeats a step until it succeeds.
    pub(super) async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, step: impl Fn() -> F) -> T {
        loop {
            let result = step().await;
            self.standing.lock().failure = result.as_ref().err().map(ToString::to_string);
            match result {
                Ok(done) => return done,
                Err(_) => sleep(limits::PIECE_INTERVAL).await,
            }
        }
    }

    /// Finds the end of this history in the folder, and begins a timeline.
    async fn take_over(&self) -> Result<(Branch, Found), Failure> {
        let (member, machine) = (self.member, self.member.core.machine());
        let refused_since = self.standing.lock().refused_since.take();
        member.folder.check_keys().await?;
        member.reads.barrier().await?;
        // Clients may have written already. Those changes are not the parent's, which may have gone on elsewhere.
        let first = machine.revision_at_start_of(self.term).filter(|_| self.is_first_of_term);
        let start = *self.start.get_or_init(|| first.unwrap_or(machine.figures().revision));
        if member.world.keeping.changes {
            member.look().await;
            self.hold(0, self.began).await;
        }
        let (parent, mut catalog) = (member.branch(), member.folder.catalog().await?);
        // With the parent's record in the folder, no link between two timelines is ever missing.
        member.introduce(&mut catalog).await?;
        let found = if member.world.keeping.changes {
            self.find_chain(&mut catalog, parent, refused_since).await?
        } else {
            Found::None
        };
        let fork = if let Found::Forked(tip) = found { tip.revision - 1 } else { i64::MAX };
        let id = Timeline::id_after(parent.timeline, member.world.random.next_u64());
        let (cluster, term, users) = (parent.cluster, self.term, machine.with_state(State::users_version));
        let next =
            Timeline { cluster, id, parent: parent.timeline, term, start: start.min(fork), fork, users };
        member
            .writes
            .propose(Request::anonymous(Command::Cluster(ClusterCommand::BeginTimeline(next))))
            .await?;
        if member.branch() != Branch::of(&next) {
            return Err(Error::NotServing("another leader has begun a timeline meanwhile".into()).into());
        }
        member.introduce(&mut catalog).await?;
        if member.discarded() == Some(parent) {
            // Nothing in the folder belongs to this content.
            if !member.world.keeping.changes {
                member.progress.unbased.set(Chain { cluster, millis: 0, revision: 0 }, self.began);
            }
            return Ok((Branch::of(&next), Found::None));
        }
        Ok((Branch::of(&next), found))
    }

    fn is_over(&self) -> bool {
        let (leader, term) = self.member.core.leader_and_term();
        if self.member.progress.own.lock().is_none() {
            return !self.member.leads(self.term);
        }
        let leads_again = leader == Some(self.member.core.id()) && term != self.term;
        let needs_timeline = leads_again || self.member.leads(self.term) && self.has_other_keys();
        !self.member.uploads() || needs_timeline && !self.member.progress.is_stopping.load(Ordering::Relaxed)
    }

    /// Returns whether the member has taken new keys. A restore skips the pieces with the old ones only if they belong to
    /// an earlier timeline.
    pub(super) fn has_other_keys(&self) -> bool {
        self.keys.get().is_some_and(|keys| *keys != self.member.folder.places.key_names())
    }

    /// Keeps the metrics and the uploaded revision current, until the tenure is over.
    async fn measure(&self) {
        let member = self.member;
        while !self.is_over() {
            let (leader, metrics) = (member.core.leader(), &member.core.metrics().changes);
            let (leads, unusable) = (self.member.leads(self.term), self.unusable_for());
            metrics.unusable.set(i64::from(leads && unusable.is_some()));
            let has_lag = leads && self.member.world.keeping.changes;
            *self.member.progress.uploaded.lock() = self.standing.lock().uploaded;
            metrics.lag.set(if has_lag { self.lag(unusable).as_secs() as i64 } else { 0 });
            tokio::select! {
                () = sleep(limits::PIECE_INTERVAL) => {}
                true = member.core.wait_for_leader_change(leader) => {}
            }
        }
    }

    /// Returns for how long a restore has not been giving the newest upload.
    fn unusable_for(&self) -> Option<Duration> {
        // The report may be that of an earlier leader.
        let told = self.member.failure(Uploads::Restore).map(|(_, age)| age);
        let standing = self.standing.lock();
        match (&standing.restore, &standing.unreadable) {
            (Restore::Fails(since, _), _) | (_, Some((since, _))) => told.max(Some(since.elapsed())),
            (Restore::NotAsked, None) => told,
            (Restore::Works, None) => None,
        }
    }

    /// Returns the age of the oldest change that waits for its upload.
    pub(super) fn waiting_for(&self) -> Duration {
        let age_after = |revision| self.member.progress.backlog.lock().age_after(revision, Instant::now());
        if self.standing.lock().uploaded.is_some() {
            return self.member.backlog_age();
        }
        let Some((failing, told)) = self.member.failure(Uploads::Changes) else {
            return self.began.elapsed();
        };
        // The monotonic clock tells, unless this process has started since.
        match failing.after.and_then(age_after) {
            Some((age, true)) => age,
            seen => seen.map_or(Duration::ZERO, |(age, _)| age).max(told + limits::PIECE_LATE),
        }
    }

    /// Returns the age of the oldest write that a restore would not bring back. It is no less than
    /// [`limits::PIECE_LATE`] unless a restore is known to work.
    fn lag(&self, unusable: Option<Duration>) -> Duration {
        let unbased = self.member.progress.unbased.get().map(|(_, since)| since.elapsed());
        let is_unknown = matches!(self.standing.lock().restore, Restore::NotAsked)
            && self.began.elapsed() >= limits::PIECE_LATE;
        let least = if is_unknown || unbased.is_some() { limits::PIECE_LATE } else { Duration::ZERO };
        let unusable = unusable.map(|time| time + limits::PIECE_LATE);
        self.waiting_for().max(least).max(unbased.max(unusable).unwrap_or_default())
    }

    /// Keeps the conditions current. It has a future of its own, because a report waits for a majority.
    async fn report(&self) {
        let (member, mut was_stuck) = (self.member, false);
        loop {
            if member.leads(self.term) {
                let (waiting, stuck) = (self.waiting_for(), self.why_stuck());
                if let Some((after, failure)) = stuck.as_ref().filter(|_| !was_stuck) {
                    tracing::warn!(failure, after, "changes are not uploaded; trying again");
                    member.core.metrics().backup_failures.inc();
                }
                let has_caught_up = !member.world.keeping.changes
                    || waiting < limits::PIECE_LATE && member.progress.unbased.get().is_none();
                let is_stuck = stuck.is_some();
                was_stuck = is_stuck || was_stuck && !has_caught_up;
                if let Some((after, why)) = stuck.or_else(|| self.why_behind()) {
                    member.report_failure(Uploads::Changes, after, &why).await;
                } else if has_caught_up {
                    member.report(Uploads::Changes, None).await;
                }
                self.report_restore(is_stuck).await;
                member.report(Uploads::Retention, member.world.keeping.mistake().as_deref()).await;
            }
            if !matches!(*self.standing.lock(), Standing { restore: Restore::Works, unreadable: None, .. }) {
                let kinds = [Uploads::Restore, Uploads::Changes, Uploads::Backups];
                member.mirror_failure(&kinds, self.duty, limits::AUDIT_INTERVAL);
            }
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    /// Returns after which revision changes are not uploaded and why, if they have waited for long.
    fn why_stuck(&self) -> Option<(Option<i64>, String)> {
        let waiting = Some(self.waiting_for())
            .filter(|time| self.member.world.keeping.changes && *time >= limits::PIECE_LATE)?;
        let told = self.member.failure(Uploads::Changes).and_then(|(failing, _)| failing.after);
        let standing = self.standing.lock();
        let silence = standing.last_piece.map_or(self.began, |(at, ..)| at).elapsed().min(waiting);
        let why = standing.failure.as_deref().or((silence >= limits::PIECE_STALLED).then_some(SLOW))?;
        Some((standing.uploaded.or(told), why.to_owned()))
    }

    /// Returns the same, if a restore would lose old writes although the uploads make progress.
    fn why_behind(&self) -> Option<(Option<i64>, String)> {
        // Until its first piece, a new process takes the waiting changes to be as old as the last upload.
        if !self.member.world.keeping.changes || self.began.elapsed() < limits::PIECE_LATE {
            return None;
        }
        if self.waiting_for() >= limits::UPLOAD_LAG_MAX {
            return Some((Some(self.standing.lock().uploaded?), SLOW.into()));
        }
        let (_, since) = self.member.progress.unbased.get()?;
        (since.elapsed() >= limits::UPLOAD_LAG_MAX)
            .then(|| (None, "they cannot be restored until their full backup is complete".into()))
    }

    async fn report_restore(&self, is_stuck: bool) {
        let is_late = self.member.progress.own.lock().is_none() && self.began.elapsed() >= limits::PIECE_LATE;
        let failure = self.standing.lock().failure.clone();
        if let Some(why) = failure.filter(|_| is_late) {
            self.note_unreadable(why);
        }
        let known = {
            let mut standing = self.standing.lock();
            // One event tells of an outage, also in the moment after its end.
            if let Some((since, _)) = standing.unreadable.as_mut().filter(|_| is_stuck) {
                *since = Instant::now();
            }
            (standing.unreadable.clone(), standing.restore.clone())
        };
        let failure = match known {
            (Some((since, why)), _) if since.elapsed() >= limits::FOLDER_UNREADABLE => Some(why),
            (_, Restore::Fails(_, why)) => Some(why),
            (None, Restore::Works) => None,
            (_, Restore::Works | Restore::NotAsked) => return,
        };
        self.member.report(Uploads::Restore, failure.as_deref()).await;
    }

    /// Notes that the folder does not tell what a restore would give.
    pub(super) fn note_unreadable(&self, why: String) {
        self.duty.failed(&why);
        let unreadable = &mut self.standing.lock().unreadable;
        if unreadable.is_none() {
            tracing::warn!(failure = why, "the folder of backups cannot be inspected; trying again");
        }
        *unreadable = Some((unreadable.as_ref().map_or_else(Instant::now, |(since, _)| *since), why));
    }

    /// Notes that a restore would not give the newest upload.
    pub(super) fn note_unusable(&self, why: String) {
        self.duty.failed(&why);
        let mut standing = self.standing.lock();
        let since = match &standing.restore {
            Restore::Fails(since, known) if are_alike(known, &why) => *since,
            restore => {
                let failing = Failing { reason: why.clone(), ..Failing::default() };
                tracing::warn!("{}", failing.text(Uploads::Restore));
                if let Restore::Fails(since, _) = restore { *since } else { Instant::now() }
            }
        };
        standing.restore = Restore::Fails(since, why);
    }
}

//! The driver of a leader's [`Uploader`]. It begins a timeline, runs `changes` and `inspection`, and carries out the actions.
//!
//! A leader that is elected again while it stops keeps its timeline.
//!
//! A former leader keeps uploading until its successor has begun a timeline. A stopping member waits up to 5 s for
//! that, or for its own last upload.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::member::Uploading;
use crate::backups::folder::names::Chain;
use crate::backups::folder::notes::{Branch, Note};
use crate::backups::folder::uploader::{
    Action, Event, Facts, FoundChain, ReportedFailure, Uploader, Warning,
};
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

/// Why uploads do not go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Store(#[from] Error),
}

/// Does a leader's part whenever this member leads, until consensus ends.
pub(super) async fn run(member: Uploading) {
    let mut last_term = None;
    let duty = member.core.duty(Task::FolderLeader);
    loop {
        duty.rests(limits::AUDIT_INTERVAL);
        let (leader, term) = member.core.leader_and_term();
        if member.leads(term) {
            let began = Instant::now();
            LeaderUploads {
                member: &member,
                duty: &duty,
                term,
                is_first_of_term: last_term.replace(term) != Some(term),
                began,
                start: OnceLock::new(),
                keys: OnceLock::new(),
                uploader: Mutex::new(Uploader::new(
                    member.folder.place.to_string(),
                    member.has_changes(),
                    began,
                )),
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
pub(super) struct LeaderUploads<'a> {
    pub(super) member: &'a Uploading,
    /// The row of the inspection.
    pub(super) duty: &'a Duty,
    pub(super) term: u64,
    is_first_of_term: bool,
    pub(super) began: Instant,
    /// Revision after which the changes belong to this timeline.
    start: OnceLock<i64>,
    /// The keys with which it has begun to upload.
    keys: OnceLock<Option<Vec<String>>>,
    pub(super) uploader: Mutex<Uploader>,
    /// Keeps compaction from removing the changes that come next.
    pub(super) hold: Mutex<Option<View>>,
}

impl LeaderUploads<'_> {
    /// Runs until another timeline has begun, or must begin.
    async fn run(&self) {
        let work = async {
            let (own, found) = self.retry(|| self.take_over()).await;
            self.keys.get_or_init(|| self.member.folder.places.key_names());
            *self.member.progress.own.lock() = Some(own);
            self.tell(Event::TookOver).await;
            tokio::select! {
                () = self.upload(own, found), if self.member.has_changes() => {}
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
            let ended = result.as_ref().map(drop).map_err(ToString::to_string);
            self.tell(Event::StepEnded(ended)).await;
            match result {
                Ok(done) => return done,
                Err(_) => sleep(limits::PIECE_INTERVAL).await,
            }
        }
    }

    /// Finds the end of this history in the folder, and begins a timeline.
    async fn take_over(&self) -> Result<(Branch, FoundChain), Failure> {
        let (member, machine) = (self.member, self.member.core.machine());
        member.folder.check_keys().await?;
        member.reads.barrier().await?;
        // Clients may have written already. Those changes are not the parent's, which may have gone on elsewhere.
        let first = machine.revision_at_start_of(self.term).filter(|_| self.is_first_of_term);
        let start = *self.start.get_or_init(|| first.unwrap_or(machine.figures().revision));
        if member.has_changes() {
            member.look().await;
            self.hold(0, self.began).await;
        }
        let (parent, mut catalog) = (member.branch(), member.folder.catalog().await?);
        // With the parent's record in the folder, no link between two timelines is ever missing.
        member.introduce(&mut catalog).await?;
        let found = if member.has_changes() {
            self.find_chain(&mut catalog, parent).await?
        } else {
            FoundChain::None
        };
        let users = machine.with_state(State::users_version);
        let next = Timeline {
            term: self.term,
            users,
            ..found.next_timeline(parent, start, member.world.random.next_u64())
        };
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
            if !member.has_changes() {
                member
                    .progress
                    .unbased
                    .set(Chain { cluster: parent.cluster, millis: 0, revision: 0 }, self.began);
            }
            return Ok((Branch::of(&next), FoundChain::None));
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

    /// Keeps the metrics and the uploaded revision current, until the timeline is over.
    async fn measure(&self) {
        let Uploading { core, progress, .. } = self.member;
        let metrics = &core.metrics().changes;
        while !self.is_over() {
            let leader = core.leader();
            let facts = self.facts();
            {
                let uploader = self.uploader.lock();
                metrics
                    .unusable
                    .set(i64::from(facts.leads && uploader.unusable_for(&facts, Instant::now()).is_some()));
                let has_lag = facts.leads && self.member.has_changes();
                metrics.lag.set(if has_lag {
                    uploader.lag(&facts, Instant::now()).as_secs() as i64
                } else {
                    0
                });
                *progress.uploaded.lock() = uploader.uploaded();
            }
            tokio::select! {
                () = sleep(limits::PIECE_INTERVAL) => {}
                true = core.wait_for_leader_change(leader) => {}
            }
        }
    }

    /// Keeps the conditions current. It has a future of its own, because a report waits for a majority.
    async fn report(&self) {
        let member = self.member;
        loop {
            if member.leads(self.term) {
                self.tell(Event::CheckChanges(self.facts())).await;
                self.tell(Event::CheckRestore).await;
                member.report(Uploads::Retention, member.world.keeping.mistake().as_deref()).await;
            }
            if !self.uploader.lock().restore_works() {
                let kinds = [Uploads::Restore, Uploads::Changes, Uploads::Backups];
                member.mirror_failure(&kinds, self.duty, limits::AUDIT_INTERVAL);
            }
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    /// Returns what the member knows now.
    pub(super) fn facts(&self) -> Facts {
        let member = self.member;
        let age_after = |revision| member.progress.backlog.lock().age_after(revision, Instant::now());
        let reported = |(Failing { after, .. }, age)| ReportedFailure {
            age,
            after,
            oldest_waiting: after.and_then(age_after),
        };
        Facts {
            leads: member.leads(self.term),
            unbased_for: member.progress.unbased.get().map(|(_, since)| since.elapsed()),
            backlog_age: member.backlog_age(),
            changes_fail: member.failure(Uploads::Changes).map(reported),
            restore_fails_for: member.failure(Uploads::Restore).map(|(_, age)| age),
            backups_fail: member.failure(Uploads::Backups).is_some(),
        }
    }

    /// Hands an event to the uploader, and carries out its actions.
    pub(super) async fn tell(&self, event: Event) {
        let actions = self.uploader.lock().next(event, Instant::now());
        for action in actions {
            // Boxed, because it would enlarge the future of every step.
            Box::pin(self.carry_out(action)).await;
        }
    }

    async fn carry_out(&self, action: Action) {
        let member = self.member;
        match action {
            Action::ReportFailure { uploads, after, reason } => {
                member.report_failure(uploads, after, &reason).await;
            }
            Action::ReportSuccess(uploads) => member.report(uploads, None).await,
            Action::ShowInspection(result) => self.duty.ended(&result, limits::AUDIT_INTERVAL),
            Action::Warn(Warning::ChangesStuck { after, reason }) => {
                tracing::warn!(failure = reason, after, "changes are not uploaded; trying again");
                member.core.metrics().backup_failures.inc();
            }
            Action::Warn(Warning::FolderUnreadable(reason)) => {
                tracing::warn!(failure = reason, "the folder of backups cannot be inspected; trying again");
            }
            Action::Warn(Warning::RestoreFails(reason)) => {
                tracing::warn!("{}", Failing { reason, ..Failing::default() }.text(Uploads::Restore));
            }
            Action::EndChain => member.progress.looked.notify_one(),
            Action::RequestBackup => {
                let revision = member.core.machine().figures().revision;
                let chain = Chain { cluster: member.branch().cluster, millis: 0, revision };
                member.progress.unbased.set(chain, Instant::now());
            }
        }
    }
}

//! What full backups and the uploads of changes share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::turns::answers_for;
use crate::backups::folder::form::Form;
use crate::backups::folder::names::{Chain, Descent};
use crate::backups::folder::notes::{Branch, Note};
use crate::backups::folder::uploader::failures::{self, Step};
use crate::backups::folder::{Backlog, Catalog, Folder};
use crate::backups::place::name::Name;
use crate::backups::place::{Place, PlaceError, Places};
use crate::config::Keeping;
use crate::env::{Clock, Random, Tasks};
use crate::identity::{ClusterId, NodeId};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::cluster::ClusterEvent;
use crate::mvcc::conditions::{ConditionChange, Failing, Uploads};
use crate::mvcc::timeline::Timeline;
use crate::raft::{Backups, Core, Leadership, Peers, Reads, Writes};
use crate::supervisor::{Duty, ShortDuty, Task};

/// Interval at which a member without backups looks for a failure whose reporter has left. It seldom wakes an idle member.
const ORPHANED_FAILURE_INTERVAL: Duration = Duration::from_mins(1);

/// The world of the uploads.
#[derive(Clone)]
pub(crate) struct Surroundings {
    /// Access to the folder.
    pub(crate) places: Places,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) keeping: Keeping,
    /// The clusters that this one has replaced by a recovery.
    pub(crate) supersedes: Vec<ClusterId>,
    /// Returns the members that can lead and encrypt.
    pub(crate) key_holders: Arc<dyn Fn() -> BTreeSet<NodeId> + Send + Sync>,
}

impl Surroundings {
    /// Returns how this member writes its full backups to a folder.
    pub(super) fn form(&self, folder: &Place) -> Form {
        match (folder.is_encrypted(), self.keeping.compresses) {
            (true, _) => Form::Encrypted,
            (false, true) => Form::Compressed,
            (false, false) => Form::Plain,
        }
    }
}

/// A chain that lacks its first full backup, and since when writes wait for it.
#[derive(Clone, Debug, Default)]
pub(super) struct Unbased {
    chain: Arc<Mutex<Option<(Chain, Instant)>>>,
    was_set: Arc<Notify>,
    distrusted: Arc<Mutex<Option<Name>>>,
    /// Since when a backup with this member's keys is wanted. Writes do not wait for that one.
    renewal: Arc<Mutex<Option<Instant>>>,
}

impl Unbased {
    pub(super) fn get(&self) -> Option<(Chain, Instant)> {
        *self.chain.lock()
    }

    pub(super) fn set(&self, chain: Chain, since: Instant) {
        let mut waiting = self.chain.lock();
        *waiting = Some((chain, waiting.map_or(since, |(_, earlier)| earlier)));
        self.was_set.notify_one();
    }

    /// Notes that the newest backup may be unreadable. A new chain then needs another one, even at the same revision.
    pub(super) fn distrust(&self, newest: Option<Name>) {
        *self.distrusted.lock() = newest;
    }

    pub(super) fn trusts(&self, newest: Option<Name>) -> bool {
        *self.distrusted.lock() != newest
    }

    /// Ends the wait, if `is_over` says so of its chain.
    pub(super) fn end_if(&self, is_over: impl FnOnce(&Chain) -> bool) {
        self.chain.lock().take_if(|(chain, _)| is_over(chain));
    }

    /// Asks for a full backup, because the newest state needs uploads with other keys.
    pub(super) fn renew(&self) {
        *self.renewal.lock() = Some(Instant::now());
        self.was_set.notify_one();
    }

    /// Ends a renewal that was asked for up to this time.
    pub(super) fn end_renewal(&self, until: Instant) {
        self.renewal.lock().take_if(|since| *since <= until);
    }

    pub(super) fn wants_backup(&self) -> bool {
        self.get().is_some() || self.renewal.lock().is_some()
    }

    /// Waits until a backup was asked for since the last such wait.
    pub(super) async fn was_set(&self) {
        self.was_set.notified().await;
    }
}

/// What the tasks of a member share.
#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) backlog: Mutex<Backlog>,
    /// Notified after each look.
    pub(super) looked: Notify,
    pub(super) unbased: Unbased,
    /// The branch that this process has begun to upload.
    pub(super) own: Mutex<Option<Branch>>,
    /// Revision up to which the changes were uploaded a moment ago, if this process uploads them and knows that.
    pub(super) uploaded: Mutex<Option<i64>>,
    pub(super) is_stopping: AtomicBool,
    /// The newest backups at the last look, if they were plain.
    pub(super) plain_backups: Mutex<Vec<Name>>,
    /// When this process has last recorded a failure of each kind.
    recorded: Mutex<BTreeMap<Uploads, Instant>>,
}

/// Returns whether a failure has not ended that this member has reported, or one that has left.
pub(super) fn has_reported(core: &Core, uploads: Uploads) -> bool {
    core.machine().conditions().failures.get(&uploads).is_some_and(|failing| {
        answers_for(core.id(), &core.membership().unwrap_or_default(), &failing.member)
    })
}

/// Ends the failures that were reported before backups were switched off. No upload would end them.
pub(super) fn end_reports(core: &Arc<Core>, reads: &Arc<Reads>, writes: &Arc<Writes>) {
    let (member, reads, writes) = (core.clone(), reads.clone(), writes.clone());
    core.ticker().add(ShortDuty::OldReports, ORPHANED_FAILURE_INTERVAL, async move |rounds| {
        let is_due = || Uploads::ALL.into_iter().any(|uploads| has_reported(&member, uploads));
        loop {
            if is_due() && reads.barrier().await.is_ok() && is_due() {
                writes.change_condition(ConditionChange::BackupsOff, true).await;
            }
            if is_due() { sleep(limits::EVENT_RETRY).await } else { rounds.wait().await }
        }
    });
}

/// A member that uploads.
#[derive(Clone)]
pub(crate) struct Uploading {
    pub(super) core: Arc<Core>,
    pub(super) peers: Arc<Peers>,
    pub(super) reads: Arc<Reads>,
    pub(super) writes: Arc<Writes>,
    pub(super) backups: Arc<Backups>,
    pub(super) leadership: Arc<Leadership>,
    pub(super) world: Surroundings,
    pub(super) folder: Folder,
    pub(super) progress: Arc<Progress>,
}

impl Uploading {
    pub(super) fn now(&self) -> u64 {
        self.world.clock.unix_millis()
    }

    /// Returns whether the changes between full backups are uploaded too.
    pub(crate) fn has_changes(&self) -> bool {
        self.world.keeping.changes
    }

    /// Returns the revision up to which they were uploaded a moment ago, if this process uploads them and knows that.
    pub(crate) fn uploaded(&self) -> Option<i64> {
        *self.progress.uploaded.lock()
    }

    pub(super) fn timeline(&self) -> Option<Timeline> {
        self.core.machine().figures().timeline.filter(|timeline| timeline.cluster == self.core.mine().cluster)
    }

    /// Returns the branch to which the state belongs.
    pub(super) fn branch(&self) -> Branch {
        Branch {
            cluster: self.core.mine().cluster,
            timeline: self.timeline().map_or(0, |timeline| timeline.id),
        }
    }

    pub(super) fn leads(&self, term: u64) -> bool {
        self.core.leader_and_term() == (Some(self.core.id()), term) && !self.core.is_quarantined()
    }

    /// Returns whether this process uploads the changes. A former leader does until its successor has begun a timeline:
    /// all that it has applied until then is in that timeline's history.
    pub(super) fn uploads(&self) -> bool {
        match *self.progress.own.lock() {
            None => false,
            Some(_) if self.lacks_key() => false,
            Some(own) => own == self.branch() && self.discarded() != Some(own) && !self.core.is_quarantined(),
        }
    }

    /// Returns whether there is, or was, a leader which has not taken over the uploads yet.
    pub(super) fn awaits_leader(&self) -> bool {
        let (leader, term) = self.core.leader_and_term();
        if self.uploads() && (leader == Some(self.core.id()) || !self.peers.leader_is_alive()) {
            return false;
        }
        // Between two leaders, the last one may have acknowledged writes without having begun to upload.
        let applied = self.core.machine().applied().map_or(0, |id| id.leader_id.term);
        let newest = if self.peers.leader_is_alive() { term } else { applied };
        self.timeline().is_none_or(|timeline| timeline.term < newest)
            || leader == Some(self.core.id()) && self.peers.leader_is_alive()
    }

    /// Notes that the member stops. It then keeps its timeline if it leads again, because a new one needs a majority.
    pub(crate) fn begin_stop(&self) {
        self.progress.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Adds the present state to the backlog.
    pub(super) async fn look(&self) {
        let machine = self.core.machine();
        machine.wait_idle().await;
        machine.with_state(|state| self.progress.backlog.lock().look(state, Instant::now(), self.now()));
        self.progress.looked.notify_one();
    }

    /// Looks at the state and at the uploads of its changes, until consensus ends.
    pub(super) async fn keep_looking(self) {
        self.core.floor_reached().await;
        let duty = self.core.duty(Task::FolderWatch);
        // A slow list must delay no look, and a look waits while a large snapshot is installed.
        futures::future::join(self.look_each_second(), self.prove_uploads(&duty)).await;
    }

    async fn look_each_second(&self) {
        loop {
            // A member that is cut off does not learn when changes are made.
            if self.peers.leader_is_alive() || self.uploads() {
                self.look().await;
            }
            if !(self.uploads() || self.core.is_leader()) && self.failure(Uploads::Changes).is_none() {
                self.progress.backlog.lock().forget_old(Instant::now());
            }
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    /// Waits until the changes up to now are uploaded, or are another member's task. That member may need this one for a
    /// majority until it has taken over.
    pub(crate) async fn finish(&self) {
        let Progress { backlog, unbased, .. } = &*self.progress;
        if !self.has_changes() || !self.core.is_at_floor() {
            return;
        }
        let mut last = None;
        loop {
            if !self.awaits_leader() {
                if !self.uploads() {
                    return;
                }
                if last.is_none() {
                    self.look().await;
                }
                let waits = {
                    let backlog = backlog.lock();
                    backlog.waits(*last.get_or_insert(backlog.count()))
                };
                if !waits && unbased.get().is_none() {
                    return;
                }
            }
            sleep(limits::UPLOAD_POLL).await;
        }
    }

    /// Writes what the folder must know before an upload: the present timeline, and where the content came from. Fails
    /// if this member must upload nothing.
    pub(super) async fn introduce(&self, catalog: &mut Catalog) -> Result<(), PlaceError> {
        self.check_form(catalog).await?;
        let (machine, cluster) = (self.core.machine(), self.core.mine().cluster);
        machine.wait_idle().await;
        let seed = ClusterId(machine.with_state(State::restored));
        for parent in self.world.supersedes.iter().copied().chain([seed]) {
            if parent == cluster || !catalog.knows(parent) || catalog.descends(cluster, parent) {
                continue;
            }
            // A seed or a recovery that raises the revision also compacts at it.
            let (figures, theirs) = (machine.figures(), catalog.highest(Some(parent)));
            let jump = i64::from(limits::RECOVERY_REVISIONS);
            let taken = if figures.compacted - theirs > jump / 2 {
                figures.compacted - jump
            } else {
                figures.revision
            };
            // This cluster has uploaded before, so the other one has written since, or beside it.
            if theirs > taken && self.timeline().is_some() {
                continue;
            }
            let descent = Descent { cluster, millis: self.now(), parent };
            self.folder.note_descent(catalog, descent, figures.compacted.max(0)).await?;
            if theirs > taken {
                self.warn(&format!(
                    "the folder of backups has newer writes than this cluster took over: revision {theirs} instead of \
                     {taken}. `setstone snapshot restore FOLDER --from-cluster {parent}` returns to them"
                ));
            }
        }
        self.introduce_role(catalog).await?;
        if let Some(timeline) =
            self.timeline().filter(|own| !catalog.timelines.contains_key(&Branch::of(own)))
        {
            self.folder.note(&Note::Timeline(timeline)).await?;
            catalog.add(Note::Timeline(timeline));
        }
        Ok(())
    }

    /// Logs a warning, and adds it to the events.
    pub(super) fn warn(&self, text: &str) {
        tracing::warn!("{text}");
        drop(self.writes.tell(text));
    }

    /// Returns a failure that has not ended, and its age.
    pub(super) fn failure(&self, uploads: Uploads) -> Option<(Failing, Duration)> {
        let failing = self.core.machine().conditions().failures.remove(&uploads)?;
        let age = Duration::from_millis(self.now().abs_diff(failing.since));
        Some((failing, age))
    }

    /// Returns whether the cluster knows of a failure of these kinds. That is a problem already, so the row then shows its
    /// reason and is not late.
    pub(super) fn mirror_failure(&self, kinds: &[Uploads], duty: &Duty, next_in: Duration) -> bool {
        let failures = self.core.machine().conditions().failures;
        let Some(failing) = kinds.iter().find_map(|kind| failures.get(kind)) else { return false };
        duty.rests(next_in);
        duty.failed(&failing.reason);
        true
    }

    /// Tells the cluster that uploads fail, or that they work, unless it knows that.
    pub(super) async fn report(&self, uploads: Uploads, failure: Option<&str>) {
        match failure {
            Some(reason) => self.report_failure(uploads, None, reason).await,
            None if self.failure(uploads).is_none() => {}
            None => self.writes.change_condition(ConditionChange::Works(uploads), true).await,
        }
    }

    /// Tells the cluster of a failure. `after` tells the next leader which writes wait.
    pub(super) async fn report_failure(&self, uploads: Uploads, after: Option<i64>, reason: &str) {
        let (known, reported) = (self.failure(uploads).map(|(known, _)| known), self.now());
        let since = known.as_ref().filter(|known| known.after == after).map_or(reported, |known| known.since);
        let (member, reason) = (ClusterEvent::cut(&self.core.own_name()), ClusterEvent::cut(reason));
        let mut failing = Failing { member, since, reported, after, reason };
        let silence = self.progress.recorded.lock().get(&uploads).map_or(Duration::MAX, Instant::elapsed);
        let step = failures::step(known.as_ref(), &failing, silence);
        match step {
            Step::Skip => return,
            Step::Reword => failing.reported = known.map_or(reported, |known| known.reported),
            Step::Record | Step::Announce => {}
        }
        self.progress.recorded.lock().insert(uploads, Instant::now());
        self.writes.change_condition(ConditionChange::Fails(uploads, failing), step == Step::Announce).await;
    }
}

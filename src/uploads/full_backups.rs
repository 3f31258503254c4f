//! Backups that the members make by themselves. `turns` decides; this module looks into the folder, writes a
//! backup, reads it back, and removes old ones.
//!
//! A backup that differs when it is read back is removed. The pause after a failure does not grow for an
//! extra backup, or if the member could not list the folder, write the label or read the backup back. Until
//! it has ended its report of a failure, a member waits for no other member's turn. A seed jumps above the
//! revisions in labels too, so even an incomplete backup keeps the revision from going back.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::member::{Surroundings, Unbased, Uploading, has_reported};
use super::turns::{Schedule, has_jumped, patience, rank};
use crate::backups::folder::notes::{Branch, Label, Note};
use crate::backups::folder::retention::{Retention, old_backups, old_notes, old_parts};
use crate::backups::folder::{Catalog, Folder, History, Lineage};
use crate::backups::place::name::Name;
use crate::backups::place::{Place, PlaceError, Remedy, Sum};
use crate::config::{Backups, Keeping};
use crate::error::Error;
use crate::identity::Ordinal;
use crate::limits;
use crate::metrics::Metrics;
use crate::mvcc::conditions::Uploads;
use crate::raft::backup::Backup;
use crate::status::LastBackup;
use crate::supervisor::{Duty, Task};

/// Maximum time for which a backup waits until a new leader has begun its timeline. A leader without the
/// settings of backups never does.
const TIMELINE_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum pause after the folder has failed during an upload, so that its recovery is noticed within a minute.
const FOLDER_PAUSE_MAX: Duration = Duration::from_secs(45);

/// The member that makes backups.
trait Member: Send + Sync {
    /// Returns the branch to which the state belongs, and the member's ordinal.
    fn id(&self) -> (Branch, Ordinal);
    /// Writes what the folder must know before an upload.
    fn introduce<'a>(&'a self, catalog: &'a mut Catalog) -> BoxFuture<'a, Result<(), PlaceError>>;
    /// Returns the member's place in the order of those that make backups; `None` while it cannot make one.
    fn rank(&self) -> Option<u32>;
    /// Returns all of the store, at a revision that is current.
    fn backup(&self) -> BoxFuture<'_, Result<(Backup, Label), Error>>;
    /// Tells the cluster why a backup has failed, or that backups work.
    fn report<'a>(&'a self, failure: Option<&'a str>) -> BoxFuture<'a, ()>;
    /// Returns whether the cluster still has this member's report of a failure.
    fn has_reported_failure(&self) -> bool;
    /// Returns why backups fail, if any member has reported that.
    fn known_failure(&self) -> Option<String>;
    /// Returns whether this member must make a backup at once, if the newest one has this revision.
    fn has_jumped_since(&self, backup: i64) -> bool;
    /// Waits until one of these two holds.
    fn wait_for_need(&self, backup: i64) -> BoxFuture<'_, ()>;
}

impl Member for Uploading {
    fn id(&self) -> (Branch, Ordinal) {
        (self.branch(), self.core.id().ordinal())
    }

    fn introduce<'a>(&'a self, catalog: &'a mut Catalog) -> BoxFuture<'a, Result<(), PlaceError>> {
        Box::pin(Self::introduce(self, catalog))
    }

    fn rank(&self) -> Option<u32> {
        let leader =
            self.core.leader().filter(|_| self.peers.leader_is_alive() && !self.core.is_quarantined())?;
        rank(self.core.id(), &self.core.membership()?.ids(), leader)
    }

    fn backup(&self) -> BoxFuture<'_, Result<(Backup, Label), Error>> {
        Box::pin(async move {
            let until = Instant::now() + TIMELINE_PATIENCE;
            self.reads.barrier().await?;
            // A copy of the volumes must not make a backup in the timeline of the original.
            while self.awaits_leader() && Instant::now() < until {
                sleep(limits::UPLOAD_POLL).await;
            }
            self.core.check_quarantine()?;
            let (index, discarded) = (self.reads.position().applied_index, self.discarded());
            let backup = self.backups.backup().await?;
            self.core.machine().wait_idle().await;
            if self.discarded() != discarded || discarded == Some(self.branch()) {
                return Err(Error::NotServing("the content has just been replaced".into()));
            }
            // A later timeline has the backup in its history too.
            let follows =
                self.core.machine().with_state(|state| state.following().map_or(0, |source| source.cluster));
            Ok((backup, Label { timeline: self.branch().timeline, index, follows }))
        })
    }

    fn report<'a>(&'a self, failure: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(Self::report(self, Uploads::Backups, failure))
    }

    fn has_reported_failure(&self) -> bool {
        has_reported(&self.core, Uploads::Backups)
    }

    fn known_failure(&self) -> Option<String> {
        self.failure(Uploads::Backups).map(|(failing, _)| failing.reason)
    }

    fn has_jumped_since(&self, backup: i64) -> bool {
        let figures = self.core.machine().figures();
        // With changes, a jump begins a chain, and that asks for its backup.
        !self.has_changes()
            && self.core.is_leader()
            && has_jumped(backup, figures.revision, figures.is_restored)
    }

    fn wait_for_need(&self, backup: i64) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            loop {
                sleep(limits::BACKUP_LOOK_INTERVAL).await;
                if self.has_jumped_since(backup) || self.has_reported_failure() {
                    return;
                }
            }
        })
    }
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Place(#[from] PlaceError),
    /// The folder could not be listed, or took no label, so no backup was begun.
    #[error(transparent)]
    NoFolder(PlaceError),
    #[error("the store could not be read: {0}")]
    Store(#[from] Error),
    #[error("{0}: the backup is not what was written; it was removed. Check the disk or the object store")]
    Differs(Place),
    #[error("the backup was written, but could not be read back yet: {0}")]
    Unverified(PlaceError),
    #[error("it took longer than {0:?}")]
    Late(Duration),
}

impl Failure {
    /// Returns up to what the pause after this failure grows; `None` if the next attempt costs little.
    fn longest_pause(&self) -> Option<Duration> {
        match self {
            Self::NoFolder(_) | Self::Unverified(_) => None,
            Self::Place(_) => Some(FOLDER_PAUSE_MAX),
            Self::Store(_) | Self::Differs(_) | Self::Late(_) => Some(Duration::MAX),
        }
    }
}

/// Makes backups until consensus ends.
pub(super) async fn run(member: Uploading, settings: Backups) {
    member.core.floor_reached().await;
    let (world, metrics) = (member.world.clone(), member.core.metrics().clone());
    let (unbased, duty) = (member.progress.unbased.clone(), member.core.duty(Task::Backups));
    Keeper { duty, unbased, ..Keeper::new(member, settings, world, metrics) }.run().await;
}

/// A backup that was written, or begun.
struct Written {
    name: Name,
    label: Option<Note>,
    sum: Sum,
    taken: Instant,
    /// Whether a chain or a jump needed it before it was due.
    is_out_of_turn: bool,
}

struct Keeper<M> {
    member: M,
    settings: Backups,
    world: Surroundings,
    folder: Folder,
    metrics: Metrics,
    duty: Duty,
    /// A chain of changes for which this member makes a backup out of turn.
    unbased: Unbased,
    schedule: Schedule,
    /// A backup that is still to be read back.
    unverified: Option<Written>,
    /// The last backup whose upload has failed. Its last request may have succeeded all the same.
    doubtful: Option<Written>,
    /// The last backup that has failed its verification. It may still be in the folder.
    suspect: Option<Name>,
    /// That backup, if the folder has refused to send it. It is read again while it is the newest, and delays no other one.
    refused: Option<Written>,
    /// A label that could not be written. It tests the folder before the store is read again.
    probe: Option<Note>,
    has_stepped: bool,
}

impl<M: Member> Keeper<M> {
    fn new(member: M, settings: Backups, world: Surroundings, metrics: Metrics) -> Self {
        metrics.backup_interval.set(settings.every.as_secs() as i64);
        let schedule = Schedule::new(settings.every, Instant::now());
        let folder = Folder { places: world.places.clone(), place: settings.to.clone() };
        let unbased = Unbased::default();
        Self {
            member,
            settings,
            world,
            folder,
            metrics,
            duty: Duty::default(),
            unbased,
            schedule,
            unverified: None,
            doubtful: None,
            has_stepped: false,
            suspect: None,
            refused: None,
            probe: None,
        }
    }

    async fn run(mut self) {
        loop {
            let pause = self.step().await.min(limits::BACKUP_REST_MAX);
            self.duty.rests(pause);
            self.show_next_try(pause);
            // The condition is a problem already, so the row only shows it.
            if let Some(reason) = self.member.known_failure() {
                self.duty.failed(&reason);
            }
            tokio::select! {
                () = sleep(pause) => {}
                () = self.unbased.was_set() => {}
                // A shorter pause may follow an attempt to meet that need.
                () = self.member.wait_for_need(self.schedule.revision()), if pause > limits::BACKUP_RETRY => {}
            }
        }
    }

    /// Puts the newest backup into the metrics and the status.
    fn show_newest(&self, name: Name, bytes: u64) {
        self.metrics.backup_time.set(name.seconds as i64);
        self.metrics.backup_bytes.set(bytes as i64);
        let last = LastBackup { revision: name.revision, time: name.seconds };
        self.metrics.changes.times.lock().get_or_insert_default().last = Some(last);
    }

    /// Puts the time of the next attempt into the status. `pause` is the time until the next step.
    fn show_next_try(&self, pause: Duration) {
        let has_keys = !self.lacks_key() && self.folder.places.key_error().is_none();
        let next_try = self.member.rank().filter(|_| has_keys).map(|rank| {
            // The first member tries when the backup is due. Only after that does this member's turn matter.
            let wait = self.until_turn(if self.schedule.is_due(Instant::now()) { rank } else { 0 });
            let wait = if wait.is_zero() { pause } else { wait };
            self.world.clock.unix_millis().saturating_add(wait.as_millis() as u64).div_ceil(1_000)
        });
        self.metrics.changes.times.lock().get_or_insert_default().next_try = next_try;
    }

    /// Gives the next step of a backup its time.
    fn note_progress(&self) {
        self.duty.begins_step(limits::BACKUP_STEP);
    }

    /// Returns whether a backup is needed before it is due.
    fn is_urgent(&self) -> bool {
        self.unbased.wants_backup() || self.member.has_jumped_since(self.schedule.revision())
    }

    fn until_turn(&self, rank: u32) -> Duration {
        if self.is_urgent() || self.unverified.is_some() {
            return Duration::ZERO;
        }
        // A member that has failed keeps its turn. The others may see no backup due, if its clock is wrong.
        let rank = if self.member.has_reported_failure() { 0 } else { rank };
        self.schedule.until_turn(rank, Instant::now())
    }

    /// Makes a backup if it is this member's turn. Returns the time until the next step, which is short, because the
    /// order of the members may change.
    async fn step(&mut self) -> Duration {
        let patience = patience(self.settings.every);
        self.folder.places.compare_key_file().await;
        // The status shows a bad key file, and another member takes the turn.
        let has_keys = self.folder.check_keys().await.is_ok() && !self.lacks_key();
        let Some(rank) = self.member.rank().filter(|_| has_keys) else { return limits::BACKUP_LOOK_INTERVAL };
        let soon = patience.min(limits::BACKUP_RETRY);
        if !std::mem::replace(&mut self.has_stepped, true) && !self.until_turn(rank).is_zero() {
            // The status may have known the newest backup only from this member. The one with the turn reports a failure.
            let _ = timeout(limits::FOLDER_PATIENCE, self.glance()).await;
        }
        // A member that has reported a failure keeps looking into the folder, so that it can report the end.
        if self.until_turn(rank).is_zero() || self.member.has_reported_failure() {
            let done = timeout(limits::BACKUP_LONGEST, self.take_turn(rank)).await;
            if let Err(failure) = done.unwrap_or(Err(Failure::Late(limits::BACKUP_LONGEST))) {
                if self.lacks_key() {
                    return limits::BACKUP_LOOK_INTERVAL;
                }
                let pause = match failure.longest_pause().filter(|_| !self.is_urgent()) {
                    Some(longest) => self.schedule.postpone(Instant::now(), longest),
                    None => soon,
                };
                self.report(&failure, pause).await;
                return soon;
            }
            if self.member.has_reported_failure() && self.is_up_to_date() {
                self.member.report(None).await;
            }
        }
        let longest = if self.member.has_reported_failure() { soon } else { patience };
        self.until_turn(rank).clamp(limits::BACKUP_LOOK_INTERVAL, longest)
    }

    /// Returns whether the folder is encrypted, and this member has no key file.
    fn lacks_key(&self) -> bool {
        self.metrics.changes.missing_key.lock().is_some()
    }

    /// Returns whether the folder had all that it needs at the last look.
    fn is_up_to_date(&self) -> bool {
        let newest = self.schedule.newest();
        newest.is_some()
            && newest != self.suspect
            && !self.schedule.is_due(Instant::now())
            && !self.is_urgent()
    }

    async fn report(&self, failure: &Failure, retry: Duration) {
        self.metrics.backup_failures.inc();
        let must_change = match failure {
            Failure::Place(error) | Failure::NoFolder(error) => error.remedy == Remedy::Change,
            Failure::Differs(_) => true,
            Failure::Store(_) | Failure::Unverified(_) | Failure::Late(_) => false,
        };
        if must_change {
            tracing::error!(%failure, pause = ?retry, "no backup was made, and none will be until this is changed");
        } else {
            tracing::warn!(%failure, pause = ?retry, "no backup was made; this member or another one tries again");
        }
        self.member.report(Some(&failure.to_string())).await;
    }

    async fn take_turn(&mut self, rank: u32) -> Result<(), Failure> {
        self.note_progress();
        let mut catalog = self.look().await.map_err(Failure::NoFolder)?;
        // Another member may have made one.
        if self.unverified.is_none() && self.until_turn(rank).is_zero() {
            self.unverified = Some(self.make(&mut catalog).await?);
        } else if self.unverified.is_none() {
            self.unverified = self.refused.take().filter(|it| Some(it.name) == self.schedule.newest());
        }
        if let Some(made) = self.confirm().await?
            && let Err(error) = self.remove_old(&made).await
        {
            // A bucket may be append-only on purpose.
            if error.remedy == Remedy::Wait {
                self.metrics.backup_failures.inc();
            }
            tracing::warn!(%error, "old uploads could not be removed; the next backup tries again");
            *self.metrics.changes.removal_error.lock() = Some(error.to_string());
        }
        Ok(())
    }

    /// Reads back the backup that was written, if there is one. Returns it if it is sound.
    async fn confirm(&mut self) -> Result<Option<Written>, Failure> {
        let Some(written) = self.unverified.take() else { return Ok(None) };
        let (name, bytes, place) = (written.name, written.sum.bytes, self.folder.at(&written.name));
        let verified = self.verify(&place, &written.sum).await;
        self.suspect = verified.is_err().then_some(name);
        if !matches!(verified, Err(Failure::Differs(_))) {
            self.unbased.end_renewal(written.taken);
        }
        match verified {
            Ok(()) => {}
            // A backup that cannot be read may be sound, and may be the only one.
            Err(Failure::Place(error)) => {
                let retry =
                    if error.remedy == Remedy::Wait { &mut self.unverified } else { &mut self.refused };
                *retry = Some(written);
                return Err(Failure::Unverified(error));
            }
            Err(failure) => {
                // The failure matters more than whether this works.
                let _ = self.folder.places.remove(&place).await;
                self.schedule.lost(name, Instant::now());
                return Err(failure);
            }
        }
        self.schedule.made(name, written.taken);
        self.duty.succeeded(limits::BACKUP_STEP);
        *self.metrics.changes.removal_error.lock() = None;
        let has_timeline = self.member.id().0.timeline != 0;
        self.unbased.end_if(|chain| chain.precedes(&name) || has_timeline && chain.revision <= name.revision);
        self.show_newest(name, bytes);
        tracing::info!(%place, bytes, revision = name.revision, "a backup was made and verified");
        self.member.report(None).await;
        Ok(Some(written))
    }

    /// Removes the backups that are no longer kept, and then what only these needed.
    async fn remove_old(&self, made: &Written) -> Result<(), PlaceError> {
        let (folder, own) = (&self.folder, self.member.id().0);
        // A backup out of turn displaces none.
        let count = self.settings.keep.saturating_add(usize::from(made.is_out_of_turn));
        let Keeping { keep_for: age, calendar, .. } = self.world.keeping;
        let retention = Retention { count, age, every: self.settings.every, calendar };
        let mut catalog = folder.catalog().await?;
        // A standby takes over a folder once that has its first backup.
        self.member.introduce(&mut catalog).await?;
        // The default would remove what the setting was meant to keep. The leader reports the mistake.
        if self.world.keeping.too_short.is_some() {
            return Ok(());
        }
        let Some(backups) =
            folder.decide(&mut catalog, |catalog| old_backups(catalog, own, &made.name, retention)).await?
        else {
            tracing::info!(
                "no old backup is removed while a restore would not give this cluster's newest state"
            );
            return Ok(());
        };
        let mut result = Ok(());
        for old in backups.expired {
            self.note_progress();
            let place = folder.at(&old);
            match folder.places.remove(&place).await {
                Ok(()) => {
                    tracing::info!(%place, "an old backup was removed");
                    catalog.backups.retain(|name| *name != old);
                }
                // A lock may keep only this one.
                Err(error) => result = Err(error),
            }
        }
        let notes = folder.decide(&mut catalog, |catalog| old_notes(catalog, own)).await?;
        // This takes minutes in an object store, which a chain without a backup must not wait.
        let parts =
            folder.decide(&mut catalog, |catalog| old_parts(catalog, own, &backups.long_term)).await?;
        for old in parts.into_iter().take_while(|_| self.unbased.get().is_none()) {
            self.note_progress();
            folder.places.remove_folder(&folder.at(&old)).await?;
        }
        for old in notes {
            self.note_progress();
            folder.places.remove(&folder.at(&old)).await?;
        }
        result
    }

    /// Reads the names in the folder.
    async fn look(&mut self) -> Result<Catalog, PlaceError> {
        let (mut catalog, own) = (self.folder.catalog().await?, self.member.id().0);
        self.member.introduce(&mut catalog).await?;
        if self.unverified.is_none() {
            self.unverified = self.doubtful.take_if(|begun| catalog.backups.contains(&begun.name));
        }
        catalog.backups.retain(|name| self.unverified.as_ref().is_none_or(|written| written.name != *name));
        let newest = |catalog: &Catalog| {
            let history = History::whole(&Lineage::new(catalog), own)?;
            if self.unbased.trusts(history.newest_backup()) {
                self.unbased.end_if(|chain| history.has_backup_for(chain));
            }
            Ok(history.newest_backup())
        };
        let newest = self.folder.decide(&mut catalog, newest).await?;
        if newest != self.schedule.newest() {
            // The member that has made it reports its own removals.
            *self.metrics.changes.removal_error.lock() = None;
        }
        self.schedule.saw(newest, Instant::now(), self.world.clock.unix_millis());
        if let Some(name) = newest {
            let file = catalog.files.iter().find(|file| file.name == name.to_string());
            self.show_newest(name, file.map_or(0, |file| file.bytes));
        } else {
            self.metrics.changes.times.lock().get_or_insert_default().last = None;
        }
        Ok(catalog)
    }

    /// Shows the newest backup of the folder, and changes nothing else.
    async fn glance(&self) -> Result<(), PlaceError> {
        let (mut catalog, own) = (self.folder.catalog().await?, self.member.id().0);
        let newest = |catalog: &Catalog| Ok(History::whole(&Lineage::new(catalog), own)?.newest_backup());
        if let Some(name) = self.folder.decide(&mut catalog, newest).await? {
            let file = catalog.files.iter().find(|file| file.name == name.to_string());
            self.show_newest(name, file.map_or(0, |file| file.bytes));
        }
        Ok(())
    }

    /// Writes a backup under a new name.
    async fn make(&mut self, catalog: &mut Catalog) -> Result<Written, Failure> {
        if let Some(label) = self.probe {
            self.folder.note(&label).await.map_err(Failure::NoFolder)?;
        }
        self.folder
            .note_form(catalog, self.world.form(&self.folder.place))
            .await
            .map_err(Failure::NoFolder)?;
        let is_out_of_turn = !self.schedule.is_due(Instant::now());
        let (backup, label) = self.member.backup().await?;
        let ((own, member), taken) = (self.member.id(), backup.taken);
        let millis = self.world.clock.unix_millis().saturating_sub(taken.elapsed().as_millis() as u64);
        // Without a label, only a later time tells that a chain continues the backup.
        let chain = self
            .unbased
            .get()
            .filter(|(chain, _)| label.timeline == 0 && chain.revision <= backup.revision());
        // Rounded up, so that the backup holds nothing from after its time.
        let seconds = millis.max(chain.map_or(0, |(chain, _)| chain.millis)).div_ceil(1_000);
        let mut name = Name { cluster: own.cluster, seconds, revision: backup.revision(), member };
        // A copy of the volumes may have made one with this name, and with another content.
        while catalog.backups.contains(&name) {
            name.seconds += 1;
        }
        let note = (label.timeline != 0).then_some(Note::Label(name, label));
        if let Some(note) = &note {
            self.member.introduce(catalog).await?;
            if let Err(error) = self.folder.note(note).await {
                self.probe = Some(*note);
                return Err(Failure::NoFolder(error));
            }
        }
        // A backup without its label looks like a fork. So the label of a failed upload stays until the folder was listed
        // without that backup.
        let unused = [self.doubtful.take().and_then(|begun| begun.label), self.probe.take()];
        let unused: Vec<Note> = unused.into_iter().filter(|old| *old != note).flatten().collect();
        for old in unused {
            // If this fails too, retention removes the label.
            let _ = self.folder.places.remove(&self.folder.at(&old)).await;
        }
        let mut written = Written { name, label: note, sum: Sum::default(), taken, is_out_of_turn };
        if let Err(failure) = self.save(&self.folder.at(&name), backup, &mut written.sum).await {
            self.doubtful = Some(written);
            return Err(failure);
        }
        Ok(written)
    }

    /// Writes a backup, and stores its sum in `written`. After an error, it is whole or absent.
    async fn save(&self, place: &Place, mut backup: Backup, written: &mut Sum) -> Result<(), Failure> {
        let mut upload =
            self.folder.places.create_summed(place, backup.padded(), self.world.keeping.compresses).await?;
        let copy = async {
            while let Some(piece) = backup.next().await? {
                self.note_progress();
                upload.write(&piece.blob).await?;
            }
            *written = upload.end().await?;
            Ok::<_, Failure>(())
        };
        let copied = copy.await;
        upload.conclude(copied).await
    }

    async fn verify(&self, place: &Place, written: &Sum) -> Result<(), Failure> {
        let mut content = self.folder.places.read(place).await?;
        let mut read = Sum::default();
        while let Some(bytes) = content.next().await {
            self.note_progress();
            read.add(&bytes?);
        }
        if read.result() == written.result() { Ok(()) } else { Err(Failure::Differs(place.clone())) }
    }
}

#[cfg(test)]
#[path = "full_backups_tests.rs"]
mod tests;

//! The backup that a new cluster starts from. The founder fetches and checks it before it founds the cluster, so that
//! a missing or damaged one founds nothing.
//!
//! The SHA-256 and the content are checked in separate passes, because the first follows the order of the
//! file, and the second that of its tree.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::backups::folder::notes::SavedRole;
use crate::backups::folder::{self, FetchError, Saved};
use crate::backups::place::{Place, Places, Spool};
use crate::backups::{self, Content};
use crate::config::{Config, Seeding};
use crate::env::{Env, run_blocking};
use crate::identity::ClusterId;
use crate::limits;
use crate::membership::Objection;
use crate::mvcc::restore::RestoreMode;
use crate::mvcc::role::{NO_SOURCE, RoleChange};

/// Returns a member's access to the places of its seed and its backups.
pub(super) fn places(config: &Config, env: &Env) -> Places {
    match &config.internal.places {
        Some(places) => places.clone(),
        // The real places start threads.
        None if !env.tasks.has_threads() => Places::new(env.files.clone(), env.tasks.clone()),
        // The backups of a member without a disk are on the disk of this machine.
        None => Places::real(),
    }
}

/// The backup, and how far it is.
pub(super) struct Seed {
    place: Place,
    settings: Seeding,
    places: Places,
    key_file: Option<PathBuf>,
    spool: Spool,
    env: Env,
    /// Maximum size of the content in bytes; negative if there is no limit.
    quota: i64,
    /// Notified when this member wants to found a cluster.
    wanted: Notify,
    progress: Mutex<Progress>,
    /// Highest revision in the folder of this member's backups. Clients may have seen it.
    own_highest: AtomicI64,
}

enum Progress {
    /// The first attempt has not ended.
    Fetching,
    /// Why the last attempt failed.
    Failed(String),
    /// The backup is sound and fits, or the folder is empty and may be.
    Ready(Box<Opened>),
    /// The content was taken. Its copy on the volume ends with the content.
    Used,
}

/// The content of a seed, and how it is loaded.
pub(super) struct Opened {
    pub(super) content: Box<dyn Content>,
    /// Revision above which a jump begins, if that is not the content's.
    pub(super) jumps_from: Option<i64>,
    pub(super) mode: RestoreMode,
    /// The cluster that the new one replaces.
    pub(super) parent: Option<ClusterId>,
    /// What gives the cluster its role, beside the mode.
    pub(super) role: Option<RoleChange>,
    /// Text of the event.
    pub(super) text: String,
}

impl Opened {
    pub(super) fn empty(text: String, is_standby: bool) -> Self {
        let mode = if is_standby { RestoreMode::Follow(NO_SOURCE) } else { RestoreMode::Exact };
        let content = Box::new(backups::Empty::default());
        Self { content, jumps_from: None, mode, parent: None, role: None, text }
    }
}

impl Seed {
    pub(super) fn new(place: Place, config: &Config, directory: PathBuf, env: &Env, quota: i64) -> Arc<Self> {
        let settings = config.internal.seeding;
        let own_folder = config.tuning.maintenance.backups.as_ref().map(|backups| backups.to.clone());
        Arc::new(Self {
            progress: Mutex::new(Progress::Fetching),
            place,
            settings: Seeding { wanted: settings.wanted.fixed(env.clock.unix_millis()), ..settings },
            places: places(config, env).with_own_folder(own_folder),
            key_file: config
                .internal
                .seed_key_file
                .clone()
                .or_else(|| config.internal.backup_key_file.clone()),
            spool: Spool { files: env.files.clone(), directory },
            env: env.clone(),
            quota,
            wanted: Notify::new(),
            own_highest: AtomicI64::new(0),
        })
    }

    pub(super) fn place(&self) -> &Place {
        &self.place
    }

    /// Returns why the cluster cannot be founded yet. The first call begins to fetch the backup.
    pub(super) fn missing(&self) -> Option<Objection> {
        let (why, hint) = match &*self.progress.lock() {
            Progress::Fetching => {
                self.wanted.notify_one();
                (format!("{} is being fetched", self.place), "")
            }
            Progress::Failed(why) => (why.clone(), "correct --seed, or the access to it"),
            Progress::Ready(_) | Progress::Used => return None,
        };
        Some(Objection { waiting_for: format!("its seed: {why}"), hint: hint.into() })
    }

    /// Returns whether the seed is the folder of this member's backups.
    pub(super) fn is_own_folder(&self) -> bool {
        self.places.is_own_folder(&self.place)
    }

    /// Returns whether the settings select a time, a revision or a history in a folder.
    fn is_selected(&self) -> bool {
        self.settings.wanted != folder::Wanted::default()
    }

    /// Lets a jump begin above a revision that clients may have seen, if the usual jump may not pass it.
    pub(super) fn jump_above(&self, revision: i64) {
        self.own_highest.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the content, once. It must have been fetched.
    pub(super) fn open(&self) -> Result<Opened, String> {
        let Progress::Ready(mut opened) = std::mem::replace(&mut *self.progress.lock(), Progress::Used)
        else {
            return Err("it was not fetched".into());
        };
        let highest = self.own_highest.load(Ordering::Relaxed);
        let lead = highest.saturating_sub(opened.content.head().revision);
        if opened.mode == RestoreMode::Rewrite && lead >= i64::from(limits::RECOVERY_REVISIONS / 2) {
            opened.jumps_from = Some(highest);
        }
        Ok(*opened)
    }

    /// Fetches the backup when it is wanted, and again after each failure, until `closing`. Notifies `ready` when it has it.
    pub(super) async fn run(self: Arc<Self>, ready: Arc<Notify>, closing: CancellationToken) {
        let fetching = async {
            self.wanted.notified().await;
            while let Err(reason) = self.fetch().await {
                let why = format!("{reason}; trying again");
                tracing::error!("cannot start the cluster from a backup: {why}");
                *self.progress.lock() = Progress::Failed(why);
                tokio::time::sleep(limits::SEED_RETRY).await;
            }
            ready.notify_one();
        };
        tokio::select! {
            () = fetching => {}
            () = closing.cancelled() => {}
        }
    }

    /// Makes one attempt to fetch the backup.
    async fn fetch(&self) -> Result<(), String> {
        let settings @ Seeding { wanted, may_be_empty, is_standby, .. } = self.settings;
        let now = self.env.clock.unix_millis();
        // Each attempt reads the keys again, so a corrected file needs no restart.
        let places = self.places.clone().with_key_file(self.key_file.clone());
        let saved = match folder::fetch(&places, &self.place, wanted, now, &self.spool).await {
            // A time or a cluster says that there were backups.
            Err(FetchError::Empty(_)) if may_be_empty && !self.is_selected() => {
                let text = format!("the cluster started empty, because {} has no backup", self.place);
                *self.progress.lock() = Progress::Ready(Box::new(Opened::empty(text, is_standby)));
                return Ok(());
            }
            Err(error @ FetchError::Empty(_)) => {
                return Err(format!("{error} (with --seed-may-be-empty, an empty folder is accepted)"));
            }
            saved => saved.map_err(|error| error.to_string())?,
        };
        // The digest takes longer than the check of the content, which trusts nothing, and so need not wait for it.
        let ((verify, unverified), place, quota) =
            (saved.split_verification(), self.place.clone(), self.quota);
        let verified = run_blocking(&*self.env.tasks, verify);
        let checked = run_blocking(&*self.env.tasks, move || check(&unverified, &place, settings, quota));
        let both = futures::future::try_join(verified, checked).await;
        let (verified, checked) = both.map_err(|error| error.to_string())?;
        let opened = verified.map_err(|error| error.to_string()).and(checked);
        let opened = opened.map_err(|reason| format!("{}: {reason}", saved.path().display()))?;
        for warning in &saved.warnings {
            tracing::warn!(seed = %self.place, "{warning}");
        }
        *self.progress.lock() = Progress::Ready(Box::new(opened));
        Ok(())
    }
}

/// Reads a backup once, and returns its content if that is sound and fits the quota. Blocks.
fn check(saved: &Saved, place: &Place, settings: Seeding, quota: i64) -> Result<Opened, String> {
    let mut opened = open(saved, place, settings)?;
    if opened.mode == RestoreMode::Rewrite || saved.file().is_none() {
        // The survey of the existing keys has read and measured it.
        let bytes = opened.content.head().bytes;
        return u64::try_from(quota)
            .map_or(Ok(()), |quota| backups::check_quota(bytes, quota))
            .map(|()| opened);
    }
    backups::check_fit(&mut *opened.content, quota)?;
    drop(opened);
    open(saved, place, settings)
}

/// Returns the cluster that a new one follows, and what else gives it its role.
fn role(saved: SavedRole, settings: Seeding) -> (Option<u64>, Option<RoleChange>) {
    let SavedRole { follows: primary, is_demoted, is_halted: halts } = saved;
    if primary == 0 || settings.jumps == Some(true) && !is_demoted {
        // The data of a primary may be the only copy, so no follower replaces it unasked.
        settings.is_standby.then_some((NO_SOURCE, RoleChange::Halt)).unzip()
    } else if is_demoted {
        (Some(primary), Some(RoleChange::Demote { primary, address: String::new(), halts }))
    } else {
        (Some(primary), halts.then_some(RoleChange::Halt))
    }
}

/// Opens the content of a backup. Blocks.
fn open(saved: &Saved, place: &Place, settings: Seeding) -> Result<Opened, String> {
    let (follows, role) = role(saved.origin.map_or_default(|origin| origin.role), settings);
    let (revision, content, mode) = if let Some(source) = follows {
        // Otherwise both stores would take writes.
        let content = saved.for_following().map_err(|error| error.to_string())?;
        (content.head().revision, content, RestoreMode::Follow(source))
    } else if settings.jumps.unwrap_or(!settings.is_takeover) {
        let (survey, content) = saved.for_rewrite().map_err(|error| error.to_string())?;
        (survey.head.revision, content, RestoreMode::Rewrite)
    } else {
        let content = saved.exact().map_err(|error| error.to_string())?;
        (content.head().revision, content, RestoreMode::Exact)
    };
    let time = saved.origin.map(|origin| format!(", as of {}", folder::names::time(origin.millis)));
    let following = follows.map(|source| match source {
        NO_SOURCE => "; it is a standby".into(),
        _ => format!("; it goes on following the cluster {}", ClusterId(source)),
    });
    let text = format!(
        "the cluster started from {place} at revision {revision}{}{}",
        time.unwrap_or_default(),
        following.unwrap_or_default()
    );
    let parent = saved.cluster().map_err(|error| error.to_string())?;
    Ok(Opened { content, jumps_from: None, mode, parent, role, text })
}

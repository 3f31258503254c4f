//! The founder's look at the folder of its own backups, so that a new cluster gives up none of them unasked
//! (docs/design/start.md). `backups::folder::founding` decides.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::Instance;
use super::seed::{self, Seed};
use crate::backups::folder::founding::{Beginning, Obstacle, obstacle};
use crate::backups::folder::names::time;
use crate::backups::folder::{Catalog, Folder};
use crate::backups::place::PlaceError;
use crate::limits;
use crate::membership::{BackupCheck, Clearance, Journal, Objection, Starter};
use crate::supervisor::Task;

struct OwnBackups {
    folder: Folder,
    seed: Option<Arc<Seed>>,
    journal: Journal,
    /// Notified while this member wants to found a cluster.
    wanted: Notify,
    clearance: Mutex<Clearance>,
}

impl Instance {
    /// Makes the starter ask the folder of backups before it founds a cluster. The seed must be set.
    pub(super) fn guard_own_backups(&self, starter: &mut Starter) {
        let Some(backups) = &self.config.tuning.maintenance.backups else { return };
        let (seed, seeding) = (self.disk.seed().cloned(), self.config.internal.seeding);
        let takes_newest = seed.as_ref().is_some_and(|seed| seed.is_own_folder() && !seed.is_selected());
        // A standby takes no writes, and an operator has put the files of an etcd into the data directory.
        if takes_newest || seeding.is_standby || seeding.is_takeover {
            return;
        }
        let check = Arc::new(OwnBackups {
            folder: Folder { places: seed::places(&self.config, &self.env), place: backups.to.clone() },
            seed,
            journal: self.journal.clone(),
            wanted: Notify::new(),
            clearance: Mutex::new(Clearance::Pending),
        });
        starter.set_backup_check(check.clone());
        self.spawn(Task::Seed, self.closing.clone().run_until_cancelled_owned(check.run(starter.wake())));
    }
}

impl BackupCheck for OwnBackups {
    fn clearance(&self) -> Clearance {
        self.wanted.notify_one();
        self.clearance.lock().clone()
    }
}

impl OwnBackups {
    /// Looks at the folder while the starter asks, until nothing stands in the way. Notifies `decided` after each look.
    async fn run(self: Arc<Self>, decided: Arc<Notify>) {
        loop {
            self.wanted.notified().await;
            let beginning = match &self.seed {
                Some(seed) => seed.beginning().await,
                None => Some(Beginning::Empty),
            };
            let Some(beginning) = beginning else { return };
            let clearance = self.look(beginning).await;
            self.clearance.lock().clone_from(&clearance);
            decided.notify_one();
            if clearance == Clearance::Granted {
                return;
            }
            sleep(limits::SEED_RETRY).await;
            // The operator may have put a backup into the seed's folder.
            if let Some(seed) = &self.seed
                && seed.beginning().await == Some(Beginning::Empty)
                && let Err(reason) = seed.fetch().await
            {
                tracing::warn!(reason, "the seed was empty, and cannot be fetched again");
            }
        }
    }

    async fn look(&self, beginning: Beginning) -> Clearance {
        match self.list(beginning).await {
            Ok(catalog) => {
                if let Some(seed) = &self.seed {
                    seed.jump_above(catalog.highest_reached());
                }
                obstacle(&catalog, beginning).map_or(Clearance::Granted, |found| self.refusal(found))
            }
            Err(reason) => self.without_list(beginning, &reason),
        }
    }

    /// Lists the folder, and repeats that after an error, for [`limits::FOUNDING_PATIENCE`] at most.
    async fn list(&self, beginning: Beginning) -> Result<Catalog, String> {
        let is_seed = self.seed.as_ref().is_some_and(|seed| seed.is_own_folder());
        // The seed has just listed that folder, however long it took.
        let patience = if is_seed { limits::BACKUP_STEP } else { limits::FOUNDING_PATIENCE };
        let (deadline, mut reason) =
            (Instant::now() + patience, format!("{} does not answer", self.folder.place));
        let attempts = async {
            loop {
                match self.list_once(beginning).await {
                    Ok(catalog) => return catalog,
                    Err(error) => reason = error.to_string(),
                }
                sleep(limits::FOUNDING_LIST_RETRY).await;
            }
        };
        let listed = timeout_at(deadline, attempts).await;
        listed.map_err(|_| reason)
    }

    async fn list_once(&self, beginning: Beginning) -> Result<Catalog, PlaceError> {
        match beginning {
            // The names of the full backups suffice, and take the fewest requests.
            Beginning::Empty => Ok(Catalog::new(self.folder.contents().await?.files, &[])),
            Beginning::Whole(_) | Beginning::Selected(_) => self.folder.catalog().await,
        }
    }

    fn refusal(&self, obstacle: Obstacle) -> Clearance {
        let place = &self.folder.place;
        Clearance::Refused(match obstacle {
            Obstacle::Backups(latest) => Objection {
                waiting_for: format!(
                    "permission to found an empty cluster: {place} has backups, the latest of cluster {} from {}",
                    latest.cluster,
                    time(latest.millis())
                ),
                hint: format!(
                    "to get the data back, start all members with --seed {place}. For an empty cluster, give them \
                     another folder as --backup-to"
                ),
            },
            Obstacle::Heir(heir, state) => Objection {
                waiting_for: format!(
                    "permission to return to revision {} of the seed: that state already has an heir in {place}, the \
                     cluster {heir}, whose writes would be lost",
                    state.revision
                ),
                hint: format!(
                    "for the newest state, start all members with --seed {place}, and without --seed-at and \
                     --seed-cluster. For the old state, give them another folder as --backup-to"
                ),
            },
        })
    }

    /// Decides without a list. An outage of the folder stops neither a first installation nor a start from another backup.
    fn without_list(&self, beginning: Beginning, reason: &str) -> Clearance {
        let before = self.clearance.lock().clone();
        if matches!(before, Clearance::Refused(_)) {
            return before;
        }
        // A seed asks for the data back, so it must not end in an empty or an old store unchecked.
        if self.seed.as_ref().is_some_and(|seed| beginning == Beginning::Empty || seed.is_own_folder()) {
            return Clearance::Refused(Objection {
                waiting_for: format!(
                    "the list of its own backups, which may be newer than the seed: {reason}"
                ),
                hint: "correct the access to that folder, or give all members another folder as --backup-to"
                    .into(),
            });
        }
        let text =
            format!("the folder of backups was not checked for earlier data before the founding: {reason}");
        tracing::warn!("{text}");
        self.journal.tell(&text);
        Clearance::Granted
    }
}

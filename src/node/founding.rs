//! What the lowest founder checks before a first bootstrap: its protection, the folder of its backups, and its seed
//! (docs/design/start.md). `protection` and `backup_rule` decide.
//!
//! Once all founders have answered, the folder is listed again and again until the cluster exists. The list
//! also tells a seed above which revision it must jump.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::backup_rule::{FirstStart, Listing, Source};
use super::seed::{self, Seed};
use super::{Instance, protection};
use crate::backups::folder::Folder;
use crate::limits;
use crate::membership::{FoundingCheck, Objection, Obstacle, Starter};
use crate::status::Protection;
use crate::supervisor::Task;

/// Time after which a founder reports that the folder of its backups does not answer. Lists take well under a second.
const FOUNDING_PATIENCE: Duration = Duration::from_secs(8);

struct Checks {
    protection: Protection,
    backups: Option<Arc<OwnBackups>>,
    seed: Option<Arc<Seed>>,
}

impl FoundingCheck for Checks {
    fn obstacles(&self) -> Vec<Obstacle> {
        let of_backups = self.backups.as_ref().and_then(|backups| backups.obstacle());
        protection::against_founding(self.protection)
            .map(Obstacle::Firm)
            .into_iter()
            .chain(of_backups)
            .collect()
    }

    fn missing_seed(&self) -> Option<Objection> {
        self.seed.as_ref()?.missing()
    }
}

impl Instance {
    /// Gives the starter its checks. The seed must be set.
    pub(super) fn guard_founding(&self, starter: &mut Starter) {
        let seed = self.disk.seed().cloned();
        let backups = self.own_backups(seed.clone()).map(Arc::new);
        if let Some(backups) = backups.clone() {
            self.spawn(
                Task::Seed,
                self.closing.clone().run_until_cancelled_owned(backups.run(starter.wake())),
            );
        }
        starter.set_founding_check(Arc::new(Checks { protection: self.disk.protection, backups, seed }));
    }

    /// Returns the folder that has a say in a first start.
    fn own_backups(&self, seed: Option<Arc<Seed>>) -> Option<OwnBackups> {
        let place = self.config.tuning.maintenance.backups.as_ref()?.to.clone();
        let source = match &seed {
            None => Source::Nothing,
            Some(seed) if seed.is_own_folder() => Source::OwnFolder,
            Some(seed) => Source::Elsewhere(seed.place().clone()),
        };
        let start = FirstStart { folder: place.clone(), source, seeding: self.config.internal.seeding };
        (!start.is_exempt()).then(|| OwnBackups {
            start,
            folder: Folder { places: seed::places(&self.config, &self.env), place },
            seed,
            wanted: Notify::new(),
            latest: Mutex::new(Latest { listing: Listing::Pending, asked_at: Instant::now() }),
        })
    }
}

/// The folder of `--backup-to`, which is listed only while this member wants to found a cluster.
struct OwnBackups {
    start: FirstStart,
    folder: Folder,
    seed: Option<Arc<Seed>>,
    wanted: Notify,
    latest: Mutex<Latest>,
}

struct Latest {
    listing: Listing,
    /// When the starter last asked.
    asked_at: Instant,
}

impl OwnBackups {
    fn obstacle(&self) -> Option<Obstacle> {
        self.wanted.notify_one();
        let mut latest = self.latest.lock();
        // The folder was not listed during the starter's pause, and may have got backups.
        if latest.asked_at.elapsed() > limits::SEED_RETRY {
            latest.listing = Listing::Pending;
        }
        latest.asked_at = Instant::now();
        self.start.obstacle(&latest.listing)
    }

    /// Lists the folder while the starter asks. Notifies `listed` after each list.
    async fn run(self: Arc<Self>, listed: Arc<Notify>) {
        loop {
            self.wanted.notified().await;
            let mut list = pin!(self.list());
            let listing = if let Ok(listing) = timeout(FOUNDING_PATIENCE, &mut list).await {
                listing
            } else {
                // The list goes on, because a large folder may need longer.
                if let listing @ Listing::Pending = &mut self.latest.lock().listing {
                    *listing = Listing::Slow;
                }
                list.await
            };
            self.latest.lock().listing = listing;
            listed.notify_one();
            sleep(limits::SEED_RETRY).await;
        }
    }

    async fn list(&self) -> Listing {
        match timeout(limits::BACKUP_STEP, self.folder.catalog()).await {
            Ok(Ok(catalog)) => {
                if let Some(seed) = &self.seed {
                    seed.jump_above(catalog.highest_reached());
                }
                Listing::of(&catalog)
            }
            Ok(Err(error)) => Listing::Failed(error.reason),
            Err(_) => Listing::Failed("it does not answer".into()),
        }
    }
}

//! Backups that the members make by themselves. `backup_turns` decides; this module looks into the folder, writes a
//! backup, reads it back, and removes old ones.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use sha2::{Digest as _, Sha256};
use tokio::time::{sleep, timeout};

use super::backup_turns::{Retention, newest, patience, rank, surplus, surplus_parts, until_turn};
use super::uploads::{Surroundings, Unbased, Uploading};
use crate::config::Backups;
use crate::core::backups::folder::{Catalog, Folder, Uploads};
use crate::core::backups::place::name::Name;
use crate::core::backups::place::{Place, PlaceError, Remedy};
use crate::core::error::Error;
use crate::core::identity::{ClusterId, NodeId};
use crate::core::limits;
use crate::core::metrics::Metrics;
use crate::core::raft::backup::Backup;
use crate::core::raft::store::Store;

/// The member that makes backups.
trait Member: Send + Sync {
    fn id(&self) -> (ClusterId, NodeId);
    /// Returns the clusters from which the member's own may have its content.
    fn parents(&self) -> Vec<ClusterId>;
    /// Returns the member's place in the order of those that make backups; `None` while it cannot make one.
    fn rank(&self) -> Option<u32>;
    /// Returns all of the store, at a revision that is current.
    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>>;
    /// Tells the cluster why a backup has failed, or that one was made.
    fn report<'a>(&'a self, failure: Option<&'a str>) -> BoxFuture<'a, ()>;
}

impl Member for Uploading {
    fn id(&self) -> (ClusterId, NodeId) {
        let mine = self.consensus.mine();
        (mine.cluster, mine.node)
    }

    fn parents(&self) -> Vec<ClusterId> {
        Self::parents(self)
    }

    fn rank(&self) -> Option<u32> {
        let consensus = &self.consensus;
        let leader =
            consensus.leader().filter(|_| consensus.leader_is_alive() && !consensus.is_quarantined())?;
        rank(consensus.id(), &consensus.membership()?.ids(), leader)
    }

    fn backup(&self) -> BoxFuture<'_, Result<Backup, Error>> {
        Box::pin(async move {
            self.consensus.barrier().await?;
            self.consensus.check_quarantine()?;
            Store::backup(&self.consensus).await
        })
    }

    fn report<'a>(&'a self, failure: Option<&'a str>) -> BoxFuture<'a, ()> {
        Box::pin(Self::report(self, Uploads::Backups, failure))
    }
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error("the store could not be read: {0}")]
    Store(#[from] Error),
    #[error("{0}: the backup is not what was written; it was removed. Check the disk or the object store")]
    Differs(Place),
    #[error("the backup was written, but could not be read back yet: {0}")]
    Unverified(PlaceError),
    #[error("it took longer than {0:?}")]
    Late(Duration),
}

/// Makes backups until consensus ends.
pub(super) async fn run(member: Uploading, settings: Backups, unbased: Unbased) {
    let (world, metrics) = (member.world.clone(), member.consensus.metrics().clone());
    Keeper { unbased, ..Keeper::new(member, settings, world, metrics) }.run().await;
}

struct Keeper<M> {
    member: M,
    settings: Backups,
    world: Surroundings,
    folder: Folder,
    metrics: Metrics,
    /// A chain of changes for which this member makes a backup out of turn.
    unbased: Unbased,
    /// When this process began to look, in seconds since the Unix epoch.
    started: u64,
    /// Time of the newest backup that this member knows.
    newest: Option<u64>,
    /// A backup that was written, and is still to be read back.
    unverified: Option<(Name, Sum)>,
}

impl<M: Member> Keeper<M> {
    fn new(member: M, settings: Backups, world: Surroundings, metrics: Metrics) -> Self {
        metrics.backup_interval.set(settings.every.as_secs() as i64);
        let started = world.clock.unix_millis() / 1_000;
        let folder = Folder { places: world.places.clone(), place: settings.to.clone() };
        let unbased = Unbased::default();
        Self { member, settings, world, folder, metrics, unbased, started, newest: None, unverified: None }
    }

    async fn run(mut self) {
        loop {
            let pause = self.step().await;
            tokio::select! {
                () = sleep(pause) => {}
                () = self.unbased.was_set() => {}
            }
        }
    }

    fn now(&self) -> u64 {
        self.world.clock.unix_millis() / 1_000
    }

    fn until_turn(&self, rank: u32) -> Duration {
        if self.unbased.get().is_some() || self.unverified.is_some() {
            return Duration::ZERO;
        }
        until_turn(self.settings.every, rank, self.started, self.newest, self.now())
    }

    /// Makes a backup if it is this member's turn. Returns the time until the next step, which is short, because the
    /// order of the members may change.
    async fn step(&mut self) -> Duration {
        let patience = patience(self.settings.every);
        let Some(rank) = self.member.rank() else { return limits::BACKUP_LOOK_INTERVAL };
        if self.until_turn(rank).is_zero() {
            let done = timeout(limits::BACKUP_LONGEST, self.take_turn(rank)).await;
            if let Err(failure) = done.unwrap_or(Err(Failure::Late(limits::BACKUP_LONGEST))) {
                let is_urgent = self.unbased.get().is_some();
                let pause = if is_urgent { patience.min(limits::CHAIN_BACKUP_RETRY) } else { patience };
                self.report(&failure, pause).await;
                return pause;
            }
        }
        self.until_turn(rank).clamp(limits::BACKUP_LOOK_INTERVAL, patience)
    }

    async fn report(&self, failure: &Failure, retry: Duration) {
        self.metrics.backup_failures.inc();
        let must_change = matches!(failure, Failure::Place(PlaceError { remedy: Remedy::Change, .. }))
            || matches!(failure, Failure::Differs(_));
        if must_change {
            tracing::error!(%failure, pause = ?retry, "no backup was made, and none will be until this is changed");
        } else {
            tracing::warn!(%failure, pause = ?retry, "no backup was made; this member or another one tries again");
        }
        self.member.report(Some(&failure.to_string())).await;
    }

    async fn take_turn(&mut self, rank: u32) -> Result<(), Failure> {
        let catalog = self.look().await?;
        // Another member may have made one.
        if self.unverified.is_none() && self.until_turn(rank).is_zero() {
            let (cluster, _) = self.member.id();
            let now = self.world.clock.unix_millis();
            self.folder.note_descent(&catalog, cluster, &self.member.parents(), now).await?;
            self.unverified = Some(self.make().await?);
        }
        if let Some(name) = self.confirm().await? {
            self.remove_old(catalog, &name).await;
        }
        Ok(())
    }

    /// Reads back the backup that was written, if there is one. Returns its name if it is sound.
    async fn confirm(&mut self) -> Result<Option<Name>, Failure> {
        let Some((name, written)) = self.unverified.take() else { return Ok(None) };
        let place = self.folder.at(&name);
        match self.verify(&place, &written).await {
            Ok(()) => {}
            // A backup that cannot be read may be sound, and may be the only one.
            Err(Failure::Place(error)) => {
                self.unverified = (error.remedy == Remedy::Wait).then_some((name, written));
                return Err(Failure::Unverified(error));
            }
            Err(failure) => {
                // The failure matters more than whether this works.
                let _ = self.folder.places.remove(&place).await;
                return Err(failure);
            }
        }
        self.newest = Some(name.seconds);
        self.unbased.end_if(|chain| chain.precedes(&name));
        self.metrics.backup_time.set(name.seconds as i64);
        self.metrics.backup_bytes.set(written.bytes as i64);
        tracing::info!(%place, bytes = written.bytes, revision = name.revision, "a backup was made and verified");
        self.member.report(None).await;
        Ok(Some(name))
    }

    /// Removes the backups that are no longer kept, and then the changes that only these needed.
    async fn remove_old(&self, catalog: Catalog, made: &Name) {
        let Catalog { backups: mut kept, parts, .. } = catalog;
        kept.retain(|name| name != made);
        kept.push(*made);
        let retention = Retention { count: self.settings.keep, age: self.world.keeping.keep_for };
        for old in surplus(kept.clone(), made, retention) {
            let place = self.folder.at(&old);
            match self.folder.places.remove(&place).await {
                Ok(()) => {
                    tracing::info!(%place, "an old backup was removed");
                    kept.retain(|name| *name != old);
                }
                Err(error) => {
                    self.metrics.backup_failures.inc();
                    tracing::warn!(%error, "an old backup could not be removed; the next one tries again");
                }
            }
        }
        // This takes minutes in an object store, which a chain without a backup must not wait.
        let may_go_on = |_: &_| self.unbased.get().is_none();
        for old in surplus_parts(&parts, &kept, made).into_iter().take_while(may_go_on) {
            if let Err(error) = self.folder.places.remove_folder(&self.folder.at(&old)).await {
                self.metrics.backup_failures.inc();
                return tracing::warn!(%error, "old changes could not be removed; the next backup tries again");
            }
        }
    }

    /// Reads the names in the folder.
    async fn look(&mut self) -> Result<Catalog, Failure> {
        let catalog = self.folder.glance().await?;
        let (cluster, _) = self.member.id();
        let is_sound =
            |name: &Name| self.unverified.as_ref().is_none_or(|(unverified, _)| unverified != name);
        let mine: Vec<Name> =
            catalog.backups.iter().copied().filter(|name| name.cluster == cluster).filter(is_sound).collect();
        self.newest = newest(&mine, self.now(), self.settings.every);
        self.unbased.end_if(|chain| mine.iter().any(|name| chain.precedes(name)));
        if let Some(name) = mine.iter().find(|name| Some(name.seconds) == self.newest) {
            let file = catalog.files.iter().find(|file| file.name == name.to_string());
            self.metrics.backup_time.set(name.seconds as i64);
            self.metrics.backup_bytes.set(file.map_or(0, |file| file.bytes as i64));
        }
        Ok(catalog)
    }

    /// Writes a backup under a new name.
    async fn make(&self) -> Result<(Name, Sum), Failure> {
        let chain = self.unbased.get().map_or(0, |(chain, _)| chain.millis);
        let backup = self.member.backup().await?;
        let (cluster, node) = self.member.id();
        // Rounded up, so that the backup holds nothing from after its time.
        let seconds = self.world.clock.unix_millis().max(chain).div_ceil(1_000);
        let name = Name { cluster, seconds, revision: backup.revision(), member: node.ordinal() };
        Ok((name, self.save(&self.folder.at(&name), backup).await?))
    }

    /// Writes a backup. Nothing remains of it after an error.
    async fn save(&self, place: &Place, mut backup: Backup) -> Result<Sum, Failure> {
        let mut upload = self.folder.places.create(place, backup.padded()).await?;
        let mut written = Sum::default();
        let copy = async {
            while let Some(piece) = backup.next().await? {
                written.add(&piece.blob);
                upload.write(&piece.blob).await?;
            }
            Ok::<_, Failure>(())
        };
        let copied = copy.await;
        upload.conclude(copied).await?;
        Ok(written)
    }

    async fn verify(&self, place: &Place, written: &Sum) -> Result<(), Failure> {
        let mut content = self.folder.places.read(place).await?;
        let mut read = Sum::default();
        while let Some(bytes) = content.next().await {
            read.add(&bytes?);
        }
        if read.result() == written.result() { Ok(()) } else { Err(Failure::Differs(place.clone())) }
    }
}

/// Length and digest of a backup.
#[derive(Default)]
struct Sum {
    bytes: u64,
    digest: Sha256,
}

impl Sum {
    fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.digest.update(bytes);
    }

    fn result(&self) -> (u64, [u8; 32]) {
        (self.bytes, self.digest.clone().finalize().into())
    }
}

#[cfg(test)]
#[path = "backups_tests.rs"]
mod tests;

//! Backups and restores through the embedded client.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};

use super::local::Local;
use super::store::{Effect, Embedded};
use crate::backups::folder::{self, FetchError, Wanted};
use crate::backups::place::{Place, PlaceError, Places, Remedy, Spool, Upload};
use crate::backups::{self, BackupError};
use crate::client::{Short, Snapshot};
use crate::env::clock::SystemClock;
use crate::env::tasks::Threads;
use crate::env::{Clock as _, run_blocking};
use crate::error::Error;
use crate::mvcc::auth::Principal;
use crate::mvcc::restore::RestoreMode;

impl Embedded {
    /// Saves a backup with every write that was acknowledged before, and returns its revision. `place` is a path, or with
    /// the feature `clouds` a name such as `s3://BUCKET/NAME`. An existing backup is replaced when the new one is complete.
    /// A folder gets a new file, with the time in its name.
    ///
    /// With the setting `backup-key-file`, the backup is encrypted to its keys. `age+s3://…` and `age+file://PATH` fail
    /// without that setting. [`Client::snapshot`](crate::client::Client::snapshot) always gives plain text.
    ///
    /// The setting `backup-to` makes the members save backups by themselves.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the place cannot be used, [`Error::Storage`] if it may work later, and those of
    /// [`Client::snapshot`](crate::client::Client::snapshot).
    pub fn backup(&self, place: &str) -> Short<'_, i64> {
        let place = place.parse::<Place>().map_err(Error::Invalid);
        self.call(Effect::Read, |local| async move { backup(&local, &place?).await })
    }

    /// Replaces all keys, leases and users of the cluster by those of a backup of Setstone or etcd, on all members at
    /// the same moment. Returns the new revision, which is above all earlier ones. Watches end as after a compaction,
    /// and views read their values again. For a folder of automatic backups, it takes the newest state. An encrypted
    /// backup needs its key in the setting `backup-key-file`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the backup is missing or damaged. Unless [`Error::is_outcome_unknown`], nothing has changed.
    pub fn restore(&self, place: &str) -> Short<'_, i64> {
        let place = place.parse::<Place>().map_err(Error::Invalid);
        self.call(Effect::Write, |local| async move { restore(&local, &place?).await })
    }
}

fn places(local: &Local) -> Places {
    Places::real().with_key_file(local.backup_key_file.clone())
}

/// Returns the file that a backup to `place` becomes. It is encrypted if there is a key file, which must then be usable.
pub(crate) async fn destination(places: &Places, place: &Place) -> Result<Place, Error> {
    let place = place.with_encryption(place.is_encrypted() || places.key_names().is_some());
    folder::manual_file(places, &place, SystemClock.unix_millis(), false)
        .await
        .map_err(|error| of_place(&error))
}

async fn backup(local: &Local, place: &Place) -> Result<i64, Error> {
    let places = places(local);
    let file = destination(&places, place).await?;
    local.barrier().await?;
    let mut snapshot = local.snapshot().await?;
    let mut upload =
        places.create(&file, snapshot.value.remaining()).await.map_err(|error| of_place(&error))?;
    if let Err(error) = copy(&mut snapshot.value, &mut upload).await {
        upload.abort().await;
        return Err(error);
    }
    upload.finish().await.map_err(|error| of_place(&error))?;
    Ok(snapshot.header.revision)
}

async fn copy(snapshot: &mut Snapshot, upload: &mut Upload) -> Result<(), Error> {
    while let Some(piece) = snapshot.next().await? {
        upload.write(&piece).await.map_err(|error| of_place(&error))?;
    }
    Ok(())
}

async fn restore(local: &Local, place: &Place) -> Result<i64, Error> {
    let unreadable = |error: BackupError| Error::Invalid(format!("{place}: {error}"));
    // Only the choice of a time needs the clock.
    let saved = folder::fetch(&places(local), place, Wanted::default(), 0, &Spool::temporary()).await;
    let saved = saved.map_err(|error| match error {
        FetchError::Place(error) | FetchError::Damaged(error) => of_place(&error),
        FetchError::Empty(_) => Error::Invalid(error.to_string()),
    })?;
    // Reads everything first, so that a damaged backup changes nothing.
    let opening = run_blocking(&Threads, move || saved.for_rewrite());
    let (_, content) = opening.await.map_err(|_| Error::Stopped)?.map_err(unreadable)?;
    let head = *content.head();
    let portions = backups::stream(content, Arc::new(Threads)).map_err(unreadable);
    let items = portions.map_ok(|portion| futures::stream::iter(portion).map(Ok)).try_flatten().boxed();
    local.barrier().await?;
    let (reply, _) =
        local.store.restore(Principal::member(), RestoreMode::new(false, 0), head, items).await?;
    Ok(reply.revision)
}

pub(crate) fn of_place(error: &PlaceError) -> Error {
    match error.remedy {
        Remedy::Change => Error::Invalid(error.to_string()),
        Remedy::Wait => Error::Storage(error.to_string()),
    }
}

//! Downloads the uploads that lead to a state.
//!
//! The verified changes go to a compressed temporary file. If they outgrow a quarter of the free space, they are
//! downloaded again, and only the last change of each key is kept.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};

use super::at::Wanted;
use super::catalog::Catalog;
use super::choice::{Choice, choose};
use super::decoder::Decoder;
use super::history::{RestorePath, last_reachable};
use super::last_changes::LastChanges;
use super::lineage::Lineage;
use super::names::{PieceName, time};
use super::notes::SavedRole;
use super::replay::{Later, Sum};
use super::requests::{Folder, refused};
use super::saved::{Origin, Saved};
use crate::etcd;
use crate::identity::ClusterId;
use crate::limits;
use crate::place::name::Name;
use crate::place::{Fetched, Place, PlaceError, Places, Portion, ReadError, Remedy, Scratch, Spool};

/// A copy of all changes after a backup may take the free space divided by this. On a volume of the recommended size,
/// that leaves one and a half times the store.
const FREE_PER_COPIED_CHANGES: u64 = 4;

/// Why there is no saved state.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The folder could be listed, and holds no backup.
    #[error("{0}: there is no backup of this name, and none in a folder of this name")]
    Empty(Place),
    /// The full backup is damaged.
    #[error(transparent)]
    Damaged(PlaceError),
    #[error(transparent)]
    Place(#[from] PlaceError),
}

impl From<ReadError> for FetchError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Damaged(error) => Self::Damaged(error),
            ReadError::NoKey(error) | ReadError::Place(error) => Self::Place(error),
        }
    }
}

/// Adds to the error of a piece what can still be restored. A missing key is no reason to take an older state.
fn with_reach(error: ReadError, reach: &str) -> PlaceError {
    match error {
        ReadError::NoKey(error) => error,
        ReadError::Damaged(error) | ReadError::Place(error) => {
            PlaceError { reason: format!("{}. {reach}", error.reason), ..error }
        }
    }
}

impl Folder {
    /// Reads a piece, and copies the changes that `read` keeps to `scratch`, until that has more than `most` bytes.
    /// Returns where they are.
    async fn copy(
        &self,
        piece: PieceName,
        mut read: Decoder,
        scratch: &Scratch,
        most: u64,
    ) -> Result<(Decoder, Vec<Portion>), ReadError> {
        let (mut content, mut portions) = (self.open(piece).await?, Vec::new());
        let mut has_more = true;
        while has_more {
            let next = if read.is_paused { Some(bytes::Bytes::new()) } else { content.try_next().await? };
            has_more = next.is_some_and(|bytes| read.feed(&bytes));
            if read.changes.len() >= if has_more { limits::BACKUP_WRITE_BYTES } else { 1 } {
                let changes = std::mem::take(&mut read.changes);
                if scratch.length() <= most {
                    portions.extend(scratch.append(vec![changes.into()]).await?);
                }
            }
        }
        Ok((read, portions))
    }

    async fn fetch(&self, wanted: Wanted, now: u64, spool: &Spool) -> Result<Saved, FetchError> {
        let mut catalog = self.catalog().await?;
        // Hidden files belong to other programs, and unfinished ones are no backups.
        let is_backup = |name: &str| !name.starts_with('.') && name.strip_suffix(".part").is_none();
        let others =
            catalog.files.iter().filter(|file| is_backup(&file.name) && Name::parse(&file.name).is_none());
        let other = others.max_by_key(|file| file.modified_millis).cloned();
        if catalog.backups.is_empty() && catalog.listed.values().all(Vec::is_empty) {
            let other = other.ok_or_else(|| FetchError::Empty(self.place.clone()))?;
            return Ok(fetch_file(&self.places, &self.at(&other.name), wanted, spool).await?);
        }
        let mut choice =
            self.decide(&mut catalog, |catalog| choose(&Lineage::new(catalog), wanted, now)).await?;
        let mut millis = self.extend(&mut choice, wanted.at.and_then(|at| at.millis(now))).await?;
        let mut warnings = Vec::from_iter(warning(&catalog, &choice).filter(|_| wanted == Wanted::default()));
        let latest = millis.max(choice.path.backup.millis());
        if let Some(other) = other.filter(|file| wanted.at.is_none() && file.modified_millis > latest) {
            warnings.push(format!("{:?} is newer, but no automatic backup; name it to use it", other.name));
        }
        let (highest, noted) = (catalog.highest_reached(), catalog.role_of(choice.tip.branch.cluster));
        drop(catalog);
        let mut file = self.fetch_backup(&choice.path, spool).await?;
        choice.path.pieces = choice.path.needed().to_vec();
        let mut later =
            if choice.path.pieces.is_empty() { None } else { Some(self.later(&choice, spool).await?) };
        let is_unfinished = later.as_ref().is_some_and(|later| !later.sum.ends_batch);
        if let Some(last) = choice.untimed.filter(|piece| piece.to == choice.revision && is_unfinished) {
            choice.path = choice.instead.ok_or_else(|| self.unfinished(&last))?;
            // The spool may have no room for two backups.
            drop((file, later));
            (file, later, millis) =
                (self.fetch_backup(&choice.path, spool).await?, None, choice.path.millis());
        }
        // Below level 5, only the uploads tell the role.
        let follows = later.as_ref().map_or(choice.path.label.follows, |later| later.sum.follows);
        let role = noted.map_or(SavedRole { follows, ..SavedRole::default() }, |note| note.role);
        let origin = Some(Origin { cluster: choice.tip.branch.cluster, millis, highest, role });
        Ok(Saved { later, origin, warnings, ..Saved::of_file(file) })
    }

    /// Returns the refusal of a time whose piece has only some of the changes of unknown time.
    fn unfinished(&self, last: &PieceName) -> PlaceError {
        let why = format!(
            "it has only some of the changes up to {}, and does not tell when they were made. \
             Choose a revision; it ends at revision {}",
            time(last.millis),
            last.to
        );
        refused(&self.at(last), why)
    }

    /// Fetches the full backup of a path, and refuses another one under its name.
    async fn fetch_backup(&self, path: &RestorePath, spool: &Spool) -> Result<Fetched, ReadError> {
        let (name, place) = (path.backup, self.at(&path.backup));
        let file = self.places.fetch_content(&place, spool).await?;
        if path.label.timeline == 0 {
            // Without a label, an operator may have chosen the name.
            return Ok(file);
        }
        let copy = file.clone();
        // A file that does not tell is in another format, or is refused when it is opened.
        let found = self.places.blocking(&place, move || Ok(etcd::position(&copy, copy.path()).ok())).await?;
        let Some(etcd::Position { cluster, index, revision }) = found else { return Ok(file) };
        // A revision without a change can be missing from the file. The label's index was read before the state.
        let is_older = revision < name.revision && index < path.label.index;
        if is_older || revision > name.revision || ![0, name.cluster.0].contains(&cluster) {
            let why = format!(
                "the backup is damaged or misnamed: it holds revision {revision} of the cluster {}. Move it out of the folder",
                ClusterId(cluster)
            );
            return Err(ReadError::Damaged(refused(&place, why)));
        }
        Ok(file)
    }

    /// Adds the changes of the next piece that were made up to a time. Returns the time of the chosen state.
    async fn extend(&self, choice: &mut Choice, until: Option<u64>) -> Result<u64, PlaceError> {
        let millis = choice.path.millis();
        let Some((next, until)) = choice.next.filter(|next| next.to > next.from).zip(until) else {
            return Ok(millis);
        };
        let read = self.read_until(next, until).await;
        let read = read.map_err(|error| with_reach(error, &choice.path.last_reachable()))?;
        let damaged = |why| refused(&self.at(&next), format!("it {why}. {}", choice.path.last_reachable()));
        read.verify(&next).map_err(damaged)?;
        let Some(moment) = read.moment.filter(|moment| (next.from + 1..=next.to).contains(&moment.revision))
        else {
            return Ok(millis);
        };
        choice.path.pieces.push(next);
        choice.revision = moment.revision;
        Ok(moment.millis)
    }

    /// Verifies the pieces, and copies their changes to the spool. If they take too much of it, reads the pieces again
    /// for the last change of each key.
    async fn later(&self, choice: &Choice, spool: &Spool) -> Result<Later, PlaceError> {
        let mut file = self.places.scratch(spool).await?;
        let most = file.free / FREE_PER_COPIED_CHANGES;
        let (sum, mut portions, last) = self.copy_all(choice, &file, most).await?;
        if file.length() > most {
            file = self.places.scratch(spool).await?;
            portions = self.copy_last(choice, &file, Arc::new(last)).await?;
        }
        Ok(Later { sum, file, portions })
    }

    async fn copy_last(
        &self,
        choice: &Choice,
        scratch: &Scratch,
        last: Arc<LastChanges>,
    ) -> Result<Vec<Portion>, PlaceError> {
        let (revisions, last, mut pieces) = (last.revisions(), &last, choice.path.pieces.clone());
        let count_up_to = |end| revisions.partition_point(|revision| *revision <= end);
        pieces.retain(|piece| count_up_to(piece.from) < count_up_to(piece.to));
        let copy = |name| async move {
            let (read, portions) =
                self.copy(name, Decoder::keeping_only(last.clone()), scratch, u64::MAX).await?;
            read.verify(&name).map(|_| portions).map_err(|why| refused(&self.at(&name), format!("it {why}")))
        };
        futures::stream::iter(pieces).map(copy).buffered(limits::FOLDER_REQUESTS).try_concat().await
    }

    async fn copy_all(
        &self,
        choice: &Choice,
        scratch: &Scratch,
        most: u64,
    ) -> Result<(Sum, Vec<Portion>, LastChanges), PlaceError> {
        let (first, mut last) = (choice.path.backup, LastChanges::default());
        let copy = |name| async move {
            (name, self.copy(name, Decoder::keeping(first.revision, choice.revision), scratch, most).await)
        };
        let mut reads =
            futures::stream::iter(choice.path.pieces.clone()).map(copy).buffered(limits::FOLDER_REQUESTS);
        let (mut sum, mut portions) = (Sum::new(first.revision, choice.revision), Vec::new());
        let mut before = None::<PieceName>;
        while let Some((name, copied)) = reads.next().await {
            let added = copied.and_then(|(mut read, copied)| {
                last.append(std::mem::take(&mut read.last));
                portions.extend(copied);
                sum.add(&name, read).map_err(|why| refused(&self.at(&name), format!("it {why}")).into())
            });
            let reached = match before.replace(name).filter(|piece| piece.to > first.revision) {
                Some(piece) => last_reachable(piece.millis, piece.to),
                None => format!("The last reachable time is {}, in {first} alone", time(first.millis())),
            };
            added.map_err(|error| with_reach(error, &reached))?;
        }
        Ok((sum, portions, last))
    }
}

/// Returns a warning if the newest state is not the one with the highest revision, or the latest backup not the newest.
fn warning(catalog: &Catalog, choice: &Choice) -> Option<String> {
    let (backup, revision) = (choice.path.backup, choice.revision);
    let highest = catalog.highest(Some(backup.cluster));
    if highest > revision && !catalog.discarded.iter().any(|branch| branch.cluster == backup.cluster) {
        return Some(format!("the newest upload has revision {revision}, but another one has {highest}"));
    }
    let is_later = |name: &&Name| {
        name.cluster == backup.cluster && name.seconds > backup.seconds && name.revision < backup.revision
    };
    // Only a label tells a wrong clock from a rollback.
    let later = catalog.backups.iter().filter(is_later).find(|name| !catalog.labels.contains_key(name))?;
    Some(format!("{later} has a later time, but a lower revision; name it to use it"))
}

/// Fetches a backup, or the wanted state of a folder. `now` is the time of day.
pub async fn fetch(
    places: &Places,
    place: &Place,
    wanted: Wanted,
    now: u64,
    spool: &Spool,
) -> Result<Saved, FetchError> {
    if places.is_folder(place).await? {
        return Folder { places: places.clone(), place: place.clone() }.fetch(wanted, now, spool).await;
    }
    Ok(fetch_file(places, place, wanted, spool).await?)
}

async fn fetch_file(
    places: &Places,
    place: &Place,
    wanted: Wanted,
    spool: &Spool,
) -> Result<Saved, ReadError> {
    if wanted != Wanted::default() {
        return Err(refused(
            place,
            "a time, a revision or a cluster can only be chosen in a folder of automatic backups",
        )
        .into());
    }
    let mut saved = Saved::of_file(places.fetch_content(place, spool).await?);
    let text = place.with_encryption(false).to_string();
    let (folder, name) = text.rsplit_once('/').unwrap_or((".", &text));
    // A packed copy is the same backup.
    let name = name.trim_end_matches(".age").trim_end_matches(".zst").trim_end_matches(".gz");
    let Some(name) = Name::parse(name) else { return Ok(saved) };
    let (mut highest, mut role) = (name.revision, SavedRole::default());
    if let Some(folder) = format!("{folder}/").parse().ok().filter(Place::may_be_folder) {
        match (Folder { places: places.clone(), place: folder }).catalog().await {
            Ok(catalog) => {
                highest = highest.max(catalog.highest_reached());
                role.follows = catalog.labels.get(&name).map_or(0, |label| label.follows);
                role = catalog.role_of(name.cluster).map_or(role, |note| note.role);
            }
            // Credentials may allow only this object.
            Err(error) if error.remedy == Remedy::Change => {
                saved.warnings.push(format!("the revisions of newer backups are not known: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    saved.origin = Some(Origin { cluster: name.cluster, millis: name.millis(), highest, role });
    Ok(saved)
}

//! Reads a folder: its names, and the uploads that lead to a state.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};

use super::catalog::Catalog;
use super::choice::{Choice, Wanted, choose, last_reachable};
use super::decoder::Decoder;
use super::names::{Descent, Part, PieceName, time};
use super::replay::{Later, Sum};
use super::saved::{Origin, Saved};
use crate::core::backups::place::name::Name;
use crate::core::backups::place::{Place, PlaceError, Places, Remedy, Scratch, Spool};
use crate::core::identity::ClusterId;
use crate::core::limits;

/// Number of small requests to a folder that run at the same time.
const REQUESTS: usize = 8;

/// Why there is no saved state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    /// The folder could be listed, and holds no backup.
    #[error("{0}: there is no backup of this name, and none in a folder of this name")]
    Empty(Place),
    #[error(transparent)]
    Place(#[from] PlaceError),
}

fn refused(place: &Place, reason: impl Into<String>) -> PlaceError {
    PlaceError { place: place.to_string(), reason: reason.into(), remedy: Remedy::Change }
}

/// A folder of backups.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    pub(crate) places: Places,
    pub(crate) place: Place,
}

impl Folder {
    /// Returns the place of an upload or a part.
    pub(crate) fn at(&self, name: &impl ToString) -> Place {
        self.place.join(&name.to_string())
    }

    /// Returns the names in the folder, without those of pieces.
    pub(crate) async fn glance(&self) -> Result<Catalog, PlaceError> {
        let listing = self.places.contents(&self.place).await?;
        Ok(Catalog::new(listing.files, &listing.folders))
    }

    /// Returns all names in the folder.
    pub(crate) async fn catalog(&self) -> Result<Catalog, PlaceError> {
        let mut catalog = self.glance().await?;
        let lists = futures::stream::iter(catalog.parts.clone()).map(|part| self.pieces(part));
        catalog.set_pieces(lists.buffer_unordered(REQUESTS).try_concat().await?);
        Ok(catalog)
    }

    /// Returns the pieces of a part, by number.
    pub(crate) async fn pieces(&self, part: Part) -> Result<Vec<PieceName>, PlaceError> {
        // Retention may have removed it meanwhile, which this call allows.
        let files = self.places.list_after(&self.at(&part), "").await?;
        Ok(files.iter().filter_map(|file| PieceName::parse(part, &file.name)).collect())
    }

    /// Reads a piece, and keeps none of its changes.
    pub(crate) async fn read(&self, piece: PieceName) -> Result<Decoder, PlaceError> {
        let (mut content, mut read) = (self.places.read(&self.at(&piece)).await?, Decoder::default());
        while content.try_next().await?.is_some_and(|bytes| read.feed(&bytes)) {}
        Ok(read)
    }

    /// Reads a piece, and copies the changes that `read` keeps to `scratch`. Returns where they are.
    async fn copy(
        &self,
        piece: PieceName,
        mut read: Decoder,
        scratch: &Scratch,
    ) -> Result<(Decoder, Vec<Range<u64>>), PlaceError> {
        let (mut content, mut portions) = (self.places.read(&self.at(&piece)).await?, Vec::new());
        let mut has_more = true;
        while has_more {
            has_more = content.try_next().await?.is_some_and(|bytes| read.feed(&bytes));
            if read.changes.len() >= if has_more { limits::BACKUP_WRITE_BYTES } else { 1 } {
                portions.push(scratch.append(std::mem::take(&mut read.changes)).await?);
            }
        }
        Ok((read, portions))
    }

    /// Records that a cluster descends from those of `parents` that have used the folder, unless it says so already.
    pub(crate) async fn note_descent(
        &self,
        catalog: &Catalog,
        cluster: ClusterId,
        parents: &[ClusterId],
        millis: u64,
    ) -> Result<(), PlaceError> {
        for parent in parents.iter().copied().filter(|parent| *parent != cluster && catalog.knows(*parent)) {
            if !catalog.descents.iter().any(|known| (known.cluster, known.parent) == (cluster, parent)) {
                self.places.put(&self.at(&Descent { cluster, millis, parent }), Bytes::new()).await?;
            }
        }
        Ok(())
    }

    async fn fetch(&self, wanted: Wanted, spool: &Spool) -> Result<Saved, FetchError> {
        let catalog = self.catalog().await?;
        // Hidden files belong to other programs, and unfinished ones are no backups.
        let is_backup = |name: &str| !name.starts_with('.') && name.strip_suffix(".part").is_none();
        let others =
            catalog.files.iter().filter(|file| is_backup(&file.name) && Name::parse(&file.name).is_none());
        let other = others.max_by_key(|file| file.modified_millis);
        if catalog.clusters().is_empty() {
            let other = other.ok_or_else(|| FetchError::Empty(self.place.clone()))?;
            return Ok(fetch_file(&self.places, &self.at(&other.name), wanted, spool).await?);
        }
        let choice = choose(&catalog, wanted).map_err(|reason| refused(&self.place, reason))?;
        let mut warnings = Vec::new();
        if let Some(other) = other.filter(|file| wanted.at.is_none() && file.modified_millis > choice.millis)
        {
            warnings.push(format!("{:?} is newer, but no automatic backup; name it to use it", other.name));
        }
        let highest = catalog.highest();
        if wanted == Wanted::default() && highest > choice.revision {
            let revision = choice.revision;
            warnings
                .push(format!("the newest upload has revision {revision}, but an older one has {highest}"));
        }
        let file = self.places.fetch(&self.at(&choice.backup), spool).await?;
        let later = if choice.pieces.is_empty() { None } else { Some(self.later(&choice, spool).await?) };
        let origin = Some(Origin { cluster: choice.heir, millis: choice.millis, highest });
        Ok(Saved { file, later, origin, warnings })
    }

    /// Verifies the pieces, and copies their changes to the spool.
    async fn later(&self, choice: &Choice, spool: &Spool) -> Result<Later, PlaceError> {
        let (first, scratch) = (choice.backup, &self.places.scratch(spool).await?);
        let copy = |name| async move {
            (name, self.copy(name, Decoder::keeping(first.revision, choice.revision), scratch).await)
        };
        let mut reads = futures::stream::iter(choice.pieces.clone()).map(copy).buffered(REQUESTS);
        let (mut sum, mut portions) = (Sum::new(first.revision, choice.revision), Vec::new());
        let mut before = None::<PieceName>;
        while let Some((name, copied)) = reads.next().await {
            let added = copied.and_then(|(read, copied)| {
                portions.extend(copied);
                sum.add(&name, read).map_err(|why| refused(&self.at(&name), format!("it {why}")))
            });
            let reached = match before.replace(name).filter(|piece| piece.to > first.revision) {
                Some(piece) => last_reachable(piece.millis, piece.to),
                None => format!("The last reachable time is {}, in {first} alone", time(first.millis())),
            };
            added.map_err(|error| PlaceError { reason: format!("{}. {reached}", error.reason), ..error })?;
        }
        Ok(Later { sum, file: scratch.file(), portions })
    }
}

/// Fetches a backup, or the wanted state of a folder.
pub(crate) async fn fetch(
    places: &Places,
    place: &Place,
    wanted: Wanted,
    spool: &Spool,
) -> Result<Saved, FetchError> {
    if places.is_folder(place).await? {
        return Folder { places: places.clone(), place: place.clone() }.fetch(wanted, spool).await;
    }
    Ok(fetch_file(places, place, wanted, spool).await?)
}

async fn fetch_file(
    places: &Places,
    place: &Place,
    wanted: Wanted,
    spool: &Spool,
) -> Result<Saved, PlaceError> {
    if wanted != Wanted::default() {
        return Err(refused(
            place,
            "a time, a revision or a cluster can only be chosen in a folder of automatic backups",
        ));
    }
    let mut saved = Saved::of_file(places.fetch(place, spool).await?);
    let text = place.to_string();
    let (folder, name) = text.rsplit_once('/').unwrap_or((".", &text));
    // A packed copy is the same backup.
    let Some(name) = Name::parse(name.strip_suffix(".gz").unwrap_or(name)) else { return Ok(saved) };
    let mut highest = name.revision;
    if let Some(folder) = format!("{folder}/").parse().ok().filter(Place::may_be_folder) {
        match (Folder { places: places.clone(), place: folder }).catalog().await {
            Ok(catalog) => highest = highest.max(catalog.highest()),
            // Credentials may allow only this object.
            Err(error) if error.remedy == Remedy::Change => {
                saved.warnings.push(format!("the revisions of newer backups are not known: {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    saved.origin = Some(Origin { cluster: name.cluster, millis: name.millis(), highest });
    Ok(saved)
}

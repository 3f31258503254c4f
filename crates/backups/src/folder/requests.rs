//! The small requests to a folder: lists, pieces and notes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{StreamExt as _, TryStreamExt as _};

use super::catalog::{Catalog, Undecided};
use super::decoder::Decoder;
use super::form::{Form, missing_note};
use super::lineage::Lineage;
use super::names::{Descent, Part, PieceName};
use super::notes::{self, Note};
use crate::limits;
use crate::place::{ByteStream, Chunks, Listing, Place, PlaceError, Places, ReadError, Remedy};

/// Maximum number of such equal requests that run at the same time.
const FOLDER_ATTEMPTS: usize = 3;

/// Makes a request that may be repeated. If it gets no answer within `patience`, an equal one runs beside it, and the
/// first answer counts. The first request goes on, because it may be slow and not lost.
pub(super) async fn hedged<T, F: Future<Output = T>>(mut patience: Duration, request: impl Fn() -> F) -> T {
    let mut running = FuturesUnordered::new();
    loop {
        running.push(request());
        let may_repeat = running.len() < FOLDER_ATTEMPTS;
        tokio::select! {
            Some(answer) = running.next() => return answer,
            () = tokio::time::sleep(patience), if may_repeat => patience *= 2,
        }
    }
}

pub(super) fn refused(place: &Place, reason: impl Into<String>) -> PlaceError {
    PlaceError { place: place.to_string(), reason: reason.into(), remedy: Remedy::Change }
}

/// Returns the file that a manual backup to `place` becomes. Refuses plain text in a folder whose members encrypt, unless the
/// user has asked for it with `is_plain_wanted`. Fails before a long read if the keys are missing.
pub async fn manual_file(
    places: &Places,
    place: &Place,
    unix_millis: u64,
    is_plain_wanted: bool,
) -> Result<Place, PlaceError> {
    places.check_keys(place).await?;
    let file = places.file_for(place, unix_millis).await?;
    if file != *place && !place.is_encrypted() && !is_plain_wanted {
        // Credentials that only write show nothing.
        let listed = Folder { places: places.clone(), place: place.clone() }.outline().await;
        if listed.is_ok_and(|catalog| catalog.form.is_some_and(|note| note.is_encrypted)) {
            let why = "the backups in this folder are encrypted, and this one would be plain text. Name the key file, as \
                       with --backup-key-file";
            return Err(refused(place, why));
        }
    }
    Ok(file)
}

/// A folder of backups.
#[derive(Clone, Debug)]
pub struct Folder {
    pub places: Places,
    pub place: Place,
}

impl Folder {
    /// Returns the place of an upload, a part or a note.
    pub fn at(&self, name: &impl ToString) -> Place {
        self.place.join(&name.to_string())
    }

    /// Lists the folder, but none of its subfolders.
    pub async fn contents(&self) -> Result<Listing, PlaceError> {
        hedged(limits::FOLDER_PATIENCE, || self.places.contents(&self.place)).await
    }

    /// Returns the names in the folder, with the pieces of its ends.
    pub async fn catalog(&self) -> Result<Catalog, PlaceError> {
        self.catalog_with(BTreeMap::new()).await
    }

    /// Returns the names in the folder and its notes, without any pieces.
    pub async fn outline(&self) -> Result<Catalog, PlaceError> {
        let listing = self.contents().await?;
        let mut catalog = Catalog::new(listing.files, &listing.folders);
        // A note is written before the uploads that need it, so it is listed after them.
        if listing.folders.iter().any(|name| name == notes::FOLDER) {
            self.names(self.at(&notes::FOLDER))
                .await?
                .iter()
                .filter_map(|name| Note::parse(name))
                .for_each(|note| catalog.add(note));
        }
        Ok(catalog)
    }

    /// Returns the names in the folder. The pieces of the parts in `listed` are not listed again.
    pub async fn catalog_with(
        &self,
        mut listed: BTreeMap<Part, Vec<PieceName>>,
    ) -> Result<Catalog, PlaceError> {
        let mut catalog = self.outline().await?;
        listed.retain(|part, _| catalog.parts.binary_search(part).is_ok());
        catalog.listed = listed;
        let ends = catalog.ends().filter(|part| !catalog.listed.contains_key(part)).collect();
        self.list(&mut catalog, ends).await?;
        Ok(catalog)
    }

    /// Returns the names in a subfolder. Retention may have removed it meanwhile.
    async fn names(&self, folder: Place) -> Result<Vec<String>, PlaceError> {
        let files = hedged(limits::FOLDER_PATIENCE, || self.places.list_after(&folder, "")).await?;
        Ok(files.into_iter().map(|file| file.name).collect())
    }

    async fn list(&self, catalog: &mut Catalog, parts: Vec<Part>) -> Result<(), PlaceError> {
        let list = |part| async move { self.names(self.at(&part)).await.map(|names| (part, names)) };
        let mut lists = futures::stream::iter(parts).map(list).buffer_unordered(limits::FOLDER_REQUESTS);
        while let Some((part, names)) = lists.try_next().await? {
            catalog
                .listed
                .insert(part, names.iter().filter_map(|name| PieceName::parse(part, name)).collect());
        }
        Ok(())
    }

    /// Makes a decision, and lists the parts that it asks for. Its refusal is an error about the folder.
    pub async fn decide<T>(
        &self,
        catalog: &mut Catalog,
        decision: impl Fn(&Catalog) -> Result<T, Undecided>,
    ) -> Result<T, PlaceError> {
        loop {
            let parts = match decision(catalog) {
                Ok(decided) => return Ok(decided),
                Err(Undecided::Refused(why)) => return Err(refused(&self.place, why)),
                Err(Undecided::Unlisted(parts)) => parts,
            };
            self.list(catalog, parts).await?;
        }
    }

    async fn download(&self, place: &Place) -> Result<ByteStream, PlaceError> {
        hedged(limits::FOLDER_PATIENCE, || self.places.read(place)).await
    }

    /// Returns the decrypted bytes of a piece.
    pub(super) async fn open(&self, piece: PieceName) -> Result<Chunks, ReadError> {
        let place = self.at(&piece);
        Box::pin(self.places.decrypted(&place, self.download(&place).await?)).await
    }

    /// Returns whether an upload is encrypted to every key that is in use and in the key file. Fails if no key
    /// decrypts it, or with `needs_key_of_file` if none of those does.
    pub async fn has_all_keys(&self, name: &str, needs_key_of_file: bool) -> Result<bool, ReadError> {
        let place = self.place.join(name);
        Box::pin(self.places.has_all_keys(&place, self.download(&place).await?, needs_key_of_file)).await
    }

    /// Returns whether an upload is encrypted, by its first bytes.
    pub async fn is_encrypted(&self, name: &str) -> Result<Option<bool>, PlaceError> {
        Places::is_encrypted(self.download(&self.place.join(name)).await?).await
    }

    /// Fails if uploads must be encrypted, and the keys are missing.
    pub async fn check_keys(&self) -> Result<(), PlaceError> {
        self.places.check_keys(&self.place).await
    }

    /// Returns whether the folder refuses to send an upload.
    pub async fn refuses(&self, name: &impl ToString) -> Result<bool, PlaceError> {
        match self.download(&self.at(name)).await {
            Err(error) if error.remedy == Remedy::Wait => Err(error),
            opened => Ok(opened.is_err()),
        }
    }

    /// Reads a piece, and keeps none of its changes.
    pub async fn read(&self, piece: PieceName) -> Result<Decoder, ReadError> {
        self.read_until(piece, 0).await
    }

    /// Reads a piece for its last moment up to a time.
    pub(super) async fn read_until(&self, piece: PieceName, millis: u64) -> Result<Decoder, ReadError> {
        let mut content = self.open(piece).await?;
        let mut read = Decoder::until(millis);
        while content.try_next().await?.is_some_and(|bytes| read.feed(&bytes)) {}
        Ok(read)
    }

    /// Writes a file, for which `expected` is the usual time. Returns the time that the successful request took.
    pub async fn put(&self, place: &Place, bytes: Bytes, expected: Duration) -> Result<Duration, PlaceError> {
        let put = || async {
            let started = tokio::time::Instant::now();
            self.places.check_exists(&self.place).await?;
            self.places.put(place, bytes.clone()).await.map(|()| started.elapsed())
        };
        hedged(limits::FOLDER_PATIENCE + 2 * expected, put).await
    }

    /// Writes a note.
    pub async fn note(&self, note: &Note) -> Result<(), PlaceError> {
        self.put(&self.at(note), Bytes::new(), Duration::ZERO).await.map(drop)
    }

    /// Makes the listing show the form of the uploads that follow.
    pub async fn note_form(&self, catalog: &mut Catalog, own: Form) -> Result<(), PlaceError> {
        if let Some(note) = missing_note(catalog, own) {
            self.note(&note).await?;
            catalog.add(note);
        }
        Ok(())
    }

    /// Records that a cluster, which has changed nothing up to the revision `start`, takes the place of another one.
    pub async fn note_descent(
        &self,
        catalog: &mut Catalog,
        descent: Descent,
        start: i64,
    ) -> Result<(), PlaceError> {
        let notes = Lineage::new(catalog).inheritance(descent.cluster, start, descent.parent);
        for note in notes {
            self.note(&note).await?;
            catalog.add(note);
        }
        if !catalog.descends(descent.cluster, descent.parent) {
            self.put(&self.at(&descent), Bytes::new(), Duration::ZERO).await?;
            catalog.descents.push(descent);
        }
        Ok(())
    }
}

//! Backups in object stores: Amazon S3 and everything that speaks its protocol, Google Cloud Storage, and Azure
//! Blob Storage.
//!
//! A request without an answer may have succeeded. Its repetition is then refused: the object cannot be replaced or is
//! gone, or the upload has ended. So the content of the bucket decides whether a write or a removal has failed.
//!
//! A name that both a folder and an object with content have is refused, unless it ends with `/` or `#object`. A seed
//! that equals the member's `--backup-to` is always the folder. With credentials that may not list, a name without a
//! final `/` means the object. With the server `SeaweedFS`, reading the bare name of an empty folder is an error.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, MultipartUpload, ObjectMeta, ObjectStoreExt as _};

use super::bucket::{Bucket, Buckets};
use super::cloud_settings::Cloud;
use super::{ByteStream, Found, Listing, Place, PlaceError, Remedy, cloud_http, web};
use crate::limits;

/// Maximum number of parts of an expected backup. Amazon S3 takes 10,000; the rest is for a store that is larger
/// than expected.
const BACKUP_PARTS: u64 = 5_000;
/// What follows the name of an object to tell it from a folder of the same name.
const OBJECT_SUFFIX: &str = "#object";

/// An object or a folder in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    cloud: Cloud,
    /// Azure calls it a container.
    bucket: String,
    /// It ends with `/` if it was written so, which makes it a folder.
    key: String,
    /// Whether it was written with [`OBJECT_SUFFIX`], and so is no folder.
    is_object: bool,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.cloud {
            Cloud::Amazon => "s3",
            Cloud::Google => "gs",
            Cloud::Azure => "az",
        };
        let suffix = if self.is_object { OBJECT_SUFFIX } else { "" };
        write!(f, "{scheme}://{}/{}{suffix}", self.bucket, self.key)
    }
}

impl Location {
    pub(super) fn new(scheme: &str, rest: &str) -> Result<Self, String> {
        let cloud = match scheme {
            "s3" => Cloud::Amazon,
            "gs" => Cloud::Google,
            _ => Cloud::Azure,
        };
        let (rest, is_object) = rest.strip_suffix(OBJECT_SUFFIX).map_or((rest, false), |rest| (rest, true));
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.contains(':') {
            return Err(format!(
                "{scheme}:// takes no password and no port; use {scheme}://BUCKET/NAME, and the variables of the cloud"
            ));
        }
        if setstone_client::internal::has_signature(rest) {
            return Err(format!("{scheme}:// takes no signature; use the variables of the cloud"));
        }
        let key = Path::parse(key).map_err(|error| format!("{scheme}://{rest}: {error}"))?;
        if bucket.is_empty() {
            return Err(format!("{scheme}://{rest} names no bucket; use {scheme}://BUCKET/NAME"));
        }
        let slash = if key != Path::ROOT && rest.ends_with('/') { "/" } else { "" };
        let location = Self { cloud, bucket: bucket.to_owned(), key: format!("{key}{slash}"), is_object };
        if is_object && location.is_written_as_folder() {
            return Err(format!(
                "{scheme}://{rest} is a folder; write {OBJECT_SUFFIX} after the name of an object"
            ));
        }
        Ok(location)
    }

    pub(super) fn may_be_folder(&self) -> bool {
        !self.is_object
    }

    pub(super) fn join(&self, name: &str) -> Self {
        Self { key: format!("{}{name}", self.prefix()), ..self.clone() }
    }

    /// Returns what the keys in this folder begin with.
    fn prefix(&self) -> String {
        if self.is_written_as_folder() { self.key.clone() } else { format!("{}/", self.key) }
    }

    fn is_written_as_folder(&self) -> bool {
        self.key.is_empty() || self.key.ends_with('/')
    }

    /// Returns the path of the object.
    fn object(&self, place: &Place) -> Result<Path, PlaceError> {
        // A path has no final slash, so it would name the object beside the folder.
        if self.is_written_as_folder() {
            return Err(place.error(Remedy::Change, "this is a folder; add the name of the backup"));
        }
        Path::parse(&self.key).map_err(|error| place.error(Remedy::Change, error))
    }

    /// Returns the calls for this location. Messages call it `place`.
    pub(super) fn open<'a>(&'a self, buckets: &Buckets, place: &'a Place) -> Access<'a> {
        Access { location: self, bucket: buckets.get(self.cloud, &self.bucket), place }
    }
}

/// A location with the client of its bucket.
pub(super) struct Access<'a> {
    location: &'a Location,
    bucket: Arc<Bucket>,
    place: &'a Place,
}

impl Access<'_> {
    fn failed(&self, error: &object_store::Error) -> PlaceError {
        self.bucket.failed(self.place, error)
    }

    /// Begins an upload of about `bytes` bytes.
    pub(super) async fn create(self, bytes: u64) -> Result<Parts, PlaceError> {
        let object = self.location.object(self.place)?;
        let upload = begin(&self.bucket, self.place, &object).await?;
        Ok(Parts { bucket: self.bucket, object, upload, size: part_bytes(bytes), written: Sum::default() })
    }

    /// Writes the object in one request.
    pub(super) async fn put(self, bytes: Bytes) -> Result<(), PlaceError> {
        let object = self.location.object(self.place)?;
        let mut written = self.bucket.store(self.place)?.put(&object, bytes.clone().into()).await;
        if written.as_ref().is_err_and(|error| self.bucket.learns_checksums(error)) {
            written = self.bucket.store(self.place)?.put(&object, bytes.clone().into()).await;
        }
        let Err(failure) = written.map_err(|error| self.failed(&error)) else { return Ok(()) };
        // After any other failure, the store would not answer a read either.
        let is_written = failure.remedy == Remedy::Change
            && holds(&self.bucket, self.place, &object, Sum::default().with(&bytes)).await == Some(true);
        if is_written { Ok(()) } else { Err(failure) }
    }

    pub(super) async fn read(self) -> Result<ByteStream, PlaceError> {
        let object = self.location.object(self.place)?;
        let found = self.bucket.store(self.place)?.get_opts(&object, cloud_http::download()).await;
        let download = Download::new(&self.bucket, self.place, found.map_err(|error| self.failed(&error))?);
        let next = async |mut download: Download| Ok(download.next().await?.map(|part| (part, download)));
        Ok(futures::stream::try_unfold(download, next).boxed())
    }

    /// Returns the objects and subfolders whose names sort after `after`.
    pub(super) async fn list(&self, after: &str) -> Result<Listing, PlaceError> {
        self.list_within(after, limits::BACKUP_LIST_BYTES, |_| false).await
    }

    /// Returns whether objects lie below the name.
    async fn has_content(&self) -> Result<bool, PlaceError> {
        let has_name = |listing: &Listing| *listing != Listing::default();
        Ok(has_name(&self.list_within("", limits::BACKUP_LIST_BYTES, has_name).await?))
    }

    /// Returns the same, but `false` if the store refuses the list: credentials for one object need no right to list.
    async fn shows_content(&self) -> Result<bool, PlaceError> {
        match self.has_content().await {
            Err(error) if error.remedy == Remedy::Change => Ok(false),
            known => known,
        }
    }

    /// Lists pages until the last one, or until the names so far are enough.
    async fn list_within(
        &self,
        after: &str,
        most_bytes: usize,
        is_enough: fn(&Listing) -> bool,
    ) -> Result<Listing, PlaceError> {
        let (store, prefix) = (self.bucket.store(self.place)?, self.location.prefix());
        // Azure's emulator and Amazon's directory buckets cannot start a list at a name.
        let can_skip = self.location.cloud != Cloud::Azure && !self.location.bucket.ends_with("--x-s3");
        let mut options = PaginatedListOptions {
            offset: (can_skip && !after.is_empty()).then(|| format!("{prefix}{after}")),
            delimiter: Some("/".into()),
            ..PaginatedListOptions::default()
        };
        // The empty object with which a console marks a folder has no name in that folder.
        let name = |path: &Path| {
            let name = path.as_ref().strip_prefix(&prefix)?;
            (name > after && !name.contains('/')).then(|| name.to_owned())
        };
        let (mut listing, mut bytes) = (Listing::default(), 0);
        for _ in 0..limits::BACKUP_LIST_PAGES {
            let page =
                store.list_paginated(Some(&*prefix).filter(|prefix| !prefix.is_empty()), options.clone());
            let page = page.await.map_err(|error| self.failed(&error))?;
            let paths = page.result.objects.iter().map(|object| &object.location);
            let names = paths.chain(&page.result.common_prefixes).filter_map(name);
            bytes += names.map(|name| size_of::<Found>() + name.len()).sum::<usize>();
            if bytes > most_bytes {
                let reason = format!("the list has more than {most_bytes} bytes; use a smaller folder");
                return Err(self.place.error(Remedy::Change, reason));
            }
            listing.folders.extend(page.result.common_prefixes.iter().filter_map(name));
            listing.files.extend(page.result.objects.iter().filter_map(|object| {
                let modified_millis = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
                Some(Found { name: name(&object.location)?, bytes: object.size, modified_millis })
            }));
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() || is_enough(&listing) {
                listing.files.sort_by(|one, other| one.name.cmp(&other.name));
                listing.folders.sort();
                listing.folders.dedup();
                return Ok(listing);
            }
        }
        let reason =
            format!("the list has more than {} pages; use a smaller folder", limits::BACKUP_LIST_PAGES);
        Err(self.place.error(Remedy::Change, reason))
    }

    /// Returns whether a reader takes the name for a folder. Fails if it is both a folder and an object with content.
    pub(super) async fn is_folder(&self) -> Result<bool, PlaceError> {
        if self.location.is_written_as_folder() || self.location.is_object {
            return Ok(!self.location.is_object);
        }
        let object = self.location.object(self.place)?;
        // A download that is dropped at once. HEAD would be a further demand on the server, and its errors have no text.
        let found = self.bucket.store(self.place)?.get_opts(&object, cloud_http::download()).await;
        match found.map(|found| found.meta.size) {
            // SeaweedFS sends an empty object for the name of a folder.
            Ok(0) => self.has_content().await,
            Ok(_) if self.shows_content().await? => Err(self.ambiguous()),
            Ok(_) => Ok(false),
            Err(object_store::Error::NotFound { .. }) => Ok(true),
            // A policy for `FOLDER/*` does not cover the name `FOLDER`.
            Err(error @ object_store::Error::PermissionDenied { .. }) => {
                let mut refusal = self.failed(&error);
                match self.has_content().await {
                    Ok(true) => return Ok(true),
                    Ok(false) => refusal.reason.push_str("; if this is a folder, end its name with /"),
                    Err(_) => {}
                }
                Err(refusal)
            }
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Returns the same for a writer, for which an unused name is that of a new object.
    pub(super) async fn is_existing_folder(&self) -> Result<bool, PlaceError> {
        let is_open = self.location.may_be_folder() && !self.location.is_written_as_folder();
        if is_open && !self.shows_content().await? {
            return Ok(false);
        }
        self.is_folder().await
    }

    fn ambiguous(&self) -> PlaceError {
        let place = self.place;
        let reason = format!(
            "both a folder and an object have this name. Write {place}/ for the folder, or {place}{OBJECT_SUFFIX} for the object"
        );
        place.error(Remedy::Change, reason)
    }

    /// Removes the object. A missing one is no error, as in Amazon S3.
    pub(super) async fn remove(self) -> Result<(), PlaceError> {
        let object = self.location.object(self.place)?;
        match self.bucket.store(self.place)?.delete(&object).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Removes the objects one after the other: a request for many would remove them in any order.
    pub(super) async fn remove_folder(self) -> Result<(), PlaceError> {
        for found in self.list("").await?.files.iter().rev() {
            let (location, place) = (self.location.join(&found.name), self.place.join(&found.name));
            Access { location: &location, bucket: self.bucket.clone(), place: &place }.remove().await?;
        }
        Ok(())
    }
}

/// Length and checksum of a content.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Sum {
    bytes: u64,
    crc: u32,
}

impl Sum {
    fn with(self, more: &[u8]) -> Self {
        Self {
            bytes: self.bytes + more.len() as u64,
            crc: setstone_types::crc::crc32c_append(self.crc, more),
        }
    }
}

/// Returns whether the bucket has the object with this content; `None` if it cannot be read.
async fn holds(bucket: &Arc<Bucket>, place: &Place, object: &Path, content: Sum) -> Option<bool> {
    let found = match bucket.store(place).ok()?.get_opts(object, cloud_http::download()).await {
        Ok(found) if found.meta.size == content.bytes => found,
        Ok(_) | Err(object_store::Error::NotFound { .. }) => return Some(false),
        Err(_) => return None,
    };
    let (mut download, mut read) = (Download::new(bucket, place, found), Sum::default());
    while let Some(part) = download.next().await.ok()? {
        read = read.with(&part);
    }
    Some(read == content)
}

/// A download that continues at the first missing byte. `object_store` does that only in the first minute, and only a
/// few times in all.
struct Download {
    bucket: Arc<Bucket>,
    place: Place,
    /// The object when the download began.
    version: ObjectMeta,
    body: BoxStream<'static, object_store::Result<Bytes>>,
    /// Number of bytes that were read.
    read: u64,
    /// Number of attempts since the last byte.
    attempts: usize,
}

impl Download {
    fn new(bucket: &Arc<Bucket>, place: &Place, found: GetResult) -> Self {
        let (bucket, place, version) = (bucket.clone(), place.clone(), found.meta.clone());
        Self { bucket, place, version, body: found.into_stream(), read: 0, attempts: 0 }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, PlaceError> {
        loop {
            match self.body.next().await {
                Some(Ok(part)) => {
                    self.read += part.len() as u64;
                    self.attempts = if part.is_empty() { self.attempts } else { 0 };
                    return Ok(Some(part));
                }
                Some(Err(error)) if self.read < self.version.size => self.resume(error).await?,
                Some(Err(_)) | None => return Ok(None),
            }
        }
    }

    /// Asks for the rest, until the server sends it.
    async fn resume(&mut self, mut error: object_store::Error) -> Result<(), PlaceError> {
        loop {
            let failure = self.bucket.failed(&self.place, &error);
            if failure.remedy == Remedy::Change || !web::pause(&mut self.attempts).await {
                return Err(failure);
            }
            let rest = GetOptions { range: Some((self.read..).into()), ..cloud_http::download() };
            match self.bucket.store(&self.place)?.get_opts(&self.version.location, rest).await {
                Ok(found) if found.meta == self.version => {
                    self.body = found.into_stream();
                    return Ok(());
                }
                Ok(_) => {
                    return Err(self.place.error(Remedy::Wait, "the object was replaced while it was read"));
                }
                Err(next) => error = next,
            }
        }
    }
}

/// Returns the size of the parts of an object of about `bytes` bytes.
fn part_bytes(bytes: u64) -> usize {
    usize::try_from(bytes / BACKUP_PARTS).unwrap_or(usize::MAX).max(limits::BACKUP_PART_BYTES)
}

async fn begin(
    bucket: &Bucket,
    place: &Place,
    object: &Path,
) -> Result<Box<dyn MultipartUpload>, PlaceError> {
    let begun = bucket.store_for_parts(place)?.put_multipart_opts(object, cloud_http::upload()).await;
    begun.map_err(|error| bucket.failed(place, &error))
}

/// The parts of an object that does not exist yet.
pub(super) struct Parts {
    bucket: Arc<Bucket>,
    object: Path,
    upload: Box<dyn MultipartUpload>,
    size: usize,
    /// The parts so far.
    written: Sum,
}

impl Parts {
    /// Returns the size of a part in bytes. All parts but the last must have it.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) async fn write(mut self, place: &Place, part: Bytes) -> Result<Self, PlaceError> {
        let mut written = self.upload.put_part(part.clone().into()).await;
        if self.written.bytes == 0 && written.as_ref().is_err_and(|error| self.bucket.learns_checksums(error))
        {
            // An upload names its kind of checksum when it begins.
            self.abort().await;
            self.upload = begin(&self.bucket, place, &self.object).await?;
            written = self.upload.put_part(part.clone().into()).await;
        }
        self.written = self.written.with(&part);
        match written {
            Ok(()) => Ok(self),
            Err(error) => {
                let failure = self.bucket.failed(place, &error);
                self.abort().await;
                Err(failure)
            }
        }
    }

    pub(super) async fn finish(mut self, place: &Place) -> Result<(), PlaceError> {
        let Err(error) = self.upload.complete().await else { return Ok(()) };
        let mut failure = self.bucket.failed(place, &error);
        // First, so that a delayed request does not complete the upload after the look.
        self.abort().await;
        match holds(&self.bucket, place, &self.object, self.written).await {
            Some(true) => return Ok(()),
            Some(false) => {}
            None => failure.reason.push_str("; the upload may be complete all the same"),
        }
        Err(failure)
    }

    pub(super) async fn abort(&mut self) {
        if let Err(error) = self.upload.abort().await {
            let error = web::causes(&error);
            tracing::debug!(
                error,
                "the parts of a broken upload remain until the bucket's rules remove them"
            );
        }
    }
}

#[cfg(test)]
#[path = "cloud_tests.rs"]
mod tests;

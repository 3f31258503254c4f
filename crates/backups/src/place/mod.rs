//! Places of backups: files, standard input and output, web servers, and the object stores of clouds.
//!
//! A backup gets its name only when it is complete: a file is renamed after it was synced, an object appears
//! when its upload is completed. Memory use does not depend on the size of a backup.
//!
//! * `name`: names of the backups in a folder
//! * `local`: files, devices, pipes, standard input and output
//! * `partial`: incomplete files, and the removal of those that killed writers have left
//! * `upload`: a backup that is being written
//! * `packing`: backups that were packed with zstd, gzip or another program; `decoding` runs the decoders
//! * `encryption`: encrypted files; `keys`, or `no_keys` without the feature `encryption`: the calls to age
//! * `fetched`: a backup as a file, for formats that need random access
//! * `scratch`: a temporary file for several downloads; `compressed`: the copy of a backup in one
//! * `folders`: whether a name means a folder, what a folder contains, and its removal
//! * `sse`: keys of S3's own encryption that have no effect
//! * `cloud`, `web`: object stores and web servers, with the feature `clouds`
//! * `bucket`, `cloud_settings`, `cloud_http`: the client of an object store, its variables, and its connections
//!
//! A request fails after a minute, plus a second for each 16 KiB that it uploads. One that gets 408, 429 or 5xx is
//! retried, and a part that still fails is sent up to two more times. A download fails after five attempts without
//! progress, or if the object was replaced.

#[cfg(feature = "clouds")]
mod bucket;
#[cfg(feature = "clouds")]
mod cloud;
#[cfg(feature = "clouds")]
mod cloud_http;
#[cfg(feature = "clouds")]
mod cloud_settings;
mod compressed;
mod decoding;
mod encryption;
mod fetched;
mod folders;
#[cfg_attr(not(feature = "encryption"), path = "no_keys.rs")]
pub mod keys;
mod local;
pub mod name;
mod packing;
mod partial;
mod scratch;
mod sse;
mod upload;
#[cfg(feature = "clouds")]
mod web;

pub use decoding::{Chunks, ReadError};
pub use fetched::Fetched;
pub use scratch::{Portion, Scratch};
pub use upload::Sum;
pub use upload::Upload;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;

use crate::env::real_files::RealFiles;
use crate::env::tasks::Threads;
use crate::env::{Files, Tasks, run_blocking};

/// What precedes the scheme of a place whose files are encrypted.
const ENCRYPTED: &str = "age+";
const WITHOUT_ENCRYPTION: &str = "this program was built without the feature \"encryption\"";

/// Where a backup is, or a folder of backups: a path, `-`, `https://…`, `s3://…`, `gs://…` or `az://…`.
///
/// With `age+` before the scheme, as in `age+s3://…` or `age+file://PATH`, backups are encrypted when they are written.
#[derive(Clone, PartialEq, Eq)]
pub struct Place(Kind, Form);

/// How backups are written to a place.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    Encrypted,
}

#[derive(Clone, PartialEq, Eq)]
enum Kind {
    /// Standard input or output.
    Standard,
    /// A file, a device, a pipe or a directory.
    Path(PathBuf),
    /// A file on a web server.
    #[cfg(feature = "clouds")]
    Web(String),
    /// An object, or the common prefix of several.
    #[cfg(feature = "clouds")]
    Cloud(cloud::Location),
}

/// What helps after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// The same call may succeed later: the network, the server or the disk has a problem.
    Wait,
    /// The name, a setting or a permission must change first.
    Change,
}

/// Error from using a place.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}: {reason}")]
pub struct PlaceError {
    /// The place, without secrets.
    pub place: String,
    /// What happened, and what to do.
    pub reason: String,
    /// Whether a later call may succeed.
    pub remedy: Remedy,
}

/// Bytes of a backup, in order.
pub type ByteStream = BoxStream<'static, Result<Bytes, PlaceError>>;

/// A backup in a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// Name in the folder.
    pub name: String,
    /// Size in bytes.
    pub bytes: u64,
    /// Time of the last change, in milliseconds since the Unix epoch; 0 if it is unknown.
    pub modified_millis: u64,
}

/// What a folder contains, sorted by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub files: Vec<Found>,
    pub folders: Vec<String>,
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Logs and the status show places, and a backup would get the key as its name.
        if setstone_client::internal::has_private_key(text) {
            return Err(
                "this is a private key, not a place; give the path of its file with --backup-key-file".into(),
            );
        }
        match text.strip_prefix(ENCRYPTED) {
            None => Ok(Self(Kind::parse(text)?, Form::Plain)),
            Some(path) if !path.contains("://") => {
                Err(format!("write age+file://{path} to encrypt, or ./{text} for a plain file of this name"))
            }
            Some(rest) if cfg!(feature = "encryption") => Ok(Self(Kind::parse(rest)?, Form::Encrypted)),
            Some(_) => Err(WITHOUT_ENCRYPTION.into()),
        }
    }
}

impl Kind {
    fn parse(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return match text {
                "" => Err("the place of the backup is empty".into()),
                "-" => Ok(Self::Standard),
                path => Ok(Self::Path(path.into())),
            };
        };
        match scheme {
            "file" => Ok(Self::Path(rest.into())),
            #[cfg(feature = "clouds")]
            "http" | "https" => web::check(text).map(|()| Self::Web(text.to_owned())),
            #[cfg(feature = "clouds")]
            "s3" | "gs" | "az" => cloud::Location::new(scheme, rest).map(Self::Cloud),
            #[cfg(not(feature = "clouds"))]
            "http" | "https" | "s3" | "gs" | "az" => Err(format!(
                "this program was built without access to {scheme}://; build it with the feature \"clouds\", or \
                 copy the backup to a file"
            )),
            _ => Err(format!("{scheme}:// is not supported; use a path, -, https://, s3://, gs:// or az://")),
        }
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Place").field(&self.to_string()).finish()
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_encrypted() && !self.is_standard() {
            f.write_str(ENCRYPTED)?;
        }
        match &self.0 {
            Kind::Standard => f.write_str("-"),
            Kind::Path(path) if self.is_encrypted() => write!(f, "file://{}", path.display()),
            Kind::Path(path) => write!(f, "{}", path.display()),
            // The query of a signed URL grants access.
            #[cfg(feature = "clouds")]
            Kind::Web(url) => f.write_str(&web::without_secrets(url)),
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => write!(f, "{location}"),
        }
    }
}

impl Place {
    fn of_path(path: PathBuf) -> Self {
        Self(Kind::Path(path), Form::Plain)
    }

    /// Returns whether backups are encrypted when they are written here.
    #[doc(hidden)]
    pub fn is_encrypted(&self) -> bool {
        self.1 == Form::Encrypted
    }

    /// Returns the same place, for backups that are encrypted or are not.
    #[doc(hidden)]
    #[must_use]
    pub fn with_encryption(&self, encrypts: bool) -> Self {
        Self(self.0.clone(), if encrypts { Form::Encrypted } else { Form::Plain })
    }

    /// Returns whether this is standard input or output.
    pub fn is_standard(&self) -> bool {
        self.0 == Kind::Standard
    }

    /// Returns whether the place can be a folder, in which backups have names.
    pub fn may_be_folder(&self) -> bool {
        match &self.0 {
            Kind::Standard => false,
            Kind::Path(_) => true,
            #[cfg(feature = "clouds")]
            Kind::Web(_) => false,
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.may_be_folder(),
        }
    }

    /// Returns the place of the backup `name` in this folder. With `/` in the name, it is in a subfolder.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        match &self.0 {
            Kind::Standard => self.clone(),
            Kind::Path(path) => Self(Kind::Path(path.join(name)), self.1),
            #[cfg(feature = "clouds")]
            Kind::Web(_) => self.clone(),
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => Self(Kind::Cloud(location.join(name)), self.1),
        }
    }

    fn error(&self, remedy: Remedy, reason: impl fmt::Display) -> PlaceError {
        // An object store's error has the URL of its endpoint or proxy.
        let reason = setstone_client::internal::shortened(&setstone_client::internal::without_passwords(
            &reason.to_string(),
        ));
        PlaceError { place: self.to_string(), reason, remedy }
    }

    fn io_error(&self, error: &io::Error) -> PlaceError {
        use io::ErrorKind::{
            InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem,
        };
        let remedy = match error.kind() {
            InvalidFilename | IsADirectory | NotADirectory | NotFound | PermissionDenied
            | ReadOnlyFilesystem => Remedy::Change,
            _ => Remedy::Wait,
        };
        self.error(remedy, error)
    }
}

/// Where a backup is copied to while it is read.
#[derive(Clone, Debug)]
pub struct Spool {
    /// File system with the directory.
    pub files: Arc<dyn Files>,
    /// An existing directory.
    pub directory: PathBuf,
}

impl Spool {
    /// Returns the system's directory for temporary files, which `TMPDIR` changes.
    pub fn temporary() -> Self {
        Self { files: Arc::new(RealFiles), directory: std::env::temp_dir() }
    }

    /// Creates a file without a name, which disappears when it is closed. Blocks.
    pub fn unnamed(&self) -> io::Result<Box<dyn crate::env::files::File>> {
        local::unnamed(&*self.files, &self.directory)
    }
}

/// Access to the places of backups. Clones are cheap, and share their connections to object stores.
#[derive(Clone, Debug)]
pub struct Places {
    files: Arc<dyn Files>,
    tasks: Arc<dyn Tasks>,
    key_file: Option<Arc<encryption::KeyFile>>,
    own_folder: Option<Place>,
    #[cfg(feature = "clouds")]
    buckets: Arc<bucket::Buckets>,
}

// `Config` and `Builder` are unwind safe, and can hold an access. A panic leaves no handle half changed.
impl std::panic::UnwindSafe for Places {}
impl std::panic::RefUnwindSafe for Places {}

impl Places {
    /// Creates an access to the files of this machine and to the network.
    pub fn real() -> Self {
        Self::new(Arc::new(RealFiles), Arc::new(Threads))
    }

    /// Creates an access to these files and to the network.
    pub fn new(files: Arc<dyn Files>, tasks: Arc<dyn Tasks>) -> Self {
        Self {
            files,
            tasks,
            key_file: None,
            own_folder: None,
            #[cfg(feature = "clouds")]
            buckets: Arc::default(),
        }
    }

    /// Returns this access with `store` in the place of every bucket.
    #[cfg(feature = "clouds")]
    #[must_use]
    pub fn with_store(self, store: impl cloud_settings::Store) -> Self {
        let buckets = bucket::Buckets { substitute: Some(Arc::new(store)), ..bucket::Buckets::default() };
        Self { buckets: Arc::new(buckets), ..self }
    }

    /// Writes a small file or object in one request, and replaces one of the same name. It is whole and durable when
    /// this returns. Missing directories are created. For an encrypted place, the bytes come from [`Places::seal`].
    pub async fn put(&self, place: &Place, bytes: Bytes) -> Result<(), PlaceError> {
        if place.is_encrypted() && !bytes.is_empty() && !bytes.starts_with(encryption::SIGNATURE) {
            return Err(place.error(Remedy::Change, "this place takes no plain text"));
        }
        match &place.0 {
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                self.blocking(place, move || local::put(&files, &path, &bytes)).await
            }
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.open(&self.buckets, place).put(bytes).await,
            _ => Err(place
                .error(Remedy::Change, "this place has no files; use a directory, s3://, gs:// or az://")),
        }
    }

    /// Returns all of a small file or object. Fails if it has more than `most_bytes`.
    pub async fn get(&self, place: &Place, most_bytes: usize) -> Result<Bytes, PlaceError> {
        let mut content = self.read(place).await?;
        let mut all = bytes::BytesMut::new();
        while let Some(bytes) = content.next().await.transpose()? {
            if bytes.len() > most_bytes - all.len() {
                return Err(
                    place.error(Remedy::Change, format!("it has more than the limit of {most_bytes} bytes"))
                );
            }
            all.extend_from_slice(&bytes);
        }
        Ok(all.freeze())
    }

    /// Reads a backup from the beginning.
    pub async fn read(&self, place: &Place) -> Result<ByteStream, PlaceError> {
        let input = match &place.0 {
            Kind::Standard => local::Input::standard(),
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                self.blocking(place, move || local::Input::open(&*files, &path)).await?
            }
            #[cfg(feature = "clouds")]
            Kind::Web(url) => return web::read(place, url).await,
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => return location.open(&self.buckets, place).read().await,
        };
        let (places, place) = (self.clone(), place.clone());
        Ok(futures::stream::unfold(Some(input), move |input| {
            let (places, place) = (places.clone(), place.clone());
            async move {
                let mut input = input?;
                let read = places.blocking(&place, move || input.next().map(|bytes| (bytes, input))).await;
                match read {
                    Ok((bytes, _)) if bytes.is_empty() => None,
                    Ok((bytes, input)) => Some((Ok(bytes), Some(input))),
                    Err(error) => Some((Err(error), None)),
                }
            }
        })
        .boxed())
    }

    /// Copies a backup, uncompressed, to a file without a name in `spool`. Messages call it `place`.
    pub async fn keep(
        &self,
        place: &Place,
        mut content: ByteStream,
        spool: &Spool,
    ) -> Result<Fetched, PlaceError> {
        let (spool, copy) = (spool.clone(), Place::of_path(spool.directory.clone()));
        let mut file = self.blocking(&copy, move || spool.unnamed()).await?;
        let mut offset = 0;
        while let Some(bytes) = content.next().await {
            let bytes = bytes?;
            let next = offset + bytes.len() as u64;
            file = self.blocking(&copy, move || file.write_at(&bytes, offset).map(|()| file)).await?;
            offset = next;
        }
        Ok(Fetched::copy(place, file))
    }

    /// Removes a backup.
    pub async fn remove(&self, place: &Place) -> Result<(), PlaceError> {
        match &place.0 {
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                self.blocking(place, move || files.remove_file(&path)).await
            }
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => location.open(&self.buckets, place).remove().await,
            _ => Err(place.error(Remedy::Change, "nothing can be removed here")),
        }
    }

    /// Runs a job on a thread for blocking work. Its error is one of `place`.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        place: &Place,
        job: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, PlaceError> {
        let done = run_blocking(&*self.tasks, job).await.and_then(|result| result);
        done.map_err(|error| place.io_error(&error))
    }
}

#[cfg(test)]
#[cfg(feature = "clouds")]
#[path = "mock_tests.rs"]
mod mock;
#[cfg(test)]
#[cfg(feature = "clouds")]
mod servers_tests;
#[cfg(test)]
mod tests;

//! Encrypted files (docs/design/encryption.md). A writer encrypts if the place says so. A reader goes by a file's first
//! bytes, so a folder may hold both kinds.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::decoding::{Chunks, Decoding, Input, ReadError, peek};
use super::keys::{Encrypting, Keys};
use super::{Place, PlaceError, Places, Remedy};
use crate::env::files::read_small;
use crate::env::real_files::{read_input, shown_key_path};
use crate::env::{Files, run_blocking};
use crate::limits;

/// First bytes of an encrypted file.
pub(super) const SIGNATURE: &[u8] = b"age-encryption.org/";
/// Start of the last line of its header.
const HEADER_END: &[u8] = b"\n--- ";

/// A file of keys. It is read until it is usable once. After that, only [`Places::compare_key_file`] changes the keys.
pub(super) struct KeyFile {
    /// People also give the key itself here, so no message shows it as it is.
    path: PathBuf,
    /// Whether keys are usable only if they can encrypt.
    must_encrypt: bool,
    in_use: OnceCell<Mutex<InUse>>,
    last_error: Mutex<Option<String>>,
}

/// The keys of a process.
#[derive(Clone)]
struct InUse {
    keys: Arc<Keys>,
    /// Names of those that the file had when it was last usable. There is at least one.
    in_file: Vec<String>,
    /// Whether the file was missing or invalid at the last look.
    is_file_unusable: bool,
}

impl InUse {
    fn new(keys: Arc<Keys>) -> Self {
        Self { in_file: keys.names(), keys, is_file_unusable: false }
    }

    /// Returns the keys after a look at the file. They change only if it has other keys, and none that is in use.
    fn after_look(&self, file: Option<&Keys>) -> Self {
        let Some(file) = file else { return Self { is_file_unusable: true, ..self.clone() } };
        let (used, found) = (self.keys.names(), file.names());
        let has_used_key = found.iter().any(|name| used.contains(name));
        let keys = if has_used_key { self.keys.clone() } else { self.keys.with(file) };
        let in_file = keys.names().into_iter().filter(|name| found.contains(name)).collect();
        Self { keys, in_file, is_file_unusable: false }
    }
}

impl fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyFile").finish_non_exhaustive()
    }
}

impl KeyFile {
    async fn read(self: &Arc<Self>, places: &Places) -> Result<Arc<Keys>, String> {
        let (file, files) = (self.clone(), places.files.clone());
        let may_wait = places.tasks.has_threads();
        let read = run_blocking(&*places.tasks, move || {
            let unusable = |why| format!("the key file {} cannot be used: {why}", shown_key_path(&file.path));
            file.parse(&*files, may_wait).map(Arc::new).map_err(unusable)
        });
        let read = timeout(limits::BACKUP_SILENCE, read).await.map_err(|_| "reading the key file hangs")?;
        read.map_err(|error| error.to_string())?
    }

    /// Blocks. If it `may_wait` for the operating system, it reads a file or pipe of that, and not one of `files`.
    fn parse(&self, files: &dyn Files, may_wait: bool) -> io::Result<Keys> {
        let (path, most) = (&self.path, limits::BACKUP_KEY_FILE_BYTES as u64);
        let bytes = if may_wait { read_input(path, most) } else { read_small(files, path, most) };
        let keys = Keys::parse(&bytes?).map_err(io::Error::other)?;
        if self.must_encrypt {
            keys.encrypt()?;
        }
        Ok(keys)
    }
}

impl Places {
    /// Returns this access with the keys of a file, which is read when they are needed.
    #[must_use]
    pub fn with_key_file(self, path: Option<PathBuf>) -> Self {
        self.with_keys(path, false)
    }

    /// Returns the same for a member's uploads. Keys that only decrypt then count as unusable.
    #[must_use]
    pub fn with_upload_key_file(self, path: Option<PathBuf>) -> Self {
        self.with_keys(path, true)
    }

    fn with_keys(self, path: Option<PathBuf>, must_encrypt: bool) -> Self {
        let (in_use, last_error) = Default::default();
        let key_file = path.map(|path| Arc::new(KeyFile { path, must_encrypt, in_use, last_error }));
        Self { key_file, ..self }
    }

    /// Returns the public keys, which are empty until the file was read; `None` without a key file.
    pub fn key_names(&self) -> Option<Vec<String>> {
        self.key_file.as_ref().map(|_| self.in_use().map_or_default(|in_use| in_use.keys.names()))
    }

    /// Returns those of [`Places::key_names`] that the file still has. A restore would have only these.
    pub fn key_names_in_file(&self) -> Vec<String> {
        self.in_use().map_or_default(|in_use| in_use.in_file)
    }

    fn in_use(&self) -> Option<InUse> {
        Some(self.key_file.as_ref()?.in_use.get()?.lock().clone())
    }

    /// Returns why the key file was unusable at the last attempt.
    pub fn key_error(&self) -> Option<String> {
        self.key_file.as_ref().filter(|file| !file.in_use.initialized())?.last_error.lock().clone()
    }

    /// Reads the file again, and adds its keys if it has lost all that are in use. Otherwise no seed could read the
    /// uploads. The old keys stay, because other members may have only those.
    pub async fn compare_key_file(&self) {
        let Some(file) = &self.key_file else { return };
        let Some(in_use) = file.in_use.get() else { return };
        let found = file.read(self).await.ok();
        let mut in_use = in_use.lock();
        let next = in_use.after_look(found.as_deref());
        if !Arc::ptr_eq(&next.keys, &in_use.keys) {
            let keys = next.keys.names().join(",");
            tracing::info!(
                keys,
                "the key file has none of the keys in use; encrypting to its keys from now on"
            );
        }
        *in_use = next;
    }

    /// Returns whether the last such look has found no usable key.
    pub fn is_key_file_replaced(&self) -> bool {
        self.in_use().is_some_and(|in_use| in_use.is_file_unusable)
    }

    async fn keys(&self) -> Result<Arc<Keys>, String> {
        let file =
            self.key_file.as_ref().ok_or("no key was given; name a key file with --backup-key-file")?;
        let read = || async { file.read(self).await.map(|keys| Mutex::new(InUse::new(keys))) };
        let in_use = file.in_use.get_or_try_init(read).await;
        let in_use = in_use.inspect_err(|why| *file.last_error.lock() = Some(why.clone()))?;
        Ok(in_use.lock().keys.clone())
    }

    /// Begins to encrypt a file for a place; `None` if that is a plain one.
    pub(super) async fn encrypting(&self, place: &Place) -> Result<Option<Encrypting>, PlaceError> {
        let Some(keys) = self.keys_for(place).await? else { return Ok(None) };
        self.blocking(place, move || keys.encrypt()).await.map(Some)
    }

    async fn keys_for(&self, place: &Place) -> Result<Option<Arc<Keys>>, PlaceError> {
        if !place.is_encrypted() {
            return Ok(None);
        }
        self.keys()
            .await
            .map(Some)
            .map_err(|why| place.error(Remedy::Change, format!("cannot encrypt: {why}")))
    }

    /// Fails if the place is encrypted, and the keys are missing.
    pub async fn check_keys(&self, place: &Place) -> Result<(), PlaceError> {
        self.keys_for(place).await.map(drop)
    }

    /// Returns the bytes that [`Places::put`] needs for this content. They differ with each call, so repeat only the put.
    pub async fn seal(&self, place: &Place, content: Bytes) -> Result<Bytes, PlaceError> {
        let Some(keys) = self.keys_for(place).await? else { return Ok(content) };
        self.blocking(place, move || Ok(keys.encrypt()?.finish(&content)?.into())).await
    }

    /// Returns the content of a file that [`Places::read`] has opened, decrypted if it is encrypted.
    pub(crate) async fn decrypted(
        &self,
        place: &Place,
        file: super::ByteStream,
    ) -> Result<Chunks, ReadError> {
        let (header, mut source) = header(place, file.err_into().boxed()).await?;
        if header.is_none() {
            return Ok(source);
        }
        let input = Input::default();
        input.fill(&mut source).await?;
        let decoder = self.decrypt(place, input.clone()).await?;
        Ok(Decoding { source, input, decoder, failure: "it was cut or changed".into() }.run(self, place))
    }

    /// Returns whether a file is encrypted; `None` if it is too short to tell. It reads only the first bytes, and needs no
    /// key.
    pub async fn is_encrypted(file: super::ByteStream) -> Result<Option<bool>, PlaceError> {
        let (start, _) = peek(file.err_into().boxed(), SIGNATURE.len()).await?;
        let is_cut = start.len() < SIGNATURE.len() && SIGNATURE.starts_with(&start);
        Ok((!is_cut).then(|| start == SIGNATURE))
    }

    /// Returns whether a file is encrypted to each of [`Places::key_names_in_file`]. Fails if no key decrypts it, or
    /// with `needs_key_of_file` if none of those does. It reads only the header.
    pub async fn has_all_keys(
        &self,
        place: &Place,
        file: super::ByteStream,
        needs_key_of_file: bool,
    ) -> Result<bool, ReadError> {
        let (Some(start), _) = header(place, file.err_into().boxed()).await? else { return Ok(false) };
        self.decrypt(place, io::Cursor::new(start.clone())).await?;
        let Some(InUse { keys, in_file, .. }) = self.in_use() else { return Ok(false) };
        let each = move || Ok(in_file.chunks(1).map(|name| keys.each_decrypts(name, &start)).collect());
        let decrypts: Vec<bool> = self.blocking(place, each).await?;
        if needs_key_of_file && !decrypts.contains(&true) {
            let why =
                "the key file no longer has its key. Write any key, so that the next backup does without it";
            return Err(ReadError::NoKey(place.error(Remedy::Change, why)));
        }
        Ok(!decrypts.contains(&false))
    }

    async fn decrypt(
        &self,
        place: &Place,
        file: impl io::Read + Send + 'static,
    ) -> Result<Box<dyn io::Read + Send>, ReadError> {
        let no_key =
            |why: &str| ReadError::NoKey(place.error(Remedy::Change, format!("it is encrypted, and {why}")));
        let keys = self.keys().await.map_err(|why| no_key(&why))?;
        let content = self.blocking(place, move || Ok(keys.decrypt(file))).await?;
        content.map_err(|why| ReadError::damaged(place, why))?.ok_or_else(|| {
            no_key(
                "the key file lacks its key. After a rotation, older backups need the old key until retention has \
                 removed them",
            )
        })
    }
}

/// Returns a start of the file that has the whole header, if the file is encrypted, and the whole file.
async fn header(place: &Place, file: Chunks) -> Result<(Option<Vec<u8>>, Chunks), ReadError> {
    let (start, file) = peek(file, SIGNATURE.len()).await?;
    if start != SIGNATURE {
        return Ok((None, file));
    }
    let (start, file) = peek(file, limits::BACKUP_HEADER_BYTES).await?;
    // age has no limit of its own, and parses the header again after each line.
    let end = start.windows(HEADER_END.len()).position(|bytes| bytes == HEADER_END);
    if end.is_none() {
        return Err(ReadError::damaged(
            place,
            format!("its age header does not end within {} bytes", start.len()),
        ));
    }
    Ok((Some(start), file))
}

#[cfg(test)]
#[cfg(feature = "encryption")]
#[path = "encryption_tests.rs"]
mod tests;

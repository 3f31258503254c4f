//! A backup that is being written: compressed, encrypted, and passed on in parts.

use std::fmt;
use std::io::{self, Write as _};

use bytes::{Bytes, BytesMut};

#[cfg(feature = "clouds")]
use super::cloud;
use super::keys::Encrypting;
use super::{Kind, Place, PlaceError, Places, Remedy, local};
use crate::sha256::Sha256;
use crate::{compression, limits};

impl Places {
    /// Begins to write a backup of about `bytes` bytes. It replaces one of the same name, once it is
    /// complete. Devices and pipes get the bytes as they come. For an `age+` place, it is compressed and encrypted.
    pub async fn create(&self, place: &Place, bytes: u64) -> Result<Upload, PlaceError> {
        self.begin_upload(place, bytes, false).await
    }

    /// Begins an automatic backup, whose [`Upload::end`] returns its sum. With `compresses`, a plain one is compressed too.
    pub async fn create_summed(
        &self,
        place: &Place,
        bytes: u64,
        compresses: bool,
    ) -> Result<Upload, PlaceError> {
        Ok(Upload { sum: Some(Box::default()), ..self.begin_upload(place, bytes, compresses).await? })
    }

    async fn begin_upload(&self, place: &Place, bytes: u64, compresses: bool) -> Result<Upload, PlaceError> {
        let age = self.encrypting(place).await?;
        let packer = (compresses || age.is_some()).then(|| Packer::new(age));
        let packer = packer.transpose().map_err(|error| place.io_error(&error))?;
        let target = match &place.0 {
            Kind::Standard => Target::Local(local::Output::standard()),
            Kind::Path(path) => {
                let (files, path) = (self.files.clone(), path.clone());
                let output = self.blocking(place, move || local::Output::create(&files, &path)).await?;
                Target::Local(output)
            }
            #[cfg(feature = "clouds")]
            Kind::Web(_) => {
                return Err(
                    place.error(Remedy::Change, "a web server is only read; use s3://, gs:// or az://")
                );
            }
            #[cfg(feature = "clouds")]
            Kind::Cloud(location) => Target::Cloud(location.open(&self.buckets, place).create(bytes).await?),
        };
        // Only the parts of an object depend on the size.
        let _ = bytes;
        Ok(Upload {
            place: place.clone(),
            places: self.clone(),
            target,
            packer,
            sum: None,
            waiting: BytesMut::new(),
        })
    }
}

/// Length and digest of a file.
#[derive(Default)]
pub struct Sum {
    pub bytes: u64,
    digest: Sha256,
}

impl Sum {
    pub fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.digest.update(bytes);
    }

    pub fn result(&self) -> (u64, [u8; 32]) {
        (self.bytes, self.digest.clone().finalize())
    }
}

/// Turns a backup into one frame of zstd, and encrypts that if it has keys. Its calls block.
struct Packer {
    zstd: zstd::Encoder<'static, Vec<u8>>,
    age: Option<Encrypting>,
    /// Bytes that wait for the next step.
    raw: Vec<u8>,
}

impl Packer {
    fn new(age: Option<Encrypting>) -> io::Result<Box<Self>> {
        // The backup ends with its digest, so the frame needs no checksum.
        Ok(Box::new(Self {
            zstd: zstd::Encoder::new(Vec::new(), compression::EFFORT)?,
            age,
            raw: Vec::new(),
        }))
    }

    fn step(&mut self) -> io::Result<Vec<u8>> {
        self.zstd.write_all(&self.raw)?;
        self.raw.clear();
        let compressed = std::mem::take(self.zstd.get_mut());
        if let Some(age) = &mut self.age { age.add(&compressed) } else { Ok(compressed) }
    }

    fn finish(mut self) -> io::Result<Vec<u8>> {
        self.zstd.write_all(&self.raw)?;
        let compressed = self.zstd.finish()?;
        if let Some(age) = self.age { age.finish(&compressed) } else { Ok(compressed) }
    }
}

enum Target {
    Local(local::Output),
    #[cfg(feature = "clouds")]
    Cloud(cloud::Parts),
    /// An earlier write failed.
    Failed,
}

/// A backup that is being written. Without [`Upload::finish`] there is no new backup.
pub struct Upload {
    place: Place,
    places: Places,
    target: Target,
    packer: Option<Box<Packer>>,
    sum: Option<Box<Sum>>,
    waiting: BytesMut,
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").field("place", &self.place).finish_non_exhaustive()
    }
}

impl Upload {
    /// Writes the next bytes. After an error, nothing remains of the backup.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), PlaceError> {
        let Some(packer) = &mut self.packer else { return self.store(bytes).await };
        packer.raw.extend_from_slice(bytes);
        let Some(mut packer) = self.packer.take_if(|packer| packer.raw.len() >= limits::BACKUP_WRITE_BYTES)
        else {
            return Ok(());
        };
        self.pack(move || Ok((packer.step()?, Some(packer)))).await
    }

    /// Ends the content, and returns the sum of the file. No write may follow.
    pub async fn end(&mut self) -> Result<Sum, PlaceError> {
        if let Some(packer) = self.packer.take() {
            self.pack(move || Ok((packer.finish()?, None))).await?;
        }
        Ok(*self.sum.take().unwrap_or_default())
    }

    async fn pack(
        &mut self,
        job: impl FnOnce() -> io::Result<(Vec<u8>, Option<Box<Packer>>)> + Send + 'static,
    ) -> Result<(), PlaceError> {
        // If the packer does not return, later writes must fail, and not pass as plain text.
        let target = std::mem::replace(&mut self.target, Target::Failed);
        let (packed, packer) = self.places.blocking(&self.place, job).await?;
        (self.target, self.packer) = (target, packer);
        self.store(&packed).await
    }

    async fn store(&mut self, bytes: &[u8]) -> Result<(), PlaceError> {
        if let Some(sum) = &mut self.sum {
            sum.add(bytes);
        }
        self.waiting.extend_from_slice(bytes);
        let size = match &self.target {
            #[cfg(feature = "clouds")]
            Target::Cloud(parts) => parts.size(),
            Target::Local(_) | Target::Failed => limits::BACKUP_WRITE_BYTES,
        };
        while self.waiting.len() >= size {
            let next = self.waiting.split_to(size).freeze();
            self.pass_on(next).await?;
        }
        Ok(())
    }

    /// Completes the backup, which has its name when this returns.
    pub async fn finish(mut self) -> Result<(), PlaceError> {
        self.end().await?;
        let last = self.waiting.split().freeze();
        if !last.is_empty() {
            self.pass_on(last).await?;
        }
        match std::mem::replace(&mut self.target, Target::Failed) {
            Target::Local(output) => self.places.blocking(&self.place, move || output.finish()).await,
            #[cfg(feature = "clouds")]
            Target::Cloud(parts) => parts.finish(&self.place).await,
            Target::Failed => Err(self.failed_before()),
        }
    }

    /// Completes the backup if `written` is a success, and otherwise removes it. Returns `written`.
    pub async fn conclude<T, E: From<PlaceError>>(self, written: Result<T, E>) -> Result<T, E> {
        match written {
            Ok(_) => self.finish().await?,
            Err(_) => self.abort().await,
        }
        written
    }

    /// Gives up: removes what was written so far.
    #[cfg_attr(not(feature = "clouds"), allow(clippy::unused_async))]
    pub async fn abort(mut self) {
        match std::mem::replace(&mut self.target, Target::Failed) {
            #[cfg(feature = "clouds")]
            Target::Cloud(mut parts) => parts.abort().await,
            // Dropping an incomplete file removes it.
            Target::Local(_) | Target::Failed => {}
        }
    }

    async fn pass_on(&mut self, bytes: Bytes) -> Result<(), PlaceError> {
        self.target = match std::mem::replace(&mut self.target, Target::Failed) {
            Target::Local(mut output) => {
                let written = move || output.write(&bytes).map(|()| output);
                Target::Local(self.places.blocking(&self.place, written).await?)
            }
            #[cfg(feature = "clouds")]
            Target::Cloud(parts) => Target::Cloud(parts.write(&self.place, bytes).await?),
            Target::Failed => return Err(self.failed_before()),
        };
        Ok(())
    }

    fn failed_before(&self) -> PlaceError {
        self.place.error(Remedy::Wait, "an earlier write failed")
    }
}

//! A temporary file of compressed portions, to which several downloads can append at the same time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::{Place, PlaceError, Places, Spool};
use crate::compression;
use crate::env::files::File;

/// A file without a name, which disappears with the last clone.
#[derive(Clone, Debug)]
pub struct Scratch {
    places: Places,
    /// For messages.
    directory: Place,
    file: Arc<dyn File>,
    length: Arc<AtomicU64>,
    /// Free bytes of the volume when the file was created; 0 if they are unknown.
    pub free: u64,
}

/// Position and lengths of some bytes in a [`Scratch`]. They are compressed unless both lengths are equal.
#[derive(Clone, Copy, Debug)]
pub struct Portion {
    start: u64,
    stored: u32,
    pub raw: u32,
}

impl Places {
    /// Creates an empty file in `spool`.
    pub async fn scratch(&self, spool: &Spool) -> Result<Scratch, PlaceError> {
        let (spool, directory) = (spool.clone(), Place::of_path(spool.directory.clone()));
        let open =
            move || Ok((spool.unnamed()?, spool.files.space(&spool.directory).map_or(0, |space| space.free)));
        let (file, free) = self.blocking(&directory, open).await?;
        Ok(Scratch { places: self.clone(), directory, file: file.into(), length: Arc::default(), free })
    }
}

impl Scratch {
    /// Writes each of `parts` as a portion.
    pub async fn append(&self, parts: Vec<Bytes>) -> Result<Vec<Portion>, PlaceError> {
        let scratch = self.clone();
        self.places
            .blocking(&self.directory, move || parts.iter().map(|part| scratch.write(part)).collect())
            .await
    }

    fn write(&self, bytes: &[u8]) -> io::Result<Portion> {
        let raw = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        let frame =
            compression::compress_within(compression::Codec::Zstd, bytes, bytes.len().saturating_sub(1));
        let stored = frame.as_deref().unwrap_or(bytes);
        let start = self.length.fetch_add(stored.len() as u64, Ordering::Relaxed);
        self.file.write_at(stored, start)?;
        Ok(Portion { start, stored: stored.len() as u32, raw })
    }

    /// Returns the bytes of a portion. Blocks.
    pub fn read(&self, portion: Portion) -> io::Result<Bytes> {
        let (mut stored, raw) = (vec![0; portion.stored as usize], portion.raw as usize);
        if self.file.read_at(&mut stored, portion.start)? < stored.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if stored.len() == raw {
            return Ok(stored.into());
        }
        let bytes = compression::decompress(&stored, raw).filter(|bytes| bytes.len() == raw);
        bytes.ok_or_else(|| io::Error::other(format!("a temporary file in {} is damaged", self.directory)))
    }

    /// Returns the length of the file in bytes.
    pub fn length(&self) -> u64 {
        self.length.load(Ordering::Relaxed)
    }
}

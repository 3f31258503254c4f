//! A temporary file to which several downloads append at the same time.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{Kind, Place, PlaceError, Places, Spool};
use crate::core::env::files::File;

/// A file without a name, which disappears when it is closed.
#[derive(Debug)]
pub(crate) struct Scratch {
    places: Places,
    /// For messages.
    directory: Place,
    file: Arc<dyn File>,
    length: AtomicU64,
}

impl Places {
    /// Creates an empty file in `spool`.
    pub(crate) async fn scratch(&self, spool: &Spool) -> Result<Scratch, PlaceError> {
        let (spool, directory) = (spool.clone(), Place(Kind::Path(spool.directory.clone())));
        let file = self.blocking(&directory, move || spool.unnamed()).await?.into();
        Ok(Scratch { places: self.clone(), directory, file, length: AtomicU64::new(0) })
    }
}

impl Scratch {
    /// Writes bytes at the end, and returns where they are.
    pub(crate) async fn append(&self, bytes: Vec<u8>) -> Result<Range<u64>, PlaceError> {
        let (file, length) = (self.file(), bytes.len() as u64);
        let start = self.length.fetch_add(length, Ordering::Relaxed);
        self.places.blocking(&self.directory, move || file.write_at(&bytes, start)).await?;
        Ok(start..start + length)
    }

    pub(crate) fn file(&self) -> Arc<dyn File> {
        self.file.clone()
    }
}

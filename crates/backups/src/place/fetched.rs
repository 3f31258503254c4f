//! A backup as a file system with one file. So readers of a format open it like any file, as often as they want,
//! even if it has no name.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Place;
use crate::env::Files;
use crate::env::files::{File, Lock, Open, Space};

/// A backup that can be read at any offset. A copy of it disappears with the last clone.
#[derive(Clone, Debug)]
pub struct Fetched {
    path: PathBuf,
    file: Arc<dyn File>,
    /// File system of a file that was not copied. Another process may use the file.
    original: Option<Arc<dyn Files>>,
}

impl Fetched {
    /// Takes a file as it is.
    pub(super) fn original(path: PathBuf, file: Box<dyn File>, files: Arc<dyn Files>) -> Self {
        Self { path, file: file.into(), original: Some(files) }
    }

    /// Takes the copy of a backup.
    pub(super) fn copy(place: &Place, file: Box<dyn File>) -> Self {
        Self { path: place.to_string().into(), file: file.into(), original: None }
    }

    /// Returns another file under the same name.
    pub(crate) fn with_content(&self, file: Box<dyn File>) -> Self {
        Self { path: self.path.clone(), file: file.into(), original: None }
    }

    /// Returns the only path in this file system. Messages show it.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// A further handle.
#[derive(Debug)]
struct Shared(Arc<dyn File>);

pub(super) fn read_only<T>() -> io::Result<T> {
    Err(io::Error::new(io::ErrorKind::ReadOnlyFilesystem, "a fetched backup is only read"))
}

impl File for Shared {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }
}

impl Files for Fetched {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        match how {
            Open::Read if path == self.path => Ok(Box::new(Shared(self.file.clone()))),
            Open::Read => Err(io::ErrorKind::NotFound.into()),
            Open::Write | Open::Create => read_only(),
        }
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        Ok(vec![self.path.display().to_string()])
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(path == self.path)
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        Ok(Space { total: self.file.length()?, ..Space::default() })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.original.as_ref().map_or_else(read_only, |files| files.lock(path))
    }
}

//! A file system that repeats each change which finds the volume full. A sync is never repeated: after a failed one, Linux
//! may have dropped the data, and reports the next one as a success.

use std::io;
use std::path::Path;

use super::{Reserve, WhenEmpty};
use crate::env::files::{About, File, Files, Lock, Open, Space};
use crate::env::workers;

#[derive(Clone, Debug)]
pub(super) struct RepeatingFiles {
    pub(super) reserve: Reserve,
    pub(super) when_empty: WhenEmpty,
}

#[derive(Debug)]
struct RepeatingFile {
    file: Box<dyn File>,
    files: RepeatingFiles,
}

impl RepeatingFiles {
    fn plain(&self) -> &dyn Files {
        &*self.reserve.0.files
    }

    fn repeat<T>(&self, bytes: u64, mut change: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        self.reserve.repeat(bytes, self.when_empty, || {
            let _shared = workers::read(&self.reserve.0.changes);
            change()
        })
    }
}

impl File for RepeatingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.files.repeat(bytes.len() as u64, || self.file.write_at(bytes, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.files.repeat(length, || self.file.allocate(length))
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.files.repeat(0, || self.file.set_length(length))
    }

    fn discard(&self, length: u64) {
        self.file.discard(length);
    }

    fn write_back(&self, offset: u64, length: u64) {
        self.file.write_back(offset, length);
    }

    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
}

impl Files for RepeatingFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let file = self.repeat(0, || self.plain().open(path, how))?;
        Ok(if how == Open::Read { file } else { Box::new(RepeatingFile { file, files: self.clone() }) })
    }

    fn about(&self, path: &Path) -> io::Result<About> {
        self.plain().about(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.plain().list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.plain().exists(path)
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.repeat(0, || self.plain().create_dir_all(directory))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.repeat(0, || self.plain().rename(from, to))
    }

    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        self.repeat(0, || self.plain().hard_link(file, link))
    }

    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        self.plain().is_linked(file)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.repeat(0, || self.plain().remove_file(path))
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.repeat(0, || self.plain().remove_dir_all(directory))
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.plain().sync_dir(directory)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.plain().space(path)
    }

    fn machine_start(&self) -> Option<String> {
        self.plain().machine_start()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.repeat(0, || self.plain().lock(path))
    }
}

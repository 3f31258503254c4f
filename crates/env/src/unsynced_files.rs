//! Files of the operating system that are never synced, for tests that start many members: etcd's
//! `--unsafe-no-fsync`.

use std::io;
use std::path::Path;

use super::files::{About, File, Files, Lock, Open, Space};
use super::real_files::RealFiles;

/// A file system that reports everything as durable at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct UnsyncedFiles(pub RealFiles);

#[derive(Debug)]
struct UnsyncedFile(Box<dyn File>);

impl File for UnsyncedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.0.allocate(length)
    }

    fn allocate_at(&self, offset: u64, length: u64) -> io::Result<()> {
        self.0.allocate_at(offset, length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_length(length)
    }

    fn discard(&self, length: u64) {
        self.0.discard(length);
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn allocated(&self) -> io::Result<u64> {
        self.0.allocated()
    }
}

impl Files for UnsyncedFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        Ok(Box::new(UnsyncedFile(self.0.open(path, how)?)))
    }

    fn about(&self, path: &Path) -> io::Result<About> {
        self.0.about(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        self.0.list(directory)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        self.0.exists(path)
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.0.create_dir_all(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        self.0.hard_link(file, link)
    }

    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        self.0.is_linked(file)
    }

    fn machine_start(&self) -> Option<String> {
        self.0.machine_start()
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        self.0.remove_dir_all(directory)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.0.space(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.0.lock(path)
    }
}

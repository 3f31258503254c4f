//! The files of backups that clients fetch. They have no name, so no listing of a directory shows them, and they count
//! their lengths instead. The member discards them when writes need their room.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::core::env::files::File;

/// The open files without a name.
#[derive(Debug, Default)]
pub(crate) struct UnnamedFiles {
    open: Mutex<Vec<Weak<Counted>>>,
    bytes: AtomicU64,
    newest_bytes: AtomicU64,
}

impl UnnamedFiles {
    /// Returns an empty file as one that is counted, and that may be discarded.
    pub(super) fn add(self: &Arc<Self>, file: Box<dyn File>) -> Box<dyn File> {
        let counted = Arc::new(Counted { file, bytes: Mutex::new(Some(0)), all: self.clone() });
        let mut open = self.open.lock();
        open.retain(|file| file.strong_count() > 0);
        open.push(Arc::downgrade(&counted));
        Box::new(Unnamed(counted))
    }

    /// Returns the length of all files in bytes. A file counts until its space is free.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the length of the file that was written last, in bytes.
    pub(crate) fn newest_bytes(&self) -> u64 {
        self.newest_bytes.load(Ordering::Relaxed)
    }

    /// Frees the space of all files. Their reads and writes fail with `StorageFull` from now on. Blocks.
    pub(crate) fn discard(&self) {
        let open = std::mem::take(&mut *self.open.lock());
        open.iter().filter_map(Weak::upgrade).for_each(|file| file.discard());
    }
}

#[derive(Debug)]
struct Counted {
    file: Box<dyn File>,
    /// Length of the file; `None` once it was discarded.
    bytes: Mutex<Option<u64>>,
    all: Arc<UnnamedFiles>,
}

impl Counted {
    fn discard(&self) {
        let Some(bytes) = self.bytes.lock().take() else { return };
        // After an error the space is free when the file is closed.
        let _ = self.file.set_length(0);
        self.all.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.discard();
    }
}

#[derive(Debug)]
struct Unnamed(Arc<Counted>);

impl File for Unnamed {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.0.bytes.lock();
        bytes.ok_or(io::ErrorKind::StorageFull)?;
        self.0.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let Counted { file, bytes: length, all } = &*self.0;
        let mut length = length.lock();
        let length = length.as_mut().ok_or(io::ErrorKind::StorageFull)?;
        let more = (offset + bytes.len() as u64).saturating_sub(*length);
        *length += more;
        all.bytes.fetch_add(more, Ordering::Relaxed);
        all.newest_bytes.store(*length, Ordering::Relaxed);
        file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.file.sync_data()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.0.file.allocate(length)
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.file.set_length(length)
    }

    fn length(&self) -> io::Result<u64> {
        self.0.file.length()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::path::Path;

    use super::*;
    use crate::core::env::Files;
    use crate::core::env::files::Open;
    use crate::core::env::simulated_files::SimulatedFiles;

    #[test]
    fn a_discarded_file_takes_no_space_and_gives_no_bytes() {
        let (files, all) = (SimulatedFiles::new(1), Arc::new(UnnamedFiles::default()));
        let create = |name: &str, bytes| {
            let file = all.add(files.open(Path::new(name), Open::Create).unwrap());
            file.write_at(&vec![1; bytes], 0).unwrap();
            file.write_at(&[2], 0).unwrap();
            file
        };
        let (first, second) = (create("/a", 100), create("/b", 30));
        assert_eq!((all.bytes(), all.newest_bytes()), (130, 30));
        drop(second);
        assert_eq!(all.bytes(), 100);
        all.discard();
        assert_eq!((all.bytes(), first.length().unwrap()), (0, 0));
        assert_eq!(first.read_at(&mut [0], 0).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(first.write_at(&[0], 100).unwrap_err().kind(), io::ErrorKind::StorageFull);
        let _third = create("/c", 7);
        drop(first);
        assert_eq!(all.bytes(), 7);
    }
}

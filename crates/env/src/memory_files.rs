//! The file system of a member that has no data directory. Nothing outlives the process, so a sync does nothing.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::files::{File, Files, Lock, Open, Space};

/// The size that the volume reports, in bytes. Only the machine's memory limits it.
const VOLUME_BYTES: u64 = 1 << 40;
/// Size of the pieces in which a file takes memory, in bytes.
const BLOCK: usize = 4 << 10;

/// A file system in memory; clones are handles to the same one.
#[derive(Clone, Debug, Default)]
pub struct MemoryFiles(Arc<Mutex<Names>>);

/// Everything below the root, by its [`key`].
#[derive(Debug, Default)]
struct Names(BTreeMap<PathBuf, Node>);

#[derive(Clone, Debug)]
enum Node {
    Directory,
    File(Arc<Inode>),
}

#[derive(Debug, Default)]
struct Inode {
    content: Mutex<Content>,
    is_locked: AtomicBool,
}

#[derive(Debug, Default)]
struct Content {
    length: u64,
    /// A missing block reads as zeros, so space that the log allocates in advance takes no memory.
    blocks: BTreeMap<u64, Box<[u8; BLOCK]>>,
}

/// Returns a path from the root on.
fn key(path: &Path) -> io::Result<PathBuf> {
    let names = path.components().filter(|part| !matches!(part, Component::RootDir | Component::CurDir));
    names
        .map(|part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(io::Error::new(ErrorKind::InvalidInput, "only plain names")),
        })
        .collect()
}

impl Names {
    fn node(&self, key: &Path) -> io::Result<Node> {
        let Some(parent) = key.parent() else { return Ok(Node::Directory) };
        self.check_directory(parent)?;
        self.0.get(key).cloned().ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn check_directory(&self, key: &Path) -> io::Result<()> {
        match self.node(key)? {
            Node::Directory => Ok(()),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    fn file(&self, key: &Path) -> io::Result<Arc<Inode>> {
        match self.node(key)? {
            Node::Directory => Err(ErrorKind::IsADirectory.into()),
            Node::File(inode) => Ok(inode),
        }
    }

    fn files(&self) -> impl Iterator<Item = &Arc<Inode>> {
        self.0.values().filter_map(|node| if let Node::File(inode) = node { Some(inode) } else { None })
    }

    fn create(&mut self, key: &Path, node: Node) -> io::Result<()> {
        self.check_directory(key.parent().ok_or(ErrorKind::AlreadyExists)?)?;
        if self.0.contains_key(key) {
            return Err(ErrorKind::AlreadyExists.into());
        }
        self.0.insert(key.to_owned(), node);
        Ok(())
    }

    /// Removes a name, and all names below it.
    fn take(&mut self, key: &Path) -> Vec<(PathBuf, Node)> {
        self.0.extract_if(.., |name, _| name.starts_with(key)).collect()
    }
}

impl Files for MemoryFiles {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let key = key(path)?;
        let mut names = self.0.lock();
        if how == Open::Create {
            names.create(&key, Node::File(Arc::default()))?;
        }
        Ok(Box::new(MemoryFile { inode: names.file(&key)?, is_writable: how != Open::Read }))
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let directory = key(directory)?;
        let names = self.0.lock();
        names.check_directory(&directory)?;
        let children = names.0.keys().filter(|name| name.parent() == Some(&directory));
        Ok(children.filter_map(|name| Some(name.file_name()?.to_str()?.to_owned())).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.0.lock().node(&key(path)?) {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        let mut names = self.0.lock();
        let mut path = PathBuf::new();
        for name in &key(directory)? {
            path.push(name);
            names.0.entry(path.clone()).or_insert(Node::Directory);
            names.check_directory(&path)?;
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = key(from)?;
        let to = key(to)?;
        let mut names = self.0.lock();
        names.node(&from)?;
        names.check_directory(to.parent().ok_or(ErrorKind::NotFound)?)?;
        let moved = names.take(&from);
        names.take(&to);
        for (name, node) in moved {
            let below = name.components().skip(from.components().count());
            names.0.insert(to.components().chain(below).collect(), node);
        }
        Ok(())
    }

    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        let mut names = self.0.lock();
        let inode = names.file(&key(file)?)?;
        names.create(&key(link)?, Node::File(inode))
    }

    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        let names = self.0.lock();
        let inode = names.file(&key(file)?)?;
        Ok(names.files().filter(|other| Arc::ptr_eq(other, &inode)).count() > 1)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let key = key(path)?;
        let mut names = self.0.lock();
        names.file(&key)?;
        names.0.remove(&key);
        Ok(())
    }

    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        let key = key(directory)?;
        let mut names = self.0.lock();
        names.check_directory(&key)?;
        names.take(&key);
        Ok(())
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.0.lock().check_directory(&key(directory)?)
    }

    fn space(&self, _: &Path) -> io::Result<Space> {
        let used = self.0.lock().files().map(|inode| inode.content.lock().length).sum();
        Ok(Space { total: VOLUME_BYTES, free: VOLUME_BYTES.saturating_sub(used), free_inodes: u64::MAX })
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let key = key(path)?;
        let mut names = self.0.lock();
        if !names.0.contains_key(&key) {
            names.create(&key, Node::File(Arc::default()))?;
        }
        let inode = names.file(&key)?;
        if inode.is_locked.swap(true, Ordering::AcqRel) {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(MemoryLock(inode)))
    }
}

#[derive(Debug)]
struct MemoryLock(Arc<Inode>);

impl Lock for MemoryLock {}

impl Drop for MemoryLock {
    fn drop(&mut self) {
        self.0.is_locked.store(false, Ordering::Release);
    }
}

#[derive(Debug)]
struct MemoryFile {
    inode: Arc<Inode>,
    is_writable: bool,
}

impl MemoryFile {
    fn change(&self, change: impl FnOnce(&mut Content)) -> io::Result<()> {
        if !self.is_writable {
            return Err(io::Error::new(ErrorKind::PermissionDenied, "opened for reading"));
        }
        change(&mut self.inode.content.lock());
        Ok(())
    }
}

/// Divides `length` bytes at `offset` among the blocks. Returns the number of each, and the positions of its part in the
/// block and in those bytes.
fn pieces(offset: u64, length: usize) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let position = offset + done as u64;
        let start = (position % BLOCK as u64) as usize;
        let count = (BLOCK - start).min(length - done);
        done += count;
        (count > 0).then(|| (position / BLOCK as u64, start..start + count, done - count..done))
    })
}

#[allow(clippy::indexing_slicing)] // The positions of `pieces` lie within a block, and within the bytes.
impl File for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let content = self.inode.content.lock();
        let count = content.length.saturating_sub(offset).min(buffer.len() as u64) as usize;
        for (number, in_block, in_buffer) in pieces(offset, count) {
            match content.blocks.get(&number) {
                Some(block) => buffer[in_buffer].copy_from_slice(&block[in_block]),
                None => buffer[in_buffer].fill(0),
            }
        }
        Ok(count)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.change(|content| {
            for (number, in_block, in_bytes) in pieces(offset, bytes.len()) {
                let piece = &bytes[in_bytes];
                if content.blocks.contains_key(&number) || piece != &[0; BLOCK][..piece.len()] {
                    let block = content.blocks.entry(number).or_insert_with(|| Box::new([0; BLOCK]));
                    block[in_block].copy_from_slice(piece);
                }
            }
            content.length = content.length.max(offset + bytes.len() as u64);
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.change(|content| content.length = content.length.max(length))
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.change(|content| {
            content.length = length;
            drop(content.blocks.split_off(&length.div_ceil(BLOCK as u64)));
            if let Some(last) = content.blocks.get_mut(&(length / BLOCK as u64)) {
                last[(length % BLOCK as u64) as usize..].fill(0);
            }
        })
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.inode.content.lock().length)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Each step writes a run of one byte, or sets the length.
        #[test]
        fn a_file_holds_what_a_vector_holds(
            steps in prop::collection::vec((0..3 * BLOCK, prop::option::of((0_u8..3, 1..2 * BLOCK))), 1..12),
        ) {
            let file = MemoryFiles::default().open(Path::new("/f"), Open::Create).unwrap();
            let mut model = Vec::new();
            for (at, write) in steps {
                if let Some((byte, count)) = write {
                    file.write_at(&vec![byte; count], at as u64).unwrap();
                    model.resize(model.len().max(at + count), 0);
                    model[at..at + count].fill(byte);
                } else {
                    file.set_length(at as u64).unwrap();
                    model.resize(at, 0);
                }
                for from in [0, at] {
                    let mut buffer = vec![9; 6 * BLOCK];
                    let count = file.read_at(&mut buffer, from as u64).unwrap();
                    prop_assert!(buffer[..count] == model[from..]);
                }
            }
        }
    }

    #[test]
    fn zeros_take_no_memory_and_a_removed_file_is_freed() {
        let files = MemoryFiles::default();
        let file = files.open(Path::new("/f"), Open::Create).unwrap();
        file.allocate(1 << 30).unwrap();
        file.write_at(&[&[1][..], &vec![0; 1 << 20]].concat(), 0).unwrap();
        let inode = Arc::downgrade(&files.0.lock().file(Path::new("f")).unwrap());
        assert_eq!(inode.upgrade().unwrap().content.lock().blocks.len(), 1);
        files.remove_file(Path::new("/f")).unwrap();
        drop(file);
        assert!(inode.upgrade().is_none());
    }
}

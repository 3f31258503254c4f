//! The disk of a member in this process, which a test can make small.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use harness::files::files_below;
use setstone_env::Files;
use setstone_env::files::{About, File, Lock, Open, Space};
use setstone_env::real_files::RealFiles;

/// Size of a new volume, which no test fills.
const UNLIMITED: u64 = 1 << 40;

/// A directory that is full when its files take `total` bytes.
#[derive(Clone, Debug)]
pub struct Volume {
    pub root: PathBuf,
    pub total: Arc<AtomicU64>,
    pub has_hard_links: bool,
    /// Open files take space also without a name.
    open: Arc<Mutex<Vec<Weak<std::fs::File>>>>,
}

impl Volume {
    pub fn new(root: PathBuf) -> Self {
        Self { root, total: Arc::new(AtomicU64::new(UNLIMITED)), has_hard_links: true, open: Arc::default() }
    }

    /// Returns the bytes in use. A file with several names counts once.
    pub fn used(&self) -> u64 {
        let mut open = self.open.lock().unwrap();
        open.retain(|file| file.strong_count() > 0);
        let named = files_below(&self.root).into_iter().flat_map(|path| path.metadata());
        let all = named.chain(open.iter().filter_map(|file| file.upgrade()?.metadata().ok()));
        all.map(|about| (about.ino(), 512 * about.blocks())).collect::<BTreeMap<_, _>>().values().sum()
    }

    fn free(&self) -> u64 {
        self.total.load(Ordering::Relaxed).saturating_sub(self.used())
    }
}

#[derive(Debug)]
struct VolumeFile(Box<dyn File>, Volume, Arc<std::fs::File>);

impl VolumeFile {
    fn grow_to(&self, end: u64) -> io::Result<()> {
        let more = end.saturating_sub(self.0.length()?);
        let is_limited = self.1.total.load(Ordering::Relaxed) < UNLIMITED;
        if is_limited && more > 0 && more > self.1.free() {
            Err(io::ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }
}

impl File for VolumeFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.grow_to(offset + bytes.len() as u64).and_then(|()| self.0.write_at(bytes, offset))
    }
    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.grow_to(length).and_then(|()| self.0.allocate(length))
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
}

impl Files for Volume {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let (file, watched) = (RealFiles.open(path, how)?, Arc::new(std::fs::File::open(path)?));
        self.open.lock().unwrap().push(Arc::downgrade(&watched));
        Ok(Box::new(VolumeFile(file, self.clone(), watched)))
    }
    fn space(&self, _: &Path) -> io::Result<Space> {
        Ok(Space { total: self.total.load(Ordering::Relaxed), free: self.free(), ..Space::UNKNOWN })
    }
    fn about(&self, path: &Path) -> io::Result<About> {
        RealFiles.about(path)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        RealFiles.list(directory)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFiles.exists(path)
    }
    fn create_dir_all(&self, directory: &Path) -> io::Result<()> {
        RealFiles.create_dir_all(directory)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFiles.rename(from, to)
    }
    fn hard_link(&self, file: &Path, link: &Path) -> io::Result<()> {
        if self.has_hard_links {
            RealFiles.hard_link(file, link)
        } else {
            Err(io::ErrorKind::Unsupported.into())
        }
    }
    fn is_linked(&self, file: &Path) -> io::Result<bool> {
        RealFiles.is_linked(file)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        RealFiles.remove_file(path)
    }
    fn remove_dir_all(&self, directory: &Path) -> io::Result<()> {
        RealFiles.remove_dir_all(directory)
    }
    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        RealFiles.sync_dir(directory)
    }
    fn machine_start(&self) -> Option<String> {
        RealFiles.machine_start()
    }
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        RealFiles.lock(path)
    }
}

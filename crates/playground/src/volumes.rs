//! Volumes: one directory per ordinal, kept as long as the data directory. An edge.
//!
//! Invariants: only one playground at a time uses a data directory, because it holds a lock on a file. A
//! volume outlives its pods. A temporary data directory is removed when [`Volumes`] is dropped, and a
//! directory that the user chose is never removed. A copy gets its name only when it is complete. Called by
//! `driver`.
//!
//! | Path in the data directory | Content |
//! |---|---|
//! | `<pod>` | volume of a pod |
//! | `saved/<pod>` | copy of the volume, like a volume snapshot |
//! | `restored/<pod>` | copy of that copy, which is to replace the volume |

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rand::RngExt;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::env::files::{Files as _, Lock};
use crate::env::real_files::RealFiles;

/// Maximum number of attempts to remove a temporary directory.
const REMOVALS: u32 = 10;
/// Wait between two attempts.
const REMOVAL_RETRY: Duration = Duration::from_millis(20);

/// Directory of the saved copies.
const SAVED: &str = "saved";
/// Directory of the copies that are to replace a volume.
const RESTORED: &str = "restored";

/// Error of a data directory or a volume.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// Another playground uses the directory.
    #[error("{} is in use by another playground", .0.display())]
    InUse(PathBuf),
    /// A file operation failed.
    #[error("cannot {what} {}: {source}", .path.display())]
    Io {
        /// The operation.
        what: &'static str,
        /// Path of the file or directory.
        path: PathBuf,
        /// Cause of the error.
        source: io::Error,
    },
}

/// Data directory of a playground.
#[derive(Debug)]
pub struct Volumes {
    root: PathBuf,
    temporary: bool,
    _lock: Box<dyn Lock>,
}

impl Volumes {
    /// Opens the directory `data`, and creates it if needed. Without `data`, creates a temporary directory
    /// that only this user can read.
    ///
    /// # Errors
    /// Another playground uses the directory, or a file operation fails.
    pub fn open(data: Option<&Path>) -> Result<Self, VolumeError> {
        let (root, temporary) = if let Some(data) = data {
            create(data)?;
            (fs::canonicalize(data).map_err(failed("find", data))?, false)
        } else {
            let name = format!("setstone-playground-{:016x}", rand::rng().random::<u64>());
            let root = std::env::temp_dir().join(name);
            // Not recursive, because an existing directory of that name belongs to another program.
            DirBuilder::new().mode(0o700).create(&root).map_err(failed("create", &root))?;
            (root, true)
        };
        let path = root.join("playground.lock");
        let lock = RealFiles.lock(&path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => VolumeError::InUse(root.clone()),
            _ => failed("lock", &path)(error),
        })?;
        Ok(Self { root, temporary, _lock: lock })
    }

    /// Returns the data directory.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Returns whether the data directory is removed at the end.
    pub fn is_temporary(&self) -> bool {
        self.temporary
    }

    /// Returns the directory of a pod's volume. Creates an empty volume if there is none.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn attach(&self, pod: &str) -> Result<PathBuf, VolumeError> {
        let path = self.root.join(pod);
        create(&path)?;
        Ok(path)
    }

    /// Returns whether a pod has a volume.
    pub fn exists(&self, pod: &str) -> bool {
        self.root.join(pod).is_dir()
    }

    /// Removes the volume of a pod, which must be gone.
    ///
    /// # Errors
    /// The directory cannot be removed.
    pub fn remove(&self, pod: &str) -> Result<(), VolumeError> {
        let path = self.root.join(pod);
        fs::remove_dir_all(&path).map_err(failed("remove", &path))
    }

    /// Returns whether there is a saved copy of a pod's volume.
    pub fn is_saved(&self, pod: &str) -> bool {
        self.root.join(SAVED).join(pod).is_dir()
    }

    /// Returns the copy operation that saves the volume of a pod.
    pub fn saving(&self, pod: &str) -> Copying {
        Copying { from: self.root.join(pod), to: self.root.join(SAVED).join(pod) }
    }

    /// Returns the copy operation that prepares the saved copy for [`Volumes::restore`]. The saved copy is
    /// kept, so it can be restored again.
    pub fn restoring(&self, pod: &str) -> Copying {
        Copying { from: self.root.join(SAVED).join(pod), to: self.root.join(RESTORED).join(pod) }
    }

    /// Replaces the volume of a pod, which must be gone, with the prepared copy.
    ///
    /// # Errors
    /// A file operation fails.
    pub fn restore(&self, pod: &str) -> Result<(), VolumeError> {
        let (from, to) = (self.root.join(RESTORED).join(pod), self.root.join(pod));
        remove_if_there(&to)?;
        fs::rename(&from, &to).map_err(failed("rename", &from))
    }

    /// Swaps the volumes of two pods, which must be gone.
    ///
    /// # Errors
    /// A directory cannot be renamed.
    pub fn swap(&self, one: &str, other: &str) -> Result<(), VolumeError> {
        let (one, other) = (self.root.join(one), self.root.join(other));
        let swapped = renameat_with(CWD, &one, CWD, &other, RenameFlags::EXCHANGE);
        swapped.map_err(|error| failed("swap", &one)(error.into()))
    }

    /// Returns the path of a pod's log.
    pub fn log(&self, pod: &str) -> PathBuf {
        self.root.join(format!("{pod}.log"))
    }
}

impl Drop for Volumes {
    fn drop(&mut self) {
        if !self.temporary {
            return;
        }
        // When the whole runtime is dropped, pods that were just killed may still write.
        for _ in 1..REMOVALS {
            if fs::remove_dir_all(&self.root).is_ok() {
                return;
            }
            std::thread::sleep(REMOVAL_RETRY);
        }
        if let Err(error) = fs::remove_dir_all(&self.root) {
            tracing::warn!(path = %self.root.display(), %error, "cannot remove the temporary directory");
        }
    }
}

/// Copy operation. It takes time, so it belongs on its own thread.
#[derive(Clone, Debug)]
pub struct Copying {
    from: PathBuf,
    to: PathBuf,
}

impl Copying {
    /// Copies the directory, and replaces an older copy.
    ///
    /// # Errors
    /// A file operation fails.
    pub fn run(&self) -> Result<(), VolumeError> {
        let mut partial = self.to.clone().into_os_string();
        partial.push(".partial");
        let partial = PathBuf::from(partial);
        remove_if_there(&partial)?;
        copy(&self.from, &partial)?;
        remove_if_there(&self.to)?;
        fs::rename(&partial, &self.to).map_err(failed("rename", &partial))
    }
}

/// Copies directories and files. A volume contains nothing else.
fn copy(from: &Path, to: &Path) -> Result<(), VolumeError> {
    create(to)?;
    for entry in fs::read_dir(from).map_err(failed("read", from))? {
        let entry = entry.map_err(failed("read", from))?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().map_err(failed("look at", &from))?.is_dir() {
            copy(&from, &to)?;
        } else {
            fs::copy(&from, &to).map_err(failed("copy", &from))?;
        }
    }
    Ok(())
}

fn remove_if_there(path: &Path) -> Result<(), VolumeError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

fn create(path: &Path) -> Result<(), VolumeError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create", path))
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> VolumeError {
    let path = path.to_owned();
    move |source| VolumeError::Io { what, path, source }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_temporary_directory_goes_and_a_named_one_stays() {
        let volumes = Volumes::open(None).unwrap();
        let root = volumes.root().to_owned();
        fs::write(volumes.attach("setstone-0").unwrap().join("file"), b"x").unwrap();
        drop(volumes);
        assert!(!root.exists());

        let named = tempfile::tempdir().unwrap();
        let data = named.path().join("a/b");
        let volumes = Volumes::open(Some(&data)).unwrap();
        fs::write(volumes.attach("setstone-0").unwrap().join("file"), b"x").unwrap();
        drop(volumes);
        let volumes = Volumes::open(Some(&data)).unwrap();
        let volume = volumes.attach("setstone-0").unwrap();
        assert_eq!(fs::read(volume.join("file")).unwrap(), b"x");
    }

    #[test]
    fn a_volume_can_be_set_back_more_than_once_and_swapped() {
        let named = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(Some(named.path())).unwrap();
        let file = |pod: &str| volumes.attach(pod).unwrap().join("file");
        fs::create_dir(volumes.attach("a").unwrap().join("deep")).unwrap();
        fs::write(volumes.attach("a").unwrap().join("deep/er"), b"x").unwrap();
        fs::write(file("a"), b"old").unwrap();
        assert!(!volumes.is_saved("a"));
        volumes.saving("a").run().unwrap();
        assert!(volumes.is_saved("a"));
        for _ in 0..2 {
            fs::write(file("a"), b"new").unwrap();
            volumes.restoring("a").run().unwrap();
            assert_eq!(fs::read(file("a")).unwrap(), b"new", "not before its time");
            volumes.restore("a").unwrap();
            assert_eq!(fs::read(file("a")).unwrap(), b"old");
            assert_eq!(fs::read(volumes.attach("a").unwrap().join("deep/er")).unwrap(), b"x");
        }
        fs::write(file("b"), b"b").unwrap();
        volumes.swap("a", "b").unwrap();
        assert_eq!(
            (fs::read(file("a")).unwrap(), fs::read(file("b")).unwrap()),
            (b"b".into(), b"old".into())
        );
        let error = volumes.saving("c").run().unwrap_err().to_string();
        assert!(error.contains("/c: "), "{error}");
        assert!(volumes.swap("a", "c").is_err() && volumes.exists("a"));
    }

    #[test]
    fn a_directory_in_use_is_refused_and_a_file_in_its_place_is_an_error() {
        let named = tempfile::tempdir().unwrap();
        let first = Volumes::open(Some(named.path())).unwrap();
        let error = Volumes::open(Some(named.path())).unwrap_err();
        assert!(matches!(&error, VolumeError::InUse(path) if path == first.root()), "{error}");

        let file = named.path().join("file");
        fs::write(&file, b"x").unwrap();
        let error = Volumes::open(Some(&file)).unwrap_err().to_string();
        assert!(error.contains("file"), "{error}");
        fs::write(first.root().join("setstone-0"), b"x").unwrap();
        assert!(first.attach("setstone-0").is_err());
    }
}

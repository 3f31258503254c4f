//! What an operator does with a data directory from outside its member: ask for a recovery, a bootstrap or a new root password, and save a backup.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backups::place::{Place, PlaceError, Places};
use crate::embedded::{destination, of_place};
use crate::env::files::Lock;
use crate::env::random::SystemRandom;
use crate::env::real_files::{self, RealFiles};
use crate::env::tasks::Threads;
use crate::env::{Files as _, Random as _, run_blocking};
use crate::error::Error;
use crate::identity::{
    ClusterId, DiskIdentity, DiskState, IdentityFile, REQUEST_FILE, Recovery, Request, root_reset,
};
use crate::raft::backup::Backup;
use crate::raft::backup_offline::{OfflineError, Saved, Stopped};
use crate::storage::replace_file_with;

/// The data directory of a member, for the day on which its cluster has lost a majority of its disks, or all of them.
///
/// It offers `setstone recover`, `setstone bootstrap` and `setstone snapshot save --data-dir` to a program whose image has
/// no such command.
///
/// ```no_run
/// # async fn example() -> Result<(), setstone::Error> {
/// let directory = setstone::DataDir::new("/var/lib/example");
/// directory.backup("/backups/last.db").await?;
/// directory.recover(directory.cluster()?, &["example-1", "example-2"])?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DataDir {
    path: PathBuf,
    backup_key_file: Option<PathBuf>,
}

impl DataDir {
    /// Names a directory, without reading it.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), backup_key_file: None }
    }

    /// Names the file with the keys to which [`DataDir::backup`] encrypts. The default is the variable
    /// `SETSTONE_BACKUP_KEY_FILE`.
    #[must_use]
    pub fn backup_key_file(self, path: impl Into<PathBuf>) -> Self {
        Self { backup_key_file: Some(path.into()), ..self }
    }

    /// Returns the cluster that the directory belongs to. A recovery changes it.
    ///
    /// # Errors
    /// [`Error::Disk`] if it belongs to none, or cannot be read.
    pub fn cluster(&self) -> Result<ClusterId, Error> {
        Ok(member_of(&self.path)?.cluster)
    }

    /// Asks the member to continue alone, as a new cluster that the others then join. **This can lose acknowledged
    /// writes**, so leave the decision to a person. `gone` names the pods, or the peer addresses, whose data is given up.
    ///
    /// The call only writes the request, and the member may run meanwhile. It refuses while another member has newer data,
    /// a majority is there, or a silent member is not in `gone`. Its log and its page of pods say what it did.
    ///
    /// # Errors
    /// [`Error::Disk`] if the directory does not belong to `cluster`, [`Error::Storage`] if it cannot be written.
    pub fn recover(&self, cluster: ClusterId, gone: &[impl AsRef<str>]) -> Result<(), Error> {
        let gone = gone.iter().map(|name| name.as_ref().to_owned()).collect();
        submit(&self.path, &Request::Recover(recovery(&self.path, cluster, gone)?))
    }

    /// Lets the members create a cluster although an earlier one may have left data, for example newer backups in the folder
    /// of `backup-to`. **This gives that data up**, so leave the decision to a person, and never call it at every start.
    ///
    /// Call it while the members wait, for the one with the lowest ordinal. It only writes a request, which counts until the
    /// cluster has a leader. It deletes nothing, and does not replace a seed that cannot be fetched.
    ///
    /// # Errors
    /// [`Error::Disk`] if the directory already belongs to a cluster, [`Error::Storage`] if it cannot be written.
    pub fn bootstrap(&self) -> Result<(), Error> {
        submit(&self.path, &bootstrap(&self.path)?)
    }

    /// Saves a backup with every write that the stopped member holds, and returns its revision. `place` is as for
    /// [`Embedded::backup`](crate::client::Embedded::backup). With [a key file](DataDir::backup_key_file), the
    /// backup is encrypted. The call only reads the directory, and keeps temporary files in `TMPDIR`.
    ///
    /// # Errors
    /// [`Error::Locked`] while the member runs, [`Error::Disk`] if its files are damaged, and those of `Embedded::backup`.
    pub async fn backup(&self, place: &str) -> Result<i64, Error> {
        let place = place.parse::<Place>().map_err(Error::Invalid)?;
        let variable = || std::env::var_os("SETSTONE_BACKUP_KEY_FILE").filter(|path| !path.is_empty());
        let key_file = self.backup_key_file.clone().or_else(|| variable().map(Into::into));
        let places = Places::real().with_key_file(key_file);
        let file = destination(&places, &place).await?;
        let mut reading = Reading::of(&self.path, false).await?;
        write(&mut reading.saved.backup, &places, &file).await.map_err(|Unwritten(error)| error)?;
        Ok(reading.saved.backup.revision())
    }
}

/// Why a backup has not reached its place.
struct Unwritten(Error);

impl From<Error> for Unwritten {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl From<PlaceError> for Unwritten {
    fn from(error: PlaceError) -> Self {
        Self(of_place(&error))
    }
}

fn failed(path: &Path, why: impl Display) -> Error {
    Error::Storage(format!("{}: {why}", path.display()))
}

fn unfit(root: &Path, why: impl Display) -> Error {
    Error::Disk(format!("{}: {why}", root.display()))
}

/// Reads the identity of a directory.
fn identity(root: &Path) -> Result<Option<DiskIdentity>, Error> {
    IdentityFile::new(Arc::new(RealFiles), root).load().map_err(|error| Error::Disk(error.to_string()))
}

fn member_of(root: &Path) -> Result<DiskIdentity, Error> {
    identity(root)?.ok_or_else(|| unfit(root, "it has no identity, so there is no data to recover"))
}

/// Returns the recovery of a directory, if it belongs to `cluster`.
pub fn recovery(root: &Path, cluster: ClusterId, gone: BTreeSet<String>) -> Result<Recovery, Error> {
    let identity = member_of(root)?;
    if identity.cluster != cluster {
        return Err(unfit(root, format!("it belongs to cluster {}, not {cluster}", identity.cluster)));
    }
    Ok(Recovery { cluster, node: identity.node_id, gone, everyone: false })
}

/// Returns the request for a first bootstrap, if the directory belongs to no cluster.
pub fn bootstrap(root: &Path) -> Result<Request, Error> {
    // A first bootstrap that broke off leaves a prepared disk.
    match identity(root)?.filter(|identity| !matches!(identity.state, DiskState::Prepared { .. })) {
        Some(identity) => Err(unfit(root, format!("it already belongs to cluster {}", identity.cluster))),
        None => Ok(Request::Bootstrap {}),
    }
}

/// Writes a request for the member of a directory.
pub fn submit(root: &Path, request: &Request) -> Result<(), Error> {
    let path = root.join(REQUEST_FILE);
    replace_file_with(&RealFiles, &path, &request.encode(), |request| hand_over(request, root))
        .map_err(|error| failed(&path, error))
}

/// Asks the member of a directory for a new password of the user `root`.
pub fn submit_root_reset(root: &Path, request: &root_reset::Request) -> Result<(), Error> {
    identity(root)?
        .ok_or_else(|| unfit(root, "it has no identity, so it is not the data directory of a member"))?;
    root_reset::submit(&RealFiles, root, request, |request| hand_over(request, root))
        .map_err(|error| failed(root, error))
}

/// Gives a request that root has written to the user of the member, who could not read it otherwise.
#[allow(clippy::disallowed_methods)] // `Files` knows no owners.
fn hand_over(request: &Path, root: &Path) -> io::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    // The member has created the lock. The directory itself may be a mount point that belongs to root.
    match std::fs::metadata(root.join("lock")).or_else(|_| std::fs::metadata(root))?.uid() {
        owner if owner == std::fs::symlink_metadata(request)?.uid() => Ok(()),
        owner => std::os::unix::fs::lchown(request, Some(owner), None),
    }
}

/// Keeps a member from starting in a directory, without writing to it.
pub fn lock(root: &Path) -> Result<Option<Box<dyn Lock>>, Error> {
    let path = root.join("lock");
    real_files::lock_for_reading(&path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => {
            Error::Locked(format!("{} is in use by another process; stop it first", root.display()))
        }
        _ => failed(&path, error),
    })
}

/// Creates a private directory, which the caller removes. A pod with a read-only root file system has `/dev/shm`.
pub fn scratch() -> io::Result<PathBuf> {
    let create = |parent: &Path| {
        let path = parent.join(format!("setstone-{:016x}", SystemRandom.next_u64()));
        std::fs::DirBuilder::new().mode(0o700).create(&path).map(|()| path)
    };
    create(&std::env::temp_dir()).or_else(|error| create(Path::new("/dev/shm")).map_err(|_| error))
}

/// A temporary directory, which is removed when this is dropped.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        // It is private, and the outcome of the backup matters more.
        let _ = RealFiles.remove_dir_all(&self.0);
    }
}

/// The backup of a stopped member, which is read from its directory while it is written.
pub struct Reading {
    /// The state that was read.
    pub saved: Saved,
    _scratch: Scratch,
    _lock: Option<Box<dyn Lock>>,
}

impl Reading {
    /// Reads a directory. With `salvage`, damage is no error as long as anything is left.
    pub async fn of(root: &Path, salvage: bool) -> Result<Self, Error> {
        let root = root.to_owned();
        run_blocking(&Threads, move || {
            RealFiles.list(&root).map_err(|error| failed(&root, error))?;
            let lock = lock(&root)?;
            let no_scratch = |error| Error::Storage(format!("TMPDIR takes no temporary files: {error}"));
            let scratch = Scratch(scratch().map_err(no_scratch)?);
            let stopped = Stopped {
                files: Arc::new(RealFiles),
                tasks: Arc::new(Threads),
                root: root.clone(),
                scratch: scratch.0.clone(),
            };
            match stopped.save(salvage) {
                Ok(saved) => Ok(Self { saved, _scratch: scratch, _lock: lock }),
                Err(OfflineError::Damaged(why)) => Err(unfit(&root, why)),
                Err(OfflineError::Failed(why)) => Err(failed(&root, why)),
            }
        })
        .await
        .map_err(|_| Error::Stopped)?
    }
}

/// Writes a backup to its place, and returns its size in bytes.
pub async fn write<E: From<Error> + From<PlaceError>>(
    backup: &mut Backup,
    places: &Places,
    place: &Place,
) -> Result<u64, E> {
    let mut upload = places.create(place, backup.padded()).await?;
    let copying = async {
        let mut bytes = 0;
        while let Some(piece) = backup.next().await? {
            upload.write(&piece.blob).await?;
            bytes += piece.blob.len() as u64;
        }
        Ok(bytes)
    };
    let copied: Result<u64, E> = copying.await;
    upload.conclude(copied).await
}

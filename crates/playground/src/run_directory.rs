//! Run directory: where a second terminal finds a running playground. An edge.
//!
//! Each playground has its own directory with a control socket. It is in
//! `$XDG_RUNTIME_DIR/setstone-playground`, or in `/tmp/setstone-playground-<uid>` if the variable is not set.
//! Invariant: a directory that other users can write to is not trusted. Called by `mod` and `control`.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rand::RngExt;

/// File name of the control socket.
const SOCKET: &str = "control.sock";
/// Maximum length of the path of a Unix socket on Linux, in bytes, without the final zero.
const SOCKET_PATH_BYTES: usize = 107;

/// Error of a run directory.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// No running playground was found.
    #[error("no running playground found in {}; start one with `setstone playground`", .0.display())]
    NoneRuns(PathBuf),
    /// The directory belongs to another user, or other users can write to it.
    #[error("{} is not a directory to which only this user can write; choose another with --run", .0.display())]
    NotOurs(PathBuf),
    /// The path of the socket is too long.
    #[error("{} is too long for a socket; choose a run directory with a shorter path (at most {SOCKET_PATH_BYTES} bytes with the socket)", .0.display())]
    TooLong(PathBuf),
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

/// Age after which a socket without a listener belongs to a dead playground. A younger one may belong to a
/// playground that is starting.
const DEAD_AFTER: Duration = Duration::from_secs(10);

/// Run directory of this playground. Dropping it removes the directory.
#[derive(Debug)]
pub struct RunDirectory {
    path: PathBuf,
    /// Whether this playground created the directory. Only then does it remove it.
    created: bool,
}

impl RunDirectory {
    /// Creates the chosen directory, or a new one where [`sockets`] finds it.
    ///
    /// # Errors
    /// A file operation fails, or another user can write to the directory.
    pub fn create(chosen: Option<&Path>) -> Result<Self, RunError> {
        match chosen {
            Some(path) => Self::at(path.to_owned()),
            None => Self::below(&base()),
        }
    }

    fn below(base: &Path) -> Result<Self, RunError> {
        DirBuilder::new().recursive(true).mode(0o700).create(base).map_err(failed("create", base))?;
        check(base)?;
        remove_dead(base);
        Self::at(base.join(format!("{}-{:08x}", std::process::id(), rand::rng().random::<u32>())))
    }

    fn at(path: PathBuf) -> Result<Self, RunError> {
        if path.join(SOCKET).as_os_str().len() > SOCKET_PATH_BYTES {
            return Err(RunError::TooLong(path.join(SOCKET)));
        }
        let created = !path.exists();
        DirBuilder::new().recursive(true).mode(0o700).create(&path).map_err(failed("create", &path))?;
        check(&path)?;
        Ok(Self { path, created })
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the control socket.
    pub fn socket(&self) -> PathBuf {
        self.path.join(SOCKET)
    }
}

impl Drop for RunDirectory {
    fn drop(&mut self) {
        let mut removed = fs::remove_file(self.socket());
        if self.created {
            removed = removed.and(fs::remove_dir(&self.path));
        }
        if let Err(error) = removed {
            tracing::debug!(path = %self.path.display(), %error, "cannot remove the run directory");
        }
    }
}

/// Returns the control sockets of this user's playgrounds, the newest first, or the socket in the chosen run
/// directory. Some may belong to playgrounds that were killed, so the caller tries one after the other.
///
/// # Errors
/// There is no socket, or the directory cannot be trusted.
pub fn sockets(chosen: Option<&Path>) -> Result<Vec<PathBuf>, RunError> {
    if let Some(path) = chosen {
        return Ok(vec![path.join(SOCKET)]);
    }
    sockets_below(&base())
}

fn sockets_below(base: &Path) -> Result<Vec<PathBuf>, RunError> {
    let entries = match fs::read_dir(base) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(RunError::NoneRuns(base.to_owned()));
        }
        Err(error) => return Err(failed("read", base)(error)),
    };
    check(base)?;
    let mut found: Vec<(SystemTime, PathBuf)> = entries
        .filter_map(Result::ok)
        .map(|entry| entry.path().join(SOCKET))
        .filter_map(|socket| Some((fs::symlink_metadata(&socket).ok()?.modified().ok()?, socket)))
        .collect();
    if found.is_empty() {
        return Err(RunError::NoneRuns(base.to_owned()));
    }
    found.sort();
    Ok(found.into_iter().rev().map(|(_, socket)| socket).collect())
}

/// Returns the parent of the run directories.
pub fn base() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR")
        .map(PathBuf::from)
        .filter(|path| path.is_absolute() && path.is_dir())
    {
        Some(runtime) => runtime.join("setstone-playground"),
        None => PathBuf::from(format!("/tmp/setstone-playground-{}", rustix::process::getuid().as_raw())),
    }
}

/// Removes the sockets of playgrounds that were killed. Errors do not matter, because this only saves later
/// commands a few attempts.
fn remove_dead(base: &Path) {
    let sockets = sockets_below(base).unwrap_or_default();
    for socket in sockets {
        let age = fs::symlink_metadata(&socket).and_then(|metadata| metadata.modified()).ok();
        let old = age.and_then(|since| since.elapsed().ok()).is_some_and(|age| age > DEAD_AFTER);
        if old
            && UnixStream::connect(&socket)
                .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        {
            tracing::debug!(socket = %socket.display(), "removing the socket of a dead playground");
            let removed =
                fs::remove_file(&socket).and_then(|()| socket.parent().map_or(Ok(()), fs::remove_dir));
            if let Err(error) = removed {
                tracing::debug!(socket = %socket.display(), %error, "cannot remove the socket of a dead playground");
            }
        }
    }
}

fn check(path: &Path) -> Result<(), RunError> {
    let metadata = fs::symlink_metadata(path).map_err(failed("look at", path))?;
    let ours = metadata.is_dir()
        && metadata.uid() == rustix::process::getuid().as_raw()
        && metadata.mode() & 0o022 == 0;
    if ours { Ok(()) } else { Err(RunError::NotOurs(path.to_owned())) }
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RunError {
    let path = path.to_owned();
    move |source| RunError::Io { what, path, source }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::net::UnixListener;
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_directory_that_others_can_write_to_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let open = directory.path().join("open");
        fs::create_dir(&open).unwrap();
        fs::set_permissions(&open, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(matches!(RunDirectory::create(Some(&open)), Err(RunError::NotOurs(path)) if path == open));
        let link = directory.path().join("link");
        std::os::unix::fs::symlink(directory.path(), &link).unwrap();
        assert!(matches!(RunDirectory::create(Some(&link)), Err(RunError::NotOurs(_))));
        let long = directory.path().join("x".repeat(120));
        assert!(matches!(RunDirectory::create(Some(&long)), Err(RunError::TooLong(_))));
        assert!(!long.exists());
    }

    #[test]
    fn a_run_directory_is_private_and_goes_with_the_run() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("run");
        let run = RunDirectory::create(Some(&path)).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o700);
        fs::write(run.socket(), b"").unwrap();
        assert_eq!(sockets(Some(&path)).unwrap(), [run.socket()]);
        drop(run);
        assert!(!path.exists());
        // A directory that existed before is kept.
        let run = RunDirectory::create(Some(parent.path())).unwrap();
        fs::write(run.socket(), b"").unwrap();
        drop(run);
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }

    #[test]
    fn the_newest_comes_first_and_the_dead_are_cleared_away() {
        let parent = tempfile::tempdir().unwrap();
        let base = parent.path().join("base");
        assert!(matches!(sockets_below(&base), Err(RunError::NoneRuns(path)) if path == base));
        let runs: Vec<RunDirectory> = (0..3).map(|_| RunDirectory::below(&base).unwrap()).collect();
        assert!(matches!(sockets_below(&base), Err(RunError::NoneRuns(_))));
        let mut listeners: Vec<UnixListener> =
            runs.iter().map(|run| UnixListener::bind(run.socket()).unwrap()).collect();
        for (run, minutes) in runs.iter().zip([2, 1, 3]) {
            let then = SystemTime::now() - Duration::from_mins(minutes);
            let times =
                rustix::fs::Timestamps { last_access: timespec(then), last_modification: timespec(then) };
            rustix::fs::utimensat(rustix::fs::CWD, run.socket(), &times, rustix::fs::AtFlags::empty())
                .unwrap();
        }
        let newest_first = [&runs[1], &runs[0], &runs[2]].map(RunDirectory::socket);
        assert_eq!(sockets_below(&base).unwrap(), newest_first);
        // The playgrounds are alive, so their sockets are kept. Then the last one dies.
        let next = RunDirectory::below(&base).unwrap();
        assert_eq!(sockets_below(&base).unwrap(), newest_first);
        drop((next, listeners.pop()));
        // A process that another test is starting also has the socket until it executes its program.
        let deadline = Instant::now() + Duration::from_secs(10);
        while UnixStream::connect(runs[2].socket()).is_ok() {
            assert!(Instant::now() < deadline, "a process still listens");
        }
        let _next = RunDirectory::below(&base).unwrap();
        assert_eq!(sockets_below(&base).unwrap(), newest_first[..2]);
    }

    fn timespec(at: SystemTime) -> rustix::fs::Timespec {
        let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        rustix::fs::Timespec { tv_sec: since.as_secs() as i64, tv_nsec: i64::from(since.subsec_nanos()) }
    }
}

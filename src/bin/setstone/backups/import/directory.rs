//! Reads a directory as keys: the name of each is the path of a file, and the value its bytes.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use setstone_env::real_files;
use setstone_types::limits::REQUEST_BYTES_MAX;

use crate::backups::restore_keys::{Saved, Sorted, Sorter};
use crate::printing::progress::Working;

/// Reads all files below `root`. An error names its file.
pub(super) fn read(root: &Path) -> io::Result<Sorted> {
    let _working = Working::on("reading the files");
    let root = root.canonicalize()?;
    let mut walk = Walk { root: root.clone(), open: Vec::new(), sorter: Sorter::new() };
    in_one_version(&root, || walk.directory(root.clone(), Path::new("")))?;
    walk.sorter.finish()
}

/// Fails if the kubelet replaces the files of a mounted volume during `read`, which then has files of both versions.
fn in_one_version(root: &Path, read: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let version = || fs::read_link(root.join("..data")).ok();
    let before = version();
    let result = read();
    if version() == before {
        result
    } else {
        Err(io::Error::other("the volume was updated while it was read; run the command again"))
    }
}

struct Walk {
    root: PathBuf,
    /// The directories that are being read. No path here has a link.
    open: Vec<PathBuf>,
    sorter: Sorter,
}

impl Walk {
    /// Reads the directory at `path`, which the keys call `name`.
    fn directory(&mut self, path: PathBuf, name: &Path) -> io::Result<()> {
        let entries = fs::read_dir(&path).map_err(|error| named(name, &error))?;
        self.open.push(path);
        for entry in entries {
            let entry = entry.map_err(|error| named(name, &error))?;
            let name = name.join(entry.file_name());
            let key = name.as_os_str().as_encoded_bytes();
            if entry.file_name().as_encoded_bytes().starts_with(b".") {
                self.sorter.push(Saved::skipped(key.to_vec().into()))?;
                continue;
            }
            match self.follow(&entry).map_err(|error| named(&name, &error))? {
                Found::Directory(path) => self.directory(path, &name)?,
                Found::File(value) => self.sorter.push(Saved::new(key, &value, 0))?,
            }
        }
        self.open.pop();
        Ok(())
    }

    fn follow(&self, entry: &fs::DirEntry) -> io::Result<Found> {
        let mut path = entry.path();
        if entry.file_type()?.is_symlink() {
            let broken = |error| io::Error::other(format!("cannot follow the link: {error}"));
            path = path.canonicalize().map_err(broken)?;
            if !path.starts_with(&self.root) {
                return Err(io::Error::other("the link leads out of the directory; copy its target instead"));
            }
            if self.open.iter().any(|open| open.starts_with(&path)) {
                return Err(io::Error::other("the link leads to a directory that contains it"));
            }
        }
        let about = fs::metadata(&path)?;
        if about.is_dir() {
            Ok(Found::Directory(path))
        } else if about.is_file() {
            real_files::read_input(&path, REQUEST_BYTES_MAX as u64).map(Found::File)
        } else {
            Err(io::Error::other("this is neither a file nor a directory"))
        }
    }
}

enum Found {
    Directory(PathBuf),
    File(Vec<u8>),
}

fn named(name: &Path, error: &io::Error) -> io::Error {
    io::Error::other(format!("{}: {error}", Path::new(".").join(name).display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_volume_that_is_updated_meanwhile_is_refused() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let link = root.path().join("..data");
        symlink("..first", &link)?;
        in_one_version(root.path(), || Ok(()))?;
        let updated =
            in_one_version(root.path(), || fs::remove_file(&link).and_then(|()| symlink("..second", &link)));
        assert!(updated.is_err_and(|error| error.to_string().contains("was updated")));
        Ok(())
    }
}

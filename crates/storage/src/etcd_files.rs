//! The folder `member`, where etcd and its scripts look for data (docs/etcd-replacement.md).
//!
//! ```text
//! proxy   member/{wal/setstone-has-the-data.wal, setstone-imported, outdated-etcd/{snap,wal}/}
//! ```
//!
//! Start scripts take a directory without `member` or `member/wal` for an empty one. Backup jobs fail, because
//! `member/snap` is missing. A file of that name would stop etcd, but also Setstone 0.3.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::parent_of;
use crate::env::Files;
use crate::env::files::Open;
use crate::env::real_files::{self, RealFiles};

/// File in which an etcd keeps its store, in its data directory.
pub const ETCD_STORE: &str = "member/snap/db";
/// Note of `setstone etcd` that it has checked the files of an etcd, and may found a cluster from them.
pub const ETCD_IMPORTING: &str = "member/setstone-importing";
/// Name of that note once the member has data. The files of the etcd are outdated then.
pub const ETCD_IMPORTED: &str = "member/setstone-imported";
/// Folder of etcd's files once the member has served.
pub const ETCD_OUTDATED: &str = "member/outdated-etcd";
/// etcd's folders in `member`.
pub(super) const FOLDERS: [&str; 2] = ["snap", "wal"];
/// Shows that a member has had data beside this `member`. etcd takes it for a log that it cannot read, so etcd does not
/// start empty on a copy of that folder either.
pub const MARKER: &str = "member/wal/setstone-has-the-data.wal";
/// etcd's program exits before it writes anything if it finds this name beside `member`. It is a file, because etcd 3.4
/// and 3.5 would run a proxy in such a folder once `member` is removed.
const BARRIER: &str = "proxy";
/// Content of both files.
const EXPLANATION: &str = "This file keeps etcd from starting on a data directory of Setstone.\n\
    The folder `member` does not hold the data. Back up with `etcdctl snapshot save`.\n";
/// Places of the dangling link that is the marker of Setstone 0.4.
const LINKS: [&str; 2] = ["member/snap", ETCD_STORE];
/// Target of that link.
const NOWHERE: &str = "setstone-has-the-data/use-etcdctl-snapshot-save";

/// Returns whether a file in one of [`FOLDERS`] is etcd's: the database, or `{:016x}-{:016x}` with `.snap` or `.wal`, or
/// `{:016x}.snap.db`.
pub(super) fn is_of_etcd(name: &str) -> bool {
    name == "db"
        || name.split_once('.').is_some_and(|(numbers, kind)| {
            ["snap", "snap.db", "wal"].contains(&kind)
                && numbers
                    .split('-')
                    .all(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
        })
}

/// Returns the names in a directory; none if it is something else.
pub(super) fn names(files: &dyn Files, path: &Path) -> io::Result<Vec<String>> {
    match files.list(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(Vec::new())
        }
        listed => listed,
    }
}

/// Returns whether `member` has the marker of any version. Blocks.
pub fn is_marked(files: &dyn Files, root: &Path) -> io::Result<bool> {
    let is_listed = |path: &Path| {
        names(files, parent_of(path)).map(|names| names.iter().any(|name| path.ends_with(name)))
    };
    for link in LINKS.map(|link| root.join(link)) {
        if is_listed(&link)? && !files.exists(&link)? {
            return Ok(true);
        }
    }
    is_listed(&root.join(MARKER))
}

/// Makes `member` show that the directory holds data, and shuts etcd out. Does nothing while etcd's database is in its
/// place, which is the way back until the member serves. A repeated call completes an interrupted one. Blocks.
pub fn mark(root: &Path) -> io::Result<()> {
    let store = root.join(ETCD_STORE);
    if RealFiles.exists(&store)? {
        return Ok(());
    }
    shut_etcd_out(root)?;
    // The link goes last, so that there is always a marker. If a power failure brings it back, it goes at the next start.
    for link in LINKS.map(|link| root.join(link)) {
        if link.read_link().is_ok_and(|target| target == Path::new(NOWHERE)) {
            RealFiles.remove_file(&link)?;
        }
    }
    // The folder stays if it is a mount point, or has other files.
    let _ = real_files::remove_empty_directory(parent_of(&store));
    Ok(())
}

/// Creates [`BARRIER`] and [`MARKER`] durably.
fn shut_etcd_out(root: &Path) -> io::Result<()> {
    RealFiles.create_dir_all(&root.join("member/wal"))?;
    RealFiles.sync_dir(&root.join("member"))?;
    for path in [BARRIER, MARKER].map(|name| root.join(name)) {
        match RealFiles.open(&path, Open::Create) {
            // Only the name counts, and the volume may be full.
            Ok(file) => drop(file.write_at(EXPLANATION.as_bytes(), 0)),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        RealFiles.sync_dir(parent_of(&path))?;
    }
    Ok(())
}

/// Moves etcd's files to [`ETCD_OUTDATED`], and marks the directory. Returns whether there were any. A repeated call
/// completes an interrupted one. Blocks.
pub fn set_aside(root: &Path) -> io::Result<bool> {
    // First, because etcd could start on a part of its files.
    shut_etcd_out(root)?;
    let mut has_moved = false;
    for folder in FOLDERS {
        let (from, to) = (root.join("member").join(folder), root.join(ETCD_OUTDATED).join(folder));
        for name in names(&RealFiles, &from)?.iter().filter(|name| is_of_etcd(name)) {
            let file = from.join(name);
            // It may be one of `LINKS`.
            if !RealFiles.exists(&file)? {
                continue;
            }
            RealFiles.create_dir_all(&to)?;
            match RealFiles.rename(&file, &to.join(name)) {
                // The folder is on a volume of its own.
                Err(error) if error.kind() == ErrorKind::CrossesDevices => {
                    RealFiles.rename(&file, &from.join(format!("{name}.outdated")))?;
                }
                renamed => renamed?,
            }
            RealFiles.sync_dir(&to)?;
            has_moved = true;
        }
    }
    mark(root)?;
    Ok(has_moved)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)] // The simulated file system has no links.

    use std::fs;

    use super::*;

    #[test]
    fn only_files_of_etcd_are_set_aside() {
        const OF_ETCD: [&str; 2] = ["snap/db", "wal/0000000000000000-0000000000000000.wal"];
        for foreign in ["snap/nightly.snap", "wal/notes", "backup.db"] {
            let root = tempfile::tempdir().unwrap();
            let (root, member) = (root.path(), root.path().join("member"));
            for name in OF_ETCD.into_iter().chain([foreign]) {
                fs::create_dir_all(parent_of(&member.join(name))).unwrap();
                fs::write(member.join(name), name).unwrap();
            }
            mark(root).unwrap();
            assert!(root.join(ETCD_STORE).is_file(), "the member does not serve yet");
            assert!(!root.join(BARRIER).exists(), "etcd can still be put back");
            assert!(set_aside(root).unwrap() && !set_aside(root).unwrap());
            for name in OF_ETCD {
                assert_eq!(fs::read_to_string(root.join(ETCD_OUTDATED).join(name)).unwrap(), name);
                assert!(!member.join(name).try_exists().unwrap(), "as Setstone 0.3 asks");
            }
            assert!(member.join(foreign).is_file());
            assert!(root.join(BARRIER).is_file() && root.join(MARKER).is_file());
        }
    }

    #[test]
    fn files_replace_the_link_also_after_a_kill_or_a_rollback() {
        for link in LINKS {
            for created in [&[][..], &[BARRIER], &[BARRIER, MARKER]] {
                let root = tempfile::tempdir().unwrap();
                let (root, link) = (root.path(), root.path().join(link));
                fs::create_dir_all(root.join("member/wal")).unwrap();
                fs::create_dir_all(parent_of(&link)).unwrap();
                assert!(!is_marked(&RealFiles, root).unwrap(), "an installer may create the folders");
                std::os::unix::fs::symlink(NOWHERE, &link).unwrap();
                for name in created {
                    fs::write(root.join(name), "").unwrap();
                }
                assert!(is_marked(&RealFiles, root).unwrap());
                mark(root).unwrap();
                assert_eq!(RealFiles.list(&root.join("member")).unwrap(), ["wal"]);
                assert!(root.join(BARRIER).is_file() && is_marked(&RealFiles, root).unwrap());
            }
        }
    }

    #[test]
    fn a_link_and_a_file_of_the_user_stay() {
        let root = tempfile::tempdir().unwrap();
        let (link, file) = (root.path().join("member/snap"), root.path().join(BARRIER));
        fs::create_dir_all(parent_of(&link)).unwrap();
        std::os::unix::fs::symlink("unmounted", &link).unwrap();
        fs::write(&file, "mine").unwrap();
        mark(root.path()).unwrap();
        assert!(link.is_symlink());
        assert_eq!(fs::read_to_string(file).unwrap(), "mine");
    }
}

//! The folder `member`, where etcd and its scripts look for data (docs/etcd-replacement.md).
//!
//! ```text
//! member/   snap → nowhere   wal/   setstone-imported   outdated-etcd/{snap,wal}/
//! ```
//!
//! Start scripts take a directory without `member` or `member/wal` for an empty one. etcd and backup jobs fail on the
//! dangling link. Setstone 0.3 takes the link for a missing database, and starts; a plain file would stop it.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::parent_of;
use crate::core::env::Files as _;
use crate::core::env::real_files::{self, RealFiles};

/// File in which an etcd keeps its store, in its data directory.
pub(crate) const ETCD_STORE: &str = "member/snap/db";
/// Note of `setstone etcd` that it has checked the files of an etcd, and may found a cluster from them.
pub(crate) const ETCD_IMPORTING: &str = "member/setstone-importing";
/// Name of that note once the member has data. The files of the etcd are outdated then.
pub(crate) const ETCD_IMPORTED: &str = "member/setstone-imported";
/// Folder of etcd's files once the member has served.
pub(crate) const ETCD_OUTDATED: &str = "member/outdated-etcd";
/// etcd's folders in `member`.
pub(super) const FOLDERS: [&str; 2] = ["snap", "wal"];
/// Target of the link. It is in a missing folder, so that a program cannot create it by opening the link.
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

/// Makes `member` show that the directory holds data, and that etcd cannot use it. A database of etcd stays. Blocks.
pub(crate) fn mark(root: &Path) -> io::Result<()> {
    let (member, store) = (root.join("member"), root.join(ETCD_STORE));
    RealFiles.create_dir_all(&member.join("wal"))?;
    RealFiles.sync_dir(root)?;
    // The better place is that of the folder, because `cp -a` and `tar` copy a link that they are given. The folder stays if
    // it is a mount point, or has other files.
    let snap = parent_of(&store);
    let stays = real_files::remove_empty_directory(snap).is_err() && RealFiles.exists(snap)?;
    let link = if stays { &store } else { snap };
    match real_files::symbolic_link(NOWHERE, link) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        linked => linked.and_then(|()| RealFiles.sync_dir(parent_of(link))),
    }
}

/// Moves etcd's files to [`ETCD_OUTDATED`], and marks the directory. Returns whether there were any. A repeated call
/// completes an interrupted one. Blocks.
#[cfg(feature = "cli")]
pub(crate) fn set_aside(root: &Path) -> io::Result<bool> {
    let mut has_moved = false;
    for folder in FOLDERS {
        let (from, to) = (root.join("member").join(folder), root.join(ETCD_OUTDATED).join(folder));
        let names = match RealFiles.list(&from) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        for name in names.iter().filter(|name| is_of_etcd(name)) {
            let file = from.join(name);
            // It may be the link.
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
        // Also before the log goes: without it, etcd would start with an empty store.
        mark(root)?;
    }
    Ok(has_moved)
}

#[cfg(all(test, feature = "cli"))]
mod tests {
    #![allow(clippy::disallowed_methods)] // The simulated file system has no links.

    use std::fs;

    use super::*;

    #[test]
    fn only_files_of_etcd_are_set_aside_and_no_database_can_take_their_place() {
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
            assert!(set_aside(root).unwrap() && !set_aside(root).unwrap());
            for name in OF_ETCD {
                assert_eq!(fs::read_to_string(root.join(ETCD_OUTDATED).join(name)).unwrap(), name);
                assert!(!member.join(name).try_exists().unwrap(), "as Setstone 0.3 asks");
            }
            assert!(member.join(foreign).is_file());
            let created =
                fs::create_dir_all(member.join("snap")).and_then(|()| fs::write(root.join(ETCD_STORE), ""));
            created.unwrap_err();
        }
    }
}

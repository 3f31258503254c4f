//! Which files in a data directory are those of a store, ours or etcd's. All others belong to the user.

use std::io;
use std::path::{Path, PathBuf};

use super::etcd_files::{FOLDERS, is_of_etcd, names};
use super::{RETIRED_PREFIX, TEMPORARY_SUFFIX, log, read_small_file, snapshot};
use crate::env::Files;
use crate::env::files::Kind;
use crate::identity::IDENTITY_MAGIC;
use crate::limits;

/// Returns whether an entry of a data directory without an identity forbids a new store there. `is_imported` says that the
/// directory's own files of etcd are accounted for.
pub(super) fn is_remnant(files: &dyn Files, root: &Path, name: &str, is_imported: bool) -> io::Result<bool> {
    // No wrong mount puts a store there. People and file systems do, to get it out of the way.
    if name.starts_with('.') || name.ends_with(TEMPORARY_SUFFIX) || name == "lost+found" {
        return Ok(false);
    }
    let path = root.join(name);
    let is_own = match name {
        "log" => !log::is_unused(files, &path)?,
        "snapshots" => !snapshots(files, &path)?.is_empty(),
        // A member clears these folders, so it cannot share them.
        "state" | "incoming" => !files.list(&path)?.is_empty(),
        _ => is_retired(files, &path),
    };
    if is_own {
        return Ok(true);
    }
    if is_of_installer(name) {
        return Ok(false);
    }
    let is_of_etcd = || match name {
        _ if is_imported => Ok(false),
        "member" => is_member_of_etcd(files, &path),
        // `member` itself is mounted here.
        _ => Ok(FOLDERS.contains(&name) && has_files_of_etcd(files, &path)?),
    };
    match is_data_directory(files, &path) {
        // An unreadable folder may be the store, unless that has been found.
        Err(_) if is_imported || is_named_like_a_file(name) => Ok(false),
        Err(error) => {
            let text = format!(
                "{error}. It may hold a store; make it readable, or move it out of the data directory"
            );
            Err(io::Error::new(error.kind(), text))
        }
        Ok(is_found) => Ok(is_found || is_of_etcd()?),
    }
}

/// Returns whether installers use this name for settings, so that no wrong mount puts this member's store there. Setstone
/// 0.3 starts beside these, whatever they hold.
fn is_of_installer(name: &str) -> bool {
    const EXTENSIONS: [&str; 10] = ["conf", "crt", "env", "json", "key", "log", "pem", "toml", "yaml", "yml"];
    name.rsplit_once('.').map_or(matches!(name, "config" | "name"), |(_, end)| EXTENSIONS.contains(&end))
}

/// Returns whether the name suggests a file, not a data directory. etcd's default directory is `NAME.etcd`.
fn is_named_like_a_file(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(_, extension)| extension != "etcd")
}

/// Returns whether a member has retired its data to this directory. Without the identity, which is written last and may be
/// removed first, the name shows it: a member's label begins with the id of its cluster.
pub(super) fn is_retired(files: &dyn Files, path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.strip_prefix(RETIRED_PREFIX).is_some_and(|label| {
        label.split_once('-').is_some_and(|(id, _)| id.len() == 16 && u64::from_str_radix(id, 16).is_ok())
            || files.exists(&path.join("identity")).unwrap_or(false)
    })
}

/// Returns the member's files in one of its folders, if the folder also has others.
pub(super) fn own_among_others(
    files: &dyn Files,
    root: &Path,
    part: &str,
) -> io::Result<Option<Vec<PathBuf>>> {
    let path = root.join(part);
    let own = match part {
        "log" => {
            let segments = log::segment_files(files, &path).map_err(io::Error::other)?;
            segments.into_iter().map(|(_, path)| path).collect()
        }
        "snapshots" => snapshots(files, &path)?,
        _ => return Ok(None),
    };
    Ok((own.len() < files.list(&path)?.len()).then_some(own))
}

fn snapshots(files: &dyn Files, path: &Path) -> io::Result<Vec<PathBuf>> {
    Ok(snapshot::list(files, path).map_err(io::Error::other)?.into_iter().map(|found| found.path).collect())
}

/// Returns whether this is a data directory itself, as after a mount that is one level off.
fn is_data_directory(files: &dyn Files, path: &Path) -> io::Result<bool> {
    for name in names(files, path)? {
        let path = path.join(&name);
        let is_found = match &*name {
            "identity" => is_identity(files, &path)?,
            "log" => !names(files, &path)?.is_empty() && !log::is_unused(files, &path)?,
            "member" => is_member_of_etcd(files, &path)?,
            _ => false,
        };
        if is_found {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_identity(files: &dyn Files, path: &Path) -> io::Result<bool> {
    let is_small_file = files
        .about(path)
        .is_ok_and(|about| about.kind == Kind::Regular && about.bytes <= limits::IDENTITY_BYTES as u64);
    Ok(is_small_file && read_small_file(files, path, limits::IDENTITY_BYTES)?.starts_with(IDENTITY_MAGIC))
}

/// Returns whether a listed `member` has files of etcd, or links to a volume that is not mounted.
fn is_member_of_etcd(files: &dyn Files, member: &Path) -> io::Result<bool> {
    // `snap` says nothing: the link of Setstone 0.4 dangles too.
    let has_log = names(files, member)?.iter().any(|name| name == "wal");
    if !files.exists(member)? || (has_log && !files.exists(&member.join("wal"))?) {
        return Ok(true);
    }
    FOLDERS
        .iter()
        .try_fold(false, |found, folder| Ok(found || has_files_of_etcd(files, &member.join(folder))?))
}

fn has_files_of_etcd(files: &dyn Files, folder: &Path) -> io::Result<bool> {
    let mut of_etcd = names(files, folder)?.into_iter().filter(|name| is_of_etcd(name));
    // The dangling link is no file.
    of_etcd.try_fold(false, |found, name| Ok(found || files.exists(&folder.join(name))?))
}

//! The files through which `setstone user reset-root` asks a running member for a new password of `root`. Write access to
//! the data directory is the authorization.
//!
//! The process that removes the request owns it: the member, which then acts and answers, or the command, which has
//! then withdrawn it. All functions block.

use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::env::Files;
use crate::{read_small_file, replace_file, replace_file_with};

const REQUEST_FILE: &str = "reset-root.request";
const ANSWER_FILE: &str = "reset-root.answer";
/// Maximum size of either file in bytes. Both have a few hundred.
const FILE_BYTES: usize = 16 << 10;

/// A request for a new password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// A random number, which the answer repeats.
    pub id: u64,
    /// The bcrypt hash of the password.
    pub hash: String,
}

/// What became of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The password has changed.
    Done,
    /// Nothing has changed, for this reason.
    Refused(String),
    /// The change was proposed, and may still be applied.
    Unknown(String),
}

#[derive(Serialize, Deserialize)]
struct Answer {
    id: u64,
    outcome: Outcome,
}

/// Writes a request. `prepare` gets the file before the member can see it.
pub fn submit(
    files: &dyn Files,
    root: &Path,
    request: &Request,
    prepare: impl FnOnce(&Path) -> io::Result<()>,
) -> io::Result<()> {
    replace_file_with(files, &root.join(REQUEST_FILE), &serde_json::to_vec(request)?, prepare)
}

/// Removes the request, and returns it. One that cannot be read is removed too, and is an error.
pub fn take(files: &dyn Files, root: &Path) -> io::Result<Option<Request>> {
    let path = root.join(REQUEST_FILE);
    if !files.exists(&path)? {
        return Ok(None);
    }
    let request = read(files, &path);
    if remove(files, &path)? { request } else { Ok(None) }
}

/// Removes the request `id`. Returns false if the member has taken it, or if another request has replaced it.
pub fn withdraw(files: &dyn Files, root: &Path, id: u64) -> io::Result<bool> {
    let path = root.join(REQUEST_FILE);
    Ok(read::<Request>(files, &path)?.is_some_and(|request| request.id == id) && remove(files, &path)?)
}

/// Writes the answer to the request `id`.
pub fn answer(files: &dyn Files, root: &Path, id: u64, outcome: Outcome) -> io::Result<()> {
    replace_file(files, &root.join(ANSWER_FILE), &serde_json::to_vec(&Answer { id, outcome })?)
}

/// Removes the answer to the request `id`, and returns it.
pub fn collect(files: &dyn Files, root: &Path, id: u64) -> io::Result<Option<Outcome>> {
    let path = root.join(ANSWER_FILE);
    let Some(answer) = read::<Answer>(files, &path)?.filter(|answer| answer.id == id) else {
        return Ok(None);
    };
    // The outcome matters more than a file that the next answer replaces.
    let _ = files.remove_file(&path);
    Ok(Some(answer.outcome))
}

fn read<T: DeserializeOwned>(files: &dyn Files, path: &Path) -> io::Result<Option<T>> {
    let bytes = match read_small_file(files, path, FILE_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    // The parser's error would quote the content.
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, format!("{} is invalid", path.display()));
    serde_json::from_slice(&bytes).map(Some).map_err(invalid)
}

/// Returns whether this call has removed the file.
fn remove(files: &dyn Files, path: &Path) -> io::Result<bool> {
    match files.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true),
    }
}

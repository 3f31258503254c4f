//! Small files that the user names, such as keys and settings. Each may be a pipe, as in `--cacert <(…)`.

#![allow(clippy::disallowed_methods)] // The one place where a client opens a file.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::limits;

/// A path, and the inode behind it: `/dev/fd/63` may name one pipe after the other.
type Pipe = (PathBuf, u64);

/// What the process has read from pipes. A pipe has its content only once, but certificates are read for each connection,
/// and a member's files at each restart.
static PIPES: Mutex<VecDeque<(Pipe, Vec<u8>)>> = Mutex::new(VecDeque::new());

/// Reads a whole file of the operating system. For a pipe or a device, repeats what the first call has read. Blocks.
///
/// # Errors
/// Returns an error if the file cannot be read or is larger than `limit` bytes.
pub fn read_input(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let about = fs::metadata(path)?;
    if about.is_file() {
        return read(path, limit);
    }
    #[cfg(unix)]
    let pipe = (path.to_owned(), std::os::unix::fs::MetadataExt::ino(&about));
    #[cfg(not(unix))]
    let pipe = (path.to_owned(), 0);
    // Locked while it is read, because two readers would each get a part.
    let mut pipes = PIPES.lock();
    if let Some((_, content)) = pipes.iter().find(|(known, _)| *known == pipe) {
        return Ok(content.clone());
    }
    let content = read(path, limit)?;
    pipes.push_front((pipe, content.clone()));
    pipes.truncate(limits::REMEMBERED_PIPES);
    Ok(content)
}

fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(limit.saturating_add(1)).read_to_end(&mut content)?;
    if content.len() as u64 > limit {
        let text = format!("the file has more than the limit of {limit} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_the_system_is_read_up_to_the_limit() {
        let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/LICENSE-MIT"));
        let content = include_bytes!("../../LICENSE-MIT");
        let length = content.len() as u64;
        assert_eq!(read_input(path, length).unwrap(), content);
        assert_eq!(read_input(path, length - 1).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}

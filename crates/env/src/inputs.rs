//! Small files that the user names, such as keys and settings. Each may be a pipe, as in `--cacert <(…)`.

#![allow(clippy::disallowed_methods)] // The one place where a client opens a file.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

/// Maximum number of pipes whose content a process keeps. A member names fewer than twenty files.
const REMEMBERED_PIPES: usize = 64;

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
    pipes.truncate(REMEMBERED_PIPES);
    Ok(content)
}

/// Stands for a path that may be a secret.
const NOT_SHOWN: &str = "<not shown: it names no file, and may be the secret itself>";

/// Returns the path of a password or a token for a message. People give the secret itself in place of its path, and any
/// text can be a password. So the path is shown only if it exists, or leads into a directory that does. Blocks.
pub fn shown_password_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    // Not the root, because Base64 may begin with a slash.
    let has_directory = path.ancestors().any(|above| above.file_name().is_some() && above.is_dir());
    if path.exists() || has_directory && is_plain(&text) { text.into() } else { NOT_SHOWN.into() }
}

/// Like [`shown_password_path`], for a key, a certificate or settings. Also shows what none of those can be: a name with an
/// extension, and a short path with a directory.
pub fn shown_key_path(path: &Path) -> String {
    /// Length of the shortest key, of 32 bytes, in Base64.
    const SHORTEST_KEY: usize = 43;
    let text = path.to_string_lossy();
    let has_extension = path.extension().is_some_and(|extension| extension.len() <= "config".len());
    if is_plain(&text) && (has_extension || text.contains('/') && text.len() < SHORTEST_KEY) {
        text.into()
    } else {
        shown_password_path(path)
    }
}

/// Returns whether a text has none of the marks of PEM, JSON, TOML, YAML and padded Base64.
fn is_plain(text: &str) -> bool {
    !["\n", "-----", "\"", "=", ": "].iter().any(|mark| text.contains(mark))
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
    fn a_path_is_shown_unless_it_may_be_the_secret() {
        for (text, as_password, as_key) in [
            (concat!(env!("CARGO_MANIFEST_DIR"), "/not/mounted"), true, true),
            ("Cargo.toml", true, true),
            ("server.key", false, true),
            ("/hunter2", false, true),
            ("certs/server", false, true),
            ("setstone.config", false, true),
            ("hunter2", false, false),
            ("/C4CAQAwBQYDK2VwBCIEI/C4CAQAwBQYDK2VwBCIEIMC4CAQAw", false, false),
            ("src/-----BEGIN PRIVATE KEY----- MC4C.pem", false, false),
        ] {
            let shown = [shown_password_path(text.as_ref()), shown_key_path(text.as_ref())];
            assert_eq!(shown, [as_password, as_key].map(|is_shown| if is_shown { text } else { NOT_SHOWN }));
        }
    }

    #[test]
    fn a_file_of_the_system_is_read_up_to_the_limit() {
        let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/LICENSE-MIT"));
        let content = include_bytes!("../LICENSE-MIT");
        let length = content.len() as u64;
        assert_eq!(read_input(path, length).unwrap(), content);
        assert_eq!(read_input(path, length - 1).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}

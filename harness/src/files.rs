//! Files and directories.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the text of a file, which is empty if the file does not exist.
pub fn text(path: impl AsRef<Path>) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// Returns the last 60 lines of a log.
pub fn tail(path: impl AsRef<Path>) -> String {
    let text = text(path);
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines[lines.len().saturating_sub(60)..].concat()
}

/// Returns the sorted paths in a directory, which must exist.
pub fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns the sorted files below a directory. Skips directories that are missing or deleted meanwhile.
pub fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files: Vec<_> =
        paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect();
    files.sort();
    files
}

/// Returns the contents of the files below a directory, which must exist, by their relative paths. Skips files that
/// are deleted meanwhile.
pub fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    assert!(directory.is_dir(), "{} is no directory", directory.display());
    let read = |path: PathBuf| match fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        bytes => Some((path.strip_prefix(directory).unwrap().to_owned(), bytes.unwrap())),
    };
    files_below(directory).into_iter().filter_map(read).collect()
}

/// Copies a directory. Each name of a file with several names becomes a file of its own.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for path in entries(from) {
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(path, target).unwrap();
        }
    }
}

/// Changes the content of a file.
pub fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

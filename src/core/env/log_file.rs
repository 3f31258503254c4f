//! A file to which lines are appended, and which other programs may rotate; or standard output. Calls block.

#![allow(clippy::disallowed_methods)] // `Files` has neither appends nor pipes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name that stands for standard output.
const STDOUT: &str = "stdout";

/// The file. [`Write::flush`] ends a batch of lines.
#[derive(Debug)]
pub(crate) struct LogFile {
    path: PathBuf,
    file: Option<File>,
    pause: Duration,
}

impl LogFile {
    /// Opens or creates the file. `pause` is the time between two batches.
    pub(crate) fn open(path: &Path, pause: Duration) -> io::Result<Self> {
        let mut log = Self { path: path.into(), file: None, pause };
        // Opening a named pipe waits for its reader, which may start later.
        if !fs::metadata(path).is_ok_and(|about| about.file_type().is_fifo()) {
            log.current()?;
        }
        Ok(log)
    }

    /// Returns the file that has the name now.
    fn current(&mut self) -> io::Result<&mut File> {
        let is_stdout = self.path == Path::new(STDOUT);
        let identity = |about: io::Result<fs::Metadata>| about.map(|about| (about.dev(), about.ino())).ok();
        let has_name =
            |file: &File| is_stdout || identity(file.metadata()) == identity(fs::metadata(&self.path));
        let file = match self.file.take().filter(has_name) {
            Some(file) => file,
            // A descriptor of its own, so that a blocked write does not hold the lock of `io::stdout`.
            None if is_stdout => io::stdout().as_fd().try_clone_to_owned()?.into(),
            None => OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?,
        };
        Ok(self.file.insert(file))
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.current()?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        std::thread::sleep(self.pause);
        Ok(())
    }
}

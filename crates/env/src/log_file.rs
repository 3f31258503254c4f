//! A file to which lines are appended, and which other programs may rotate; or standard output. Calls block.
//!
//! If a full file takes only a part of a line, that part is taken back. Where that fails, as after a crash, a
//! new line begins.

#![allow(clippy::disallowed_methods)] // `Files` has neither appends nor pipes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name that stands for standard output.
const STDOUT: &str = "stdout";

/// The file. [`Write::write`] takes one or more whole lines, or fails. [`Write::flush`] ends a batch of lines.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    file: Option<File>,
    /// Whether the file ends with a part of a line.
    is_torn: bool,
    pause: Duration,
}

impl LogFile {
    /// Opens or creates the file. `pause` is the time between two batches.
    pub fn open(path: &Path, pause: Duration) -> io::Result<Self> {
        let mut log = Self { path: path.into(), file: None, is_torn: false, pause };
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
            None => {
                self.is_torn = ends_within_a_line(&self.path);
                OpenOptions::new().append(true).create(true).mode(0o600).open(&self.path)?
            }
        };
        Ok(self.file.insert(file))
    }
}

/// Returns whether a regular file ends with a part of a line, as it may after a crash.
fn ends_within_a_line(path: &Path) -> bool {
    let Some(about) = fs::metadata(path).ok().filter(|about| about.is_file() && about.len() > 0) else {
        return false;
    };
    let mut last = [0];
    File::open(path).and_then(|file| file.read_exact_at(&mut last, about.len() - 1)).is_ok() && last != *b"\n"
}

/// Like [`Write::write_all`]. An error comes with the number of bytes that were written.
fn write_all(mut file: &File, bytes: &[u8]) -> Result<(), (usize, io::Error)> {
    let mut written = 0;
    while let Some(left) = bytes.get(written..).filter(|left| !left.is_empty()) {
        match file.write(left) {
            Ok(0) => return Err((written, io::ErrorKind::WriteZero.into())),
            Ok(count) => written += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err((written, error)),
        }
    }
    Ok(())
}

impl Write for LogFile {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let file = self.current()?.try_clone()?;
        if self.is_torn {
            (&file).write_all(b"\n")?;
            self.is_torn = false;
        }
        let Err((written, error)) = write_all(&file, lines) else { return Ok(lines.len()) };
        let whole = lines.iter().take(written).rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        // Others may write to standard output too, so it is never cut.
        let take_back = || file.set_len(file.metadata()?.len().saturating_sub((written - whole) as u64));
        self.is_torn = written > whole && (self.path == Path::new(STDOUT) || take_back().is_err());
        if whole > 0 { Ok(whole) } else { Err(error) }
    }

    fn flush(&mut self) -> io::Result<()> {
        // Lines gather meanwhile, so a busy member wakes this thread once for many calls. No call waits for it.
        std::thread::sleep(self.pause);
        Ok(())
    }
}

//! The files of pages. Pages are only appended, each in a frame: its length (4 bytes, little-endian), its CRC32C,
//! and its bytes.
//!
//! On Linux each MiB is passed on to the disk at once, so that no sync of the log waits behind many.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::engine::{EngineError, Result};
use crate::env::Files;
use crate::env::files::{File, Open};

/// Length of a frame besides the page, in bytes.
pub(super) const FRAME: u64 = 8;
/// Bytes that are written at once.
const WRITE_BYTES: usize = 256 << 10;
/// Bytes that are passed on to the disk at once. Left to itself, Linux writes all pages of half a minute together, and
/// the log's next sync waits behind them.
const WRITE_BACK_BYTES: u64 = 1 << 20;
/// Suffix of the names of the files.
const SUFFIX: &str = ".pages";

/// Where a page is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageAddress {
    /// Position of its frame.
    pub(super) offset: u64,
    /// Number of its file.
    pub(super) file: u32,
    /// Length of the page in bytes.
    pub(super) length: u32,
}

impl PageAddress {
    /// Returns the length of the frame in bytes.
    pub(super) fn frame(self) -> u64 {
        FRAME + u64::from(self.length)
    }

    /// Returns the form in which a snapshot stores the place.
    pub(super) fn encode(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        let mut rest = &mut bytes[..];
        rest.put_u32_le(self.file);
        rest.put_u32_le(self.length);
        rest.put_u64_le(self.offset);
        bytes
    }

    /// Reads what [`Self::encode`] has returned.
    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self> {
        let damaged = |_| EngineError::Damaged("the place of a page cannot be read".into());
        let (file, length) =
            (bytes.try_get_u32_le().map_err(damaged)?, bytes.try_get_u32_le().map_err(damaged)?);
        Ok(Self { offset: bytes.try_get_u64_le().map_err(damaged)?, file, length })
    }
}

/// Returns the name of a file of pages.
pub(super) fn path(directory: &Path, number: u32) -> PathBuf {
    directory.join(format!("{number:08}{SUFFIX}"))
}

/// Returns the numbers of the files of pages in a directory.
pub(super) fn numbers(files: &dyn Files, directory: &Path) -> Result<Vec<u32>> {
    let names = files.list(directory)?;
    Ok(names.iter().filter_map(|name| name.strip_suffix(SUFFIX)?.parse().ok()).collect())
}

/// Returns an error about damaged files.
pub(super) fn damaged(what: &str, path: &Path) -> EngineError {
    EngineError::Damaged(format!("{what} in {}", path.display()))
}

/// Reads the frame at `offset` of a file, and checks it. `length` is that of its content.
pub(super) fn read_frame(file: &dyn File, offset: u64, length: u32) -> Result<Option<Bytes>> {
    let mut frame = vec![0; FRAME as usize + length as usize];
    if file.read_at(&mut frame, offset)? < frame.len() {
        return Ok(None);
    }
    Ok(content(frame.into()))
}

/// Returns the content of a frame, if it is as it was written.
pub(super) fn content(mut frame: Bytes) -> Option<Bytes> {
    let head = frame.split_to(FRAME as usize);
    (head[..] == frame_head(&frame)).then_some(frame)
}

/// Returns the first bytes of a frame with this content.
pub(super) fn frame_head(content: &[u8]) -> [u8; FRAME as usize] {
    (u64::from(content.len() as u32) | u64::from(setstone_types::crc::crc32c(content)) << 32).to_le_bytes()
}

/// Appends pages to the newest file.
#[derive(Debug)]
pub(super) struct Appender {
    /// Number of the file.
    pub(super) number: u32,
    /// The file.
    pub(super) file: Arc<dyn File>,
    /// Its length with what waits to be written, in bytes.
    pub(super) end: u64,
    waiting: Vec<u8>,
}

impl Appender {
    /// Creates the file with this number.
    pub(super) fn create(files: &dyn Files, directory: &Path, number: u32) -> Result<Self> {
        let file = Arc::from(files.open(&path(directory, number), Open::Create)?);
        Ok(Self { number, file, end: 0, waiting: Vec::new() })
    }

    /// Cuts an existing file at `place`, and continues it there.
    pub(super) fn continue_at(files: &dyn Files, directory: &Path, place: PageAddress) -> Result<Self> {
        let file: Arc<dyn File> = Arc::from(files.open(&path(directory, place.file), Open::Write)?);
        file.set_length(place.offset)?;
        Ok(Self { number: place.file, file, end: place.offset, waiting: Vec::new() })
    }

    /// Appends a page. It can be read after [`Self::write`].
    pub(super) fn append(&mut self, page: &[u8]) -> Result<PageAddress> {
        self.append_frame(&frame_head(page), page)
    }

    /// Appends a page after the first bytes of its frame.
    pub(super) fn append_frame(&mut self, head: &[u8], page: &[u8]) -> Result<PageAddress> {
        let place = PageAddress { offset: self.end, file: self.number, length: page.len() as u32 };
        self.waiting.put_slice(head);
        self.waiting.put_slice(page);
        self.end += place.frame();
        if self.waiting.len() >= WRITE_BYTES {
            self.write()?;
        }
        Ok(place)
    }

    /// Writes what waits.
    pub(super) fn write(&mut self) -> Result<()> {
        let start = self.end - self.waiting.len() as u64;
        self.file.write_at(&self.waiting, start)?;
        let [from, to] = [start, self.end].map(|offset| offset - offset % WRITE_BACK_BYTES);
        if from < to {
            self.file.write_back(from, to - from);
        }
        self.waiting.clear();
        self.waiting.shrink_to(WRITE_BYTES);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use parking_lot::Mutex;

    use super::*;

    /// Notes how much was written, and how much of that was passed on to the disk.
    #[derive(Debug, Default)]
    struct Watched(Mutex<(u64, u64)>);

    impl File for Watched {
        fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
            Ok(0)
        }
        fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
            self.0.lock().0 = offset + bytes.len() as u64;
            Ok(())
        }
        fn write_back(&self, offset: u64, length: u64) {
            let (written, passed) = &mut *self.0.lock();
            assert!(offset == *passed && offset + length <= *written);
            *passed += length;
        }
        fn sync_data(&self) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }
        fn allocate(&self, _: u64) -> io::Result<()> {
            Ok(())
        }
        fn set_length(&self, _: u64) -> io::Result<()> {
            Ok(())
        }
        fn length(&self) -> io::Result<u64> {
            Ok(self.0.lock().0)
        }
    }

    #[test]
    fn few_written_pages_wait_for_the_disk() -> Result<()> {
        let file = Arc::new(Watched::default());
        let mut appender = Appender { number: 1, file: file.clone(), end: 0, waiting: Vec::new() };
        for length in [4_000; 1_000].into_iter().chain([3 << 20]) {
            appender.append(&vec![0; length])?;
            let (written, passed) = *file.0.lock();
            assert!(written - passed < WRITE_BACK_BYTES, "{passed} of {written}");
        }
        Ok(())
    }
}

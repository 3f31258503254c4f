//! Backups that were packed after they were saved. Gzip is unpacked; for other packings, the error names the command.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use futures::StreamExt as _;

use super::compressed::CompressedCopy;
use super::{ByteStream, Fetched, Place, PlaceError, Places, Remedy, Spool};
use crate::core::backups::bolt;
use crate::core::env::Files as _;
use crate::core::env::files::{File, Open};
use crate::core::limits;
use crate::core::storage::snapshot::is_snapshot;

/// Number of bytes at the start of a file that tell what it is: the header of tar.
const START_BYTES: usize = 512;

/// A packing: its name, the offset and the bytes of its signature, and the command that unpacks it.
type Packing = (&'static str, usize, &'static [u8], &'static str);

const GZIP: Packing = ("gzip", 0, b"\x1f\x8b", "gzip -dc < FILE > backup.db");

/// Tar is the first, because it begins with the name of a file, which may look like another signature.
const PACKINGS: [Packing; 14] = [
    ("tar", 257, b"ustar", "tar -xf FILE"),
    GZIP,
    ("zstd", 0, b"\x28\xb5\x2f\xfd", "zstd -dc < FILE > backup.db"),
    // pzstd begins with a skippable frame.
    ("zstd", 0, b"\x50\x2a\x4d\x18", "zstd -dc < FILE > backup.db"),
    ("xz", 0, b"\xfd7zXZ\0", "xz -dc < FILE > backup.db"),
    ("lzma", 0, b"\x5d\0\0", "xz --format=lzma -dc < FILE > backup.db"),
    ("bzip2", 0, b"BZh", "bzip2 -dc < FILE > backup.db"),
    ("lz4", 0, b"\x04\x22\x4d\x18", "lz4 -dc < FILE > backup.db"),
    ("lz4", 0, b"\x02\x21\x4c\x18", "lz4 -dc < FILE > backup.db"),
    ("lzip", 0, b"LZIP", "lzip -dc < FILE > backup.db"),
    ("lzop", 0, b"\x89LZO", "lzop -dc < FILE > backup.db"),
    ("compress", 0, b"\x1f\x9d", "gzip -dc < FILE > backup.db"),
    ("zip", 0, b"PK\x03\x04", "unzip FILE"),
    ("7z", 0, b"7z\xbc\xaf\x27\x1c", "7z x FILE"),
];

fn is_backup(start: &[u8]) -> bool {
    is_snapshot(start) || bolt::is_database(start)
}

/// Returns the packing of a file with this start.
fn packing(start: &[u8]) -> Option<Packing> {
    let matches =
        |(_, at, signature, _): &Packing| start.get(*at..).is_some_and(|it| it.starts_with(signature));
    // A key in a backup may look like the signature of tar.
    PACKINGS.into_iter().find(matches).filter(|_| !is_backup(start))
}

/// Checks the start of what gzip has packed, so that no other content is unpacked.
fn check_unpacked(start: &[u8]) -> Result<(), String> {
    match packing(start) {
        None if is_backup(start) => Ok(()),
        None => {
            Err("it is packed with gzip, and contains neither a backup of etcd nor one of Setstone".into())
        }
        Some((name @ "tar", .., command)) => {
            Err(format!("it is packed with {name} and gzip; unpack it first: {command}"))
        }
        Some((name, ..)) => {
            Err(format!("it is packed with {name} and then gzip; unpack it first: {}", GZIP.3))
        }
    }
}

/// Returns `content`, which ends with an error if it is long, and begins neither as a backup nor as a packed file.
pub(super) fn while_known(place: &Place, content: ByteStream) -> ByteStream {
    let (place, mut start, mut length) = (place.clone(), Vec::new(), 0);
    let checked = content.map(move |bytes| {
        let bytes = bytes?;
        start.extend(bytes.iter().take(START_BYTES - start.len()));
        length += bytes.len() as u64;
        if length > limits::BACKUP_UNKNOWN_BYTES && !is_backup(&start) && packing(&start).is_none() {
            return Err(place.error(Remedy::Change, "it is neither a backup of etcd nor one of Setstone"));
        }
        Ok(bytes)
    });
    checked.boxed()
}

/// Returns the maximum number of bytes to which a file of `packed` bytes may unpack.
pub(super) fn most_unpacked(packed: u64) -> u64 {
    packed.saturating_mul(limits::BACKUP_UNPACKED_RATIO).max(limits::BACKUP_UNPACKED_BYTES)
}

/// Reads a file from its start.
struct FileReader {
    file: Box<dyn File>,
    offset: u64,
    /// Offset at which the present step began.
    step: u64,
}

impl Read for FileReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.offset - self.step > limits::BACKUP_PACKED_STEP_BYTES {
            let text = format!("{} bytes of it have almost no content", limits::BACKUP_PACKED_STEP_BYTES);
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Returns the next `count` bytes; fewer only at the end.
fn next(from: impl Read, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(count);
    from.take(count as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn unreadable(place: &Place, error: &io::Error) -> PlaceError {
    match error.kind() {
        io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            place.error(Remedy::Change, format!("the backup is damaged: gzip cannot be unpacked: {error}"))
        }
        _ => place.io_error(error),
    }
}

impl Places {
    /// Returns `fetched` if it is not packed, and otherwise its content in `spool`. `most` gives the limit of the
    /// content for the size of the packed file.
    pub(super) async fn unpack(
        &self,
        place: &Place,
        fetched: Fetched,
        spool: &Spool,
        most: fn(u64) -> u64,
    ) -> Result<Fetched, PlaceError> {
        let packed = fetched.clone();
        let look = move || {
            let mut reading =
                FileReader { file: packed.open(packed.path(), Open::Read)?, offset: 0, step: 0 };
            Ok((next(&mut reading, START_BYTES)?, reading.file.length()?, reading.file))
        };
        let (start, length, file) = self.blocking(place, look).await?;
        match packing(&start) {
            None => Ok(fetched),
            Some(GZIP) => self.unpack_gzip(place, file, spool, most(length)).await,
            Some((name, .., command)) => {
                Err(place
                    .error(Remedy::Change, format!("it is packed with {name}; unpack it first: {command}")))
            }
        }
    }

    /// Unpacks in steps, so that the work ends when the caller gives up.
    async fn unpack_gzip(
        &self,
        place: &Place,
        file: Box<dyn File>,
        spool: &Spool,
        most: u64,
    ) -> Result<Fetched, PlaceError> {
        let mut output = CompressedCopy::new(self.scratch(spool).await?);
        let open = move || Ok(Box::new(MultiGzDecoder::new(FileReader { file, offset: 0, step: 0 })));
        let mut decoder = self.blocking(place, open).await?;
        let mut offset = 0;
        loop {
            decoder.get_mut().step = decoder.get_ref().offset;
            let read = move || Ok((next(&mut decoder, limits::BACKUP_WRITE_BYTES), decoder));
            let (bytes, rest) = self.blocking(place, read).await?;
            let bytes = bytes.map_err(|error| unreadable(place, &error))?;
            if offset == 0 {
                check_unpacked(&bytes).map_err(|reason| place.error(Remedy::Change, reason))?;
            }
            if bytes.is_empty() {
                return Ok(Fetched::copy(place, output.finish().await?));
            }
            let end = offset + bytes.len() as u64;
            if end > most {
                let reason = format!(
                    "it unpacks to more than the limit of {most} bytes; if it is a backup, unpack it first: {}",
                    GZIP.3
                );
                return Err(place.error(Remedy::Change, reason));
            }
            output.write(&bytes).await?;
            (decoder, offset) = (rest, end);
        }
    }
}

#[cfg(test)]
#[path = "packing_tests.rs"]
mod tests;

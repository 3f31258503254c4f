//! Packed backups. Zstd and gzip are unpacked during the download; for other packings, the error names the command.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flate2::read::MultiGzDecoder;
use futures::{StreamExt as _, TryStreamExt as _};

use super::compressed::CompressedCopy;
use super::decoding::{Chunks, Decoding, Input, ReadError, peek};
use super::{Fetched, Kind, Place, PlaceError, Places, Remedy, Spool, encryption, local};
use crate::bolt;
use crate::limits;
use crate::storage::snapshot::is_snapshot;

/// Number of bytes after which a download or a pipe is given up if it does not begin as a backup. It may never end.
const BACKUP_UNKNOWN_BYTES: u64 = 16 << 20;
/// Number of bytes at the start of a file that tell what it is: the header of tar.
const START_BYTES: usize = 512;

/// A packing: its name, the offset and the bytes of its signature, and the command that unpacks it.
type Packing = (&'static str, usize, &'static [u8], &'static str);

const GZIP: Packing = ("gzip", 0, b"\x1f\x8b", "gzip -dc < FILE > backup.db");

/// The first match counts. Packed bytes may contain the signature of tar, so the packings that are read precede it. The
/// others follow, because tar begins with the name of a file, which may look like their signature.
const PACKINGS: [Packing; 16] = [
    GZIP,
    ("age", 0, encryption::SIGNATURE, "age -d -i KEYS < FILE > backup.db"),
    ("age --armor", 0, b"-----BEGIN AGE ENCRYPTED FILE", "age -d -i KEYS < FILE > backup.db"),
    ("zstd", 0, b"\x28\xb5\x2f\xfd", "zstd -dc < FILE > backup.db"),
    // pzstd begins with a skippable frame.
    ("zstd", 0, b"\x50\x2a\x4d\x18", "zstd -dc < FILE > backup.db"),
    ("tar", 257, b"ustar", "tar -xf FILE"),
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
    // A key in a backup may look like the signature of tar. But a signature at the start decides: zstd can leave
    // bbolt's magic number at the offset that it has in a backup.
    PACKINGS.into_iter().find(matches).filter(|(_, at, ..)| *at == 0 || !is_backup(start))
}

/// Checks the start of what a packing contains, so that no other content is unpacked.
fn check_unpacked((outer, .., unpack): Packing, start: &[u8]) -> Result<(), String> {
    match packing(start) {
        None if is_backup(start) => Ok(()),
        None => Err(format!(
            "it is packed with {outer}, and contains neither a backup of etcd nor one of Setstone"
        )),
        Some((name @ "tar", .., command)) => {
            Err(format!("it is packed with {name} and {outer}; unpack it first: {command}"))
        }
        Some((name, ..)) => {
            Err(format!("it is packed with {name} and then {outer}; unpack it first: {unpack}"))
        }
    }
}

/// Returns `content`, which ends with an error once `check` refuses its length so far.
fn limited(place: &Place, content: Chunks, check: impl Fn(u64) -> Option<String> + Send + 'static) -> Chunks {
    let (place, mut length) = (place.clone(), 0);
    let checked = content.map(move |bytes| {
        let bytes = bytes?;
        length += bytes.len() as u64;
        check(length).map_or(Ok(bytes), |reason| Err(place.error(Remedy::Change, reason).into()))
    });
    checked.boxed()
}

/// Returns the maximum number of bytes to which `packed` bytes may unpack.
fn most_unpacked(packing: Packing, packed: u64) -> u64 {
    let least =
        if packing == GZIP { limits::BACKUP_UNPACKED_BYTES } else { limits::BACKUP_UNPACKED_ZSTD_BYTES };
    packed.saturating_mul(limits::BACKUP_UNPACKED_RATIO).max(least)
}

fn decoder(packing: Packing, input: Input) -> io::Result<Box<dyn Read + Send>> {
    Ok(if packing == GZIP {
        Box::new(MultiGzDecoder::new(input))
    } else {
        Box::new(zstd::Decoder::new(input)?)
    })
}

impl Places {
    /// Returns a backup as a file, for formats that need random access. Anything but a regular file is compressed
    /// to a file without a name in `spool`, which disappears when it is closed. Zstd and gzip are unpacked to such a
    /// file; another packing is an error.
    pub async fn fetch(&self, place: &Place, spool: &Spool) -> Result<Fetched, PlaceError> {
        Ok(self.fetch_content(place, spool).await?)
    }

    /// Does the same, with an error that tells damage from a missing key.
    pub(crate) async fn fetch_content(&self, place: &Place, spool: &Spool) -> Result<Fetched, ReadError> {
        if let Some(file) = self.open_in_place(place).await? {
            return Ok(file);
        }
        let content = self.decrypted(place, self.read(place).await?).await?;
        let mut content = self.unpacked(place, content, most_unpacked).await?;
        let mut copy = CompressedCopy::new(self.scratch(spool).await?);
        while let Some(bytes) = content.try_next().await? {
            copy.write(&bytes).await?;
        }
        Ok(Fetched::copy(place, copy.finish().await?))
    }

    /// Returns a regular file that is not packed.
    async fn open_in_place(&self, place: &Place) -> Result<Option<Fetched>, PlaceError> {
        let Kind::Path(path) = &place.0 else { return Ok(None) };
        let (files, path) = (self.files.clone(), path.clone());
        let open = move || {
            let Some(file) = local::open_regular(&*files, &path)? else { return Ok(None) };
            let mut start = vec![0; START_BYTES];
            let count = file.read_at(&mut start, 0)?;
            start.truncate(count);
            Ok(packing(&start).is_none().then(|| Fetched::original(path, file, files)))
        };
        self.blocking(place, open).await
    }

    /// Returns `content`, unpacked if it is packed. `most` gives the limit of the result for the packed bytes so far.
    async fn unpacked(
        &self,
        place: &Place,
        content: Chunks,
        most: fn(Packing, u64) -> u64,
    ) -> Result<Chunks, ReadError> {
        let (start, content) = peek(content, START_BYTES).await?;
        let found @ (name, .., command) = match packing(&start) {
            Some(found @ ("gzip" | "zstd", ..)) => found,
            Some((name, .., command)) => {
                let reason = format!("it is packed with {name}; unpack it first: {command}");
                return Err(place.error(Remedy::Change, reason).into());
            }
            None if is_backup(&start) => return Ok(content),
            None => {
                let unknown = || "it is neither a backup of etcd nor one of Setstone".into();
                return Ok(limited(place, content, move |length| {
                    (length > BACKUP_UNKNOWN_BYTES).then(unknown)
                }));
            }
        };
        let (packed, input) = (Arc::new(AtomicU64::new(0)), Input::default());
        let counter = packed.clone();
        let mut source = content
            .inspect_ok(move |bytes| _ = counter.fetch_add(bytes.len() as u64, Ordering::Relaxed))
            .boxed();
        input.fill(&mut source).await?;
        let decoder = decoder(found, input.clone()).map_err(|error| place.io_error(&error))?;
        let decoding = Decoding { source, input, decoder, failure: format!("{name} cannot be unpacked") };
        let (start, content) = peek(decoding.run(self, place), START_BYTES).await?;
        check_unpacked(found, &start).map_err(|reason| place.error(Remedy::Change, reason))?;
        Ok(limited(place, content, move |length| {
            let most = most(found, packed.load(Ordering::Relaxed));
            (length > most).then(|| {
                format!("it unpacks to more than the limit of {most} bytes; if it is a backup, unpack it first: {command}")
            })
        }))
    }
}

#[cfg(test)]
#[path = "packing_tests.rs"]
mod tests;

//! Reads a snapshot, and trusts only data that its checksums cover.

use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};

use super::format::{self, BLOCK_HEADER_BYTES, Kind, PREFIX_BYTES};
use super::linked::LinkedRecords;
use super::{Damage, Result, SnapshotError, SnapshotHeader, Verified, backup, linked};
use crate::env::Files;
use crate::env::files::{File, Open};
use crate::sha256::Sha256;

/// Iterator over the blocks of a file.
#[derive(Debug)]
struct Blocks {
    file: Box<dyn File>,
    position: u64,
    ordinal: u32,
    buffer: Vec<u8>,
}

/// Reason why there is no next block.
enum NoBlock {
    Bad(&'static str),
    Io(std::io::Error),
}

impl Blocks {
    /// Reads the next block into the buffer, including its header. Advances only if the block is sound.
    fn next(&mut self) -> std::result::Result<Kind, NoBlock> {
        self.fill(0, BLOCK_HEADER_BYTES)?;
        let header = format::block_header(&self.buffer).ok_or(NoBlock::Bad("not a block"))?;
        self.fill(BLOCK_HEADER_BYTES, BLOCK_HEADER_BYTES + header.length)?;
        let sound = format::check_block(header, &self.buffer, self.ordinal);
        let kind = sound.ok_or(NoBlock::Bad("the checksum of a block is wrong"))?;
        self.position += self.buffer.len() as u64;
        self.ordinal += 1;
        Ok(kind)
    }

    fn fill(&mut self, from: usize, to: usize) -> std::result::Result<(), NoBlock> {
        self.buffer.resize(to, 0);
        let rest = self.buffer.get_mut(from..).unwrap_or_default();
        match self.file.read_at(rest, self.position + from as u64) {
            Ok(count) if count == to - from => Ok(()),
            Ok(_) => Err(NoBlock::Bad("the file ends within a block")),
            Err(error) => Err(NoBlock::Io(error)),
        }
    }

    fn payload(&self) -> &[u8] {
        self.buffer.get(BLOCK_HEADER_BYTES..).unwrap_or_default()
    }
}

/// Returns how many bytes at the start of a file are complete blocks of a snapshot.
pub(super) fn sound_bytes(file: Box<dyn File>) -> std::io::Result<u64> {
    let mut prefix = [0; PREFIX_BYTES as usize];
    if file.read_at(&mut prefix, 0)? < prefix.len() || format::version(&prefix) != Some(format::VERSION) {
        return Ok(0);
    }
    let mut blocks = Blocks { file, position: PREFIX_BYTES, ordinal: 0, buffer: Vec::new() };
    loop {
        match blocks.next() {
            Ok(_) => {}
            Err(NoBlock::Bad(_)) => return Ok(blocks.position),
            Err(NoBlock::Io(error)) => return Err(error),
        }
    }
}

/// A snapshot that is being read. Until [`next_pair`](Self::next_pair) returns `None`, the returned pairs are
/// covered by the checksums of their blocks, but not by the digest.
#[derive(Debug)]
pub struct SnapshotReader {
    path: PathBuf,
    blocks: Blocks,
    header: SnapshotHeader,
    digest: Sha256,
    stream: BytesMut,
    last_key: Option<Bytes>,
    pairs: u64,
    end: Option<[u8; 32]>,
    /// End of the zeros that may follow the snapshot; `None` if the file must end there.
    padded_to: Option<u64>,
    /// The records that a linked snapshot shares with the engine.
    linked: Option<LinkedRecords>,
    /// Number of pairs that the caller has received. In a linked snapshot, these are not the pairs of the file.
    returned_pairs: u64,
    /// Their encoded length in bytes.
    returned_bytes: u64,
}

impl SnapshotReader {
    /// Opens a file, or the directory of a linked snapshot, and reads the header.
    pub fn open(files: &dyn Files, path: &Path) -> Result<Self> {
        if linked::is_linked(path) {
            let records = LinkedRecords::open(files, path)?;
            return Ok(Self { linked: Some(records), ..Self::open_file(files, &linked::file(path))? });
        }
        Self::open_file(files, path)
    }

    fn open_file(files: &dyn Files, path: &Path) -> Result<Self> {
        let io = SnapshotError::io(path);
        let file = files.open(path, Open::Read).map_err(&io)?;
        let mut prefix = [0; PREFIX_BYTES as usize];
        let count = file.read_at(&mut prefix, 0).map_err(&io)?;
        match format::version(prefix.get(..count).unwrap_or_default()) {
            Some(format::VERSION) => {}
            Some(found) => {
                return Err(SnapshotError::Version {
                    file: path.to_owned(),
                    found,
                    supported: format::VERSION,
                });
            }
            None => return Err(Damage::new(path, 0, "the file is not a snapshot").into()),
        }
        let mut blocks = Blocks { file, position: PREFIX_BYTES, ordinal: 0, buffer: Vec::new() };
        let header = match next_block(&mut blocks, path)? {
            Kind::Header => format::decode_header(blocks.payload()),
            _ => None,
        };
        let header =
            header.ok_or_else(|| Damage::new(path, PREFIX_BYTES, "the snapshot has no valid header"))?;
        let mut digest = Sha256::new();
        digest.update(prefix);
        digest.update(&blocks.buffer);
        Ok(Self {
            path: path.to_owned(),
            blocks,
            header,
            digest,
            stream: BytesMut::new(),
            last_key: None,
            pairs: 0,
            end: None,
            padded_to: None,
            linked: None,
            returned_pairs: 0,
            returned_bytes: 0,
        })
    }

    /// Accepts zeros between the end of the snapshot and `padded_to`, and ignores anything after them.
    pub(super) fn allow_padding(&mut self, padded_to: u64) {
        self.padded_to = Some(padded_to);
    }

    /// Returns how many bytes of the file were read.
    pub(super) fn position(&self) -> u64 {
        self.blocks.position
    }

    /// Returns the header of the snapshot.
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Returns the next pair in key order; `None` when all pairs were returned and the digest is correct.
    /// Blocks.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Damaged`] with the offset of the damaged block.
    pub fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let pair = self.next_in_pages_or_file()?;
        if let Some((key, value)) = &pair {
            self.returned_pairs += 1;
            self.returned_bytes += format::pair_length(key, value);
        }
        Ok(pair)
    }

    fn next_in_pages_or_file(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        loop {
            if let Some(record) = self.linked.as_mut().and_then(LinkedRecords::next) {
                return Ok(Some(record));
            }
            let pair = self.next_in_file()?;
            match (&mut self.linked, &pair) {
                (Some(linked), Some((first, place))) if linked::is_page(first) => {
                    linked.load(first, place)?;
                }
                _ => return Ok(pair),
            }
        }
    }

    fn next_in_file(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        loop {
            let start = self.blocks.position;
            let damage = |path: &Path, reason: String| SnapshotError::from(Damage::new(path, start, reason));
            let pair = format::take_pair(&mut self.stream).map_err(|reason| damage(&self.path, reason))?;
            if let Some((key, value)) = pair {
                if self.last_key.as_ref().is_some_and(|last| *last >= key) {
                    return Err(damage(&self.path, "the keys are not in order".to_owned()));
                }
                self.last_key = Some(key.clone());
                self.pairs += 1;
                return Ok(Some((key, value)));
            }
            if self.end.is_some() {
                return Ok(None);
            }
            match next_block(&mut self.blocks, &self.path)? {
                Kind::Data => {
                    self.digest.update(&self.blocks.buffer);
                    self.stream.extend_from_slice(self.blocks.payload());
                }
                Kind::End => self.check_end(start)?,
                Kind::Header => {
                    return Err(damage(&self.path, "the snapshot has a second header".to_owned()));
                }
            }
        }
    }

    fn check_end(&mut self, start: u64) -> Result<()> {
        let damage = |reason: &str| SnapshotError::from(Damage::new(&self.path, start, reason));
        let end =
            format::decode_end(self.blocks.payload()).ok_or_else(|| damage("the last block is invalid"))?;
        let digest = self.digest.clone().finalize();
        if end != (self.pairs, digest) || !self.stream.is_empty() {
            return Err(damage("the digest does not match the content"));
        }
        let io = SnapshotError::io(&self.path);
        let ends = match self.padded_to {
            Some(to) => backup::is_padding(&*self.blocks.file, self.blocks.position, to).map_err(io)?,
            None => self.blocks.file.length().map_err(io)? == self.blocks.position,
        };
        if !ends {
            let reason = "the file contains data after the end of the snapshot";
            return Err(Damage::new(&self.path, self.blocks.position, reason).into());
        }
        self.end = Some(digest);
        Ok(())
    }

    /// Returns a summary of the snapshot, after it was read completely.
    ///
    /// # Errors
    /// Returns [`SnapshotError::Invalid`] if [`next_pair`](Self::next_pair) has not returned `None` yet.
    pub fn into_verified(self) -> Result<Verified> {
        let digest = self
            .end
            .ok_or_else(|| SnapshotError::Invalid("the snapshot was not read to its end".to_owned()))?;
        let length = match self.linked {
            Some(_) => format::file_length(&self.header, self.returned_bytes),
            None => self.blocks.position,
        };
        Ok(Verified { header: self.header, pairs: self.returned_pairs, length, digest })
    }
}

fn next_block(blocks: &mut Blocks, path: &Path) -> Result<Kind> {
    blocks.next().map_err(|none| match none {
        NoBlock::Bad(reason) => Damage::new(path, blocks.position, reason).into(),
        NoBlock::Io(error) => SnapshotError::io(path)(error),
    })
}

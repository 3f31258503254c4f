//! Turns a header and pairs into the bytes of a snapshot, block by block.

use super::format::{self, Kind};
use super::{Result, SnapshotError, SnapshotHeader};
use crate::limits;
use crate::sha256::Sha256;

/// Destination of a snapshot's bytes.
pub(super) trait Sink {
    /// Appends the next bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<()>;
}

/// Encoder of one snapshot. The same header and pairs always give the same bytes.
#[derive(Debug)]
pub(super) struct Encoder<S> {
    pub(super) sink: S,
    digest: Sha256,
    ordinal: u32,
    /// Encoded pairs that are not in a block yet.
    stream: Vec<u8>,
    block: Vec<u8>,
    pairs: u64,
    last_key: Vec<u8>,
}

impl<S: Sink> Encoder<S> {
    /// Writes the prefix and the header.
    pub(super) fn begin(mut sink: S, header: &SnapshotHeader) -> Result<Self> {
        if header.membership.len() > limits::SNAPSHOT_MEMBERSHIP_BYTES {
            return Err(SnapshotError::Invalid(format!(
                "a membership of {} bytes exceeds the limit",
                header.membership.len()
            )));
        }
        let prefix = format::prefix();
        sink.write(&prefix)?;
        let mut encoder = Self {
            sink,
            digest: Sha256::new(),
            ordinal: 0,
            stream: Vec::new(),
            block: Vec::new(),
            pairs: 0,
            last_key: Vec::new(),
        };
        encoder.digest.update(prefix);
        encoder.write_block(Kind::Header, &format::encode_header(header))?;
        Ok(encoder)
    }

    fn write_block(&mut self, kind: Kind, payload: &[u8]) -> Result<()> {
        self.block.clear();
        format::push_block(&mut self.block, self.ordinal, kind, payload);
        self.ordinal += 1;
        self.digest.update(&self.block);
        self.sink.write(&self.block)
    }

    /// Writes all full blocks of the stream; with `all`, also the last, partial one.
    fn write_stream(&mut self, all: bool) -> Result<()> {
        let mut stream = std::mem::take(&mut self.stream);
        let mut rest = &*stream;
        while let Some((payload, after)) = rest.split_at_checked(limits::SNAPSHOT_BLOCK_BYTES) {
            self.write_block(Kind::Data, payload)?;
            rest = after;
        }
        if all && !rest.is_empty() {
            self.write_block(Kind::Data, rest)?;
            rest = &[];
        }
        let written = stream.len() - rest.len();
        stream.drain(..written);
        stream.shrink_to(2 * limits::SNAPSHOT_BLOCK_BYTES);
        self.stream = stream;
        Ok(())
    }

    /// Adds a pair, whose key must be greater than the previous one.
    pub(super) fn pair(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if key.len() > limits::SNAPSHOT_KEY_BYTES || value.len() > limits::SNAPSHOT_VALUE_BYTES {
            let text = format!(
                "a key of {} bytes with a value of {} bytes exceeds the limits",
                key.len(),
                value.len()
            );
            return Err(SnapshotError::Invalid(text));
        }
        let last = &mut self.last_key;
        if self.pairs > 0 && key <= &last[..] {
            return Err(SnapshotError::Invalid("a key is not greater than the previous one".to_owned()));
        }
        last.clear();
        last.extend_from_slice(key);
        self.pairs += 1;
        format::push_pair_lengths(&mut self.stream, key.len(), value.len());
        self.stream.extend_from_slice(key);
        self.stream.extend_from_slice(value);
        if self.stream.len() >= limits::SNAPSHOT_BLOCK_BYTES { self.write_stream(false) } else { Ok(()) }
    }

    /// Writes the remaining pairs and the digest.
    pub(super) fn end(&mut self) -> Result<()> {
        self.write_stream(true)?;
        let digest = self.digest.clone().finalize();
        self.write_block(Kind::End, &format::encode_end(self.pairs, digest))
    }
}

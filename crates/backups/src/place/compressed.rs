//! A compressed copy of a backup that can be read at any offset. A volume may be sized for the compressed store, and
//! must still take its seed.

use std::collections::VecDeque;
use std::io;

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::PlaceError;
use super::fetched::read_only;
use super::scratch::{Portion, Scratch};
use crate::env::files::File;

/// Minimum size of a block in the compressed copy of a backup, in bytes. Reading a page decompresses its whole block,
/// and each block takes 24 bytes of memory.
const COPY_BLOCK_BYTES: usize = 32 << 10;
/// Maximum size of such a block, in bytes. It holds a value of etcd's maximum size.
const COPY_BLOCK_MOST_BYTES: usize = 2 << 20;
/// Number of such blocks that stay decompressed: for the digest, and for the leaves and branches of the content.
const COPY_CACHED_BLOCKS: usize = 8;
/// The usual sizes of bbolt's pages, in bytes.
const PAGE_SIZES: [u64; 3] = [4 << 10, 16 << 10, 64 << 10];

/// Returns the length of the first block in `bytes`, which begin at `offset` in the backup.
///
/// A block ends where a page of bbolt begins with its own number. So no value is divided, and each one shrinks as far as
/// in the store. Yet blocks are short, as they must be for the files of etcd, whose pages are in no order.
fn block_length(bytes: &[u8], offset: u64) -> usize {
    let most = bytes.len().min(COPY_BLOCK_MOST_BYTES);
    let begins_page = |at: &usize| {
        let number =
            bytes.get(*at..).and_then(<[u8]>::first_chunk).map_or(0, |first| u64::from_le_bytes(*first));
        PAGE_SIZES.iter().any(|size| number.checked_mul(*size) == Some(offset + *at as u64))
    };
    (COPY_BLOCK_BYTES..most).step_by(PAGE_SIZES[0] as usize).find(begins_page).unwrap_or(most)
}

/// The copy. It is written in order, and then only read.
#[derive(Debug)]
pub(super) struct CompressedCopy {
    scratch: Scratch,
    /// Each block after its offset in the backup.
    blocks: Vec<(u64, Portion)>,
    /// Number of raw bytes in the blocks.
    length: u64,
    /// The bytes after them.
    waiting: BytesMut,
    /// The blocks that were decompressed last, each after its offset.
    recent: Mutex<VecDeque<(u64, Bytes)>>,
}

impl CompressedCopy {
    pub(super) fn new(scratch: Scratch) -> Self {
        Self { scratch, blocks: Vec::new(), length: 0, waiting: BytesMut::new(), recent: Mutex::default() }
    }

    /// Adds the next bytes.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<(), PlaceError> {
        self.waiting.extend_from_slice(bytes);
        if self.waiting.len() < 2 * COPY_BLOCK_MOST_BYTES {
            return Ok(());
        }
        self.write_blocks(COPY_BLOCK_MOST_BYTES).await
    }

    pub(super) async fn finish(mut self) -> Result<Box<dyn File>, PlaceError> {
        self.write_blocks(0).await?;
        Ok(Box::new(Self { waiting: BytesMut::new(), ..self }))
    }

    /// Writes blocks until at most `left` bytes wait.
    async fn write_blocks(&mut self, left: usize) -> Result<(), PlaceError> {
        let (mut offsets, mut blocks) = (Vec::new(), Vec::new());
        while self.waiting.len() > left {
            let length = block_length(&self.waiting, self.length);
            offsets.push(self.length);
            blocks.push(self.waiting.split_to(length).freeze());
            self.length += length as u64;
        }
        self.blocks.extend(offsets.into_iter().zip(self.scratch.append(blocks).await?));
        Ok(())
    }

    /// Returns the bytes from `offset`, which is below the length, to the end of its block.
    fn rest_of_block(&self, offset: u64) -> io::Result<Bytes> {
        let number = self.blocks.partition_point(|(start, _)| *start <= offset).saturating_sub(1);
        let (start, portion) = *self.blocks.get(number).ok_or(io::ErrorKind::UnexpectedEof)?;
        let rest = |block: &Bytes| block.slice((offset - start) as usize..);
        if let Some((_, block)) = self.recent.lock().iter().find(|(other, _)| *other == start) {
            return Ok(rest(block));
        }
        let block = self.scratch.read(portion)?;
        let mut recent = self.recent.lock();
        recent.push_front((start, block.clone()));
        recent.truncate(COPY_CACHED_BLOCKS);
        Ok(rest(&block))
    }
}

impl File for CompressedCopy {
    fn read_at(&self, mut buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut next = offset;
        while !buffer.is_empty() && next < self.length {
            next += io::Write::write(&mut buffer, &self.rest_of_block(next)?)? as u64;
        }
        Ok((next - offset) as usize)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.length)
    }
}

#[cfg(test)]
mod tests {
    use setstone_fakes::noise;

    use super::*;
    use crate::place::tests::OnDisk;

    #[tokio::test]
    async fn blocks_follow_the_pages_and_every_offset_can_be_read() {
        let (disk, mut content) = (OnDisk::new(), Vec::new());
        for (seed, pages) in (0..).zip([1; 16].into_iter().chain([250; 10])) {
            content.extend_from_slice(&(content.len() as u64 / 4_096).to_le_bytes());
            content.extend_from_slice(&noise(seed, 102_400).repeat(10)[8..pages * 4_096]);
        }
        content.extend_from_slice(b"the digest");
        let scratch = disk.places.scratch(&disk.spool()).await.unwrap();
        let mut copy = CompressedCopy::new(scratch.clone());
        for part in content.chunks(70_001) {
            copy.write(part).await.unwrap();
        }
        assert!(copy.blocks.iter().take(4).map(|(offset, _)| offset / 4_096).eq([0, 8, 16, 266]));
        let file = copy.finish().await.unwrap();
        assert!(scratch.length() < content.len() as u64 / 4, "{}", scratch.length());
        let mut buffer = vec![0; 100_000];
        for offset in (0..content.len()).step_by(99_999).rev().chain([content.len()]) {
            let count = file.read_at(&mut buffer, offset as u64).unwrap();
            assert!(buffer[..count] == content[offset..content.len().min(offset + buffer.len())]);
        }
        assert_eq!(file.read_at(&mut buffer, u64::MAX).unwrap(), 0);
    }
}

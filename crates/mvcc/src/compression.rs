//! Compression of values, as frames that state their codec and their raw length (`docs/design/compression.md`).

use std::cell::RefCell;
use std::io::Cursor;

use bytes::Bytes;
use zstd::bulk::{Compressor, Decompressor};

use crate::identity::Level;
use crate::limits::Threshold;

/// zstd's effort. Its default, 3, takes 1.7 times as long, and saves less than a hundredth of a pod's size.
pub const EFFORT: i32 = 1;
/// Compression must save the raw length divided by this. A smaller gain is not worth the time of every read.
const LEAST_GAIN: usize = 8;

/// First byte of a frame of LZ4. The raw length follows as 4 bytes, little-endian, and then one block. A frame of zstd
/// is zstd's own, and begins with 0x28.
const LZ4_MARK: u8 = b'L';

/// How bytes are compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// Quick to read.
    Lz4,
    /// Smaller.
    Zstd,
}

impl Codec {
    /// Returns the codec of a frame.
    pub fn of(frame: &[u8]) -> Self {
        if frame.first() == Some(&LZ4_MARK) { Self::Lz4 } else { Self::Zstd }
    }

    /// Returns the level from which members read its frames.
    pub fn level(self) -> Level {
        match self {
            Self::Lz4 => Level(7),
            Self::Zstd => Level(4),
        }
    }

    /// Returns this codec, or the one that stands in for it in a cluster of a lower level.
    #[must_use]
    pub fn at(self, level: Level) -> Self {
        if level >= self.level() { self } else { Self::Zstd }
    }
}

thread_local! {
    // Setting up a context takes as long as using it for a value.
    static COMPRESSOR: RefCell<Option<Compressor<'static>>> = RefCell::new(Compressor::new(EFFORT).ok());
    static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = RefCell::new(Decompressor::new().ok());
}

/// Returns whether bytes of this length are worth an attempt to compress them.
pub fn is_worthwhile(length: usize) -> bool {
    Threshold::CompressedLeastBytes.is_reached_by(length)
}

/// Returns a frame with `raw`; `None` if the bytes are few, or do not shrink enough.
pub fn compress(codec: Codec, raw: &[u8]) -> Option<Bytes> {
    if !is_worthwhile(raw.len()) {
        return None;
    }
    compress_within(codec, raw, raw.len() - raw.len() / LEAST_GAIN)
}

/// Returns a frame with `raw`; `None` if it would have more than `most` bytes.
pub fn compress_within(codec: Codec, raw: &[u8], most: usize) -> Option<Bytes> {
    let mut frame = Vec::with_capacity(most);
    // Both fail if the frame does not fit.
    match codec {
        Codec::Lz4 => {
            frame.push(LZ4_MARK);
            frame.extend(u32::try_from(raw.len()).ok()?.to_le_bytes());
            let head = frame.len();
            frame.resize(most, 0);
            let block = lz4::block::compress_to_buffer(raw, None, false, frame.get_mut(head..)?).ok()?;
            frame.truncate(head + block);
        }
        Codec::Zstd => {
            COMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.compress_to_buffer(raw, &mut frame).ok())?;
        }
    }
    (frame.len() <= most).then(|| frame.into())
}

/// Returns the raw length that a frame states, in bytes. Nothing has verified it.
pub fn raw_length(frame: &[u8]) -> Option<usize> {
    match Codec::of(frame) {
        Codec::Lz4 => u32::from_le_bytes(*frame.get(1..)?.first_chunk()?).try_into().ok(),
        Codec::Zstd => zstd::zstd_safe::get_frame_content_size(frame).ok()??.try_into().ok(),
    }
}

/// Returns the bytes in a frame; `None` if it is damaged, or states more than `most` bytes. Allocates no more than that.
pub fn decompress(frame: &[u8], most: usize) -> Option<Bytes> {
    let stated = raw_length(frame).filter(|length| *length <= most)?;
    let mut raw = Vec::with_capacity(stated);
    decompress_to(frame, stated, &mut raw)?;
    Some(raw.into())
}

/// Appends the bytes in a frame to `out`, and returns them; `None` if the frame is damaged, or has another `length`.
pub fn decompress_to<'a>(frame: &[u8], length: usize, out: &'a mut Vec<u8>) -> Option<&'a [u8]> {
    raw_length(frame).filter(|stated| *stated == length)?;
    out.reserve(length);
    let start = out.len();
    match Codec::of(frame) {
        Codec::Lz4 => {
            out.resize(start + length, 0);
            let written =
                lz4::block::decompress_to_buffer(frame.get(1..)?, None, out.get_mut(start..)?).ok()?;
            out.truncate(start + written);
        }
        Codec::Zstd => {
            let mut end = Cursor::new(&mut *out);
            end.set_position(start as u64);
            DECOMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.decompress_to_buffer(frame, &mut end).ok())?;
        }
    }
    out.get(start..).filter(|raw| raw.len() == length)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]

    use super::*;
    use crate::testing::values::{noise, text};

    const CODECS: [Codec; 2] = [Codec::Lz4, Codec::Zstd];

    #[test]
    fn only_large_values_that_shrink_are_compressed() {
        let least = Threshold::CompressedLeastBytes.real();
        for codec in CODECS {
            assert_eq!(compress(codec, &vec![0; least - 1]), None);
            assert_eq!(compress(codec, &noise(1, 12_000)), None);
            let barely = [noise(1, 11_000), vec![0; 1_000].into()].concat();
            assert_eq!(compress(codec, &barely), None, "a twelfth is too little");
            for raw in [text(1, least), text(2, 12_000), text(3, 3 << 20)] {
                let frame = compress(codec, &raw).unwrap();
                assert!(frame.len() < raw.len() * 2 / 3 && Codec::of(&frame) == codec);
                assert_eq!(decompress(&frame, raw.len()), Some(raw));
            }
            assert!((0..8).all(|most| compress_within(codec, &[0; 99], most).is_none()));
        }
    }

    #[test]
    fn a_frame_gives_exactly_the_length_that_it_states_or_nothing() {
        let mut unstated = Compressor::new(EFFORT).unwrap();
        unstated.set_parameter(zstd::zstd_safe::CParameter::ContentSizeFlag(false)).unwrap();
        assert!(decompress(&unstated.compress(&[0; 9_000]).unwrap(), usize::MAX).is_none());
        for codec in CODECS {
            let frame = compress(codec, &text(1, 12_000)).unwrap();
            assert_eq!(decompress(&frame, 11_999), None);
            assert_eq!(decompress(&[&frame[..], &frame].concat(), usize::MAX), None);
            for at in 0..frame.len() {
                assert_eq!(decompress(&frame[..at], 12_000), None);
                let mut changed = frame.to_vec();
                changed[at] ^= 0x10;
                assert!(
                    decompress(&changed, 99_000).is_none_or(|raw| Some(raw.len()) == raw_length(&changed))
                );
            }
            assert_eq!(decompress(&frame, 12_000), Some(text(1, 12_000)), "failures leave no trace");
        }
    }

    #[test]
    fn a_frame_of_lz4_keeps_its_format() {
        // One literal, a match of 20 bytes at the distance 1, and five literals.
        let frame = b"L\x1a\0\0\0\x1fa\x01\0\x01\x50bcdef";
        assert_eq!(decompress(frame, 26).unwrap(), format!("{}bcdef", "a".repeat(21)));
    }
}

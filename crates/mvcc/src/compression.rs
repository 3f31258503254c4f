//! Compression of values, as zstd frames that state their raw length (`docs/design/compression.md`).

use std::cell::RefCell;
use std::io::Cursor;

use bytes::Bytes;
use zstd::bulk::{Compressor, Decompressor};

use crate::limits::Threshold;

/// zstd's effort. Its default, 3, takes 1.7 times as long, and saves less than a hundredth of a pod's size.
pub const EFFORT: i32 = 1;
/// Compression must save the raw length divided by this. A smaller gain is not worth the time of every read.
const LEAST_GAIN: usize = 8;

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
pub fn compress(raw: &[u8]) -> Option<Bytes> {
    if !is_worthwhile(raw.len()) {
        return None;
    }
    compress_within(raw, raw.len() - raw.len() / LEAST_GAIN)
}

/// Returns a frame with `raw`; `None` if it would have more than `most` bytes.
pub fn compress_within(raw: &[u8], most: usize) -> Option<Bytes> {
    let mut frame = Vec::with_capacity(most);
    // It fails if the frame does not fit.
    let length =
        COMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.compress_to_buffer(raw, &mut frame).ok())?;
    (length <= most).then(|| frame.into())
}

/// Returns the raw length that a frame states, in bytes. Nothing has verified it.
pub fn raw_length(frame: &[u8]) -> Option<usize> {
    zstd::zstd_safe::get_frame_content_size(frame).ok()??.try_into().ok()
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
    let mut end = Cursor::new(&mut *out);
    end.set_position(start as u64);
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.as_mut()?.decompress_to_buffer(frame, &mut end).ok())?;
    out.get(start..).filter(|raw| raw.len() == length)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]

    use super::*;
    use crate::testing::values::{noise, text};

    #[test]
    fn only_large_values_that_shrink_are_compressed() {
        let least = Threshold::CompressedLeastBytes.real();
        assert_eq!(compress(&vec![0; least - 1]), None);
        assert_eq!(compress(&noise(1, 12_000)), None);
        assert_eq!(
            compress(&[noise(1, 11_000), vec![0; 1_000].into()].concat()),
            None,
            "a twelfth is too little"
        );
        for raw in [text(1, least), text(2, 12_000), text(3, 3 << 20)] {
            let frame = compress(&raw).unwrap();
            assert!(frame.len() < raw.len() / 2);
            assert_eq!(decompress(&frame, raw.len()), Some(raw));
        }
    }

    #[test]
    fn a_frame_gives_exactly_the_length_that_it_states_or_nothing() {
        let frame = compress(&text(1, 12_000)).unwrap();
        assert_eq!(decompress(&frame, 11_999), None);
        assert_eq!(decompress(&[&frame[..], &frame].concat(), usize::MAX), None);
        let mut unstated = Compressor::new(EFFORT).unwrap();
        unstated.set_parameter(zstd::zstd_safe::CParameter::ContentSizeFlag(false)).unwrap();
        assert!(decompress(&unstated.compress(&[0; 9_000]).unwrap(), usize::MAX).is_none());
        for at in 0..frame.len() {
            assert_eq!(decompress(&frame[..at], 12_000), None);
            let mut changed = frame.to_vec();
            changed[at] ^= 0x10;
            assert!(decompress(&changed, 12_000).is_none_or(|raw| Some(raw.len()) == raw_length(&changed)));
        }
        assert_eq!(decompress(&frame, 12_000), Some(text(1, 12_000)), "failures leave no trace");
    }
}

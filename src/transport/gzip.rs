//! gRPC messages that are compressed with gzip, the one compression that etcd supports.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use http::{HeaderMap, HeaderValue};
use setstone_client::internal::{MESSAGE_TOO_LARGE, Reason};
use tonic::Code;

use super::Failure;
use super::encoded::{Encoded, PREFIX_BYTES};
use crate::limits;

/// Size below which a message is not compressed, in bytes. Each compression sets up about 250 KB of tables.
const WORTHWHILE_BYTES: usize = 256;

/// Header that names the compression of the messages that follow.
pub(super) const ENCODING: &str = "grpc-encoding";
/// Value of that header for gzip.
pub(super) const GZIP: HeaderValue = HeaderValue::from_static("gzip");

/// Returns whether the client compresses its messages. It then accepts compressed responses, as grpc-go assumes.
///
/// # Errors
/// If it uses another compression. The text is grpc-go's.
pub fn is_used(headers: &HeaderMap) -> Result<bool, Failure> {
    match headers.get(ENCODING).map(HeaderValue::as_bytes) {
        None | Some(b"" | b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(other) => {
            let name = String::from_utf8_lossy(other);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {name:?}");
            Err(Failure::new(Code::Unimplemented, text))
        }
    }
}

/// Decompresses a message of at most `limit` bytes, and stops there, whatever the compressed bytes expand to. As in
/// Go, the message may consist of several members (RFC 1952, section 2.2).
///
/// # Errors
/// If the message is larger, or not gzip.
pub(super) fn decompress(mut compressed: &[u8], limit: usize) -> Result<Bytes, Failure> {
    let failed = |reason: String| {
        Failure::new(Code::Internal, format!("grpc: failed to decompress the received message: {reason}"))
    };
    let mut message = Vec::new();
    for _ in 0..limits::GZIP_MEMBERS {
        let mut member = GzDecoder::new(&mut compressed).take((limit - message.len()) as u64 + 1);
        member.read_to_end(&mut message).map_err(|error| failed(error.to_string()))?;
        if message.len() > limit {
            let text = format!("{MESSAGE_TOO_LARGE} after decompression ({} vs. {limit})", message.len());
            return Err(Failure::new(Code::ResourceExhausted, text).because(Reason::MessageTooLarge));
        }
        if compressed.is_empty() {
            return Ok(message.into());
        }
    }
    Err(failed(format!("it has more than {} gzip members", limits::GZIP_MEMBERS)))
}

/// Compresses a message. Returns `None` if it is small or would not become smaller.
pub(super) fn compress(message: &Encoded) -> Option<Bytes> {
    if message.length() < WORTHWHILE_BYTES {
        return None;
    }
    let mut compressor = Compressor::new();
    message.contents().for_each(|piece| compressor.write(piece));
    Some(compressor.finish()).filter(|compressed| compressed.len() < message.length())
}

/// Compresses a message piece by piece.
pub(crate) struct Compressor(GzEncoder<Vec<u8>>);

impl Compressor {
    pub(crate) fn new() -> Self {
        Self(GzEncoder::new(vec![1, 0, 0, 0, 0], Compression::fast()))
    }

    /// Adds the next bytes of the message, which follow its prefix.
    pub(crate) fn write(&mut self, bytes: &[u8]) {
        // Writing into memory cannot fail, here and below.
        let _ = self.0.write_all(bytes);
    }

    /// Returns the size of the result so far, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.get_ref().len()
    }

    /// Returns the compressed message with its prefix.
    pub(crate) fn finish(self) -> Bytes {
        let mut compressed = self.0.finish().unwrap_or_default();
        let length = compressed.len().saturating_sub(PREFIX_BYTES) as u32;
        if let Some(place) = compressed.get_mut(1..PREFIX_BYTES) {
            place.copy_from_slice(&length.to_be_bytes());
        }
        compressed.into()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;
    use crate::limits::RECEIVED_MESSAGE_BYTES as LIMIT;

    fn prefixed(content: &[u8]) -> Encoded {
        Bytes::from([&[0][..], &(content.len() as u32).to_be_bytes(), content].concat()).into()
    }

    #[test]
    fn messages_survive_compression() {
        let text = "etcd ".repeat(1_000);
        let compressed = compress(&prefixed(text.as_bytes())).unwrap();
        assert!(compressed.len() < 200 && compressed[0] == 1);
        assert_eq!(compressed.len() - 5, u32::from_be_bytes(compressed[1..5].try_into().unwrap()) as usize);
        assert_eq!(decompress(&compressed[5..], LIMIT).unwrap(), text);
        assert_eq!(compress(&prefixed(b"ab")), None);
        let mut random = 1_u64;
        let noise = [(); 1_000].map(|()| {
            random = setstone_types::hash::mix(random);
            random as u8
        });
        assert_eq!(compress(&prefixed(&noise)), None, "it does not become smaller");
    }

    #[test]
    fn a_message_that_expands_without_end_is_refused() {
        let zeros = vec![0; LIMIT + 1];
        let bomb = compress(&prefixed(&zeros)).unwrap();
        assert!(bomb.len() < 20_000);
        assert_eq!(decompress(&bomb[5..], LIMIT).unwrap_err().code, Code::ResourceExhausted);
        let most = compress(&prefixed(&zeros[1..])).unwrap();
        assert_eq!(decompress(&most[5..], LIMIT).unwrap().len(), LIMIT);
        assert_eq!(decompress(b"no gzip", LIMIT).unwrap_err().code, Code::Internal);
        assert_eq!(decompress(&most[5..most.len() / 2], LIMIT).unwrap_err().code, Code::Internal);
    }

    #[test]
    fn every_member_of_a_message_is_read() {
        let member = |text: &str| {
            let mut compressor = Compressor::new();
            compressor.write(text.as_bytes());
            compressor.finish()[PREFIX_BYTES..].to_vec()
        };
        let three = [member("one "), member(""), member("two")].concat();
        assert_eq!(decompress(&three, 7).unwrap(), "one two");
        assert_eq!(decompress(&three, 6).unwrap_err().code, Code::ResourceExhausted);
        assert_eq!(decompress(&[&three[..], b"rest"].concat(), 7).unwrap_err().code, Code::Internal);
        let endless = decompress(&member("").repeat(limits::GZIP_MEMBERS + 1), 7).unwrap_err();
        assert!(endless.text.contains("4096 gzip members"), "{endless}");
    }

    #[test]
    fn other_compressions_are_named() {
        let with = |name| HeaderMap::from_iter([(http::HeaderName::from_static(ENCODING), name)]);
        assert_eq!(is_used(&HeaderMap::new()), Ok(false));
        assert_eq!(is_used(&with(GZIP)), Ok(true));
        assert_eq!(is_used(&with(HeaderValue::from_static("identity"))), Ok(false));
        let failure = is_used(&with(HeaderValue::from_static("snappy"))).unwrap_err();
        assert!(failure.code == Code::Unimplemented && failure.text.contains("\"snappy\""));
    }
}

//! The stamp of a request: fields that follow those of `log::Request` in the same message, from level 3 on.

use bytes::{Bytes, BytesMut};
use prost::Message;

use super::CodecError;
use crate::core::identity::Level;
use crate::core::raft::types::RequestBatch;

/// Maximum size of an encoded stamp, in bytes.
pub(super) const STAMP_BYTES: usize = 24;

/// Names one attempt to propose a request.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Stamp {
    /// Replaces the level that the request names.
    #[prost(uint32, tag = "9")]
    level: u32,
    /// By this number the member that sent the request recognises it.
    #[prost(fixed64, tag = "10")]
    pub(crate) id: u64,
    /// The request changes nothing in an entry of another term. 0 if it has no stamp.
    #[prost(uint64, tag = "11")]
    pub(crate) term: u64,
}

/// `log::Payload` and `log::Batch`, with only the stamps of the requests.
#[derive(Message)]
struct Payload {
    #[prost(message, optional, tag = "2")]
    batch: Option<Batch>,
}

#[derive(Message)]
struct Batch {
    #[prost(message, repeated, tag = "1")]
    stamps: Vec<Stamp>,
}

impl Stamp {
    pub(crate) fn new(id: u64, term: u64) -> Self {
        Self { level: Level::STAMPS.0, id, term }
    }

    /// Returns the first `length` bytes of an encoded request with this stamp. Copies them only if they are shared.
    pub(crate) fn put_on(self, request: Bytes, length: usize) -> Bytes {
        let mut stamped = BytesMut::from(request);
        stamped.truncate(length);
        if self.term > 0 {
            // Cannot fail: the buffer grows.
            let _ = self.encode(&mut stamped);
        }
        stamped.freeze()
    }
}

/// Returns one stamp for each request of a batch.
pub(crate) fn decode_stamps(batch: &RequestBatch) -> Result<Vec<Stamp>, CodecError> {
    Ok(Payload::decode(&batch.encoded[..])?.batch.ok_or(CodecError::Missing("batch"))?.stamps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::mvcc::command::{Command, Put, Request};
    use crate::core::raft::codec::{decode_batch, decode_with_level, encode_batch, encode_request};

    #[test]
    fn a_stamp_needs_its_level_and_leaves_the_request_as_it_is() {
        let request = Request::anonymous(Command::Put(Put { key: "k".into(), ..Put::default() }));
        let plain = encode_request(request.clone());
        let (first, second) = (Stamp::new(u64::MAX, u64::MAX), Stamp::new(7, 2));
        let once = first.put_on(plain.clone(), plain.len());
        assert!(once.len() <= plain.len() + STAMP_BYTES);
        assert_eq!(decode_with_level(&once).unwrap(), (request.clone(), Level::STAMPS));
        let batch = encode_batch(&[second.put_on(once.clone(), plain.len()), plain, once]);
        let terms: Vec<_> =
            decode_stamps(&batch).unwrap().iter().map(|stamp| (stamp.id, stamp.term)).collect();
        assert_eq!(terms, [(7, 2), (0, 0), (u64::MAX, u64::MAX)]);
        assert_eq!(decode_batch(&batch).unwrap(), vec![request; 3]);
    }
}

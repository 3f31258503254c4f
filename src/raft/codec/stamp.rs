//! The stamp of a request (`docs/design/isolation.md`).

use bytes::{Bytes, BytesMut};
use prost::Message;

use crate::proto::log;

/// Maximum size of an encoded stamp, in bytes.
pub(super) const STAMP_BYTES: usize = 24;

/// Names one attempt to propose a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// By this number the member that sent the request recognises it.
    pub(crate) id: u64,
    /// The request changes nothing in an entry of another term. 0 if it has no stamp.
    pub(crate) term: u64,
}

impl Stamp {
    pub(crate) fn new(id: u64, term: u64) -> Self {
        Self { id, term }
    }

    /// Returns the first `length` bytes of an encoded request with this stamp.
    ///
    /// Protobuf merges messages that follow each other. So the request is not encoded again, and it is copied only if its
    /// bytes are shared.
    pub(crate) fn put_on(self, request: Bytes, length: usize) -> Bytes {
        let mut stamped = BytesMut::from(request);
        stamped.truncate(length);
        if self.term > 0 {
            let stamp = log::Request { stamp_id: self.id, stamp_term: self.term, ..log::Request::default() };
            // Cannot fail: the buffer grows.
            let _ = stamp.encode(&mut stamped);
        }
        stamped.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::command::{Command, Put, Request};
    use crate::raft::codec::{Decoded, Inbound, decode_batch, encode_batch, encode_request};

    #[test]
    fn a_stamp_leaves_the_request_as_it_is() {
        let request = Request::anonymous(Command::Put(Put { key: "k".into(), ..Put::default() }));
        let plain = encode_request(request.clone());
        let (first, second) = (Stamp::new(u64::MAX, u64::MAX), Stamp::new(7, 2));
        let once = first.put_on(plain.clone(), plain.len());
        assert!(once.len() <= plain.len() + STAMP_BYTES);
        let inbound = Inbound::decode(&once).unwrap();
        assert_eq!((inbound.request, inbound.level), (request.clone(), crate::identity::FLOOR_LEVEL));
        let batch = encode_batch(&[second.put_on(once.clone(), plain.len()), plain, once]);
        let Decoded { requests, stamps, .. } = decode_batch(&batch).unwrap();
        assert_eq!((requests, stamps), (vec![request; 3], vec![second, Stamp::default(), first]));
    }

    #[test]
    fn a_stamp_has_the_bytes_that_were_released() {
        assert_eq!(Stamp::new(7, 2).put_on(Bytes::new(), 0), b"\x51\x07\0\0\0\0\0\0\0\x58\x02"[..]);
    }
}

//! How large a client's message may be, and the memory that it takes while it arrives.

use bytes::Bytes;
use setstone_client::internal::{INBOUND_BUSY, Reason};
use tonic::Code;

use super::{Failure, gzip};
use crate::budget::Charge;
use crate::env::workers;
use crate::limits;

/// The limits of a port for received messages. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Inbound {
    most: usize,
}

impl Default for Inbound {
    fn default() -> Self {
        Self::new(limits::REQUEST_BYTES)
    }
}

impl Inbound {
    /// Returns the limits of a member that accepts writes of `request_bytes`.
    pub fn new(request_bytes: usize) -> Self {
        let overhead = limits::RECEIVED_MESSAGE_BYTES - limits::REQUEST_BYTES;
        Self { most: request_bytes.max(limits::REQUEST_BYTES) + overhead }
    }

    /// Returns the maximum size of a message in bytes.
    pub fn most(&self) -> usize {
        self.most
    }

    /// Decompresses a message. It takes memory for a large one before that exists.
    pub(super) fn decompress(&self, message: &[u8], held: &mut Option<Charge>) -> Result<Bytes, Failure> {
        match gzip::decompress(message, limits::CONVERTED_STEP_BYTES) {
            Err(failure) if failure.code == Code::ResourceExhausted => {
                reserve(held, self.most)?;
                workers::may_block(|| gzip::decompress(message, self.most))
            }
            result => result,
        }
    }
}

/// Takes memory for `bytes` of a message. Waiting instead could last for ever: the rest of the messages that hold the
/// memory may be behind this one in the connection.
pub(super) fn reserve(held: &mut Option<Charge>, bytes: usize) -> Result<(), Failure> {
    let fits = held.as_mut().is_none_or(|held| held.try_resize(bytes));
    if fits {
        Ok(())
    } else {
        Err(Failure::new(Code::ResourceExhausted, INBOUND_BUSY).because(Reason::InboundBusy))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;
    use crate::budget::{Budget, Use, Window};
    use crate::transport::encoded::PREFIX_BYTES;

    #[test]
    fn a_compressed_message_may_be_as_large_as_any_and_takes_memory_first() {
        let zeros = vec![0; 10 << 20];
        let length = (zeros.len() as u32).to_be_bytes();
        let compressed = gzip::compress(&Bytes::from([&[0][..], &length, &zeros].concat()).into()).unwrap();
        let (inbound, compressed) = (Inbound::new(zeros.len()), &compressed[PREFIX_BYTES..]);
        let share = Budget::new(24 << 20).share();
        let mut first = Some(share.charge(Use::Passing(Window::Calls), 0));
        assert_eq!(inbound.decompress(compressed, &mut first).unwrap().len(), zeros.len());
        let mut second = Some(share.charge(Use::Passing(Window::Calls), 0));
        assert_eq!(inbound.decompress(compressed, &mut second).unwrap_err().reason, Reason::InboundBusy);
        let failure = Inbound::default().decompress(compressed, &mut None).unwrap_err();
        assert_eq!(failure.reason, Reason::MessageTooLarge);
    }
}

//! The fingerprint of the keys that exist at a revision. Unlike etcd's hash, it is the same wherever a store is compacted.

use super::State;
use super::history::History;
use super::index::Span;
use super::record_reader::Reader;
use super::refusal::Refusal;
use super::tally::Tally;
use crate::core::limits;

/// A fingerprint that is being computed.
#[derive(Debug, Default)]
pub(crate) struct Fingerprint {
    /// The last key that was read.
    last: Vec<u8>,
    tally: Tally,
}

impl State {
    /// Reads some more keys at a revision whose records are there. Returns the fingerprint after the last one.
    pub(crate) fn fingerprint_step(
        &self,
        history: &dyn History,
        revision: i64,
        print: &mut Fingerprint,
    ) -> Result<Option<u64>, Refusal> {
        let (from, history) = ([&print.last[..], b"\0"].concat(), self.area.of(history));
        let (mut reader, mut bytes) = (Reader::new(&history), 0);
        for (count, (key, found)) in (1..).zip(self.index.range(Span::new(&from, b"\0"), revision)) {
            let pair = reader.read(found.modified)?.into_kv();
            let numbers = [pair.create_revision, pair.mod_revision, pair.version, pair.lease];
            print.tally += Tally::of(&numbers, &[key, &pair.value]);
            bytes += pair.value.len();
            if count >= limits::FINGERPRINT_STEP_KEYS || bytes >= limits::WATCH_STEP_BYTES {
                print.last = key.to_vec();
                return Ok(None);
            }
        }
        Ok(Some(print.tally.sum))
    }
}

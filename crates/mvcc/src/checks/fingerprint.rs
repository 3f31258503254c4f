//! The fingerprint of the keys that exist at a revision. Unlike etcd's hash, it is the same wherever a store is compacted.

use crate::key_index::index::Span;
use crate::limits::Threshold;
use crate::records::history::History;
use crate::records::record_reader::Reader;
use crate::records::tally::Tally;
use crate::refusal::Refusal;
use crate::{KeyValue, State};

/// A fingerprint that is being computed.
#[derive(Debug, Default)]
pub struct Fingerprint {
    /// The last key that was read.
    last: Vec<u8>,
    tally: Tally,
}

fn tally(pair: &KeyValue) -> Tally {
    Tally::of(&[pair.create_revision, pair.mod_revision, pair.version, pair.lease], &[&pair.key, &pair.value])
}

/// Returns the fingerprint of a store that has these pairs.
pub fn of_pairs<'a>(pairs: impl IntoIterator<Item = &'a KeyValue>) -> u64 {
    pairs.into_iter().map(tally).sum::<Tally>().sum
}

impl State {
    /// Reads some more keys at a revision whose records are there. Returns the fingerprint after the last one.
    pub fn fingerprint_step(
        &self,
        history: &dyn History,
        revision: i64,
        print: &mut Fingerprint,
    ) -> Result<Option<u64>, Refusal> {
        let (from, history) = ([&print.last[..], b"\0"].concat(), self.area.of(history));
        let (mut reader, mut bytes) = (Reader::new(&history), 0);
        for (count, (key, found)) in (1..).zip(self.index.range(Span::new(&from, b"\0"), revision)) {
            let pair = reader.read(found.modified)?.into_kv();
            print.tally += tally(&pair);
            bytes += pair.value.len();
            if Threshold::FingerprintStepKeys.is_reached_by(count) || bytes >= Threshold::WatchStepBytes.get()
            {
                print.last = key.to_vec();
                return Ok(None);
            }
        }
        Ok(Some(print.tally.sum))
    }
}

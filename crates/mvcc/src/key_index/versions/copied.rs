//! Encoding of the revisions of one key, for the copy of the key index ([`crate::persistence::index_copy`]).
//!
//! All numbers are varints. A key that was written once has the form 0 and its revision. Any other key has the form 1,
//! or 2 if its last generation has ended. Then follow its generations, each with the create revision, the version of
//! the first revision, the number of revisions, and the revisions. A revision consists of two numbers and the size of its value.

use bytes::BytesMut;
use prost::encoding::encode_varint;

use smallvec::SmallVec;
use thin_vec::ThinVec;

use super::{Generation, Generations, Slot, Versions};
use crate::records::record::take_varint;

const ONCE: u64 = 0;
const LIVE: u64 = 1;
const ENDED: u64 = 2;

impl Versions {
    /// Appends the revisions up to `through`. Returns whether there are any.
    pub(crate) fn encode(&self, through: i64, out: &mut BytesMut) -> bool {
        let mut put = |number: i64| encode_varint(number as u64, out);
        let (ended, generations) = match self {
            Self::Once { main, .. } if *main > through => return false,
            Self::Once { main, sub, size } => {
                let Slot { main, sub, size } = Slot::of_once(*main, *sub, *size);
                [ONCE as i64, main, sub.into(), size.into()].into_iter().for_each(put);
                return true;
            }
            Self::Many { ended, generations } => (*ended, generations),
        };
        let Generations { older, current } = &**generations;
        let begun = |generation: &&Generation| generation.first_main() <= through;
        let kept: Vec<_> = older.iter().chain([current]).take_while(begun).collect();
        let Some(last) = kept.last() else { return false };
        let up_to = |generation: &Generation| generation.position(through).map_or(0, |last| last + 1);
        let is_whole = up_to(last) == last.revisions.len();
        let ended = is_whole && (ended || kept.len() <= older.len());
        put(if ended { ENDED } else { LIVE } as i64);
        for generation in kept {
            let revisions = generation.revisions.get(..up_to(generation)).unwrap_or_default();
            [generation.create, generation.first_version, revisions.len() as i64]
                .into_iter()
                .for_each(&mut put);
            for Slot { main, sub, size } in revisions {
                put(*main);
                put(i64::from(*sub));
                put(i64::from(*size));
            }
        }
        true
    }

    /// Decodes the revisions of a key. Returns `None` if the encoding is damaged.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let rest = &mut bytes;
        let form = take_varint(rest).ok()?;
        if form == ONCE {
            let slot = slot(rest)?;
            return Self::once(slot, slot.main, 1).filter(|_| rest.is_empty());
        }
        let mut older = ThinVec::new();
        while !rest.is_empty() {
            let (create, first_version) = (number(rest)?, number(rest)?);
            let count = take_varint(rest).ok()?;
            // Spare capacity would make the index far larger after a start than it was before.
            let mut revisions = SmallVec::with_capacity(rest.len().min(count as usize));
            for _ in 0..count {
                revisions.push(slot(rest)?);
            }
            older.push(Generation { create, first_version, revisions });
        }
        let current = older.pop().filter(|_| matches!(form, LIVE | ENDED))?;
        older.shrink_to_fit();
        let mut versions =
            Self::Many { ended: form == ENDED, generations: Box::new(Generations { older, current }) };
        versions.simplify();
        Some(versions)
    }
}

fn number(rest: &mut &[u8]) -> Option<i64> {
    i64::try_from(take_varint(rest).ok()?).ok()
}

fn slot(rest: &mut &[u8]) -> Option<Slot> {
    let main = number(rest)?;
    let mut small = || u32::try_from(take_varint(rest).ok()?).ok();
    Some(Slot { main, sub: small()?, size: small()? })
}

//! Rewrites HTTP/2's header blocks (HPACK, RFC 7541) so that each `:authority` is one that h2 accepts.
//!
//! A client usually adds the value to the header table that both ends keep. h2's table gets no entry for a replaced value, so
//! the indexes of older entries change in all later blocks. h2 evicts entries later than the client does, because its table
//! lacks some, so it always has what the client refers to.

use std::collections::VecDeque;

use httlib_huffman::DecoderSpeed;
use http::uri::Authority;

/// Index of `:authority` in the static table.
pub(super) const AUTHORITY: usize = 1;
/// The name, plain and Huffman-coded. A text has only one Huffman coding.
const NAME: &[u8] = b":authority";
const CODED_NAME: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
/// Number of entries of the static table. The newest entry of the connection's own table follows.
const STATIC_ENTRIES: usize = 61;
/// Number of entries that the connection's own table can hold: 4096 bytes, of which each takes at least 32.
const ENTRIES: usize = 128;
/// Takes the place of an invalid `:authority`.
const REPLACEMENT: &[u8] = b"localhost";

/// The first bits of a field's representation (section 6). The two other literals enter no table.
const INDEXED: u8 = 0x80;
const ADDED: u8 = 0x40;
const TABLE_SIZE: u8 = 0x20;

/// An entry of the client's table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Entry {
    /// A valid `:authority`.
    Authority,
    /// An invalid `:authority`, which h2's table lacks.
    Withheld,
    Other,
}

/// The kinds of the entries that the client has added to the header table of a connection.
#[derive(Default)]
pub(super) struct HeaderTable {
    /// The newest first. The client may have evicted the last ones.
    entries: VecDeque<Entry>,
    /// Whether an `:authority` was replaced.
    pub(super) has_replaced: bool,
}

impl HeaderTable {
    /// Returns the entry at the client's index, and its index in h2's table. `None` if there is no such entry.
    fn find(&self, index: usize) -> Option<(Entry, usize)> {
        let Some(age) = index.checked_sub(STATIC_ENTRIES + 1) else {
            // The static table's `:authority` is empty, which is invalid.
            return Some((if index == AUTHORITY { Entry::Withheld } else { Entry::Other }, index));
        };
        let lacking = self.entries.iter().take(age).filter(|entry| **entry == Entry::Withheld).count();
        Some((*self.entries.get(age)?, index - lacking))
    }

    /// Returns a header block as h2 accepts it, or `None` if it is malformed.
    pub(super) fn translate(&mut self, block: &[u8]) -> Option<Vec<u8>> {
        let mut translated = Vec::with_capacity(block.len());
        let mut rest = block;
        while let Some(first) = rest.first() {
            let (kind, bits) = match *first {
                INDEXED.. => (INDEXED, 7),
                ADDED.. => (ADDED, 6),
                TABLE_SIZE.. => (TABLE_SIZE, 5),
                _ => (first & 0x10, 4),
            };
            let (number, after) = integer(rest, bits)?;
            rest = after;
            match kind {
                TABLE_SIZE => push_integer(&mut translated, kind, bits, number),
                INDEXED => match self.find(number)? {
                    (Entry::Withheld, _) => self.replace(&mut translated),
                    (_, index) => push_integer(&mut translated, kind, bits, index),
                },
                _ => rest = self.literal((kind, bits), number, after, &mut translated)?,
            }
        }
        Some(translated)
    }

    /// Translates a literal field. `strings` begins with its value, or with its name if `index` is 0. Returns what
    /// follows the field.
    fn literal<'a>(
        &mut self,
        (kind, bits): (u8, u32),
        index: usize,
        strings: &'a [u8],
        into: &mut Vec<u8>,
    ) -> Option<&'a [u8]> {
        let (is_authority, index, value) = if index == 0 {
            let (is_coded, name, value) = string(strings)?;
            (name == if is_coded { CODED_NAME } else { NAME }, 0, value)
        } else {
            match self.find(index)? {
                (Entry::Authority | Entry::Withheld, _) => (true, AUTHORITY, strings),
                (Entry::Other, index) => (false, index, strings),
            }
        };
        let (is_coded, text, next) = string(value)?;
        let entry = if !is_authority {
            Entry::Other
        } else if Authority::try_from(&*decoded(is_coded, text)?).is_ok() {
            Entry::Authority
        } else {
            Entry::Withheld
        };
        if entry == Entry::Withheld {
            self.replace(into);
        } else {
            push_integer(into, kind, bits, index);
            into.extend_from_slice(strings.get(..strings.len() - next.len())?);
        }
        if kind == ADDED {
            self.entries.truncate(ENTRIES - 1);
            self.entries.push_front(entry);
        }
        Some(next)
    }

    /// Adds an `:authority` that enters no table.
    fn replace(&mut self, into: &mut Vec<u8>) {
        self.has_replaced = true;
        push_integer(into, 0, 4, AUTHORITY);
        push_integer(into, 0, 7, REPLACEMENT.len());
        into.extend_from_slice(REPLACEMENT);
    }
}

/// An integer with a prefix of `bits` (RFC 7541, section 5.1), and what follows it.
pub(super) fn integer(bytes: &[u8], bits: u32) -> Option<(usize, &[u8])> {
    let (first, mut rest) = bytes.split_first()?;
    let most = (1_usize << bits) - 1;
    let mut value = usize::from(*first) & most;
    if value < most {
        return Some((value, rest));
    }
    for shift in [0, 7, 14, 21] {
        let (next, after) = rest.split_first()?;
        rest = after;
        value += (usize::from(*next) & 0x7f) << shift;
        if next & 0x80 == 0 {
            return Some((value, rest));
        }
    }
    // h2 reads no longer integer either.
    None
}

/// A string (section 5.2): whether it is Huffman-coded, its bytes, and what follows it.
pub(super) fn string(bytes: &[u8]) -> Option<(bool, &[u8], &[u8])> {
    let is_coded = bytes.first()? & 0x80 != 0;
    let (length, rest) = integer(bytes, 7)?;
    let (text, rest) = rest.split_at_checked(length)?;
    Some((is_coded, text, rest))
}

fn decoded(is_coded: bool, text: &[u8]) -> Option<Vec<u8>> {
    if !is_coded {
        return Some(text.to_vec());
    }
    let mut decoded = Vec::new();
    httlib_huffman::decode(text, &mut decoded, DecoderSpeed::FourBits).ok()?;
    Some(decoded)
}

/// Adds an integer with a prefix of `bits`; `kind` are the bits before it.
pub(super) fn push_integer(into: &mut Vec<u8>, kind: u8, bits: u32, mut value: usize) {
    let most = (1_usize << bits) - 1;
    if value < most {
        into.push(kind | value as u8);
        return;
    }
    into.push(kind | most as u8);
    value -= most;
    while value >= 0x80 {
        into.push(0x80 | (value & 0x7f) as u8);
        value >>= 7;
    }
    into.push(value as u8);
}

//! An encoded message: in one piece, or in several if it is long.
//!
//! One long buffer would be fresh memory of the system for each long list. A piece uses the memory again that the pairs
//! before it have just given back.

use std::collections::VecDeque;
use std::iter;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::message;

use super::unread::Answers;

/// Size of the prefix of each message: one byte for compression, four for the length.
pub const PREFIX_BYTES: usize = 5;
/// Length of a piece in bytes. An item that is longer has a piece of its own.
const PIECE_BYTES: usize = 128 << 10;

/// A message with its prefix. No field is divided between two pieces.
#[derive(Debug)]
pub struct Encoded {
    first: Bytes,
    rest: VecDeque<Bytes>,
}

impl From<Bytes> for Encoded {
    fn from(whole: Bytes) -> Self {
        Self { first: whole, rest: VecDeque::new() }
    }
}

impl Encoded {
    /// Returns the number of bytes, with the prefix.
    pub fn length(&self) -> usize {
        self.first.len() + self.rest.iter().map(Bytes::len).sum::<usize>()
    }

    /// Returns the pieces without the prefix.
    pub fn contents(&self) -> impl Iterator<Item = &[u8]> {
        let first = self.first.get(PREFIX_BYTES..).unwrap_or_default();
        iter::once(first).chain(self.rest.iter().map(|piece| &piece[..]))
    }

    /// Takes the first piece off. Returns it with the rest, if there is one.
    pub(super) fn next(mut self) -> (Bytes, Option<Self>) {
        let next = self.rest.pop_front();
        (self.first, next.map(|first| Self { first, rest: self.rest }))
    }
}

/// Encodes a message with a list in its field `tag`. `before`, the list and `after` make the message together. The
/// pieces count towards `answers`.
pub fn encode_list<M: Message, T: Message>(
    before: &M,
    (tag, list): (u32, Vec<T>),
    after: &M,
    answers: &Answers,
) -> Encoded {
    let items = list.iter().map(|item| message::encoded_len(tag, item)).sum::<usize>();
    let length = before.encoded_len() + items + after.encoded_len();
    let mut pieces = VecDeque::new();
    let mut left = PREFIX_BYTES + length;
    let mut piece = BytesMut::with_capacity(left.min(PIECE_BYTES));
    let mut make_room = |piece: &mut BytesMut, bytes: usize| {
        if piece.len() + bytes > piece.capacity() {
            left -= piece.len();
            let next = BytesMut::with_capacity(left.min(PIECE_BYTES).max(bytes));
            pieces.push_back(answers.count(std::mem::replace(piece, next).freeze()));
        }
    };
    piece.put_u8(0);
    piece.put_u32(length as u32);
    // Cannot fail, here and below: there is room, and the buffer would grow.
    let _ = before.encode(&mut piece);
    for item in list {
        make_room(&mut piece, message::encoded_len(tag, &item));
        message::encode(tag, &item, &mut piece);
    }
    make_room(&mut piece, after.encoded_len());
    let _ = after.encode(&mut piece);
    let last = answers.count(piece.freeze());
    match pieces.pop_front() {
        None => last.into(),
        Some(first) => {
            pieces.push_back(last);
            Encoded { first, rest: pieces }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::grpc;

    #[derive(Clone, PartialEq, Message)]
    struct Item {
        #[prost(bytes = "bytes", tag = "1")]
        value: Bytes,
    }

    #[derive(Clone, PartialEq, Message)]
    struct List {
        #[prost(int64, tag = "1")]
        revision: i64,
        #[prost(message, repeated, tag = "2")]
        items: Vec<Item>,
        #[prost(int64, tag = "3")]
        count: i64,
    }

    /// Returns a list of items with these lengths, encoded as a list and at once.
    fn encoded(lengths: &[usize], answers: &Answers) -> (Encoded, Bytes) {
        let items: Vec<_> = lengths.iter().map(|length| Item { value: vec![7; *length].into() }).collect();
        let (before, after) =
            (List { revision: 300, ..List::default() }, List { count: 1_000, ..List::default() });
        let whole = List { revision: 300, items: items.clone(), count: 1_000 };
        (encode_list(&before, (2, items), &after, answers), grpc::encode(&whole))
    }

    #[test]
    fn the_pieces_are_the_message() {
        let all = crate::budget::Budget::default();
        let most = PIECE_BYTES;
        for (lengths, expected) in [
            (vec![], 1),
            (vec![0, 9], 1),
            (vec![most - 100], 1),
            (vec![most - 12], 2),
            (vec![1_000; 1_000], 8),
            (vec![9, 3 * most, 9, most, 9], 5),
        ] {
            let answers = Answers::of(all.share());
            let (list, whole) = encoded(&lengths, &answers);
            assert_eq!(list.length(), whole.len());
            assert_eq!(list.contents().collect::<Vec<_>>().concat(), whole[PREFIX_BYTES..]);
            let (mut pieces, mut rest) = (Vec::new(), Some(list));
            while let Some(list) = rest {
                let (piece, more) = list.next();
                pieces.push(piece);
                rest = more;
            }
            assert_eq!(pieces.len(), expected, "{lengths:?}");
            assert!(pieces.concat() == whole);
            let large = pieces.iter().map(Bytes::len).filter(|length| *length >= 4 << 10);
            assert_eq!(answers.unread_bytes(), large.sum::<usize>());
            drop(pieces);
            assert_eq!(answers.unread_bytes(), 0);
        }
    }
}

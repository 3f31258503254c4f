//! The end of a chain, and the names of the pieces that continue it. Pure.
//!
//! Every time within a part selects a state, and so does every time up to a part that continues a full one or begins
//! with an empty piece. So changes of unknown time begin a part that does neither.
//!
//! A part that follows within 5 s also closes the time before it. The field `rest` marks the last piece of
//! changes of unknown time, which alone ends with the state at that time.

use super::backlog::{Batch, Observation};
use super::names::{Chain, Part, PieceName};
use super::piece::Piece;
use crate::identity::ClusterId;
use crate::limits;

/// The end of a chain.
#[derive(Clone, Copy, Debug)]
pub struct Tip {
    pub chain: Chain,
    /// What this leader writes into the names of its parts.
    pub term: u64,
    /// The part that this leader writes to.
    part: Option<Part>,
    /// Number of the next piece.
    number: u64,
    pub revision: i64,
    /// Mark of that revision.
    pub mark: Option<u32>,
    /// Number of the restore that brought the content.
    pub content: u64,
    /// Time of the last piece.
    pub millis: u64,
}

impl Tip {
    /// Returns the end of the chain whose last piece this is.
    pub fn after(last: &PieceName, fields: &Piece, term: u64) -> Self {
        let (chain, number, revision, millis) = (last.part.chain, last.number + 1, last.to, last.millis);
        Self {
            chain,
            term,
            part: None,
            number,
            revision,
            mark: fields.after,
            content: fields.content,
            millis,
        }
    }

    /// Returns the start of a chain. Its name sorts after that of `before`, also if the clock was set back.
    pub fn first(cluster: ClusterId, observed: &Observation, before: Option<Chain>, term: u64) -> Self {
        let Observation { millis, content, revision, .. } = *observed;
        let chain =
            Chain { cluster, millis: before.map_or(0, |chain| chain.millis + 1).max(millis), revision };
        Self { chain, term, part: None, number: 0, revision, mark: None, content, millis }
    }

    /// Prepares for a batch. Returns the empty piece that must precede it, if there is one.
    pub fn open(&mut self, batch: &Batch) -> Option<(PieceName, Piece)> {
        let fields = Piece { follows: batch.observed.follows, ..Piece::default() };
        match (batch.since, self.part) {
            (Some(millis), None) if batch.observed.revision > self.revision => {
                Some(self.name(self.next_part(), self.revision, self.mark, millis, fields))
            }
            (Some(_), _) | (None, None) => None,
            (None, Some(part)) => {
                let is_full = self.number - part.number == limits::PART_PIECES;
                let extra = is_full.then(|| self.name(part, self.revision, self.mark, self.millis, fields));
                self.part = None;
                extra
            }
        }
    }

    /// Moves past the changes of a batch up to the revision `to`. Returns the name and the other fields of their piece.
    pub fn advance(&mut self, batch: &Batch, to: i64, mark: Option<u32>) -> (PieceName, Piece) {
        let is_last = to == batch.observed.revision;
        let end = batch.moments.iter().find(|moment| moment.revision >= to).filter(|_| !is_last);
        let millis = end.map_or(batch.observed.millis, |moment| moment.millis);
        let within =
            batch.moments.iter().filter(|moment| (self.revision + 1..=to).contains(&moment.revision));
        let fields = Piece {
            moments: within.filter(|moment| moment.millis < millis).copied().collect(),
            follows: batch.observed.follows,
            // Leases and users are those of the last revision.
            rest: is_last.then(|| batch.rest.clone()),
            ..Piece::default()
        };
        self.name(self.next_part(), to, mark, millis, fields)
    }

    fn next_part(&self) -> Part {
        let Self { chain, term, number, revision, .. } = *self;
        self.part.filter(|part| number - part.number < limits::PART_PIECES).unwrap_or(Part {
            chain,
            term,
            number,
            revision,
        })
    }

    fn name(
        &mut self,
        part: Part,
        to: i64,
        mark: Option<u32>,
        millis: u64,
        fields: Piece,
    ) -> (PieceName, Piece) {
        let name = PieceName { part, number: self.number, millis, from: self.revision, to };
        let fields =
            Piece { name: name.to_string(), content: self.content, before: self.mark, after: mark, ..fields };
        *self = Self { part: Some(part), number: self.number + 1, revision: to, mark, millis, ..*self };
        (name, fields)
    }
}

//! Computes the digest again from the engine in bounded steps, while writes and compaction continue.
//!
//! A round covers the history up to the revision at its start. It is part of the state, because compaction must tell it
//! which changes it will not find any more.

use std::ops::ControlFlow;

use super::digest::{self, Mismatch, SmallReader};
use crate::persistence::load::Reason;
use crate::persistence::small;
use crate::records::history::History;
use crate::records::tally::Tally;
use crate::records::{layout, record_reader};
use crate::state::Round;
use crate::{Revision, State};

/// Number of records that a step asks the engine for.
const STEP_RECORDS: usize = 64;

/// Result of one step of a verification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Size of the keys and values that the step has read, in bytes.
    pub bytes: u64,
    /// Whether a round has ended, and found the content that was applied.
    pub is_complete: bool,
}

impl State {
    /// Continues the verification by about `bytes` bytes, or begins a round. `history` must contain everything that was
    /// applied. After the end of a round, and after an error, the next call begins another one.
    pub fn verify_step(&mut self, history: &dyn History, bytes: u64) -> Result<Verified, Mismatch> {
        if self.is_removing_damage() {
            return Ok(Verified { bytes: 0, is_complete: false });
        }
        let mut round = self.round.take().unwrap_or(Round {
            through: self.revision,
            cursor: Revision::default(),
            expected: self.history_tally,
            found: Tally::default(),
        });
        let history = self.area.of(history);
        let records = record_reader::next_records(&history, round.cursor, round.through, STEP_RECORDS)
            .map_err(|_| Mismatch::Unreadable)?;
        if records.is_empty() {
            digest::check_items("the changes of keys", round.expected, round.found)?;
            return Ok(Verified { bytes: self.verify_small(&history)?, is_complete: true });
        }
        let mut read = 0;
        for (base, value) in &records {
            for entry in record_reader::entries(&history, *base, value).map_err(|_| Mismatch::Unreadable)? {
                round.found += Tally::of_change(&entry);
                read += (entry.key.len() + entry.value.len()) as u64;
            }
            round.cursor = record_reader::after(*base);
            if read >= bytes {
                break;
            }
        }
        self.round = Some(round);
        Ok(Verified { bytes: read, is_complete: false })
    }

    /// Verifies leases, users and roles, which change in place and are therefore read at once. Returns their size.
    fn verify_small(&self, history: &dyn History) -> Result<u64, Mismatch> {
        let (mut reader, mut bytes, mut damage) = (SmallReader::default(), 0, None);
        let (from, to) = layout::small_span();
        let scanned = history.scan(&from, &to, &mut |key, value| {
            bytes += (key.len() + value.len()) as u64;
            damage = small::read(&key, &value).map(|item| reader.add(item)).err();
            if damage.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        scanned.map_err(|_| Mismatch::Unreadable)?;
        if let Some(damage) = damage {
            return Err(Reason::from(damage).into());
        }
        self.digest().small.check(&reader.finish()?)?;
        Ok(bytes)
    }
}

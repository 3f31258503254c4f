//! The digest of the content (`docs/design/digest.md`): where it is stored, and its verification.
//!
//! A start skips the history that the copy of its key index covers. Only the scrub and backups decompress values; the
//! other checks use the checksum in the record.
//!
//! Versions without digests drop the stored one, so it is never stale. A member that finds none computes it from its
//! history; an earlier loss then shows only in the comparison between members.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use prost::Message;

use super::{APPLIED_KEY, EngineHistory, Machine, MachineError, Pin, Visit, applied_record};
use crate::env::steps;
use crate::error::Error;
use crate::mvcc::{Digest, DigestReader, LoadError, Reason, State, Verified};
use crate::proto::log;
use crate::storage::engine::EngineError;
use crate::storage::snapshot::{ContentCheck, SnapshotError};
use crate::storage::{Damage, Engine};

/// Bytes of keys and values after which a step of the verification ends. Writes wait for a step.
const VERIFY_STEP_BYTES: u64 = 256 << 10;

/// Returns the digest in the item of the applied entry; `None` if a version without digests wrote it.
fn decode(item: &[u8]) -> Result<Option<Digest>, String> {
    let damaged = || "the digest of the content cannot be decoded".to_owned();
    let numbers = log::Applied::decode(item).map_err(|_| damaged())?.digest;
    if numbers.is_empty() { Ok(None) } else { Digest::from_numbers(&numbers).map(Some).ok_or_else(damaged) }
}

fn damaged(reason: &dyn std::fmt::Display) -> MachineError {
    SnapshotError::from(Damage::new(Path::new("the state"), 0, reason.to_string())).into()
}

/// Returns the digest that an engine holds.
pub(super) fn stored(engine: &dyn Engine) -> Result<Option<Digest>, MachineError> {
    engine.get(APPLIED_KEY)?.map_or(Ok(None), |item| decode(&item).map_err(|reason| damaged(&reason)))
}

/// Checks a state that was loaded from an engine. If the engine has no digest, the one of the state counts from now on.
pub(super) fn check_loaded(engine: &dyn Engine, state: &State) -> Result<(), MachineError> {
    let Some(stored) = stored(engine)? else { return Ok(()) };
    stored.check(&state.digest()).map_err(|mismatch| damaged(&mismatch))
}

/// Loads the state of an engine. Its history may skip revisions, if the digest proves that no record is lost.
pub(super) fn load(history: &EngineHistory) -> Result<State, MachineError> {
    let is_of_order =
        |error: &LoadError| matches!(error, LoadError::Damaged { reason: Reason::Order { .. }, .. });
    let loaded = State::load(history);
    if let (Ok(Some(applied)), Ok(Some(digest))) = (applied_record(&history.0), stored(&*history.0))
        && loaded.as_ref().map_or_else(is_of_order, |state| state.revision() < applied.revision)
        && let Ok(state) = State::load_with_gaps(history, applied.revision)
        && digest.check(&state.digest()).is_ok()
    {
        tracing::warn!(
            "an older version has reported the deletion of a range that still exists; see docs/upgrading.md"
        );
        return Ok(state);
    }
    Ok(loaded?)
}

/// Compares the items of a snapshot with the digest among them.
#[derive(Debug, Default)]
struct SnapshotCheck {
    reader: DigestReader,
    applied: Bytes,
}

impl ContentCheck for SnapshotCheck {
    fn read(&mut self, key: &Bytes, value: &Bytes) {
        if key == APPLIED_KEY {
            self.applied = value.clone();
        }
        self.reader.read(key, value);
    }

    fn finish(self: Box<Self>) -> Result<(), String> {
        let Some(expected) = decode(&self.applied)? else { return Ok(()) };
        self.reader.check(&expected).map_err(|mismatch| mismatch.to_string())
    }
}

/// Returns a check of the content of one snapshot.
pub fn content_check() -> Box<dyn ContentCheck> {
    Box::<SnapshotCheck>::default()
}

impl Pin {
    /// Passes every item of the state to `visit`, as [`Pin::visit`] does, and then checks that they were all of the
    /// content. If they were not, or if the engine is damaged, the scrub takes over.
    pub(in crate::raft) fn visit_verified(&self, visit: &mut Visit<'_>) -> Result<(), MachineError> {
        let mut check = content_check();
        let visited = self.visit(&mut |key, value| {
            check.read(key, value);
            visit(key, value)
        });
        let verified = visited.and_then(|()| check.finish().map_err(|reason| damaged(&reason)));
        if let Err(
            error @ (MachineError::Engine(EngineError::Damaged(_))
            | MachineError::Snapshot(SnapshotError::Damaged(_))),
        ) = &verified
        {
            tracing::error!(%error, "reading the whole store has found damage");
            self.machine.suspect_damage();
        }
        verified
    }
}

impl Machine {
    /// Returns the digests that the content had after some recent log entries, by their indexes. Those of all members
    /// are equal at the same index.
    pub(crate) fn recent_digests(&self) -> Result<BTreeMap<u64, Digest>, Error> {
        let state = self.read_state();
        self.readable()?;
        // The engine agrees with the state under the lock. `self.applied` is updated after it.
        let applied = applied_record(&self.history.0).map_err(|error| Error::Storage(error.to_string()))?;
        let newest = applied.map(|applied| applied.index).zip(state.logical_digest());
        Ok(state.kept_digests().chain(newest).collect())
    }

    /// Computes the digest again from the engine, a small part with each call. Blocks, and writes wait meanwhile.
    ///
    /// # Errors
    /// Every error is proof that this member's state is damaged, unless the engine was closed.
    pub(crate) fn verify_step(&self) -> Result<Verified, MachineError> {
        steps::step(self.write_state(), |state| {
            if self.is_installing() {
                return Ok(Verified { bytes: 0, is_complete: false });
            }
            state.verify_step(&self.history, VERIFY_STEP_BYTES).map_err(|mismatch| damaged(&mismatch))
        })
    }
}

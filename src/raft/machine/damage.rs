//! Damaged pages: finding them, removing those that compaction has proven dead, and saving what is left of the others.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;

use super::{APPLIED_KEY, EngineHistory, Machine, MachineError, applied_record, digest};
use crate::error::Error;
use crate::limits;
use crate::mvcc::{Salvage, State};
use crate::storage::engine::{EngineError, SMALL_STATE, is_bad_sector};
use crate::storage::snapshot::SnapshotError;
use crate::storage::{Batch, Engine};

/// What a salvaged state lacks.
#[derive(Debug)]
pub(crate) struct Holes {
    pub(crate) salvage: Salvage,
    /// The revisions in the damaged pages.
    pub(crate) revisions: Vec<RangeInclusive<i64>>,
    /// Number of missing keys without a legible name; `None` if the state has no digest, which counts the keys.
    pub(crate) unnamed_keys: Option<u64>,
}

/// Returns the error for a client whose call has met damage, while this member serves on. Of `Error::Storage`, clients
/// hear only that the member has stopped.
pub(in crate::raft) fn damaged_store(why: impl std::fmt::Display) -> Error {
    Error::Remote {
        code: tonic::Code::DataLoss.into(),
        text: format!("setstone: this member's store is damaged; ask another member ({why})"),
        outcome_unknown: false,
    }
}

impl MachineError {
    /// Returns the error for a client for which this member has read the whole store.
    pub(in crate::raft) fn of_whole_read(&self) -> Error {
        match self {
            Self::Torn => Error::NotServing("a snapshot was installed during the read; try again".into()),
            error if error.is_damage() => damaged_store(error),
            error => Error::Storage(error.to_string()),
        }
    }

    /// Whether a page or a snapshot is not as it was written.
    pub(in crate::raft) fn is_damage(&self) -> bool {
        match self {
            Self::Snapshot(SnapshotError::Io { source, .. }) => is_bad_sector(source),
            Self::Snapshot(SnapshotError::Damaged(_)) => true,
            error => error.is_damaged_page(),
        }
    }

    /// Describes a state that has failed to load with this error. `was_interrupted` means that it was not closed cleanly.
    pub fn describe_state(&self, was_interrupted: bool) -> String {
        let is_partial = matches!(self, Self::Torn | Self::Engine(EngineError::PartialCommit));
        if is_partial && was_interrupted {
            "incomplete, because the member did not stop cleanly".into()
        } else {
            format!("damaged ({self})")
        }
    }

    /// Whether a page is not as it was written.
    pub(crate) fn is_damaged_page(&self) -> bool {
        matches!(self, Self::Engine(EngineError::Damaged(_) | EngineError::PartialCommit))
    }
}

impl Machine {
    /// Reads some pages from their files, as [`Engine::verify_step`] does. Blocks.
    pub(crate) fn verify_pages(&self, from: &[u8]) -> Result<Option<Bytes>, MachineError> {
        Ok(self.engine().verify_step(from, limits::SCRUB_STEP_BYTES)?)
    }

    /// Removes the keys `[from, to)`, which are dead: the damaged pages among them with the next commit, and the others
    /// by `batch`. The caller holds the lock of the state.
    pub(super) fn remove_dead(&self, from: &[u8], to: &[u8], batch: &mut Batch) -> Result<(), MachineError> {
        let engine = self.engine();
        while let Some((first, next)) = engine.first_damaged(from, to)? {
            if &first[..] < from || &next[..] > to {
                // This damage is newer than the proof.
                self.mark_damaged();
                return Err(MachineError::Unreadable);
            }
            engine.remove_damaged(&first)?;
            tracing::warn!(
                "compaction has removed a damaged page that held only dead records; check the volume"
            );
            // The newest snapshot may share the page.
            self.suspect_damage();
        }
        Ok(engine.scan(from, to, &mut |key, _| {
            batch.deletes.push(key);
            ControlFlow::Continue(())
        })?)
    }

    /// Loads what is sound in an engine whose commits stay in memory. Returns no holes if the digest proves that nothing is
    /// missing.
    pub(crate) fn salvage(engine: Arc<dyn Engine>) -> Result<(Self, Option<Holes>), MachineError> {
        let history = EngineHistory(engine.clone());
        let applied = applied_record(&engine)?.ok_or(MachineError::Torn)?;
        let stored = digest::stored(&*engine)?;
        let mut salvage = Salvage::begin(&history)?;
        let (mut from, mut revisions, mut sound) = (Bytes::new(), Vec::new(), Batch::default());
        while let Some((first, next)) = engine.first_damaged(&from, SMALL_STATE)? {
            let items = engine.read_damaged(&first)?.into_iter();
            // The place may hold another page, whose records are sound but may have been removed since.
            let is_own = |key: &Bytes| *key >= first && *key < next;
            sound.puts.extend(items.filter(|(key, value)| salvage.sift(key, value) && is_own(key)));
            engine.remove_damaged(&first)?;
            let last = salvage.revision_of(&next).unwrap_or(applied.revision);
            revisions.extend(salvage.revision_of(&first).map(|first| first..=last.max(first)));
            from = next;
        }
        engine.commit(sound)?;
        if (stored.is_some() || revisions.is_empty())
            && let Ok(machine) = Self::load(engine.clone())
        {
            return Ok((machine, None));
        }
        let changes = salvage.mend(&history, applied.revision)?;
        let mut batch = Batch { puts: changes.puts, deletes: changes.deletes };
        // Without revision and digest, which are those of the whole state.
        let applied = crate::proto::log::Applied { revision: 0, digest: Vec::new(), ..applied };
        batch.puts.push((Bytes::from_static(APPLIED_KEY), prost::Message::encode_to_vec(&applied).into()));
        engine.commit(batch)?;
        let machine = Self::load(engine)?;
        let known = machine.with_state(|state: &State| state.keys() + salvage.lost_keys(state).len()) as u64;
        let unnamed_keys = stored.map(|digest| digest.keys().saturating_sub(known));
        Ok((machine, Some(Holes { salvage, revisions, unnamed_keys })))
    }
}

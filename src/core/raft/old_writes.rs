//! Finds the writes in the log that precede [`REPEATABLE_LEVEL`] (`docs/design/disk.md`).
//!
//! Releases up to 0.4.0 could skip the deletion of a range, so a member that applies their entries again may get another
//! store. `housekeeping` cuts these writes off the log. Until it has, no peer gets a state that they would continue.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use tokio::sync::OnceCell;

use super::codec::{self, Effect};
use super::machine::Machine;
use crate::core::env::{Tasks, run_blocking};
use crate::core::identity::Level;
use crate::core::limits;
use crate::core::storage::Log;

/// The first level whose entries have the same result in every version that reads them.
pub(super) const REPEATABLE_LEVEL: Level = Level(5);

/// The result of this process's one search for old writes. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldWrites(Arc<OnceCell<Option<u64>>>);

impl OldWrites {
    /// Returns the index of the last old write, which may have been cut since. Returns `None` if the log had none, or
    /// while the cluster is below the level, because an old release may then still add some.
    pub(super) async fn last(&self, log: &Log, machine: &Machine, tasks: &dyn Tasks) -> Option<u64> {
        if machine.level() < REPEATABLE_LEVEL {
            return None;
        }
        let find = || async {
            let last = search(log, tasks).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "the log cannot be searched, so all applied entries count as old writes");
                machine.applied().map(|id| id.index)
            })?;
            tracing::info!(
                last,
                "the log has writes from below {REPEATABLE_LEVEL}; a snapshot replaces them"
            );
            Some(last)
        };
        *self.0.get_or_init(find).await
    }
}

/// Returns the last write before the entry that raised the level. No state records that entry, so this reads the log up to it.
async fn search(log: &Log, tasks: &dyn Tasks) -> io::Result<Option<u64>> {
    let end = log.last().map_or(0, |last| last.index + 1);
    let (mut next, mut last_write) = (0, None);
    // The log may be cut at either end between two steps.
    while let Some((first, last)) = log.first_last() {
        let (log, rest) = (log.clone(), next.max(first)..end.min(last + 1));
        if rest.is_empty() {
            break;
        }
        for (index, effects) in run_blocking(tasks, move || read_step(&log, rest)).await?? {
            for effect in effects {
                match effect {
                    Effect::Write => last_write = Some(index),
                    Effect::Raise(level) if level >= REPEATABLE_LEVEL => return Ok(last_write),
                    Effect::Raise(_) => {}
                }
            }
            next = index + 1;
        }
    }
    // The level rose before the first entry.
    Ok(None)
}

/// Returns the index and the effects of the first entries in `range`. Blocks.
fn read_step(log: &Log, range: Range<u64>) -> io::Result<Vec<(u64, Vec<Effect>)>> {
    let entries = log.read(range, limits::APPEND_BYTES)?;
    entries
        .iter()
        .map(|entry| Ok((entry.id.index, codec::effects(&entry.payload).map_err(io::Error::other)?)))
        .collect()
}

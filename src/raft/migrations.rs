//! What consensus does with a log from below the floor (`docs/design/levels.md`): the entry that raises its level, and
//! the search for its *old writes*, which precede that entry.
//!
//! Releases up to 0.4.0 could skip the deletion of a range, so a member that applies their entries again may get another
//! store. `log_keeper` cuts these writes off the log. Until it has, no peer gets a state that they would continue.
//!
//! Each start searches the log anew, so a crash only postpones the cut. Below level 5, an older leader may still add
//! such writes, so only `setstone recover` takes a snapshot for this purpose. Versions before 0.8.0 convert the
//! conditions in a later entry; a store that has stopped between the two counts as below the floor.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use tokio::sync::OnceCell;

use super::adapters::log_store::durable;
use super::codec::{self, Effect};
use super::machine::Machine;
use super::snapshot;
use super::types::{self, RequestBatch};
use crate::env::{Tasks, run_blocking};
use crate::identity::FLOOR_LEVEL;
use crate::limits;
use crate::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Request};
use crate::mvcc::conditions::ConditionChange;
use crate::storage::Log;

/// Returns the entry that brings a store to the floor. It changes nothing in a store that is there.
pub(super) fn raise_to_floor(event: ClusterEvent) -> RequestBatch {
    let raise = ClusterCommand::RaiseLevel { level: FLOOR_LEVEL, event };
    let adopt = ClusterCommand::Condition(ConditionChange::Adopt.into(), None);
    codec::encode_batch(
        &[raise, adopt].map(|it| codec::encode_request(Request::anonymous(Command::Cluster(it)))),
    )
}

/// Replaces the applied entries of a disk that is recovered by a snapshot, if it is below the floor. So its next start
/// does not apply the old writes again. Blocks.
pub(crate) async fn cut_old_writes(
    log: &Log,
    machine: &Arc<Machine>,
    snapshots: &snapshot::Store,
) -> io::Result<()> {
    if machine.level() >= FLOOR_LEVEL {
        return Ok(());
    }
    // A full volume must not prevent the recovery.
    if snapshots.newest_index() < machine.applied().map(|applied| applied.index)
        && let Err(error) = snapshot::save_content(snapshots, machine, None)
    {
        tracing::warn!(%error, "no snapshot was made, so the next start may repeat the old writes in the log");
    }
    let saved = snapshots.newest().and_then(|newest| newest.meta.last_log_id);
    let Some(saved) = saved.filter(|_| saved <= machine.applied()) else { return Ok(()) };
    if log.purged().is_some_and(|purged| purged.index >= saved.index) {
        return Ok(());
    }
    durable(|done| log.purge(types::stored_log_id(&saved), done)).await
}

/// The result of this process's one search for old writes. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct OldWrites(Arc<OnceCell<Option<u64>>>);

impl OldWrites {
    /// Returns the index of the last old write, which may have been cut since. Returns `None` if the log had none, or
    /// while the cluster is below the level, because an old release may then still add some.
    pub(super) async fn last(&self, log: &Log, machine: &Machine, tasks: &dyn Tasks) -> Option<u64> {
        if machine.level() < FLOOR_LEVEL {
            return None;
        }
        let find = || async {
            let last = search(log, tasks).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "the log cannot be searched, so all applied entries count as old writes");
                machine.applied().map(|id| id.index)
            })?;
            tracing::info!(last, "the log has writes from below {FLOOR_LEVEL}; a snapshot replaces them");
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
                    Effect::Raise(level) if level >= FLOOR_LEVEL => return Ok(last_write),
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

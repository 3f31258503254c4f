//! A disk whose state and snapshot share damage. It keeps its log and its vote, and takes the state of another member
//! before consensus starts (docs/design/repair.md).
//!
//! The source must have applied the entries that the damaged member has cut off its log. Until then, the repair waits.
//! A member that kept serving with damage, because no other member was intact, does not serve again after a restart,
//! which then reads the whole history.

use std::sync::Arc;
use std::time::Duration;

use super::{LocalDisk, held_of, start_error};
use crate::error::Error;
use crate::identity::NodeId;
use crate::raft::{Damaged, Dial, OpenError, Opening};

/// Time between two attempts of a starting member to get the state of another one.
const REPAIR_RETRY: Duration = Duration::from_secs(1);

/// A damaged disk, and the answers to its last attempt at a repair.
pub(super) struct Repair {
    damaged: Arc<Damaged>,
    answers: Vec<String>,
}

/// What a damaged disk waits for, and the command that helps if it waits for ever.
pub(in crate::node) struct Awaited {
    pub(in crate::node) text: String,
    pub(in crate::node) hint: Option<String>,
}

impl LocalDisk {
    /// Keeps a damaged disk until it is repaired. To its peers it is a member like any other.
    pub(super) fn keep_damaged(&self, damaged: Damaged) {
        let reason = &damaged.reason;
        tracing::warn!(
            reason,
            "the state is damaged; this member keeps its log, and needs the state of another"
        );
        self.metrics.damage.found.inc();
        self.metrics.damage.damaged.set(1);
        let (vote, last) = damaged.on_disk();
        let mut inner = self.inner.lock();
        inner.at_boot = held_of(vote, last);
        inner.recovered = damaged.recovered.clone();
        inner.repair = Some(Repair { damaged: Arc::new(damaged), answers: Vec::new() });
    }

    /// Returns what this disk waits for, if it is damaged.
    pub(in crate::node) fn awaited_repair(&self) -> Option<Awaited> {
        let inner = self.inner.lock();
        let Repair { damaged, answers } = inner.repair.as_ref()?;
        let mut text = format!("waiting for the state of another member, because {}", damaged.reason);
        text.extend(answers.iter().flat_map(|answer| ["; ", answer]));
        let root = self.directory.root().display();
        let hint = format!(
            "if no member is sound, stop one and run: setstone snapshot save --data-dir {root} --salvage FILE"
        );
        Some(Awaited { text, hint: (!answers.is_empty()).then_some(hint) })
    }

    /// Makes one attempt at a repair. Returns the member whose state this disk has now; `None`, after a pause, if no
    /// member has supplied one.
    pub(in crate::node) async fn repair(self: &Arc<Self>, dial: &dyn Dial) -> Result<Option<NodeId>, Error> {
        let damaged = self.inner.lock().repair.as_ref().map(|repair| repair.damaged.clone());
        let (Some(damaged), Some(mine)) = (damaged, self.sender()) else { return Ok(None) };
        let refusals = match damaged.fetch(mine, dial).await {
            Ok(sender) => {
                let (disk, turn) = (self.clone(), self.reopening.clone().lock_owned().await);
                let reopen = move || {
                    let _turn = turn;
                    disk.reopen(&damaged, mine.node)
                };
                return self.blocking(reopen).await.map(|()| Some(sender));
            }
            Err(refusals) => refusals,
        };
        if let Some(repair) = &mut self.inner.lock().repair {
            if repair.answers != refusals {
                tracing::warn!(answers = refusals.join("; "), "no member has supplied its state yet");
            }
            repair.answers = refusals;
        }
        // No peer announces that it has a snapshot to offer.
        tokio::time::sleep(REPAIR_RETRY).await;
        Ok(None)
    }

    /// Opens the state after a snapshot was added. Blocks.
    fn reopen(&self, damaged: &Damaged, node: NodeId) -> Result<(), Error> {
        let in_vain =
            |reason| Error::Disk(format!("the state of another member did not repair the disk: {reason}"));
        let opened = match damaged.reopen(&self.env, &self.directory) {
            Ok(Opening::Open(opened)) => *opened,
            Ok(Opening::Damaged(still)) => return Err(in_vain(still.reason)),
            Err(OpenError::Lost(reason)) => return Err(in_vain(reason)),
            Err(error) => return Err(start_error(error)),
        };
        let mut inner = self.inner.lock();
        // The marks of peers are compared with what this disk itself had kept.
        let at_boot = inner.at_boot;
        Self::take(&mut inner, node, opened);
        (inner.at_boot, inner.repair) = (at_boot, None);
        self.metrics.damage.damaged.set(0);
        Ok(())
    }

    /// Gives up the repair, and closes the log. If the state is being opened, waits for that instead.
    pub(super) async fn close_damaged(&self) {
        let _turn = self.reopening.lock().await;
        let repair = self.inner.lock().repair.take();
        if let Some(repair) = repair {
            repair.damaged.close().await;
            self.metrics.damage.damaged.set(0);
        }
    }
}

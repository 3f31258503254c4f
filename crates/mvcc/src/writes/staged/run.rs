//! Execution of the commands of a restore.

use crate::auth::{Auth, ROOT};
use crate::cluster_state::cluster::{ClusterCommand, Touched};
use crate::migrations::FOLLOW_WITH_ROOT;
use crate::persistence::small;
use crate::records::area::Area;
use crate::records::layout;
use crate::refusal::Refusal;
use crate::restore::{RestoreCommand, RestoreHead, RestoreItem, RestoreMode};
use crate::state::{Restoring, Staged};
use crate::{Changes, Frames, Revision, State};

/// What the commands of one log entry did to restores.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    /// Changes in the areas of restores, as they are stored.
    changes: Changes,
    /// Whether a restore was open before the entry.
    was_open: bool,
    /// Whether the item about the open restore must be written.
    touched: bool,
    /// Whether the present content was replaced.
    replaced: bool,
}

impl Restored {
    pub fn new(state: &State) -> Self {
        Self { was_open: state.staged.is_some(), ..Self::default() }
    }

    fn add(&mut self, changes: Changes) {
        self.touched = true;
        self.changes.puts.extend(changes.puts);
        self.changes.deletes.extend(changes.deletes);
    }

    /// Adds everything that must be written to the changes of the entry.
    pub fn write(self, state: &State, changes: &mut Changes) {
        changes.puts.extend(self.changes.puts);
        changes.deletes.extend(self.changes.deletes);
        changes.puts.extend(self.replaced.then(|| small::area(state.area, state.restored)));
        match &state.staged {
            Some(staged) if self.touched => changes.puts.push(small::restoring(&staged.restoring)),
            None if self.was_open => changes.deletes.push(layout::RESTORE.into()),
            _ => {}
        }
    }
}

impl State {
    /// Returns the number of the open restore, and how many pieces it has.
    pub fn restoring(&self) -> Option<(u64, u64)> {
        self.staged.as_ref().map(|staged| (staged.restoring.id, staged.restoring.pieces))
    }

    /// Returns the content that a restore has replaced, once. Dropping it frees the whole key index, so the
    /// caller does that when no reader waits.
    pub fn take_former(&mut self) -> Option<Box<Self>> {
        self.former.take()
    }

    /// Checks that the present content may be replaced in this mode.
    fn check_takes(&self, mode: RestoreMode) -> Result<(), Refusal> {
        let follows = self.following.is_some();
        match mode {
            RestoreMode::Rewrite if follows => Err(Refusal::Following),
            RestoreMode::Exact if !self.is_unused() => Err(Refusal::NotEmpty),
            RestoreMode::Follow(_) if !(follows || self.is_unused() || self.has_only_root()) => {
                Err(Refusal::NotEmpty)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether nothing was ever written.
    pub fn is_unused(&self) -> bool {
        self.has_only_users() && self.auth == Auth::default()
    }

    fn has_only_users(&self) -> bool {
        self.revision == Revision::EMPTY_STORE && self.leases.is_empty() && self.limits().is_empty()
    }

    /// Returns whether nothing was written but the user and the role `root`, as in a cluster that began with
    /// authentication.
    fn has_only_root(&self) -> bool {
        self.cluster.level >= FOLLOW_WITH_ROOT
            && self.has_only_users()
            && self.auth.users().chain(self.auth.roles()).all(|name| name == ROOT)
    }

    /// Applies a command of the log entry `index`. What must be written is added to `restored` and `touched`.
    /// Returns whether the present content was replaced.
    pub(crate) fn restore(
        &mut self,
        command: &RestoreCommand,
        frames: &Frames,
        index: u64,
        restored: &mut Restored,
        touched: &mut Touched,
    ) -> Result<bool, Refusal> {
        match command {
            RestoreCommand::Begin { id, mode, head } => {
                self.begin_restore(*id, *mode, *head, index, restored)?;
            }
            RestoreCommand::Piece { id, number, items } => {
                self.add_piece(*id, *number, items, frames, index, restored)?;
            }
            RestoreCommand::End { id, pieces, digest, event } => {
                if self.restored != *id {
                    self.end_restore(*id, *pieces, *digest, restored)?;
                    self.cluster.run(&ClusterCommand::Note(event.clone()), index, touched);
                    return Ok(true);
                }
            }
            RestoreCommand::Abandon { id, pieces } => {
                if self.restoring().is_some_and(|(open, has)| open == *id && has <= *pieces) {
                    self.abandon();
                }
            }
            // `State::apply_entry` executes these, because they concern the present content.
            RestoreCommand::Repeat(_)
            | RestoreCommand::Portion(_)
            | RestoreCommand::Role { .. }
            | RestoreCommand::Open { .. } => {}
        }
        Ok(false)
    }

    fn abandon(&mut self) {
        self.has_leftovers |= self.staged.take().is_some();
    }

    fn begin_restore(
        &mut self,
        id: u64,
        mode: RestoreMode,
        head: RestoreHead,
        index: u64,
        restored: &mut Restored,
    ) -> Result<(), Refusal> {
        if self.restoring().is_some_and(|(open, _)| open == id) {
            return Ok(());
        }
        self.check_takes(mode)?;
        if restored.touched {
            // Both would have the same area.
            return Err(Refusal::RestoreUnknown);
        }
        let restoring = Restoring { id, area: Area(index), mode, head, ..Restoring::default() };
        let (staged, changes) = Staged::begin(restoring, self.revision)?;
        self.abandon();
        self.staged = Some(Box::new(staged));
        restored.add(changes);
        Ok(())
    }

    fn add_piece(
        &mut self,
        id: u64,
        number: u64,
        items: &[RestoreItem],
        frames: &Frames,
        index: u64,
        restored: &mut Restored,
    ) -> Result<(), Refusal> {
        let staged = self.staged.as_mut().filter(|staged| staged.restoring.id == id);
        let staged = staged.ok_or(Refusal::RestoreUnknown)?;
        if number < staged.restoring.pieces {
            return Ok(());
        }
        if number > staged.restoring.pieces {
            return Err(Refusal::RestoreIncomplete);
        }
        match staged.add(index, self.cluster.level, items, frames) {
            Ok(changes) => {
                restored.add(changes);
                Ok(())
            }
            Err(refusal) => {
                // A part of the piece is in the index already.
                self.abandon();
                Err(refusal)
            }
        }
    }

    fn end_restore(
        &mut self,
        id: u64,
        pieces: u64,
        digest: u32,
        restored: &mut Restored,
    ) -> Result<(), Refusal> {
        let staged = self.staged.as_mut().filter(|staged| staged.restoring.id == id);
        let staged = staged.ok_or(Refusal::RestoreUnknown)?;
        // The changes of this entry could touch an item that a piece in it wrote.
        if restored.touched {
            return Err(Refusal::RestoreIncomplete);
        }
        staged.complete(pieces, digest, self.auth.revision())?;
        let Restoring { mode, target, .. } = staged.restoring;
        let revision = staged.content.revision;
        self.check_takes(mode)?;
        // Another process loaded a newer snapshot of the followed store in the meantime, or repeated its changes.
        let source = self.following.map(|source| RestoreMode::Follow(source.cluster));
        if Some(mode) == source && revision < self.revision {
            return Err(Refusal::RestoreUnknown);
        }
        // A recovery of the cluster can have raised the revision in the meantime.
        if mode == RestoreMode::Rewrite && target <= self.revision {
            return Err(Refusal::RestoreUnknown);
        }
        let Some(staged) = self.staged.take() else { return Err(Refusal::RestoreUnknown) };
        let mut content = staged.content;
        content.member_ids = self.member_ids;
        content.cluster = std::mem::take(&mut self.cluster);
        content.conditions = self.conditions.take();
        // `date_entry` removes them, also from the engine.
        content.times = std::mem::take(&mut self.times);
        (content.restored, content.has_leftovers, content.timeline) = (id, true, self.timeline);
        let former = std::mem::replace(self, content);
        self.former = Some(Box::new(former));
        restored.replaced = true;
        Ok(())
    }
}

//! Reads and changes the role of the cluster. Below level 5, a store only follows or does not.

use super::entry_run::EntryRun;
use crate::cluster_state::role::{
    Demotion, NO_SOURCE, PURPOSE_LEVEL, Promotion, Purpose, Role, RoleChange, Succession,
};
use crate::limits;
use crate::restore::Source;
use crate::{Revision, State};

impl State {
    pub fn role(&self) -> Role {
        match self.standby() {
            None => Role::Primary,
            Some(_) if self.demotion().is_some() => Role::Demoted,
            Some(standby) if standby.is_halted => Role::Halted,
            Some(_) => Role::Standby,
        }
    }

    /// Returns [`Succession::is_drill`].
    pub fn is_drill(&self) -> bool {
        self.succession().is_some_and(|now| now.is_drill(self.role()))
    }

    /// Returns whether the cluster is a standby whose port refuses linearizable reads. The target of a move is none.
    pub fn refuses_linearizable_reads(&self) -> bool {
        let Some(standby) = self.standby() else { return false };
        let is_move_target = self.succession().is_some_and(|now| {
            // Only a portion moves the cursor, so these answers come from a source without a feed: an etcd.
            let follows_etcd = standby.contact.is_some() && now.cursor == now.turn;
            now.is_move_target || follows_etcd
        });
        self.cluster.level >= PURPOSE_LEVEL && !is_move_target
    }

    /// Returns how the cluster got its role; `None` below level 5.
    pub fn succession(&self) -> Option<&Succession> {
        self.conditions.as_ref().map(|conditions| &conditions.succession)
    }

    pub fn demotion(&self) -> Option<&Demotion> {
        self.succession()?.demotion.as_ref()
    }

    /// Returns [`Succession::turn`].
    pub fn turn(&self) -> u64 {
        self.succession().map_or(0, |succession| succession.turn)
    }

    /// Returns whether a change of the present turn has an effect.
    fn takes(&self, change: &RoleChange, now: &Succession) -> bool {
        let is_halted = self.standby().is_some_and(|standby| standby.is_halted);
        let seal = now.demotion.as_ref().filter(|_| !is_halted).map(|demotion| demotion.seal);
        match change {
            RoleChange::Demote { primary, .. } => *primary != 0,
            RoleChange::Seal(turn) => seal.is_some_and(|seal| seal < Some(*turn)),
            RoleChange::Reinstate(expected) => seal == Some(*expected),
            RoleChange::Open(handover) => self.role() == Role::Standby && now.handover == Some(*handover),
            RoleChange::Force(least) | RoleChange::ForceFor(_, least) => {
                self.following.is_some()
                    && least.saturating_sub(self.revision) <= limits::STANDBY_LONGEST_JUMP
            }
            RoleChange::Halt => self.following.is_some() && !is_halted,
            RoleChange::Discard => self.following.is_some(),
            RoleChange::DrillToFailover => self.is_drill(),
            RoleChange::ReplacedAt(revision) => *revision > now.replaced_at,
            RoleChange::Cancel | RoleChange::Report(_) | RoleChange::MoveTarget(_) => true,
        }
    }
}

impl EntryRun<'_> {
    /// Makes a change that is meant for `turn`. Returns whether it had an effect.
    pub(super) fn change_role(&mut self, turn: u64, change: &RoleChange) -> bool {
        if !self.state.succession().is_some_and(|now| now.turn == turn && self.state.takes(change, now)) {
            return false;
        }
        match change.clone() {
            RoleChange::Demote { primary, address, halts } => {
                self.begin_turn(Some(primary), Some(Demotion { primary, address, seal: None }));
                self.edit_conditions(|conditions| conditions.standby.is_halted = halts);
                let has_auth = self.state.auth.is_enabled();
                self.edit_succession(|now| (now.source_has_auth, now.is_move_target) = (has_auth, false));
                // The successor decides about leases now, and may renew them.
                self.state.leases.clear_checkpoints(&mut self.leases);
            }
            RoleChange::Seal(turn) => self.edit_succession(|now| {
                now.demotion.iter_mut().for_each(|demotion| demotion.seal = Some(turn));
            }),
            RoleChange::Open(_) => self.promote(self.state.revision, true),
            RoleChange::Force(least) => self.promote(least, false),
            RoleChange::ForceFor(purpose, least) => {
                self.promote(least, false);
                self.record_purpose(purpose);
            }
            RoleChange::DrillToFailover => {
                self.begin_turn(None, None);
                self.record_purpose(Purpose::Failover);
            }
            RoleChange::MoveTarget(is_target) => self.edit_succession(|now| now.is_move_target = is_target),
            RoleChange::ReplacedAt(revision) => self.edit_succession(|now| now.replaced_at = revision),
            RoleChange::Cancel => self.edit_succession(|now| now.turn += 1),
            RoleChange::Reinstate(_) => self.begin_turn(None, None),
            RoleChange::Halt => self.edit_conditions(|conditions| conditions.standby.is_halted = true),
            RoleChange::Discard => self.begin_turn(Some(NO_SOURCE), self.state.demotion().cloned()),
            RoleChange::Report(obstacle) => self.edit_succession(|now| now.obstacle = obstacle),
        }
        true
    }

    pub(super) fn edit_succession(&mut self, edit: impl FnOnce(&mut Succession)) {
        self.edit_conditions(|conditions| edit(&mut conditions.succession));
    }

    fn record_purpose(&mut self, purpose: Purpose) {
        self.edit_succession(|now| now.promotion.iter_mut().for_each(|last| last.purpose = Some(purpose)));
    }

    /// Opens a store that follows. Its revision jumps to `least` if it is lower.
    pub(super) fn promote(&mut self, least: i64, is_clean: bool) {
        let state = &mut *self.state;
        let promotion = Promotion {
            turn: state.turn(),
            from: state.following.map_or(0, |source| source.cluster),
            last_revision: state.revision,
            revision: least.max(state.revision),
            synced: state.standby().and_then(|standby| standby.synced),
            is_clean,
            purpose: None,
        };
        if least > state.revision {
            (state.revision, state.compacted) = (least, least);
        }
        self.begin_turn(None, None);
        self.edit_succession(|now| (now.promotion, now.is_move_target) = (Some(promotion), false));
    }

    /// Sets the cluster that the store follows, and forgets all that was known in the last turn.
    pub(super) fn begin_turn(&mut self, follows: Option<u64>, demotion: Option<Demotion>) {
        let auth_revision =
            self.state.following.map_or(self.state.auth.revision(), |source| source.auth_revision);
        self.state.following = follows.map(|cluster| Source { cluster, auth_revision });
        self.reset_standby();
        self.edit_succession(|now| {
            now.turn += 1;
            // Followers draw their cursors at random, so no portion on its way continues this one.
            (now.cursor, now.demotion, now.handover, now.obstacle) = (now.turn, demotion, None, None);
        });
    }

    /// Notes that a restore has replaced a content which had this source and revision.
    pub(super) fn note_replaced(&mut self, followed: Option<Source>, revision: i64) {
        let Some(Source { cluster, .. }) = self.state.following else { return self.reset_standby() };
        self.begin_turn(Some(cluster), None);
        self.edit_succession(|now| now.source_has_auth = false);
        if revision > Revision::EMPTY_STORE && followed.is_some_and(|source| source.cluster != cluster) {
            let timeline = self.state.timeline.map(|timeline| (timeline.cluster, timeline.id));
            self.edit_succession(|now| now.discarded = timeline);
        }
    }
}

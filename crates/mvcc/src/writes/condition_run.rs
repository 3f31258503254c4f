//! Reads and changes the conditions of the state, which has either their record or their old forms.
//!
//! The record begins with the first command about conditions, and not with the entry that raises the level. An older
//! version can still apply that entry, and must get the same state from it.

use std::collections::BTreeMap;

use super::entry_run::EntryRun;
use crate::State;
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent};
use crate::cluster_state::conditions::{ConditionChange, Conditions, Standby};
use crate::migrations::{self, NOTES};
use crate::refusal::Refusal;

impl State {
    /// Returns whether the conditions have their record.
    pub fn records_conditions(&self) -> bool {
        self.conditions.is_some()
    }

    /// Returns the conditions, at any level.
    pub fn conditions(&self) -> Conditions {
        self.conditions.clone().unwrap_or_else(|| {
            let events = self.cluster.events.iter().map(|(_, one)| (one.at_millis, &*one.source, &*one.text));
            Conditions { standby: self.standby().unwrap_or_default(), ..migrations::of_events(events) }
        })
    }

    /// Returns what is known of the store as a standby; `None` if it follows no other one.
    pub fn standby(&self) -> Option<Standby> {
        self.following.map(|_| match &self.conditions {
            Some(conditions) => conditions.standby,
            None => migrations::of_notes(|id| self.leases.get(id).map(|lease| lease.ttl)),
        })
    }
}

impl EntryRun<'_> {
    pub(super) fn change_condition(
        &mut self,
        change: &ConditionChange,
        event: Option<&ClusterEvent>,
    ) -> Result<(), Refusal> {
        if let ConditionChange::Standby { source, .. } = change
            && self.state.following.is_none_or(|followed| followed.cluster != *source)
        {
            return Err(Refusal::NotFollowing);
        }
        if !self.state.records_conditions() {
            self.state.conditions = Some(self.state.conditions());
            self.state.leases.end_keyless(NOTES, &mut self.leases);
        }
        self.edit_conditions(|conditions| conditions.apply(change));
        if let Some(event) = event {
            self.state.cluster.run(&ClusterCommand::Note(event.clone()), self.at.index, &mut self.touched);
        }
        Ok(())
    }

    /// Changes the record, if there is one.
    pub(super) fn edit_conditions(&mut self, edit: impl FnOnce(&mut Conditions)) {
        if let Some(conditions) = &mut self.state.conditions {
            edit(conditions);
            self.touched.conditions = true;
        }
    }

    /// Moves the notes among these leases into the record. Logs of level 5 have such entries of a copier of 0.4.0.
    pub(super) fn take_notes(&mut self, leases: &mut BTreeMap<i64, i64>) {
        self.edit_conditions(|conditions| {
            conditions.standby.add(migrations::of_notes(|id| leases.get(&id).copied()));
            leases.retain(|id, _| !NOTES.contains(id));
        });
    }

    /// Forgets what was known of the store as a standby, and the notes that a backup of an older version has brought.
    pub(super) fn reset_standby(&mut self) {
        self.edit_conditions(|conditions| conditions.standby = Standby::default());
        if self.state.records_conditions() {
            self.state.leases.end_keyless(NOTES, &mut self.leases);
        }
    }
}

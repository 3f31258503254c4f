//! What the message about a cluster's role says.

use super::standby::RoleState;

impl RoleState {
    pub fn is_primary(&self) -> bool {
        self.follows == 0
    }

    pub fn is_writable(&self) -> bool {
        self.is_primary() && !self.corrupt
    }

    pub fn is_drill(&self) -> bool {
        self.is_primary() && self.promotion.is_some_and(|last| last.drill)
    }

    /// Returns whether a drill has opened the cluster, and no reload has replaced its test data.
    pub fn has_drill_data(&self) -> bool {
        self.promotion.is_some_and(|last| last.drill) && (self.is_primary() || self.demotion.is_some())
    }

    pub fn is_halted(&self) -> bool {
        self.found.is_some_and(|found| found.halted)
    }

    /// Returns whether a copier has delivered anything in this turn.
    pub fn was_fed(&self) -> bool {
        self.found.is_some_and(|found| found.contact.is_some())
    }

    pub fn is_demoted_for(&self, cluster: u64) -> bool {
        self.demotion.as_ref().is_some_and(|demotion| demotion.primary == cluster)
    }

    /// Returns the id of the cluster whose place this one has last taken; 0 for none.
    pub fn predecessor(&self) -> u64 {
        self.promotion.map_or(0, |promotion| promotion.from)
    }

    /// Returns what changes while a copier works.
    pub fn activity(&self) -> (u64, u64, Option<u64>) {
        (self.turn, self.cursor, self.loading)
    }
}

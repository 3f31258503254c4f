//! How far the standbys of this cluster have got. The log has that, because a copier may use any member, and may be away
//! while the leader changes. The bound on the history spares what a standby lacks (`docs/design/quota.md`).

use std::time::Duration;

use super::Backups;
use crate::mvcc::conditions::{ConditionChange, POSITIONS_LEVEL, StandbyPosition};

/// Shortest time between two log entries about a standby that advances.
const STANDBY_POSITION_PACE: Duration = Duration::from_secs(10);
/// The same for one that does not. It is well below `limits::STANDBY_REMEMBERED`.
const STANDBY_POSITION_REFRESH: Duration = Duration::from_mins(10);

/// Returns whether `now` is worth a log entry.
fn is_due(recorded: Option<&StandbyPosition>, now: StandbyPosition) -> bool {
    let Some(recorded) = recorded else { return true };
    // The clocks of the members may differ in either direction.
    let age = Duration::from_millis(now.reported.abs_diff(recorded.reported));
    match now.revision.cmp(&recorded.revision) {
        std::cmp::Ordering::Less => true,
        std::cmp::Ordering::Equal => age >= STANDBY_POSITION_REFRESH,
        std::cmp::Ordering::Greater => age >= STANDBY_POSITION_PACE,
    }
}

impl Backups {
    /// Notes that the cluster `standby` needs the changes after `revision`. After a failure, its next report does that.
    pub(crate) async fn note_standby(&self, standby: u64, revision: i64) {
        let now = StandbyPosition { revision, reported: self.core.clock().unix_millis() };
        if self.core.level() >= POSITIONS_LEVEL
            && is_due(self.core.machine().conditions().positions.get(&standby), now)
        {
            self.writes.change_condition(ConditionChange::Position(standby, now), false).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_recorded_seldom_unless_it_is_new_or_lower() {
        let at = |revision, seconds: u64| StandbyPosition { revision, reported: seconds * 1_000 };
        assert!(is_due(None, at(5, 0)));
        for (now, expected) in [
            (at(4, 1_000), true),
            (at(5, 1_599), false),
            (at(5, 1_600), true),
            (at(6, 1_009), false),
            (at(6, 1_010), true),
            (at(6, 990), true),
        ] {
            assert_eq!(is_due(Some(&at(5, 1_000)), now), expected, "{now:?}");
        }
    }
}

//! When the log warns that a member has no leader. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::limits;

/// Time until the first warning. By then the start decision names the members that are silent.
const FIRST: Duration = limits::LEADERLESS_PATIENCE.saturating_add(Duration::from_secs(5));
/// Time between warnings, so that the end of a log shows an outage that lasts.
const AGAIN: Duration = Duration::from_mins(5);

/// The next step, if connections fail or the start decision names none.
pub(super) const NEXT_STEP: &str = "start the missing members, and check the network and the certificates between \
                                    them; `setstone status` names those that do not answer";

/// The next step at a member that knows that the others work.
pub(super) const CUT_OFF_STEP: &str =
    "it is cut off from a leader that works without it; check the network between the peer ports";

/// The warnings of one outage.
#[derive(Default)]
pub(super) struct Warnings {
    next: Option<Instant>,
}

impl Warnings {
    /// Returns whether to warn now.
    pub(super) fn is_due(&mut self, lacks_leader: bool, now: Instant) -> bool {
        let next = self.next.unwrap_or(now + FIRST);
        self.next = lacks_leader.then_some(if now < next { next } else { now + AGAIN });
        lacks_leader && now >= next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_is_no_warning_and_an_outage_is_one_every_five_minutes() {
        let (mut warnings, begin) = (Warnings::default(), Instant::now());
        let is_due = |second: &u64| {
            warnings
                .is_due(matches!(second, 0..10 | 100..500 | 510..540), begin + Duration::from_secs(*second))
        };
        assert_eq!((0..1_000).filter(is_due).collect::<Vec<_>>(), [120, 420, 530]);
    }
}

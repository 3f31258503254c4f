//! Limits of the survey of the members, and of exchanges of votes (docs/design/scale.md).

use std::time::Duration;

/// Default silence after which a voter's vote moves to a spare. A pod of a rollout returns well within it.
pub const MOVE_VOTE_AFTER: Duration = Duration::from_mins(1);
/// That time, divided by this, is how long a spare must be steady: 10 s, or two surveys. Each absence multiplies it by this.
pub const STEADY_FACTOR: u32 = 6;
/// Number of absences that lengthen that time, to 36 minutes.
pub const ABSENCES: u32 = 3;
/// Multiple of that time after which the absences of a steady member are forgotten: an hour.
pub const ABSENCES_KEPT: u32 = 360;
/// Interval between two surveys while nothing changes. Each is one small call to each member.
pub const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// The same after a change. It doubles with each survey that finds none.
pub const SURVEY_INTERVAL_CHANGED: Duration = Duration::from_secs(1);
/// Time for a member to answer a survey: a new connection with TLS, at a round trip of 400 ms.
pub const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);
/// Time before a leader hands over to a preferred zone. It is long, because each election restarts all leases.
pub const PREFERRED_LEADER_DELAY: Duration = Duration::from_mins(10);

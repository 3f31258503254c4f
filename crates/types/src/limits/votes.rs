//! Limits of the survey of the members, and of exchanges of votes (docs/design/scale.md).

use std::time::Duration;

/// Default silence after which a voter's vote moves to a spare. A pod of a rollout returns well within it.
pub const MOVE_VOTE_AFTER: Duration = Duration::from_mins(1);
/// That time, divided by this, is how long a spare must be steady: 10 s, or two surveys. Each absence multiplies it by this.
pub const STEADY_FACTOR: u32 = 6;
/// Interval between two surveys while nothing changes. Each is one small call to each member.
pub const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
/// Time for a member to answer a survey: a new connection with TLS, at a round trip of 400 ms.
pub const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

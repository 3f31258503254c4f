//! Names of the backups that members make by themselves. A name tells by itself what later decisions need, so
//! that a list of names is enough for them, in any store.

use std::fmt;

use chrono::{DateTime, NaiveDateTime, Utc};

use crate::identity::{ClusterId, Ordinal};

const PREFIX: &str = "setstone-";
const SUFFIX: &str = ".snapshot";
/// Time in UTC, to the second. Names sort by time.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// Returns the name of a manual backup in a folder, for example `manual-20260131T060000.250Z.db`. It is no [`Name`], so
/// retention leaves it alone, and a restore prefers the automatic backups.
pub(super) fn manual(unix_millis: u64, is_encrypted: bool) -> String {
    let time = i64::try_from(unix_millis).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
    format!("manual-{}.{}", time.format("%Y%m%dT%H%M%S%.3fZ"), if is_encrypted { "age" } else { "db" })
}

/// A backup that a member made by itself, for example
/// `setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2.snapshot`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    /// The cluster.
    pub cluster: ClusterId,
    /// Time at which the upload of the backup began, in seconds since the Unix epoch.
    pub seconds: u64,
    /// Revision of the store.
    pub revision: i64,
    /// Ordinal of the member that made it. Two members that make one at the same time use two names.
    pub member: Ordinal,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = i64::try_from(self.seconds).unwrap_or(i64::MAX);
        let time = DateTime::<Utc>::from_timestamp(seconds, 0).unwrap_or_default().format(TIME);
        write!(f, "{PREFIX}{}-{time}-r{}-m{}{SUFFIX}", self.cluster, self.revision, self.member)
    }
}

impl Name {
    /// Returns the time in milliseconds since the Unix epoch.
    pub fn millis(&self) -> u64 {
        self.seconds.saturating_mul(1_000)
    }

    /// Parses a name; `None` for any other file. Only a name that [`Name`] itself writes is one.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split('-');
        let cluster = ClusterId(u64::from_str_radix(parts.next()?, 16).ok()?);
        let time = NaiveDateTime::parse_from_str(parts.next()?, TIME).ok()?;
        let seconds = u64::try_from(time.and_utc().timestamp()).ok()?;
        let revision = parts.next()?.strip_prefix('r')?.parse().ok()?;
        let member = parts.next()?.strip_prefix('m')?.parse().ok()?;
        let name = Self { cluster, seconds, revision, member };
        (name.to_string() == text).then_some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_tells_what_it_was_made_of() {
        let name = Name {
            cluster: ClusterId(0x5f2a_9c0d_11e0_4b7a),
            seconds: 1_769_839_200,
            revision: 4711,
            member: 2,
        };
        let text = "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2.snapshot";
        assert_eq!(name.to_string(), text);
        assert_eq!(Name::parse(text), Some(name));
    }

    #[test]
    fn nothing_else_is_taken_for_one() {
        for text in [
            "",
            "setstone-.snapshot",
            "backup.db",
            "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2.snapshot.part",
            "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r4711-m2-copy.snapshot",
            "setstone-5f2a9c0d11e04b7a-20260131T060000Z-r04711-m2.snapshot",
            "setstone-5f2a9c0d11e04b7a-20260231T060000Z-r4711-m2.snapshot",
            "setstone-5F2A9C0D11E04B7A-20260131T060000Z-r4711-m2.snapshot",
            "setstone-5f2a9c0d11e04b7a-19000131T060000Z-r4711-m2.snapshot",
        ] {
            assert_eq!(Name::parse(text), None, "{text}");
        }
    }
}

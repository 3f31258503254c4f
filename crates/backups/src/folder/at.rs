//! What a user wants of a folder, as the user writes it. Pure.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use chrono::DateTime;

use super::names;
use crate::identity::ClusterId;

/// A moment in the life of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// Milliseconds since the Unix epoch.
    Time(u64),
    /// A time before the present one.
    Ago(Duration),
    Revision(i64),
}

/// Spellings of a time. A space matches any number of them, and `%#z` a zone as `Z`, `+01`, `+0100` or `+01:00`.
const FORMS: [&str; 10] = [
    // RFC 3339, PostgreSQL, Go and Git.
    "%Y-%m-%dT%H:%M:%S%.f %#z",
    "%Y-%m-%d %H:%M:%S%.f %#z",
    "%Y-%m-%dT%H:%M %#z",
    "%Y-%m-%d %H:%M %#z",
    "%a %b %e %H:%M:%S %Y %#z",
    // The names of uploads.
    "%Y%m%dT%H%M%S%.f%#z",
    // `date` in the locales C, en_US and en_GB.
    "%a %b %e %H:%M:%S %#z %Y",
    "%a %b %e %I:%M:%S %p %#z %Y",
    "%a %d %b %Y %I:%M:%S %p %#z",
    "%a %d %b %H:%M:%S %#z %Y",
];

/// Parses a time with its zone. Of the names of zones, only UTC and GMT have one meaning.
fn millis(text: &str) -> Option<i64> {
    if let Some(seconds) = text.strip_prefix('@') {
        return DateTime::parse_from_str(&format!("{seconds} Z"), "%s%.f %#z")
            .ok()
            .map(|time| time.timestamp_millis());
    }
    // Go adds the name of the zone to its offset, and then the monotonic clock.
    let mut words: Vec<&str> = text.split_whitespace().take_while(|word| !word.starts_with("m=")).collect();
    if matches!(words[..], [_, _, offset, _] if offset.starts_with(['+', '-'])) {
        words.pop();
    }
    let offset = |word: &str| match word {
        "UTC" | "GMT" => "+0000".to_owned(),
        // chrono would take the next word for the minutes.
        hours if hours.len() == 3 && hours.starts_with(['+', '-']) => format!("{hours}00"),
        _ => word.to_owned(),
    };
    let words: Vec<String> = words.into_iter().map(offset).collect();
    // `date -Ins` writes a decimal comma.
    let plain = words.join(" ").replace(',', ".");
    let found = FORMS.iter().find_map(|form| DateTime::parse_from_str(&plain, form).ok());
    let found = found.or_else(|| {
        text.parse().or_else(|_| DateTime::parse_from_str(&words.join(" "), "%a, %d %b %Y %T %#z")).ok()
    });
    found.map(|time| time.timestamp_millis())
}

impl FromStr for At {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let revision = text.parse().ok().filter(|revision| *revision > 0).map(Self::Revision);
        let ago = || humantime::parse_duration(text.strip_suffix("ago")?.trim()).ok().map(Self::Ago);
        revision.or_else(ago).or_else(|| millis(text)?.try_into().ok().map(Self::Time)).ok_or_else(|| {
            "neither a revision nor a time with UTC or an offset as its zone, such as 2026-01-31T06:00:00Z, \
             '2026-01-31 07:00:00+01', @1769839200 or '10 minutes ago'"
                .into()
        })
    }
}

impl At {
    /// Returns the time, if this is one.
    pub fn millis(self, now: u64) -> Option<u64> {
        match self {
            Self::Time(millis) => Some(millis),
            Self::Ago(age) => Some(now.saturating_sub(age.as_millis().try_into().unwrap_or(u64::MAX))),
            Self::Revision(_) => None,
        }
    }
}

/// The only uploads that count: those of a cluster, or of one of its histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Only {
    pub cluster: ClusterId,
    pub timeline: Option<u64>,
}

impl FromStr for Only {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parse = || match text.trim().split_once('-') {
            Some((id, timeline)) => {
                Some(Self { cluster: names::cluster(id)?, timeline: Some(names::after("t", timeline)?) })
            }
            None => Some(Self { cluster: names::cluster(text.trim())?, timeline: None }),
        };
        parse().ok_or_else(|| {
            "not the id of a cluster or of a history, such as 5f2a9c0d11e04b7a or 5f2a9c0d11e04b7a-t3482910576".into()
        })
    }
}

impl fmt::Display for Only {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cluster)?;
        self.timeline.map_or(Ok(()), |timeline| write!(f, "-t{timeline}"))
    }
}

/// What is wanted of a folder. The default is its newest state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    pub at: Option<At>,
    pub only: Option<Only>,
}

impl Wanted {
    /// Returns the same with a time that no longer depends on the clock.
    #[must_use]
    pub fn fixed(self, now: u64) -> Self {
        Self { at: self.at.map(|at| at.millis(now).map_or(at, At::Time)), ..self }
    }
}

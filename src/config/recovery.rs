//! Settings of uploads, retention and seeds.

use std::time::Duration;

use crate::backups::folder::{Calendar, Wanted};

/// What the members do in the folder of backups, beside making one now and then.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keeping {
    /// Whether the leader uploads the changes between full backups.
    pub changes: bool,
    /// Whether plain full backups are compressed.
    pub compresses: bool,
    /// Time that stays reachable.
    pub keep_for: Option<Duration>,
    /// The days, weeks and months for which one full backup stays.
    pub calendar: Calendar,
    /// A time to keep that cannot be meant, and the shortest one that could. No upload is removed then.
    pub too_short: Option<(Duration, Duration)>,
}

impl Keeping {
    /// Returns why the time to keep cannot take effect, if it cannot.
    pub fn mistake(&self) -> Option<String> {
        let (age, least) = self.too_short?;
        let why = if age.is_zero() {
            "it names no time".into()
        } else {
            let [age, least] = [age, least].map(humantime::format_duration);
            format!("{age} is shorter than {least}, and a plain number means seconds")
        };
        Some(format!(
            "{why}. No backup is removed until it is a time with a unit, such as 30d, and at least --backup-every"
        ))
    }
}

/// How a new cluster starts from its seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Seeding {
    pub wanted: Wanted,
    /// Whether a folder without backups founds an empty cluster.
    pub may_be_empty: bool,
    /// Whether the revision jumps ahead. With `None`, it does unless the cluster follows another one, or takes over.
    pub jumps: Option<bool>,
    /// Whether the cluster starts as a standby, with or without a seed.
    pub is_standby: bool,
    /// Whether the seed is the database of an etcd in the data directory, which the cluster continues.
    pub is_takeover: bool,
}

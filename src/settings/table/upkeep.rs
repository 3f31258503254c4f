//! Consensus, storage, and what keeps a store in shape.

use std::time::Duration;

use crate::compression::Codec;
use crate::config::Config;
use crate::config::{Backups, HistoryMemory, duration};
use crate::limits;
use crate::settings::draft::Draft;
use crate::settings::setting::Setting;
use crate::settings::values::{boolean, bytes, choice, interval, number, path, put, quota, retention, some};

const TIMERS: &str = "use --heartbeat-interval and --election-timeout";

pub(super) const STORAGE: &[Setting] = &[
    Setting::new("heartbeat", "TIME", |d, text| put(&mut d.config.tuning.heartbeat, duration::parse(text)))
        .help("Interval between heartbeats of the leader")
        .by_default("100ms")
        .not_in_etcd(TIMERS),
    Setting::new("election-min", "TIME", |d, text| put(&mut d.config.tuning.election_min, duration::parse(text)))
        .help("Minimum election timeout")
        .by_default("400ms")
        .not_in_etcd(TIMERS),
    Setting::new("election-max", "TIME", |d, text| put(&mut d.config.tuning.election_max, duration::parse(text)))
        .help("Maximum election timeout")
        .by_default("800ms")
        .not_in_etcd(TIMERS),
    Setting::new("level-delay", "TIME", |d, text| put(&mut d.config.tuning.level_delay, duration::parse(text)))
        .help("Time for which an upgrade can still be rolled back after all members run the new version. Then the cluster starts to use the new version's data formats")
        .by_default("10m"),
    Setting::new("lease-checkpoint", "TIME", |d, text| put(&mut d.config.tuning.lease_checkpoint, interval(text)))
        .help("Interval at which the leader records the remaining time of long leases. Without it, a new leader restarts every lease at its full time")
        .by_default("never"),
    Setting::new("engine-cache", "BYTES", |d, text| put(&mut d.config.tuning.engine_cache_bytes, bytes(text)))
        .help("Memory for the cache of the storage engine")
        .by_default("6 MiB"),
    Setting::new("log-segment", "BYTES", |d, text| put(&mut d.config.tuning.log_segment_bytes, bytes(text)))
        .help("Size of one segment file of the Raft log")
        .by_default("16 MiB"),
    Setting::new("log-cache", "BYTES", |d, text| put(&mut d.config.tuning.log_cache_bytes, bytes(text)))
        .help("Memory for the newest entries of the Raft log")
        .by_default("1 MiB"),
    Setting::new("log-before-snapshot", "BYTES", |d, text| put(&mut d.config.tuning.log_bytes_before_snapshot, bytes(text)))
        .help("Size of the Raft log since the last snapshot, with raw values, that triggers the next one. A large store waits for more: about a twentieth of its size")
        .by_default("64 MiB"),
    Setting::new("log-entries-kept", "N", |d, text| put(&mut d.config.tuning.log_entries_kept, number(text)))
        .help("Number of Raft log entries to keep after a snapshot, for members that lag behind. They take no more space than the log may take before the next snapshot")
        .by_default("1000")
        .in_etcd("snapshot-catchup-entries", ""),
    Setting::new("unsafe-no-fsync", "", |d, text| put(&mut d.config.tuning.fsync, boolean(text).map(|is_unsafe| !is_unsafe)))
        .help("Do not wait for the disk. A power failure then loses acknowledged writes. For testing only"),
];

pub(super) const MAINTENANCE: &[Setting] = &[
    Setting::new("quota-backend-bytes", "BYTES", |d, text| put(&mut d.config.tuning.maintenance.quota_bytes, quota(text)))
        .help("Maximum size of the store. At this size, a write that would grow the store raises the NOSPACE alarm. 0 means the default, and a negative value no quota")
        .by_default("2 GiB"),
    Setting::new("compact-near-quota", "", |d, text| put(&mut d.config.internal.compact_near_quota, boolean(text)))
        .help("Compact the oldest history as the store nears its quota or fills the memory, and disarm the quota's NOSPACE alarm when there is room again. Give all members the same value. Watchers that are far behind must then read again")
        .by_default("true")
        .in_etcd("compact-near-quota", "false"),
    Setting::new("history-memory", "BYTES", |d, text| put(&mut d.config.internal.history_memory, bytes(text).map(HistoryMemory::Bytes)))
        .help("Memory that history may take in the index before the oldest is compacted, in the whole cluster. It spares what backups or a standby still need, and needs --compact-near-quota. 0 means no bound. An embedded member without a retention has 64 MiB")
        .by_default("0"),
    Setting::new("compression", "lz4|zstd|off", |d, text| put(&mut d.config.internal.codec, codec(text)))
        .help("Compression of the values from 2 KiB on that this member accepts. zstd takes less space, and is slower to read. Every member reads all kinds")
        .by_default("lz4"),
    Setting::new("disk-reserve", "BYTES", |d, text| put(&mut d.config.tuning.maintenance.disk_reserve_bytes, bytes(text)))
        .help("Free space to keep on the volume in addition to what the log and one copy of the store need. 0 disables the check of the volume")
        .by_default("64 MiB"),
    Setting::new("reserve-file", "", |d, text| put(&mut d.config.internal.has_reserve_file, boolean(text)))
        .help("Keep an allocated file with which this member can start, delete and compact on a full volume. Turn it off where the volume is memory, or its data does not matter")
        .by_default("true"),
    Setting::new("auto-compaction-mode", "periodic|revision", |d, text| put(&mut d.compacts_by_revision, choice(text, "a compaction mode", &[("periodic", false), ("revision", true)])))
        .help("Unit of --auto-compaction-retention: time (periodic) or number of revisions (revision)")
        .by_default("periodic"),
    Setting::new("auto-compaction-retention", "TIME|N", |d, text| put(&mut d.config.tuning.maintenance.auto_compaction, retention(d.compacts_by_revision, text)))
        .help("History that the leader keeps when it compacts automatically: the revisions of a time such as 10m or 7d (a plain number means hours), or the newest N revisions. 0 disables automatic compaction")
        .by_default("0"),
    Setting::new("initial-corrupt-check", "", |d, text| put(&mut d.config.tuning.maintenance.corrupt_check_at_start, boolean(text)))
        .help("At start, compare this member's store with those of the other members"),
    Setting::new("corrupt-check-time", "TIME", |d, text| put(&mut d.config.tuning.maintenance.corrupt_check_interval, interval(text)))
        .help("Interval at which the leader compares etcd's full hash of the members' stores; 0 disables that. It always compares their digests every 10 seconds")
        .by_default("0"),
    Setting::new("backup-to", "WHERE", |d, text| some(&mut d.config.tuning.maintenance.backups, text.parse().map(Backups::to)))
        .help("Folder to which the members make backups by themselves, the same on all members: a directory, s3://BUCKET/FOLDER, gs://BUCKET/FOLDER or az://CONTAINER/FOLDER. To encrypt them, write age+s3://…, age+gs://…, age+az://… or age+file://DIRECTORY"),
    Setting::new("backup-key-file", "FILE", |d, text| some(&mut d.config.internal.backup_key_file, path(text)))
        .help("With an age+ folder as --backup-to: file with private keys from age-keygen. Each upload is encrypted to all of them. Keep a copy outside the cluster"),
    Setting::new("backup-compression", "zstd|off", |d, text| needs(d, "backup-compression", "backup-to", compression(text), |config| &mut config.internal.keeping.compresses))
        .help("With --backup-to: compression of plain full backups. etcdutl needs them unpacked. Encrypted ones are always compressed")
        .by_default("off"),
    Setting::new("backup-every", "TIME", |d, text| of_backups(d, "backup-every", duration::parse(text), |backups| &mut backups.every))
        .help("With --backup-to: interval between two backups, at least 1m")
        .by_default("6h"),
    Setting::new("backup-changes", "", |d, text| needs(d, "backup-changes", "backup-to", boolean(text), |config| &mut config.internal.keeping.changes))
        .help("With --backup-to: also upload the changes between two backups, every second. A total loss then costs seconds, and every moment can be restored"),
    Setting::new("backup-keep-for", "TIME", keep_for)
        .help("With --backup-to: keep what is needed to restore any moment of this time, such as 7d. Older backups are removed, unless --backup-keep is set and keeps them. A time below --backup-every, or below 6h without a unit, counts as a mistake, and nothing is removed"),
    Setting::new("backup-keep", "N", |d, text| of_backups(d, "backup-keep", number(text), |backups| &mut backups.keep))
        .help("With --backup-to: number of backups to keep; extra ones, as after a restore, do not count. Older ones of this cluster are removed")
        .by_default("14"),
    Setting::new("backup-keep-daily", "N", |d, text| needs(d, "backup-keep-daily", "backup-to", number(text), |config| &mut config.internal.keeping.calendar.days))
        .help("With --backup-to: also keep the last full backup, without its changes, of each of the newest N days (UTC) that have one")
        .by_default("0"),
    Setting::new("backup-keep-weekly", "N", |d, text| needs(d, "backup-keep-weekly", "backup-to", number(text), |config| &mut config.internal.keeping.calendar.weeks))
        .help("With --backup-to: also keep the last full backup, without its changes, of each of the newest N weeks (Monday to Sunday) that have one")
        .by_default("0"),
    Setting::new("backup-keep-monthly", "N", |d, text| needs(d, "backup-keep-monthly", "backup-to", number(text), |config| &mut config.internal.keeping.calendar.months))
        .help("With --backup-to: also keep the last full backup, without its changes, of each of the newest N months that have one")
        .by_default("0"),
    Setting::new("seed", "WHERE", |d, text| some(&mut d.config.seed, text.parse()))
        .help("Backup that a new cluster starts from, or a folder with backups: a path, https://…, s3://…, gs://… or az://…, the same on all members. On an existing cluster, it has no effect"),
    Setting::new("seed-key-file", "FILE", |d, text| needs(d, "seed-key-file", "seed", path(text).map(Some), |config| &mut config.internal.seed_key_file))
        .help("With --seed: file with the private keys of an encrypted seed. Without it, the seed uses --backup-key-file"),
    Setting::new("seed-at", "TIME|REVISION", |d, text| needs(d, "seed-at", "seed", text.parse().map(Some), |config| &mut config.internal.seeding.wanted.at))
        .help("With a folder as --seed: start from this revision, or from the state at this time, such as 2026-01-31T06:00:00Z. Without it, from the newest upload"),
    Setting::new("seed-cluster", "ID", |d, text| needs(d, "seed-cluster", "seed", text.parse().map(Some), |config| &mut config.internal.seeding.wanted.only))
        .help("With a folder as --seed: use only the backups of this cluster, or of this history of it"),
    Setting::new("seed-may-be-empty", "", |d, text| needs(d, "seed-may-be-empty", "seed", boolean(text), |config| &mut config.internal.seeding.may_be_empty))
        .help("With a folder as --seed: start empty if the folder holds no backup. So the first installation and one after a total loss have the same settings"),
    Setting::new("seed-revision", "auto|keep|jump", |d, text| put(&mut d.config.internal.seeding.jumps, choice(text, "a choice", &[("auto", None), ("keep", Some(false)), ("jump", Some(true))])))
        .help("Whether a cluster that starts from --seed keeps the revisions of the backup, or jumps far ahead, so that clients which saw later writes read again. With auto, it jumps unless it follows another cluster, or takes over a data directory of etcd")
        .by_default("auto"),
    Setting::new("initial-role", "primary|standby", |d, text| put(&mut d.config.internal.seeding.is_standby, choice(text, "a role", &[("primary", false), ("standby", true)])))
        .help("Role of a new cluster, the same on all members. A standby refuses writes from its first moment, and waits for `setstone standby follow`. On an existing cluster, it has no effect")
        .by_default("primary"),
];

fn codec(text: &str) -> Result<Option<Codec>, String> {
    choice(text, "a compression", &[("lz4", Some(Codec::Lz4)), ("zstd", Some(Codec::Zstd)), ("off", None)])
}

fn compression(text: &str) -> Result<bool, String> {
    choice(text, "a compression", &[("zstd", true), ("off", false)])
}

/// Stores a setting that has an effect only with another one, which is `backup-to` or `seed`.
fn needs<T: Default + PartialEq>(
    draft: &mut Draft,
    name: &str,
    other: &str,
    value: Result<T, String>,
    place: fn(&mut Config) -> &mut T,
) -> Result<(), String> {
    let config = &draft.config;
    let has_other =
        if other == "seed" { config.seed.is_some() } else { config.tuning.maintenance.backups.is_some() };
    if !has_other && value.as_ref().is_ok_and(|value| *value != T::default()) {
        let notes = if other == "seed" { &mut draft.warnings } else { &mut draft.idle_backup_settings };
        notes.push(format!("{name} has no effect without {other}"));
    }
    put(place(&mut draft.config), value)
}

/// Stores the age of backups, which replaces the default of their number.
fn keep_for(draft: &mut Draft, text: &str) -> Result<(), String> {
    needs(draft, "backup-keep-for", "backup-to", interval(text), |config| {
        &mut config.internal.keeping.keep_for
    })?;
    let (tuning, keeping) = (&mut draft.config.tuning, &mut draft.config.internal.keeping);
    let Some(backups) = &mut tuning.maintenance.backups else { return Ok(()) };
    // People who write `90` mean days, also if their backups are only a minute apart.
    let has_unit = text.contains(char::is_alphabetic);
    let least = backups.every.max(if has_unit { Duration::ZERO } else { limits::BACKUP_INTERVAL });
    // `0` and `never` may mean "remove nothing" as well as "no rule by age".
    let age = keeping.keep_for.unwrap_or_default();
    if age < least {
        (keeping.keep_for, keeping.too_short) = (None, Some((age, least)));
        draft
            .warnings
            .extend(keeping.mistake().map(|why| format!("backup-keep-for cannot take effect: {why}")));
    } else {
        backups.keep = 1;
    }
    Ok(())
}

/// Stores a setting of the backups, if there are any.
fn of_backups<T>(
    draft: &mut Draft,
    name: &str,
    value: Result<T, String>,
    place: fn(&mut Backups) -> &mut T,
) -> Result<(), String> {
    match &mut draft.config.tuning.maintenance.backups {
        Some(backups) => put(place(backups), value),
        None => {
            value.map(|_| draft.idle_backup_settings.push(format!("{name} has no effect without backup-to")))
        }
    }
}

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use super::values::{self, bytes, quota, retention};
use super::*;
use crate::config::{AutoCompaction, Config, Internal};

fn with(settings: &[(&str, &str)]) -> Result<Resolved, String> {
    let config = Config { grace_period: Duration::from_secs(25), ..Config::on_disk("d") };
    let given = |setting: &Setting| {
        let (name, text) = settings.iter().find(|(name, _)| *name == setting.name)?;
        Some(Given { text: (*text).to_owned(), source: (*name).to_owned() })
    };
    apply(
        Draft::new(Config { internal: Internal { compact_near_quota: true, ..config.internal }, ..config }),
        given,
    )?
    .finish()
}

#[test]
fn each_setting_is_declared_once() {
    for (at, setting) in all().enumerate() {
        assert!(all().take(at).all(|other| other.name != setting.name), "{}", setting.name);
        assert!(!setting.help.is_empty() && !setting.help.contains("(default"), "{}", setting.name);
    }
}

#[test]
fn every_default_is_a_value_that_changes_nothing() {
    // These bring the settings to life that depend on them.
    let base = [("backup-to", "b"), ("trace-collector", "c:1"), ("auto-tls", "true")];
    let shown = |more: &[(&str, &str)]| format!("{:?}", with(&[&base, more].concat()).unwrap());
    for setting in all().filter(|setting| !setting.default.is_empty()) {
        assert_eq!(shown(&[(setting.name, setting.default)]), shown(&[]), "{}", setting.name);
    }
}

#[test]
fn values_work_as_people_type_them() {
    for (name, typed, exact) in [
        ("quota-backend-bytes", "8GB", "8000000000"),
        ("quota-backend-bytes", "8.589934592e+09", "8Gi"),
        ("max-request-bytes", "2.5MiB", "2621440"),
        ("max-txn-ops", " 1024\n", "1024"),
        ("auto-compaction-retention", "7d", "168"),
        ("level-delay", "1h30m", "5400"),
        ("pages", "False", "0"),
        ("listen-client", "localhost:2379", "127.0.0.1:2379"),
        ("listen-client", ":2379", "0.0.0.0:2379"),
        ("log", "Warning, setstone=DEBUG", "warn,setstone=debug"),
        ("log-format", "JSON", "json"),
    ] {
        let shown = |text| format!("{:?}", with(&[(name, text)]).unwrap());
        assert_eq!(shown(typed), shown(exact), "{name}");
        assert_ne!(shown(typed), format!("{:?}", with(&[]).unwrap()), "{name}");
    }
}

#[test]
fn sizes() {
    for (text, size) in
        [("0", 0), ("7B", 7), ("64KiB", 65_536), ("2Mi", 2 << 20), ("1 GiB", 1 << 30), ("1kb", 1_000)]
    {
        assert_eq!(bytes::<u64>(text), Ok(size), "{text}");
    }
    for text in ["", "KiB", "-1", "1,5MiB", "1.5", "99999999999999999999", "18446744073709551615GiB"] {
        assert!(bytes::<u64>(text).is_err(), "{text}");
    }
    assert_eq!(["-1", "-7", "0", "8GiB"].map(quota), [Ok(-1), Ok(-1), Ok(0), Ok(8 << 30)]);
    for text in ["", "-", "-x", "x", "99999999999GiB"] {
        assert!(quota(text).is_err(), "{text}");
    }
}

#[test]
fn retention_is_read_as_etcd_reads_it() {
    let minutes = |minutes| Some(AutoCompaction::Periodic(Duration::from_mins(minutes)));
    for (by_revision, text, expected) in [
        (false, "0", None),
        (false, "0s", None),
        (false, "5", minutes(300)),
        (false, "1h30m", minutes(90)),
        (true, "0", None),
        (true, "1e+06", Some(AutoCompaction::Revision(1_000_000))),
    ] {
        assert_eq!(retention(by_revision, text), Ok(expected), "{text}");
    }
    for (by_revision, text) in
        [(true, "5m"), (true, "-1"), (false, "-1"), (false, "0.5"), (false, "h"), (false, "")]
    {
        assert!(retention(by_revision, text).is_err(), "{text}");
    }
}

#[test]
fn a_word_that_is_no_log_level_does_not_silence_the_log() {
    for text in ["eror", "info,debgu", "setstone=loud"] {
        assert!(values::log_filter(text).unwrap_err().contains("is not a log level"), "{text}");
    }
    assert_eq!(values::log_filter("info,setstone_storage").unwrap(), "info,setstone_storage");
    assert_eq!(values::log_filter("setstone::raft,openraft").unwrap(), "setstone::raft,openraft");
}

#[test]
fn cipher_suites_that_only_go_has_are_skipped_beside_good_ones() {
    let (good, older) = ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA");
    let suites = |list: &str| with(&[("auto-tls", "true"), ("cipher-suites", list)]);
    let Resolved { config, warnings, .. } = suites(&format!("{older},{good}")).unwrap();
    assert_eq!(config.client_tls.unwrap().protocol.cipher_suites, [good]);
    assert!(warnings.concat().contains(older));
    assert!(suites(older).unwrap_err().contains("none of these suites"));
    assert!(suites(&format!("AES,{good}")).unwrap_err().contains("unexpected TLS cipher suite"));
}

#[test]
fn no_restriction_is_dropped_for_lack_of_a_certificate() {
    for setting in [
        ("client-cert-allowed-hostname", "a"),
        ("peer-cert-allowed-cn", "a"),
        ("peer-client-cert-auth", "true"),
        ("listen-admin-tls", "127.0.0.1:1"),
    ] {
        assert!(with(&[setting]).unwrap_err().contains("cert-file"), "{setting:?}");
    }
    let both = [("auto-tls", "1"), ("listen-client", "127.0.0.1:0"), ("listen-client-plain", "localhost:0")];
    assert!(with(&both).unwrap_err().contains("both with and without TLS"));
}

#[test]
fn an_age_of_backups_replaces_the_default_of_their_number() {
    let kept = |more: &[(&str, &str)]| {
        let resolved = with(&[&[("backup-to", "b")], more].concat()).unwrap();
        resolved.config.tuning.maintenance.backups.unwrap().keep
    };
    assert_eq!([kept(&[]), kept(&[("backup-keep-for", "7d")])], [14, 1]);
    assert_eq!(kept(&[("backup-keep", "5"), ("backup-keep-for", "7d")]), 5);
    let alone =
        with(&[("backup-changes", "true"), ("seed-at", "7"), ("seed-may-be-empty", "false")]).unwrap();
    assert_eq!(alone.warnings.len(), 2, "{:?}", alone.warnings);
}

#[test]
fn long_term_backups_are_kept_beside_the_others() {
    let periods = [("backup-keep-daily", "7"), ("backup-keep-weekly", "4"), ("backup-keep-monthly", "12")];
    let config = with(&[&[("backup-to", "b")], &periods[..]].concat()).unwrap().config;
    let calendar = config.internal.keeping.calendar;
    assert_eq!([calendar.days, calendar.weeks, calendar.months], [7, 4, 12]);
    assert_eq!(config.tuning.maintenance.backups.unwrap().keep, 14);
    assert_eq!(with(&periods).unwrap().warnings.len(), 3, "they need a folder");
    assert!(with(&[("backup-to", "b"), ("backup-keep-daily", "7d")]).is_err());
}

#[test]
fn an_age_of_backups_that_cannot_be_meant_is_a_mistake() {
    for (every, age, is_mistake) in [
        ("6h", "30", true),
        ("6h", "3m", true),
        ("6h", "0", true),
        ("6h", "never", true),
        ("1m", "90", true),
        ("1d", "43200", true),
        ("1m", "90s", false),
        ("6h", "6h", false),
        ("6h", "604800", false),
    ] {
        let resolved =
            with(&[("backup-to", "b"), ("backup-every", every), ("backup-keep-for", age)]).unwrap();
        let keeping = resolved.config.internal.keeping;
        let found = [keeping.too_short.is_some(), keeping.keep_for.is_none(), !resolved.warnings.is_empty()];
        assert_eq!(found, [is_mistake; 3], "{age} every {every}");
    }
}

//! The metrics of the certificates in use.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::time::Duration;

use rcgen::{CertificateParams, date_time_ymd};

use super::trust_tests::{append, material, port, reissued, self_signed};
use super::*;
use crate::metrics::Metrics;
use crate::metrics::certificates::{EXPIRY, START};

const DAY: u64 = 86_400;

/// Makes a certificate valid between these days of the Unix epoch.
fn days(start: u64, expiry: u64) -> impl FnOnce(&mut CertificateParams) {
    let date = |day| date_time_ymd(1970, 1, 1) + Duration::from_secs(day * DAY);
    move |params| (params.not_before, params.not_after) = (date(start), date(expiry))
}

/// Returns the uses of the peer port, each with its day.
fn reported(metrics: &Metrics, name: &str) -> String {
    let (text, prefix) = (metrics.encode(), format!("{name}{{port=\"peer\",use=\""));
    let series = text.lines().filter_map(|line| line.strip_prefix(&prefix)?.split_once("\"} "));
    let series = series.map(|(usage, time)| format!("{usage} {}", time.parse::<u64>().unwrap() / DAY));
    series.collect::<Vec<_>>().join(", ")
}

#[test]
fn each_certificate_in_use_has_its_dates_and_they_follow_the_files() {
    let directory = tempfile::tempdir().unwrap();
    let make = |name, start, expiry| self_signed(directory.path(), name, days(start, expiry));
    let (own, outgoing, trusted) = (make("own", 1, 100), make("out", 2, 200), make("ca", 3, 300));
    append(&own, &make("far", 4, 900));
    append(&own, &make("near", 5, 400));
    append(&outgoing, &make("above", 6, 500));
    let (material, metrics) =
        (material(&Tls { outgoing: Some(outgoing.pair), ..port(&own, &trusted) }), Metrics::new());
    material.report("peer", &metrics);
    let first = "server 100, server_chain 400, client 200, client_chain 500, trusted 300";
    assert_eq!(reported(&metrics, EXPIRY), first);
    assert_eq!(reported(&metrics, START), "server 1, server_chain 5, client 2, client_chain 6, trusted 3");

    make("own", 7, 600);
    std::fs::write(directory.path().join("out.key"), "nonsense").unwrap();
    material.reload();
    assert_eq!(reported(&metrics, EXPIRY), first, "the previous files stay in use");
    make("out", 8, 700);
    material.reload();
    assert_eq!(reported(&metrics, EXPIRY), "server 600, client 700, trusted 300");
}

#[test]
fn of_the_trusted_certificates_the_one_that_is_due_first_counts() {
    let directory = tempfile::tempdir().unwrap();
    let make = |name, start, expiry| self_signed(directory.path(), name, days(start, expiry));
    let (own, trusted, metrics) = (make("own", 1, 900), make("ca", 1, 100), Metrics::new());
    let expect = |day| {
        material(&port(&own, &trusted)).report("peer", &metrics);
        assert_eq!(reported(&metrics, EXPIRY), format!("server 900, trusted {day}"));
    };
    expect(100);
    append(&trusted, &reissued(directory.path(), &trusted, days(90, 300)));
    expect(300);
    // Due on day 289, and the other one on day 286.
    append(&trusted, &make("short", 285, 290));
    expect(300);
    append(&trusted, &make("long", 1, 299));
    expect(299);
}

#[tokio::test(start_paused = true)]
async fn files_are_unusable_from_their_first_error_until_they_are_corrected() {
    let directory = tempfile::tempdir().unwrap();
    let make = |name| self_signed(directory.path(), name, days(1, 900));
    let (material, metrics) = (material(&port(&make("own"), &make("ca"))), Metrics::new());
    material.report("peer", &metrics);
    let unusable_for = async || {
        tokio::time::advance(Duration::from_secs(20)).await;
        material.reload();
        metrics.certificates.unusable().pop().map(|files| files.seconds)
    };
    let key = directory.path().join("own.key");
    let previous = std::fs::read(&key).unwrap();
    std::fs::copy(directory.path().join("ca.key"), &key).unwrap();
    assert_eq!(unusable_for().await, Some(0));
    std::fs::remove_file(&key).unwrap();
    assert_eq!(unusable_for().await, Some(20));
    std::fs::write(&key, previous).unwrap();
    assert_eq!(unusable_for().await, None);
    std::fs::write(&key, "nonsense").unwrap();
    assert_eq!(unusable_for().await, Some(0));
    make("own");
    assert_eq!(unusable_for().await, None);
}

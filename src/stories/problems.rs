//! Faults that clients do not notice become problems in the status, and end with their causes.

use std::path::Path;
use std::time::Duration;

use setstone_fakes::noise;

use super::Cluster;
use super::removals::{add_absent, remove};
use crate::client::{Client as _, Compact, Kv};
use crate::config::SizeFrom;
use crate::env::Files as _;
use crate::limits;
use crate::status::Severity;
use crate::world::{advance, apply, story};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the codes of the first member's problems above `info` after some time.
async fn codes_after(cluster: &Cluster, time: Duration) -> String {
    advance(time).await;
    let problems = cluster.status(0).problems;
    let failing = problems.into_iter().filter(|problem| problem.severity > Severity::Info);
    failing.map(|problem| problem.code).collect::<Vec<_>>().join(" ")
}

#[apply(story!)]
async fn a_desired_member_is_missed_after_a_minute_and_until_it_joins() {
    let mut cluster = Cluster::with(2, |config| config.size_from = SizeFrom::Setting).await;
    cluster.node(0).client().resize(1).await.unwrap();
    advance(5 * SECOND).await;
    cluster.stop(1).await;
    assert_eq!(codes_after(&cluster, 20 * SECOND).await, "");
    cluster.node(0).client().resize(2).await.unwrap();
    assert_eq!(codes_after(&cluster, 59 * SECOND).await, "");
    assert_eq!(codes_after(&cluster, 7 * SECOND).await, "members_missing");
    cluster.start_again(1).await;
    assert_eq!(codes_after(&cluster, 6 * SECOND).await, "");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_that_was_added_by_hand_is_missed_after_a_minute_and_until_it_is_removed() {
    let mut cluster = Cluster::listed_as_in_etcd(1);
    cluster.start_all().await;
    let id = add_absent(&cluster).await;
    assert_eq!(codes_after(&cluster, 59 * SECOND).await, "");
    assert_eq!(codes_after(&cluster, 7 * SECOND).await, "members_missing");
    assert!(cluster.node(0).metrics().encode().contains("setstone_leader_waits{reason=\"join\"} 1"));
    remove(&cluster, id, 0).await.unwrap();
    assert_eq!(codes_after(&cluster, 6 * SECOND).await, "");
    cluster.shutdown().await;
}

#[apply(story!)]
async fn damage_to_the_last_copy_is_a_problem_until_compaction_removes_it() {
    let cluster = Cluster::with(1, |config| {
        let tuning = &mut config.tuning;
        (tuning.log_bytes_before_snapshot, tuning.log_entries_kept) = (64 << 10, 2);
        tuning.log_segment_bytes = 64 << 10;
    })
    .await;
    let client = cluster.node(0).client();
    for number in 0..40 {
        Kv::put(&client, "k", noise(number, 40_000)).await.unwrap();
    }
    assert_eq!(codes_after(&cluster, 8 * SECOND).await, "");
    let (files, pages) = (&cluster.hosts[0].files, Path::new("/data/state/pages"));
    let paths = files.list(pages).unwrap().into_iter().map(|name| pages.join(name));
    let largest = paths.max_by_key(|path| files.about(path).unwrap().bytes).unwrap();
    files.corrupt(&largest, files.about(&largest).unwrap().bytes / 2).unwrap();
    assert_eq!(codes_after(&cluster, limits::SCRUB_PAUSE).await, "state_damaged");
    let revision = Kv::put(&client, "other", "").await.unwrap();
    client.compact(Compact { revision, physical: true }).await.unwrap();
    assert_eq!(codes_after(&cluster, 2 * SECOND).await, "");
    cluster.shutdown().await;
}

//! The times of revisions in whole members.

use std::time::Duration;

use setstone_client::internal;

use super::Cluster;
use crate::client::{Kv, Remote};
use crate::proto::content::Head;
use crate::proto::times::{ListTimesRequest, ListTimesResponse, TimeSpan};
use crate::world::{advance, apply, story};

async fn spans(cluster: &Cluster, member: usize) -> Vec<TimeSpan> {
    let client = Remote::new(&cluster.address(member).to_string(), &cluster.options()).unwrap();
    let answer: ListTimesResponse =
        internal::call(&client, "/setstone.times.v1.Times/List", false, ListTimesRequest::default())
            .await
            .unwrap();
    answer.spans
}

#[apply(story!)]
async fn all_members_have_the_leaders_times_after_a_crash_and_a_snapshot() {
    let mut cluster = Cluster::with(3, |config| {
        let tuning = &mut config.tuning;
        (tuning.log_bytes_before_snapshot, tuning.log_entries_kept) = (200, 1);
    })
    .await;
    let (leader, clock) = (cluster.leader().await, cluster.outside.env().clock);
    let [absent, crashed] = cluster.others(leader)[..] else { unreachable!() };
    cluster.stop(absent).await;
    let mut calls = Vec::new();
    for _ in 0..12 {
        advance(Duration::from_secs(2)).await;
        let began = clock.unix_millis();
        Kv::put(&cluster.connection(leader), "k", "v").await.unwrap();
        calls.push(began..=clock.unix_millis());
    }
    cluster.start_again(absent).await;
    cluster.crash(crashed).await;
    cluster.start_again(crashed).await;

    let known = spans(&cluster, leader).await;
    assert_eq!(known.len(), 1 + calls.len());
    for ((span, call), revision) in known.iter().skip(1).zip(calls).zip(2..) {
        assert_eq!((span.first_revision, span.last_revision), (revision, revision));
        assert!(call.contains(&span.from_millis), "{span:?}, {call:?}");
    }
    assert_eq!([spans(&cluster, absent).await, spans(&cluster, crashed).await], [known.clone(), known]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_restore_forgets_all_times_but_its_own() {
    let mut cluster = Cluster::start(1).await;
    let (store, clock) = (cluster.connection(0), cluster.outside.env().clock);
    Kv::put(&store, "k", "v").await.unwrap();
    advance(Duration::from_secs(5)).await;
    let began = clock.unix_millis();
    let head = Head { revision: 1, ..Head::default() };
    let revision = store.restore(head, None, futures::stream::empty()).await.unwrap().header.revision;
    cluster.stop(0).await;
    cluster.start_again(0).await;
    let [span] = spans(&cluster, 0).await[..] else { panic!("not one span") };
    assert_eq!((span.last_revision, span.from_millis), (revision, 0));
    assert!(span.to_millis >= began);
    cluster.shutdown().await;
}

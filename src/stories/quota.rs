//! `compact-near-quota`: history does not fill the store, and the alarm of the quota ends with its cause.

use std::time::Duration;

use futures::future::join_all;
use harness::waiting::until;
use setstone_fakes::noise;

use super::Cluster;
use crate::client::{Alarm, AlarmKind, Client, Consistency, Embedded, Kv, NodeId, Range, Refusal};
use crate::config::{AutoCompaction, Config, Data};
use crate::env::Files as _;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Change, Head, Item, Repeat};
use crate::world::{advance, apply, story};
use crate::{Error, Node};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

fn set_quota(config: &mut Config, quota: usize, is_on: bool) {
    (config.tuning.maintenance.quota_bytes, config.internal.compact_near_quota) = (quota as i64, is_on);
}

async fn start(size: u16, quota: usize, is_on: bool) -> Cluster {
    Cluster::with(size, |config| set_quota(config, quota, is_on)).await
}

async fn start_in_memory(quota: usize) -> Cluster {
    let mut cluster = Cluster::new(1);
    cluster.configs[0].data = Data::Memory;
    restart(&mut cluster, quota, true).await;
    cluster
}

/// Starts the only member with other settings.
async fn restart(cluster: &mut Cluster, quota: usize, is_on: bool) {
    cluster.stop(0).await;
    set_quota(&mut cluster.configs[0], quota, is_on);
    cluster.start_again(0).await;
}

/// Writes a value. Returns the revision, or `None` for NOSPACE. Tries again after other errors, such as an election.
async fn write(store: &Embedded, key: &str, bytes: usize) -> Option<i64> {
    let attempt = async || match Kv::put(store, key, noise(1, bytes)).await {
        Ok(revision) => Some(Some(revision)),
        Err(Error::Refused(Refusal::NoSpace)) => Some(None),
        Err(_) => None,
    };
    until("an answer to a write", attempt).await
}

/// Lets each of `writers` tasks overwrite its own key `rounds` times. None of the writes may be refused.
async fn overwrite(store: &Embedded, writers: usize, rounds: usize, bytes: usize) {
    let writer = async |number: usize| {
        for round in 0..rounds {
            assert!(write(store, &format!("k{number}"), bytes).await.is_some(), "NOSPACE in round {round}");
        }
    };
    join_all((0..writers).map(writer)).await;
}

/// Writes values of 64 KiB until one is refused. Returns the number of the others.
async fn fill(store: &Embedded, key: impl Fn(usize) -> String) -> usize {
    for number in 0..1_000 {
        if write(store, &key(number), 64 * KIB).await.is_none() {
            return number;
        }
    }
    panic!("no write was refused");
}

async fn alarms(store: &Embedded) -> Vec<Alarm> {
    until("the alarms", async || store.alarms().await.ok()).await.value
}

async fn wait_for_alarms(store: &Embedded, expected: &[Alarm]) {
    until("the expected alarms", async || (alarms(store).await == expected).then_some(())).await;
}

/// Returns the NOSPACE alarm that names this member.
pub(super) async fn alarm_of(node: &Node) -> Alarm {
    let status = until("a status", async || node.client().status().await.ok()).await;
    Alarm { kind: AlarmKind::NoSpace, member: status.header.member }
}

async fn is_compacted(store: &Embedded, revision: i64) -> bool {
    let range = Range { key: "k".into(), revision, ..Range::default() };
    let read = async || match Client::get(store, range.clone(), Consistency::Linearizable).await {
        Ok(_) => Some(false),
        Err(Error::Refused(Refusal::Compacted)) => Some(true),
        Err(_) => None,
    };
    until("an answer to a read", read).await
}

#[apply(story!)]
#[ignore = "slow"]
async fn overwriting_never_fills_the_store_and_recent_history_stays() {
    let cluster = start(1, 4 * MIB, true).await;
    let store = cluster.node(0).client();
    overwrite(&store, 1, 12, MIB).await;
    assert!(Kv::delete(&store, "k0").await.unwrap());
    for _ in 0..192 {
        let revision = write(&store, "k", 64 * KIB).await.expect("room");
        // A third of the quota holds twenty of these values.
        assert!(revision < 40 || !is_compacted(&store, revision - 12).await, "at {revision}");
    }
    assert!(is_compacted(&store, 100).await);
    assert_eq!(alarms(&store).await, []);
    cluster.shutdown().await;
}

async fn start_with_retention(retention: AutoCompaction) -> Cluster {
    let configure = |config: &mut Config| {
        set_quota(config, MIB, true);
        config.tuning.maintenance.auto_compaction = Some(retention);
    };
    Cluster::with(1, configure).await
}

#[apply(story!)]
async fn retained_history_outlasts_a_delete_and_a_restart_and_yields_to_writes() {
    for retention in [AutoCompaction::Periodic(Duration::from_hours(24)), AutoCompaction::Revision(1_000)] {
        let mut cluster = start_with_retention(retention).await;
        overwrite(&cluster.node(0).client(), 13, 1, 64 * KIB).await;
        assert_eq!(cluster.node(0).client().delete_prefix("k").await.unwrap(), 13);
        restart(&mut cluster, MIB, true).await;
        advance(Duration::from_secs(5)).await;
        let store = cluster.node(0).client();
        assert!(!is_compacted(&store, 2).await, "{retention:?}");

        for _ in 0..40 {
            let revision = write(&store, "k", 64 * KIB).await.expect("room");
            // Without a retention, six of these values would stay.
            assert!(revision < 30 || !is_compacted(&store, revision - 9).await, "at {revision}");
        }
        assert!(is_compacted(&store, 30).await);
        assert_eq!(alarms(&store).await, []);
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn history_beyond_the_retention_goes_early() {
    let period = Duration::from_secs(20);
    for retention in [AutoCompaction::Periodic(period), AutoCompaction::Revision(2)] {
        let cluster = start_with_retention(retention).await;
        let store = cluster.node(0).client();
        // With these writes, periodic compactions come at about 20, 40 and 60 seconds.
        for seconds in [21, 7] {
            write(&store, "clock", 1).await.expect("room");
            advance(Duration::from_secs(seconds)).await;
        }
        let oldest = write(&store, "k0", 64 * KIB).await.expect("room");
        overwrite(&store, 1, 9, 64 * KIB).await;
        advance(Duration::from_secs(27)).await;
        assert!(!is_compacted(&store, oldest).await, "{retention:?}");
        overwrite(&store, 1, 2, 64 * KIB).await;
        advance(Duration::from_secs(1)).await;
        assert!(is_compacted(&store, oldest).await, "{retention:?}");
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn many_writers_of_small_values_never_fill_a_store_in_memory() {
    let cluster = start_in_memory(128 * KIB).await;
    overwrite(&cluster.node(0).client(), 100, 40, 100).await;
    assert!(is_compacted(&cluster.node(0).client(), 2_000).await);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn writes_through_a_follower_are_not_refused_across_a_change_of_the_leader() {
    let cluster = start(3, 2 * MIB, true).await;
    let leader = cluster.leader().await;
    let (store, leader) = (cluster.node((leader + 1) % 3).client(), cluster.node(leader));
    overwrite(&store, 4, 20, 64 * KIB).await;
    tokio::join!(overwrite(&store, 4, 20, 64 * KIB), leader.shutdown());
    assert_eq!(alarms(&store).await, []);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn live_data_raises_the_alarm_and_its_deletion_ends_it() {
    let cluster = start_in_memory(2 * MIB).await;
    let store = cluster.node(0).client();
    assert_eq!(fill(&store, |number| format!("k{number}")).await, 31);
    assert_eq!(alarms(&store).await, [alarm_of(cluster.node(0)).await]);
    assert!(!is_compacted(&store, 2).await, "a compaction would have freed nothing");

    assert_eq!(store.delete_prefix("k1").await.unwrap(), 11);
    wait_for_alarms(&store, &[]).await;
    assert_eq!(write(&store, "large", MIB).await, None, "it does not fit beside the live data");
    assert_eq!(alarms(&store).await, [], "smaller writes still fit");
    overwrite(&store, 1, 20, 64 * KIB).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn without_the_setting_the_alarm_stays_and_a_restart_with_it_ends_the_alarm() {
    let mut cluster = start(1, 4 * MIB, false).await;
    let store = cluster.node(0).client();
    assert!(fill(&store, |_| "k".into()).await < 100);
    until("an event names the cure", async || {
        store.events().await.ok()?.value.into_iter().find(|event| event.text.contains("--compact-near-quota"))
    })
    .await;

    restart(&mut cluster, 64 * MIB, false).await;
    assert_eq!(write(&cluster.node(0).client(), "k", 1).await, None);
    assert!(!is_compacted(&cluster.node(0).client(), 1).await);

    // The store is above this quota, so the member must compact first.
    restart(&mut cluster, MIB, true).await;
    wait_for_alarms(&cluster.node(0).client(), &[]).await;
    overwrite(&cluster.node(0).client(), 1, 20, 64 * KIB).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_alarm_of_a_member_that_was_replaced_ends_with_its_cause() {
    let mut cluster = start(3, 2 * MIB, true).await;
    fill(&cluster.node(1).client(), |number| format!("k{number}")).await;
    cluster.crash(1).await;
    cluster.hosts[1].files.remove_dir_all("/data".as_ref()).unwrap();
    cluster.start_again(1).await;
    let store = cluster.node(0).client();
    assert_eq!(alarms(&store).await.len(), 1);
    until("a deletion", async || store.delete_prefix("k").await.ok()).await;
    wait_for_alarms(&store, &[]).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_higher_quota_ends_the_alarm() {
    let mut cluster = start(1, 2 * MIB, true).await;
    fill(&cluster.node(0).client(), |number| format!("k{number}")).await;
    assert_eq!(alarms(&cluster.node(0).client()).await.len(), 1);

    restart(&mut cluster, 4 * MIB, true).await;
    wait_for_alarms(&cluster.node(0).client(), &[]).await;
    assert!(!is_compacted(&cluster.node(0).client(), 2).await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn alarms_that_a_client_has_raised_stay() {
    let cluster = start(3, 2 * MIB, true).await;
    // The leader disarms in the order of the ids, so the end of the last member's alarm shows that it left the others.
    let store = cluster.node(2).client();
    fill(&store, |number| format!("k{number}")).await;
    let by_hand = [Alarm { kind: AlarmKind::NoSpace, member: NodeId(0) }, alarm_of(cluster.node(0)).await];
    for alarm in by_hand {
        until("a raised alarm", async || store.set_alarm(alarm, true).await.ok()).await;
    }
    assert_eq!(alarms(&store).await, [by_hand[0], by_hand[1], alarm_of(cluster.node(2)).await]);
    until("a deletion", async || store.delete_prefix("k").await.ok()).await;
    wait_for_alarms(&store, &by_hand).await;
    assert_eq!(write(&store, "k", 1).await, None);

    for alarm in by_hand {
        until("a disarmed alarm", async || cluster.node(1).client().set_alarm(alarm, false).await.ok()).await;
    }
    assert_eq!(alarms(&store).await, []);
    assert!(write(&store, "k", 1).await.is_some());
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_store_that_follows_an_etcd_keeps_its_history_until_the_cut_over() {
    const SOURCE: u64 = 7;
    let change = |revision: i64| Change {
        revision,
        create_revision: 2,
        version: revision - 1,
        key: "k".into(),
        value: noise(1, 64 * KIB),
        ..Change::default()
    };
    let item = |revision| Item::from(Kind::Change(change(revision)));
    let cluster = start_in_memory(2 * MIB).await;
    let (store, connection) = (cluster.node(0).client(), cluster.connection(0));
    let items = futures::stream::iter([Ok(vec![item(2)])]);
    let head = Head { revision: 2, bytes: 64 * KIB as u64, ..Head::default() };
    connection.restore(head, Some(SOURCE), items).await.unwrap();

    let remote = cluster.client();
    let repeat = |revision| Repeat { source: SOURCE, items: vec![item(revision)], ..Repeat::default() };
    let mut revision = 3;
    let refusal = loop {
        match remote.repeat(repeat(revision)).await {
            Ok(_) => revision += 1,
            Err(refusal) => break refusal,
        }
        assert!(revision < 100, "the store has taken three times its quota");
    };
    assert!(refusal.to_string().contains("space"), "{refusal}");
    assert_eq!(alarms(&store).await, [], "the next compaction of the source makes room");
    assert!(!is_compacted(&store, 2).await);

    assert_eq!(cluster.node(0).health().status["follows"], "7");
    remote.open_for_writes(0).await.unwrap();
    assert!(cluster.node(0).health().status["follows"].is_null());
    wait_for_alarms(&store, &[]).await;
    overwrite(&store, 1, 40, 64 * KIB).await;
    cluster.shutdown().await;
}

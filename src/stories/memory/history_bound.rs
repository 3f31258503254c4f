//! `history-memory`: the history stays below its bound, except for what backups or a standby still need.

use std::ops::Range;
use std::time::Duration;

use super::create;
use crate::client::Kv;
use crate::config::{Config, HistoryMemory};
use crate::limits;
use crate::raft::machine::Machine;
use crate::stories::Cluster;
use crate::world::{MOMENT, advance, apply, story};

/// It holds ten rounds of [`create`].
const BOUND: u64 = 128 << 10;

fn bounded(config: &mut Config) {
    config.internal.compact_near_quota = true;
    config.internal.history_memory = HistoryMemory::Bytes(BOUND);
}

/// Returns the compacted revision of the first member, and the memory of its history.
fn history(cluster: &Cluster) -> (i64, u64) {
    let figures = cluster.node(0).state().upgrade().unwrap().downcast_ref::<Machine>().unwrap().figures();
    (figures.compacted.max(0), figures.history_index_bytes)
}

/// Lets keys come and go, and waits until the members have had time to compact them.
async fn churn(cluster: &Cluster, rounds: Range<usize>) {
    create(cluster, rounds, true).await;
    advance(limits::MEMORY_SURVEY_PAUSE + Duration::from_secs(2)).await;
}

#[apply(story!)]
async fn the_history_keeps_between_a_third_of_its_bound_and_all_of_it() {
    let cluster = Cluster::with(1, bounded).await;
    create(&cluster, 100..130, false).await;
    churn(&cluster, 0..8).await;
    assert_eq!(history(&cluster).0, 0, "live keys do not count");
    for round in 8..30 {
        create(&cluster, round..round + 1, true).await;
        assert!((BOUND / 3..BOUND).contains(&history(&cluster).1), "{round}: {:?}", history(&cluster));
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn what_rewritten_keys_take_for_good_costs_no_history() {
    let cluster = Cluster::with(1, |config| {
        bounded(config);
        config.internal.history_memory = HistoryMemory::Bytes(BOUND / 16);
    })
    .await;
    let store = cluster.node(0).client();
    for number in (0..150).chain(0..150) {
        store.put(format!("k{number}"), "").await.unwrap();
    }
    advance(MOMENT).await;
    assert_eq!(history(&cluster).0, 0, "{:?}", history(&cluster));
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_bound_of_a_follower_compacts_the_whole_cluster() {
    let mut cluster = Cluster::start(3).await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.stop(follower).await;
    bounded(&mut cluster.configs[follower]);
    cluster.start_again(follower).await;
    churn(&cluster, 0..12).await;
    assert!((0..3).all(|member| cluster.status(member).consensus.compacted_revision > 0));
    cluster.shutdown().await;
}

#[cfg(feature = "clouds")]
#[apply(story!)]
#[ignore = "slow"]
async fn changes_that_the_backups_lack_stay_until_they_are_uploaded_or_memory_is_short() {
    let folder = crate::stories::uploads::Folder::new();
    let with_room_for_fifty_rounds = |config: &mut Config| {
        bounded(config);
        config.internal.machine_memory = Some(14 * BOUND);
    };
    let cluster = folder.found(3, with_room_for_fifty_rounds).await;
    folder.set_away(true);
    churn(&cluster, 0..25).await;
    assert_eq!(history(&cluster).0, 0);
    folder.set_away(false);
    churn(&cluster, 25..26).await;
    assert!(history(&cluster).1 < BOUND, "{:?}", history(&cluster));
    assert!((0..3).all(|member| cluster.node(member).metrics().changes.gaps.get() == 0));

    folder.set_away(true);
    let uploaded = cluster.node(0).client().put("k", "v").await.unwrap();
    churn(&cluster, 26..80).await;
    assert!(history(&cluster).0 > uploaded);
    cluster.shutdown().await;
}

#[cfg(feature = "cli")]
#[apply(story!)]
#[ignore = "slow"]
async fn a_standby_that_was_away_while_its_source_restarted_needs_no_snapshot() {
    use crate::mvcc::State;
    use crate::stories::regions::{following, pair};

    let (mut east, west) = pair(1, bounded).await;
    let until_the_standby_hangs = async {
        west.catches_up(&east).await;
        churn(&east.cluster, 0..15).await;
        churn(&east.cluster, 15..16).await;
        assert!(history(&east.cluster).1 < BOUND, "the standby reports its progress");
        // The copier reads these changes, and loses them.
        west.link(|link| link.requests.is_held = true);
        churn(&east.cluster, 16..40).await;
    };
    following(&[(&west, &east)], until_the_standby_hangs).await;
    let (content, revision) = west.look(|state| (state.restored(), state.revision()));
    east.cluster.stop(0).await;
    east.cluster.start_again(0).await;
    churn(&east.cluster, 40..45).await;
    assert!(history(&east.cluster).0 <= revision);
    west.link(|link| link.requests.is_held = false);
    following(&[(&west, &east)], west.catches_up(&east)).await;
    assert_eq!(west.look(State::restored), content);
}

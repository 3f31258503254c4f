//! The calls of the Rust client that count time: periodic tasks, windows of counters, and shared leases.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Cluster;
use crate::client::{Client, Kv};
use crate::error::ErrorKind;
use crate::world::{advance, apply, story};

const SECOND: Duration = Duration::from_secs(1);

#[apply(story!)]
async fn a_periodic_task_keeps_its_schedule_through_restarts_failures_and_pauses() {
    let (cluster, runs) = (Cluster::start(1).await, Arc::<Mutex<Vec<u64>>>::default());
    let begin = Instant::now();
    let instance = || {
        let runs = runs.clone();
        tokio::spawn(cluster.client().keyspace("shop/").singleton_every("report", 10 * SECOND, move |_| {
            runs.lock().push((begin.elapsed() + SECOND / 4).as_secs());
            std::future::ready(if runs.lock().len() == 3 { Err("the third run fails") } else { Ok(()) })
        }))
    };
    // Three instances, of which none lives for a whole interval.
    for _ in 0..5 {
        let instances = [instance(), instance(), instance()];
        advance(7 * SECOND).await;
        instances.iter().for_each(tokio::task::JoinHandle::abort);
    }
    advance(28 * SECOND).await;
    let last = instance();
    advance(10 * SECOND).await;
    last.abort();
    assert_eq!(*runs.lock(), [0, 10, 20, 20, 30, 63, 70]);
    let never = cluster.client().singleton_every("never", Duration::ZERO, |_| async { Err("it has run") });
    assert_eq!(never.await.unwrap_err().kind(), ErrorKind::Invalid);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn the_steps_of_a_counter_do_not_extend_its_window() {
    let (cluster, mut sums) = (Cluster::start(1).await, Vec::new());
    let store = cluster.client();
    for _ in 0..7 {
        sums.push(store.increment_with_ttl("calls", 1, 5 * SECOND).await.unwrap());
        advance(2 * SECOND).await;
    }
    assert_eq!(sums, [1, 2, 3, 1, 2, 3, 1]);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_key_with_a_shared_lease_expires_never_early_and_at_most_a_sixteenth_late() {
    let (cluster, ttl) = (Cluster::start(1).await, 48 * SECOND);
    let (store, mut written) = (cluster.client().keyspace(""), Vec::new());
    for key in 0..12 {
        written.push((key.to_string(), Instant::now()));
        store.put_with_shared_ttl(key.to_string(), "", ttl).await.unwrap();
        advance(SECOND).await;
    }
    assert_eq!(Client::leases(&store).await.unwrap().value.len(), 4);
    while !written.is_empty() {
        advance(SECOND / 4).await;
        let left = store.get_prefix("").await.unwrap();
        written.retain(|(key, at)| {
            let is_left = left.iter().any(|pair| pair.key == *key);
            assert!(if is_left { at.elapsed() < ttl + 4 * SECOND } else { at.elapsed() >= ttl }, "{key}");
            is_left
        });
    }
    cluster.shutdown().await;
}

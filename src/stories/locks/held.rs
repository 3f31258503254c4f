//! Locks and elections of the Rust client: over the network, within the process, and together with etcd's own clients.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::{locks, queue, queued, request, unlock};
use crate::client::txn::{put, when};
use crate::client::{Client, Kv, Leadership, Lock};
use crate::stories::Cluster;
use crate::world::{PATIENCE, apply, soon, story};

const TTL: Duration = Duration::from_mins(1);

/// Acquires, waits for, passes on and gives up locks with any kind of client.
async fn any_client(store: impl Client + Clone + 'static) {
    let first = Lock::acquire(store.clone(), "any", TTL).await.unwrap();
    assert_eq!(first.key(), &format!("any/{:x}", first.lease()));
    assert!(Lock::try_acquire(store.clone(), "any", TTL).await.unwrap().is_none());
    let given_up = Lock::acquire_unless(store.clone(), "any", TTL, tokio::task::yield_now()).await.unwrap();
    assert!(given_up.is_none());
    let mut second = tokio::spawn(Lock::acquire(store.clone(), "any", TTL));
    assert!(timeout(Duration::from_millis(200), &mut second).await.is_err(), "it is held");
    assert!(!first.is_lost());

    // A write on the condition that the lock is held.
    let guarded = |lock: &Lock, text: &str| when(lock.is_held()).then(put("guarded", text));
    assert!(guarded(&first, "1").run(&store).await.unwrap().value.succeeded);
    let (token, held) = (first.token(), first.is_held());
    first.unlock().await.unwrap();
    let second = soon(second).await.unwrap().unwrap();
    assert!(second.token() > token);
    assert!(!when(held).then(put("guarded", "late")).run(&store).await.unwrap().value.succeeded);
    assert!(guarded(&second, "2").run(&store).await.unwrap().value.succeeded);
    assert_eq!(Kv::get(&store, "guarded").await.unwrap().unwrap().value, "2");

    // Dropping a lock releases it.
    let key = second.key().clone();
    drop(second);
    let third = soon(Lock::acquire(store.clone(), "any", TTL)).await.unwrap();
    assert!(Kv::get(&store, &key).await.unwrap().is_none());
    third.unlock().await.unwrap();
}

#[apply(story!)]
async fn locks_are_the_same_in_this_process_and_over_the_network() {
    let alone = Cluster::start(1).await;
    any_client(alone.node(0).client()).await;
    alone.shutdown().await;
    let cluster = Cluster::start(3).await;
    any_client(cluster.client()).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_lock_outlives_the_members_that_it_was_asked_of() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client();
    let held = Lock::acquire(client.clone(), "alive", TTL).await.unwrap();
    let mut waits = tokio::spawn(Lock::acquire(client.clone(), "alive", TTL));
    queued(&client, "alive", 2).await;
    for member in 0..3 {
        cluster.stop(member).await;
        assert!(!held.is_lost() && !waits.is_finished(), "after member {member} stopped");
        cluster.start_again(member).await;
    }
    held.unlock().await.unwrap();
    soon(&mut waits).await.unwrap().unwrap().unlock().await.unwrap();
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_lock_that_is_lost_says_so() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    // Another client revokes its lease.
    let held = Lock::acquire(client.clone(), "lost", TTL).await.unwrap();
    assert!(timeout(Duration::from_millis(100), held.lost()).await.is_err());
    client.revoke(held.lease()).await.unwrap();
    soon(held.lost()).await;
    assert!(held.is_lost());
    held.unlock().await.expect_err("there is nothing to give back");
    // Another client deletes its key.
    let held = Lock::acquire(client.clone(), "lost", TTL).await.unwrap();
    Kv::delete(&client, held.key()).await.unwrap();
    soon(held.lost()).await;
    drop(held);
    // A waiting client must notice this, too.
    let held = Lock::acquire(client.clone(), "lost", TTL).await.unwrap();
    let waits = tokio::spawn(Lock::acquire(client.clone(), "lost", TTL));
    let order = queued(&client, "lost", 2).await;
    Kv::delete(&client, &order[1]).await.unwrap();
    let error = soon(waits).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("lease not found"), "{error}");
    drop(held);
    cluster.shutdown().await;
}

/// The cluster is down for longer than the lease lives. The holder must notice in time that the lock is lost,
/// without any message.
#[apply(story!)]
async fn a_holder_that_is_cut_off_gives_up_before_the_cluster_does() {
    let mut cluster = Cluster::start(1).await;
    let begin = Instant::now();
    let held = Lock::acquire(cluster.client(), "cut", Duration::from_secs(2)).await.unwrap();
    cluster.stop(0).await;
    soon(held.lost()).await;
    assert_eq!(begin.elapsed(), Duration::from_secs(2));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn clients_and_the_lock_service_stand_in_one_queue() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client();
    let held = Lock::acquire(client.clone(), "mixed", TTL).await.unwrap();
    let lease = super::lease(&client, 60).await;
    let service = super::ask(locks(&cluster, 1), "mixed", lease);
    queued(&client, "mixed", 2).await;
    let mut last = tokio::spawn(Lock::acquire(client.clone(), "mixed", TTL));
    queued(&client, "mixed", 3).await;
    held.unlock().await.unwrap();
    let key = soon(service).await.unwrap().unwrap();
    assert!(!last.is_finished());
    unlock(&mut locks(&cluster, 2), &key).await;
    let last = soon(&mut last).await.unwrap().unwrap();
    assert_eq!(queue(&client, "mixed").await, [last.key().clone()]);

    // Use the members' lock service together with the client's own locks.
    let connection = cluster.connection(0);
    let error = connection.lock(b"mixed", lease, Duration::from_millis(300)).await.unwrap_err();
    assert!(error.is_outcome_unknown(), "{error}");
    queued(&client, "mixed", 1).await;
    last.unlock().await.unwrap();
    let key = connection.lock(b"mixed", lease, PATIENCE).await.unwrap().value;
    assert_eq!(queue(&client, "mixed").await, std::slice::from_ref(&key));
    connection.unlock(key).await.unwrap();
    assert_eq!(
        locks(&cluster, 0).lock(request("mixed", lease)).await.unwrap().into_inner().key,
        queue(&client, "mixed").await[0]
    );
    cluster.shutdown().await;
}

/// Runs an election with any kind of client.
async fn elect(store: impl Client + Clone + 'static) {
    assert_eq!(Leadership::leader(&store, "e").await.unwrap(), None);
    let mut observer = Leadership::observe(store.clone(), "e");
    let one = Leadership::campaign(store.clone(), "e", "a", TTL).await.unwrap();
    let seen = soon(observer.next()).await.unwrap().unwrap();
    assert_eq!((&seen.value[..], seen.create_revision, &seen.key), (&b"a"[..], one.token(), one.key()));
    let mut two = tokio::spawn(Leadership::campaign(store.clone(), "e", "b", TTL));
    one.proclaim("a2").await.unwrap();
    assert_eq!(soon(observer.next()).await.unwrap().unwrap().value, "a2");
    assert_eq!(Leadership::leader(&store, "e").await.unwrap().unwrap().value, "a2");
    assert!(!two.is_finished() && !one.is_lost());
    one.resign().await.unwrap();
    let two = soon(&mut two).await.unwrap().unwrap();
    assert_eq!(soon(observer.next()).await.unwrap().unwrap().value, "b");
    Kv::delete(&store, two.key()).await.unwrap();
    soon(two.lost()).await;
    two.proclaim("c").await.expect_err("it leads no more");
    let three = soon(Leadership::campaign(store.clone(), "e", "d", TTL)).await.unwrap();
    assert_eq!(soon(observer.next()).await.unwrap().unwrap().value, "d");
    let late = Leadership::observe(store.clone(), "e").next().await.unwrap().unwrap();
    assert_eq!(late.value, "d", "who comes late sees who leads");
    three.resign().await.unwrap();
}

#[apply(story!)]
async fn elections_are_the_same_in_this_process_and_over_the_network() {
    let alone = Cluster::start(1).await;
    elect(alone.node(0).client()).await;
    alone.shutdown().await;
    let cluster = Cluster::start(3).await;
    elect(cluster.client()).await;
    cluster.shutdown().await;
}

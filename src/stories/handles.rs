//! The long-lived handles of the Rust client, from before the first quorum to after the final stop.

use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::Cluster;
use crate::client::toolkit::Queue;
use crate::client::{
    Change, Client, Credentials, Dial, KeptLease, Keyspace, Kv, Leadership, Lock, Options, Range, Remote,
    Watched,
};
use crate::error::Error;
use crate::limits;
use crate::world::{MOMENT, advance, apply, assert_took, soon, story};

const TTL: Duration = Duration::from_secs(10);

/// Opens every kind of handle. Each task ends when its handle has seen what [`write`] does.
fn open(store: &Keyspace) -> Vec<JoinHandle<()>> {
    let (mut watcher, mut typed, mut mirror) =
        (store.watch("n"), store.typed::<u8>().watch("n"), store.mirror("n"));
    let (mut view, mut leaders) = (store.typed::<u8>().view("n"), Leadership::observe(store.clone(), "e"));
    let (queue, store) = (Queue::<u8>::new(store.clone(), "q", TTL), store.clone());
    vec![
        tokio::spawn(async move {
            assert!(matches!(watcher.next().await, Some(Ok(Watched::Began(_)))));
            assert!(matches!(watcher.next().await, Some(Ok(Watched::Events(_)))));
        }),
        tokio::spawn(
            async move { assert!(matches!(typed.next().await, Some(Ok(Change::Put { value: 7, .. })))) },
        ),
        tokio::spawn(async move {
            loop {
                match mirror.next().await.unwrap() {
                    Ok(Change::Present { values, .. }) if values.is_empty() => {}
                    Ok(_) => return,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
            }
        }),
        tokio::spawn(async move {
            while view.get("n") != Ok(Some(7.into())) {
                view.changed().await.unwrap();
            }
        }),
        tokio::spawn(async move { assert_eq!(leaders.next().await.unwrap().unwrap().value, "me") }),
        tokio::spawn(async move { assert_eq!(*queue.claim().await.unwrap().value(), 7) }),
        tokio::spawn(async move { store.singleton("t", TTL, |_| async { Ok(()) }).await.unwrap() }),
    ]
}

async fn write(store: &Keyspace) -> Leadership {
    store.put("n", "7").await.unwrap();
    Queue::new(store.clone(), "q", TTL).push(&7).await.unwrap();
    Leadership::campaign(store.clone(), "e", "me", TTL).await.unwrap()
}

#[apply(story!)]
#[ignore = "slow"]
async fn every_handle_waits_for_the_first_quorum() {
    let mut cluster = Cluster::new(3);
    // First the members are new, and then they have disks.
    for round in 0..2 {
        cluster.launch(0).await;
        let embedded = cluster.node(0).client().keyspace(format!("embedded{round}/"));
        let stores = [embedded, cluster.client().keyspace(format!("remote{round}/"))];
        let tasks: Vec<_> = stores.iter().flat_map(open).collect();
        for store in &stores {
            // These calls have a deadline, and their errors tell the caller to try again.
            let lease = KeptLease::grant(store.clone(), TTL).await.unwrap_err();
            let lock = Lock::acquire(store.clone(), "l", TTL).await.unwrap_err();
            assert!(lease.is_retryable() && lock.is_retryable(), "round {round}: {lease:?}, {lock:?}");
        }
        advance(Duration::from_secs(40)).await;
        assert_eq!(tasks.iter().position(JoinHandle::is_finished), None, "round {round}");
        for member in [1, 2] {
            cluster.launch(member).await;
        }
        cluster.serves(0).await;
        let _leaders = join_all(stores.iter().map(write)).await;
        for task in tasks {
            soon(task).await.unwrap();
        }
        cluster.stop_all().await;
    }
}

#[apply(story!)]
async fn a_watch_that_has_not_begun_ends_when_no_member_is_left() {
    let mut cluster = Cluster::new(3);
    cluster.launch(0).await;
    let (mut embedded, mut remote) =
        (Kv::watch(&cluster.node(0).client(), "k"), Kv::watch(&cluster.client(), "k"));
    assert!(timeout(Duration::from_secs(20), remote.next()).await.is_err());
    cluster.stop(0).await;
    assert_eq!(soon(embedded.next()).await, Some(Err(Error::Stopped)));
    assert!(soon(remote.next()).await.unwrap().unwrap_err().is_retryable());
}

/// Repeats a call while its error is retryable, for one second.
async fn assert_can_be_cancelled(call: impl AsyncFn() -> Option<Error>) {
    let (begin, second) = (Instant::now(), Duration::from_secs(1));
    let repeat = async {
        for _ in 0..10_000 {
            assert_eq!(call().await.filter(Error::is_retryable), Some(Error::Stopped));
        }
    };
    assert!(timeout(second, repeat).await.is_err(), "the loop never waited");
    assert_took(begin, second..=second + MOMENT);
}

#[apply(story!)]
async fn the_final_stop_ends_every_wait_and_a_retry_loop_can_be_cancelled() {
    let mut cluster = Cluster::start(1).await;
    let store = cluster.node(0).client().keyspace("");
    let (mut view, mut leaders) = (store.typed::<u8>().view(""), Leadership::observe(store.clone(), "e"));
    let queue = Queue::<u8>::new(store.clone(), "q", TTL);
    let _held = Lock::acquire(store.clone(), "l", TTL).await.unwrap();
    let lock = tokio::spawn(Lock::acquire(store.clone(), "l", TTL));
    let claim = tokio::spawn(async move { queue.claim().await });
    advance(MOMENT).await;
    view.changed().await.unwrap();
    cluster.stop(0).await;
    assert_eq!(soon(view.changed()).await, Err(Error::Stopped));
    assert_eq!(soon(leaders.next()).await, Some(Err(Error::Stopped)));
    assert_eq!(soon(lock).await.unwrap().err(), Some(Error::Stopped));
    assert_eq!(soon(claim).await.unwrap().err(), Some(Error::Stopped));

    assert_can_be_cancelled(async || store.put("k", "v").await.err()).await;
    assert_can_be_cancelled(async || store.get("k").await.err()).await;
    assert_can_be_cancelled(async || store.watch("k").next().await?.err()).await;
    let range = Range { key: "k".into(), ..Range::default() };
    assert_can_be_cancelled(async || Client::pages(&store, range.clone()).next().await?.err()).await;
}

#[apply(story!)]
async fn a_watch_begins_although_a_login_takes_longer_than_its_first_attempt() {
    let cluster = Cluster::start(2).await;
    // The first attempt gets a quarter of the timeout.
    let (attempt, address) = (limits::CALLER_ATTEMPT_MIN, cluster.address(0));
    let options = Options {
        timeout: 4 * attempt,
        // Only the links between members can be slow.
        dial: Dial::Env(cluster.hosts[1].env()),
        // Without authentication the client gets no token, so each attempt begins with a login.
        credentials: Some(Credentials::new("user", "password")),
        ..Options::default()
    };
    let remote = Remote::new(&address.to_string(), &options).unwrap();
    Kv::put(&remote, "k", "v").await.unwrap();
    let delay = attempt * 3 / 2;
    cluster.link(1, 0, address.port(), |link| link.answers.delay = delay);
    let begin = Instant::now();
    let mut watcher = Kv::watch(&remote, "k");
    assert!(matches!(soon(watcher.next()).await, Some(Ok(Watched::Began(_)))));
    // The second attempt has time for the login, and for the stream.
    let least = attempt + 2 * delay;
    assert_took(begin, least..=least + limits::CALLER_RETRY_MIN + MOMENT);
    cluster.link(1, 0, address.port(), |link| link.answers.delay = Duration::ZERO);
    drop((watcher, remote));
    cluster.shutdown().await;
}

#![allow(clippy::unwrap_used)]
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::super::Presence;
use super::super::tests::{OWN_IP, at, setup, why_not};
use super::*;
use crate::env::kubernetes::{PodList, SetError, StatefulSet, Volumes};

const SLOW: std::time::Duration = std::time::Duration::from_secs(3);

/// A slow API server that lists what the test sets.
struct Lists(Mutex<Result<Vec<ListedPod>, String>>);

impl Kubernetes for Lists {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
        unreachable!("the address book needs only the pods")
    }

    fn volumes(&self, _: &StatefulSet) -> BoxFuture<'_, Result<Volumes, String>> {
        unreachable!("the address book needs only the pods")
    }

    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
        Box::pin(async {
            sleep(SLOW).await;
            self.0.lock().clone().map(|addresses| PodList { addresses, ..PodList::default() })
        })
    }
}

fn pods(named: &[(&str, &str)]) -> Vec<ListedPod> {
    let pod = |(name, address): &(&str, &str)| ListedPod {
        name: (*name).into(),
        address: address.parse().unwrap(),
    };
    named.iter().map(pod).collect()
}

#[tokio::test]
async fn a_listed_pod_is_found_without_dns() {
    let (zone, book, listener, peer) = setup().await;
    // DNS still has the address of the pod before.
    zone.say(&peer.fqdn, at("127.0.0.9"));
    assert!(matches!(book.presence(&peer), Presence::Unknown(_)));
    book.learn(&pods(&[("s-0", OWN_IP), ("s-1", OWN_IP)]), Instant::now());
    let (dialled, accepted) = tokio::join!(book.dial(&peer), listener.accept());
    dialled.unwrap();
    accepted.unwrap();
    assert_eq!(zone.take_asked(), [""; 0]);
}

#[tokio::test]
async fn a_pod_that_is_not_listed_does_not_run_if_this_one_is_listed() {
    let (zone, book, _listener, peer) = setup().await;
    let other = book.directory().peer(2).unwrap();
    book.presence(&peer);
    book.presence(&other);
    // The first list lacks this pod, or has its predecessor.
    for early in [&[][..], &[("s-0", "127.0.0.7")]] {
        book.learn(&pods(early), Instant::now());
        assert!(matches!(book.presence(&peer), Presence::Unknown(_)));
    }
    book.learn(
        &pods(&[("s-0", OWN_IP), ("s-2", OWN_IP), ("", "127.0.0.8"), ("t-1", OWN_IP)]),
        Instant::now(),
    );
    assert_eq!((book.presence(&peer), book.presence(&other)), (Presence::Unlisted, Presence::At));
    why_not(&book, &peer).await;
    assert_eq!(zone.take_asked(), [""; 0]);
    // The pod starts, and says so before it is listed.
    book.lend(&peer, "127.0.0.5:9".parse().unwrap());
    book.learn(&pods(&[("s-0", OWN_IP)]), Instant::now());
    assert_eq!(book.presence(&peer), Presence::At);
}

#[tokio::test(start_paused = true)]
async fn pods_are_listed_while_a_peer_is_sought() {
    let (zone, book, _listener, peer) = setup().await;
    let api = Arc::new(Lists(Mutex::new(Err("forbidden".into()))));
    let (following, owner, cancel) = (Arc::clone(&book), Arc::clone(&api), CancellationToken::new());
    let stop = cancel.clone();
    let task = tokio::spawn(async move { following.follow_pods(owner.as_ref(), stop).await });
    why_not(&book, &peer).await;
    assert_eq!(zone.take_asked(), ["s-0", "s-1"], "without the permission there is DNS");
    assert_eq!(book.presence(&peer), Presence::Absent);

    *api.0.lock() = Ok(pods(&[("s-0", OWN_IP), ("s-1", "127.0.0.5")]));
    let found = async {
        while book.presence(&peer) != Presence::At {
            why_not(&book, &peer).await;
            sleep(limits::PEER_REDIAL).await;
        }
    };
    timeout((PODS_INTERVAL + SLOW) * 3, found).await.unwrap();
    cancel.cancel();
    task.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_list_does_not_deny_a_pod_that_was_found_meanwhile() {
    let (_zone, book, _listener, peer) = setup().await;
    let asked = Instant::now();
    sleep(SLOW).await;
    book.with(&peer, |entry| entry.whereabouts.answered(Instant::now(), at("127.0.0.5"), peer.port));
    book.learn(&pods(&[("s-0", OWN_IP)]), asked);
    assert_eq!(book.presence(&peer), Presence::At);
    book.learn(&pods(&[("s-0", OWN_IP)]), Instant::now());
    assert_eq!(book.presence(&peer), Presence::Unlisted);
}

#[tokio::test]
async fn a_service_may_list_only_the_second_family_of_its_pods() {
    let (_zone, book, _listener, peer) = setup().await;
    book.presence(&peer);
    // The first family shows that this is the predecessor of the pod.
    book.learn(&pods(&[("s-0", "127.0.0.7"), ("s-0", "::1")]), Instant::now());
    assert!(matches!(book.presence(&peer), Presence::Unknown(_)));
    book.learn(&pods(&[("s-0", "::1")]), Instant::now());
    assert_eq!(book.presence(&peer), Presence::Unlisted);
}

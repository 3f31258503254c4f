//! Stories of what applications and load balancers see of a switchover.

use futures::future::join;
use http::{Request, StatusCode};
use tower::Service as _;

use super::{Command, Region, SECOND, pair};
use crate::client::toolkit::Queue;
use crate::client::{Alarm, AlarmKind, Client as _, Lock, NodeId};
use crate::world::{MOMENT, PEER_PORTS, Reach, advance, apply, soon, story};

pub(super) async fn passes(region: &Region, member: usize, path: &str) -> bool {
    let Ok(response) =
        region.cluster.node(member).admin_service().call(Request::get(path).body(()).unwrap()).await;
    assert!([StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE].contains(&response.status()));
    response.status() == StatusCode::OK
}

#[apply(story!)]
async fn only_serving_members_of_a_primary_pass_its_probe() {
    let (east, west) = pair(3, |_| ()).await;
    let alarm = |kind| Alarm { kind, member: NodeId(0) };
    east.remote().set_alarm(alarm(AlarmKind::NoSpace), true).await.unwrap();
    for member in 0..3 {
        assert!(passes(&east, member, "/primary").await && !passes(&west, member, "/primary").await);
        assert!(passes(&west, member, "/readyz").await);
    }
    west.run(&east, Command::PROMOTE).await.unwrap();
    for member in 0..3 {
        assert!(!passes(&east, member, "/primary").await && passes(&west, member, "/primary").await);
        assert!(passes(&east, member, "/readyz").await);
    }
    west.cluster.partition(2);
    assert!(!passes(&west, 2, "/primary").await && passes(&west, 0, "/primary").await);
    west.cluster.connection(0).set_alarm(alarm(AlarmKind::Corrupt), true).await.unwrap();
    assert!(!passes(&west, 0, "/primary").await);
}

#[apply(story!)]
async fn a_member_that_has_not_applied_its_demotion_fails_the_probe() {
    let (east, west) = pair(3, |_| ()).await;
    let lags = (east.cluster.leader().await + 1) % 3;
    east.cluster.client_link(east.cluster.address(lags), |link| link.reach = Reach::Refused);
    east.cluster.links_to(lags, &PEER_PORTS, |link| link.requests.delay = 6 * MOMENT);
    west.run(&east, Command::PROMOTE).await.unwrap();
    assert!(!passes(&east, lags, "/primary").await);
}

/// The way back stands for an address that leads to the new primary after some seconds.
#[apply(story!)]
async fn owners_of_leases_wait_for_the_new_primary() {
    let (east, west) = pair(1, |_| ()).await;
    let lock = |name| Lock::acquire(east.remote(), name, 15 * SECOND);
    let (kept, released) = (lock("kept").await.unwrap(), lock("released").await.unwrap());
    let waiter = tokio::spawn(lock("released"));
    let queue = Queue::<u32>::new(east.remote(), "jobs", 15 * SECOND);
    queue.push(&1).await.unwrap();
    let job = queue.claim().await.unwrap();
    advance(SECOND).await;
    west.run(&east, Command::PROMOTE).await.unwrap();
    let back = async {
        advance(5 * SECOND).await;
        east.run(&west, Command::PROMOTE).await.unwrap();
    };
    let (ended, ()) = join(join(released.unlock(), job.complete(|_| async { Ok(()) })), back).await;
    assert_eq!((ended, soon(waiter).await.unwrap().map(drop)), ((Ok(()), Ok(())), Ok(())));
    advance(30 * SECOND).await;
    assert!(!kept.is_lost());
}

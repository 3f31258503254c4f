//! Calls that a client gives up and repeats with the same lease. No clean-up takes a key from the other call.

use std::time::Duration;

use bytes::Bytes;
use harness::waiting::within;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::Channel;

use super::{ask, campaign, lease, queue, queued};
use crate::client::{Client, Kv, Leadership, Lock, Remote};
use crate::proto::v3electionpb::ProclaimRequest;
use crate::proto::v3electionpb::election_client::ElectionClient;
use crate::proto::v3lockpb::lock_client::LockClient;
use crate::stories::Cluster;
use crate::world::{PATIENCE, PEER_PORTS, apply, soon, story};

#[derive(Clone, Copy, Debug)]
enum Service {
    Lock,
    Election,
}

impl Service {
    /// Calls the service, and waits for the key in a separate task.
    fn ask(self, at: Channel, name: &str, lease: i64) -> JoinHandle<Result<Bytes, Status>> {
        let request = campaign(name, lease, "v");
        match self {
            Self::Lock => ask(LockClient::new(at), name, lease),
            Self::Election => tokio::spawn(async move {
                Ok(ElectionClient::new(at).campaign(request).await?.into_inner().leader.unwrap().key)
            }),
        }
    }
}

/// Waits until the cluster has applied an entry after `index`.
async fn applied_after(client: &impl Client, index: u64) {
    let applied = async || (client.status().await.unwrap().value.applied_index > index).then_some(());
    within(PATIENCE, "the call is in the log", applied).await;
}

async fn adopted(client: &Remote, key: &Bytes) {
    let is_adopted = async || Kv::get(client, key).await.unwrap().filter(|kv| kv.version == 2).map(drop);
    within(PATIENCE, "the second call writes the key", is_adopted).await;
}

#[apply(story!)]
async fn a_late_call_leaves_the_key_and_the_value_of_its_repetition() {
    for service in [Service::Lock, Service::Election] {
        let mut cluster = Cluster::start(3).await;
        let leads = cluster.leader().await;
        let lags = (leads + 1) % 3;
        let client = cluster.node(leads).client();
        let lease = client.grant(0, 600).await.unwrap().value.id;
        let mut election = ElectionClient::new(cluster.channel(leads));
        let leader =
            election.campaign(campaign("job", lease, "v")).await.unwrap().into_inner().leader.unwrap();
        let proclaim = ProclaimRequest { leader: Some(leader.clone()), value: "newer".into() };
        election.proclaim(proclaim).await.unwrap();

        // This member proposes, but sees the result only when its caller has given up.
        cluster.links_to(lags, &PEER_PORTS, |link| link.requests.is_held = true);
        let index = client.status().await.unwrap().value.applied_index;
        let late = service.ask(cluster.channel(lags), "job", lease);
        applied_after(&client, index).await;
        assert!(!late.is_finished());
        late.abort();
        let metrics = cluster.node(lags).metrics();
        let is_cancelled = |line: &str| line.contains("\"Canceled\"") && line.ends_with(" 1");
        within(PATIENCE, "the member notices", async || {
            metrics.encode().lines().any(is_cancelled).then_some(())
        })
        .await;
        cluster.links_to(lags, &PEER_PORTS, |link| link.requests.is_held = false);
        // A member that stops waits for its calls to clean up.
        cluster.stop(lags).await;

        let kept = Kv::get(&client, &leader.key).await.unwrap().expect("the holder has lost its key");
        assert_eq!((kept.create_revision, &kept.value[..]), (leader.rev, &b"newer"[..]), "{service:?}");
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn of_two_waiting_calls_either_may_end_and_the_other_keeps_the_place() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client();
    let mut waiting = Vec::new();
    for (service, first_at, second_at) in
        [(Service::Lock, 2, 1), (Service::Lock, 1, 2), (Service::Election, 2, 1), (Service::Election, 1, 2)]
    {
        let name = format!("{service:?}{first_at}");
        let holder = Lock::acquire(client.clone(), &name, Duration::from_mins(10)).await.unwrap();
        let mine = lease(&client, 600).await;
        let first = service.ask(cluster.channel(first_at), &name, mine);
        let key = queued(&client, &name, 2).await.remove(1);
        let second = service.ask(cluster.channel(second_at), &name, mine);
        adopted(&client, &key).await;
        waiting.push((name, holder, key, if first_at == 1 { first } else { second }));
    }
    cluster.stop(2).await;
    for (name, holder, key, call) in waiting {
        assert_eq!(queue(&client, &name).await, [holder.key().clone(), key.clone()]);
        holder.unlock().await.unwrap();
        assert_eq!(soon(call).await.unwrap().unwrap(), key);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_recipe_that_is_cancelled_at_any_step_takes_nothing_from_the_next() {
    let cluster = Cluster::start(1).await;
    let (client, ttl) = (cluster.client(), Duration::from_mins(10));
    for steps in 1..30 {
        let mut cancelled = Box::pin(Leadership::campaign(client.clone(), "job", "old", ttl));
        let mut left = steps;
        // Each wake-up is a step.
        std::future::poll_fn(|context| {
            left -= 1;
            let polled = cancelled.as_mut().poll(context).map(drop);
            if left == 0 { std::task::Poll::Ready(()) } else { polled }
        })
        .await;
        drop(cancelled);
        let leads = soon(Leadership::campaign(client.clone(), "job", "new", ttl)).await.unwrap();
        assert_eq!(queued(&client, "job", 1).await, [leads.key().clone()]);
        leads.proclaim("still").await.unwrap();
        leads.resign().await.unwrap();
    }
    cluster.shutdown().await;
}

//! A member that cannot read its `StatefulSet` says so, and stays ready.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Cluster;
use crate::client::Client as _;
use crate::config::{self, SizeFrom};
use crate::env::kubernetes::{Kubernetes, PodList, SetError, StatefulSet, Volumes};
use crate::env::owner::Traces;
use crate::identity::PodFacts;
use crate::limits;
use crate::node::Node;
use crate::status::{MemberStatus, UnreadableCause};
use crate::world::{MOMENT, PATIENCE, advance, apply, story};

/// An API server with a new set of this size, or with the error that the test sets.
pub(super) struct ApiServer(pub(super) Mutex<Option<SetError>>, pub(super) AtomicU16);

impl Kubernetes for ApiServer {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
        let set =
            StatefulSet { size: self.1.load(Ordering::Relaxed), generation: 1, ..StatefulSet::default() };
        Box::pin(async { self.0.lock().clone().map_or(Ok(set), Err) })
    }

    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
        Box::pin(async { Ok(PodList::default()) })
    }

    fn volumes(&self, _: &StatefulSet) -> BoxFuture<'_, Result<Volumes, String>> {
        Box::pin(async { Ok(Volumes::unnamed(Traces { other_volumes: false, never_ready: false })) })
    }
}

/// Returns the cause in a member's status, and checks that the gauge agrees.
fn cause(node: &Node) -> Option<UnreadableCause> {
    let unreadable = MemberStatus::of(&node.health().status).unwrap().unreadable_stateful_set;
    let gauge = format!("\nsetstone_stateful_set_unreadable {}\n", u8::from(unreadable.is_some()));
    assert!(node.metrics().encode().contains(&gauge), "{gauge}");
    unreadable.map(|set| set.cause)
}

#[apply(story!)]
async fn a_member_reports_an_unreadable_set_and_stays_ready() {
    let (mut cluster, api) = (Cluster::new(1), Arc::new(ApiServer(Mutex::default(), AtomicU16::new(1))));
    cluster.configs[0].size_from = SizeFrom::StatefulSet;
    let starting = Node::start_as_pod(cluster.configs[0].clone(), cluster.hosts[0].env(), Some(api.clone()));
    let node = Box::pin(starting).await.unwrap();
    node.ready(Instant::now() + PATIENCE).await.unwrap();
    let silent = || Some(SetError::Failed("connection refused".into()));
    for (error, lasts, expected) in [
        (Some(SetError::Forbidden("no".into())), MOMENT, Some(UnreadableCause::Forbidden)),
        (Some(SetError::NotFound), MOMENT, Some(UnreadableCause::NotFound)),
        (None, MOMENT, None),
        (silent(), limits::OWNER_MEMORY / 2, None),
        (silent(), limits::OWNER_MEMORY / 2, Some(UnreadableCause::Unreachable)),
        (None, MOMENT, None),
    ] {
        *api.0.lock() = error;
        advance(limits::OWNER_INTERVAL + lasts).await;
        assert_eq!((cause(&node), node.health().ready), (expected, true));
    }
    node.shutdown().await;
}

#[apply(story!)]
async fn only_a_pod_that_should_follow_its_set_misses_a_token() {
    let variable = |name: &str| match name {
        "SETSTONE_POD_NAME" => Some("setstone-0".into()),
        "SETSTONE_POD_NAMESPACE" | "SETSTONE_SERVICE_NAME" => Some("a".into()),
        _ => None,
    };
    let in_set = config::Cluster::StatefulSet { pod: PodFacts::from(variable, "").unwrap(), expected: 3 };
    for (kind, size_from, expected) in [
        (in_set.clone(), SizeFrom::StatefulSet, Some(UnreadableCause::NoToken)),
        (in_set, SizeFrom::Setting, None),
        (config::Cluster::Single, SizeFrom::Fixed, None),
    ] {
        let mut cluster = Cluster::new(1);
        (cluster.configs[0].cluster, cluster.configs[0].size_from) = (kind, size_from);
        cluster.launch(0).await;
        advance(MOMENT).await;
        assert_eq!(cause(cluster.node(0)), expected);
        cluster.shutdown().await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_new_pod_is_not_retired_by_a_leader_that_has_read_an_older_size() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_all().await;
    let start = async |config: &config::Config, member: usize, size| {
        let config = config::Config { size_from: SizeFrom::StatefulSet, ..config.clone() };
        let api = Arc::new(ApiServer(Mutex::default(), AtomicU16::new(size)));
        Box::pin(Node::start_as_pod(config, cluster.hosts[member].env(), Some(api))).await.unwrap()
    };
    let members = [start(&cluster.configs[0], 0, 2).await, start(&cluster.configs[1], 1, 2).await];
    advance(limits::OWNER_MEMORY).await;
    let empty = config::Config { data: config::Data::Directory("/new".into()), ..cluster.configs[2].clone() };
    for (size, is_retired) in [(3, false), (2, true)] {
        let pod = start(&empty, 2, size).await;
        advance(limits::OWNER_PATIENCE).await;
        assert_eq!((pod.health().ready, pod.health().serving), (is_retired, false), "{size} pods");
        pod.shutdown().await;
    }
    futures::future::join_all(members.iter().map(Node::shutdown)).await;
}

#[apply(story!)]
async fn a_new_leader_does_not_return_to_the_size_before_a_scaling() {
    let mut cluster = Cluster::start(3).await;
    cluster.stop_all().await;
    let api = Arc::new(ApiServer(Mutex::default(), AtomicU16::new(3)));
    let start = async |member: usize| {
        let config = config::Config { size_from: SizeFrom::StatefulSet, ..cluster.configs[member].clone() };
        Box::pin(Node::start_as_pod(config, cluster.hosts[member].env(), Some(api.clone()))).await.unwrap()
    };
    let mut members = vec![start(0).await, start(1).await, start(2).await];
    advance(2 * limits::OWNER_INTERVAL).await;
    api.1.store(4, Ordering::Relaxed);
    // The leader reads the size, and then the followers do.
    advance(3 * limits::OWNER_INTERVAL).await;
    let status = members[0].client().status().await.unwrap();
    let leader = usize::from(status.value.leader.unwrap().ordinal());
    members.remove(leader).shutdown().await;
    advance(limits::OWNER_INTERVAL_FOLLOWER).await;
    let events = members[0].client().events().await.unwrap().value;
    let sizes: Vec<_> = events.iter().filter(|event| event.text.starts_with("replicas ")).collect();
    assert_eq!(sizes.len(), 2, "{sizes:#?}");
    futures::future::join_all(members.iter().map(Node::shutdown)).await;
}

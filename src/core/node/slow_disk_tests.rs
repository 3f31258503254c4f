//! A member whose disk is far slower than those of its peers.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::disallowed_methods, clippy::disallowed_types)]

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all, try_join_all};
use tokio::time::Instant;

use super::life::{Life, Plan};
use super::{Node, real_world};
use crate::client::Kv;
use crate::config::{Cluster, Config, MemberConfig};
use crate::core::env::tasks::Threads;
use crate::core::env::{Env, Tasks, Work};
use crate::core::limits;
use crate::lab::testing::BoundPorts;

const PATIENCE: Duration = Duration::from_mins(1);

/// Delays each step of the work on the disk.
#[derive(Debug)]
struct SlowDisk;

struct SlowWork(Box<dyn Work>);

impl Work for SlowWork {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        self.0.wait()
    }

    fn step(&mut self) {
        // The time that this disk takes.
        std::thread::sleep(2 * limits::SLOW_SYNC);
        self.0.step();
    }
}

impl Tasks for SlowDisk {
    fn drive(&self, name: &'static str, work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        Threads.drive(name, Box::new(SlowWork(work)))
    }

    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        Threads.blocking(job)
    }
}

/// Starts three members. The first has a slow disk.
async fn members(serve_when_slow: bool) -> Vec<Node> {
    let network = Arc::new(BoundPorts::default());
    let peers = try_join_all([(); 3].map(|()| network.bind_free_port())).await.unwrap();
    let mut members = Vec::new();
    for (ordinal, listen_peer) in (0..).zip(peers.clone()) {
        let cluster = Cluster::Fixed { ordinal, peers: peers.iter().map(ToString::to_string).collect() };
        let mut config = MemberConfig {
            cluster,
            listen_peer,
            serve_when_slow,
            ..Config::in_memory(&format!("m{ordinal}")).into()
        };
        // On a busy machine too, the slow disk must not count as one that hangs.
        config.tuning.election_max = Duration::from_secs(5);
        let env = Env { network: network.clone(), ..real_world(&config).unwrap() };
        let env = if ordinal == 0 { Env { tasks: Arc::new(SlowDisk), ..env } } else { env };
        let life = Life::begin(Plan { config, env, set: None, restarts: false }).await.unwrap();
        members.push(Node::new(life, None));
    }
    members
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_member_keeps_its_clients_only_with_the_setting() {
    let with = async |serve_when_slow| {
        let (members, deadline) = (members(serve_when_slow).await, Instant::now() + PATIENCE);
        members[1].ready(deadline).await.unwrap();
        let report = loop {
            assert!(Instant::now() < deadline, "the disk is not found slow");
            // Each write is another measurement. One can fail while the slow member hands over.
            let _ = Kv::put(&members[1].client(), "k", "v").await;
            let report = members[0].health();
            if report.status["disk"]["sick"].is_string() {
                break report;
            }
        };
        if serve_when_slow {
            members[0].ready(deadline).await.unwrap();
            assert!(members[0].health().status["disk"]["sick"].is_string());
        } else {
            assert!(!members[0].health().serving, "{report:?}");
        }
        join_all(members.iter().map(Node::shutdown)).await;
    };
    tokio::join!(with(true), with(false));
}

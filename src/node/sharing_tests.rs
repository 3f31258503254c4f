//! Calls beside a flood in the queues of a member.
#![allow(clippy::unwrap_used)]

use std::collections::VecDeque;
use std::time::Duration;

use harness::waiting::DEADLINE;
use tokio::time::{Instant, timeout};

use crate::limits;
use crate::{Config, Node};

async fn started() -> Node {
    let node = Node::start(Config::in_memory("shared")).await.unwrap();
    node.ready(Instant::now() + DEADLINE).await.unwrap();
    node
}

#[tokio::test]
async fn grants_locks_and_elections_take_the_turns_of_their_client() {
    let node = started().await;
    // A write without a client would wait behind those of this share.
    let common = node.life.instance().gate.consensus().unwrap().core.machine().own_share().clone();
    for (path, body) in [
        ("lease/grant", r#"{"TTL":60}"#),
        ("lock/lock", r#"{"name":"YQ=="}"#),
        ("lock/unlock", r#"{"key":"YQ=="}"#),
        ("election/campaign", r#"{"name":"Yg=="}"#),
        ("election/resign", r#"{"leader":{"key":"Yg=="}}"#),
    ] {
        let (first, mut flood) = (common.write(usize::MAX).await, VecDeque::new());
        for _ in 0..3_000 {
            let mut write = Box::pin(common.write(usize::MAX));
            assert!(futures::poll!(&mut write).is_pending());
            flood.push_back(write);
        }
        drop(first);
        let line = format!("POST /v3/{path}");
        let mut call = Box::pin(harness::web::ask(node.addresses().client, &line, body));
        let answer = loop {
            match timeout(Duration::from_millis(10), &mut call).await {
                Ok(answer) => break answer,
                Err(_) => drop(flood.pop_front()),
            }
        };
        assert!(answer.status == 200 && !flood.is_empty(), "{path}: {}", answer.body);
    }
    node.shutdown().await;
}

#[tokio::test]
async fn all_reads_that_one_client_can_open_leave_room_for_another() {
    let node = started().await;
    let consensus = node.life.instance().gate.consensus().unwrap().clone();
    for _ in 0..=limits::MEMORY_BUDGET_BYTES / 2 / limits::CALL_BYTES {
        let read = futures::FutureExt::now_or_never(consensus.reads.read_index());
        assert!(!matches!(read, Some(Err(_))), "{read:?}");
    }
    node.shutdown().await;
}

//! Workers that are built with the last release share a queue with those of this version.

use std::time::Duration;

use harness::command::{command, run_async, said, stdout};
use setstone::client::toolkit::{Queue, Text as _};
use setstone::client::{Keyspace, Kv as _};

use super::queue_failures::{counts, kill_workers, open, running};
use super::queues::{drain, finish};
use crate::alone;

/// Checks that each value has exactly one ticket, each ticket its value, and that a job has no further key.
async fn assert_no_orphans(store: &Keyspace) {
    let (mut values, mut tickets) = (Vec::new(), Vec::new());
    for pair in store.keyspace(".setstone/queues/q/").get_prefix("").await.unwrap() {
        let key = pair.key.text().unwrap();
        let id = |text: &str| text.rsplit('/').next().unwrap()[..32].to_owned();
        match key.split('/').next().unwrap() {
            "jobs" => values.push(id(key)),
            "waiting" | "delayed" | "failed" | "unreadable" => tickets.push(id(key)),
            "running" => tickets.push(id(pair.text().unwrap())),
            kind => assert!(["head", "timer", "reserve", "workers"].contains(&kind), "{key}"),
        }
    }
    tickets.sort();
    assert_eq!(values, tickets);
}

#[tokio::test]
#[ignore = "weekly upgrade: needs released worker"]
async fn workers_of_the_last_release_share_a_queue_without_orphans() {
    let (node, program) = (alone().await, std::env::var("RELEASED_WORKER").expect("RELEASED_WORKER"));
    let (store, endpoint) = (node.client().keyspace(""), node.addresses().client.to_string());
    let new = open(&store).with_max_attempts(2);
    let old = async |call: &str, argument: &str| {
        let output = run_async(command(&program, &[&endpoint, call, argument])).await;
        assert!(output.status.success(), "{}", said(&output));
        assert_no_orphans(&store).await;
        stdout(&output).trim().to_owned()
    };
    let set_aside = async |value| {
        let job = running(&new, value).await;
        job.set_aside_with("a/b ".repeat(99), |_| async { Ok(()) }).await.unwrap();
        job.id()
    };

    // The old worker reads the counts beside a date: two postponements and one failure are below the limit.
    running(&new, 1).await.postpone(Duration::ZERO).await.unwrap();
    new.claim().await.unwrap().postpone(Duration::ZERO).await.unwrap();
    assert_eq!((old("fail", "").await, counts(&new).await), ("1 3".into(), [1, 0, 0, 0, 0]));
    let last = new.claim().await.unwrap();
    assert!(last.is_last_attempt());
    last.fail_with("500", |_| async { Ok(()) }).await.unwrap();
    assert_eq!(old("failed", "").await, "1 4");
    assert_eq!((old("retry", &last.id()).await, old("complete", "").await), ("true".into(), "1 1".into()));

    // It removes reasons with their jobs.
    assert_eq!(old("remove", &set_aside(2).await).await, "true");
    set_aside(3).await;
    assert_eq!(old("clear", "").await, "1");

    // Each version rescues the job of the other's dead worker.
    let dead = running(&open(&store), 4).await;
    kill_workers(&store).await;
    assert_eq!(old("complete", "").await, "4 2");
    drop(dead);
    open(&store).push(&5).await.unwrap();
    assert_eq!(old("die", "").await, "5 1");
    kill_workers(&store).await;
    assert_eq!(drain(&open(&store)).await, [5]);

    // A job of a new type goes from the old worker straight to the new one.
    let texts = Queue::<String>::new(store.clone(), "q", Duration::from_mins(10));
    texts.push(&"new".into()).await.unwrap();
    assert_eq!((old("complete", "").await, counts(&new).await), (String::new(), [0, 0, 0, 0, 1]));
    assert_eq!(finish(texts.claim().await.unwrap()).await, "new");

    // What the old version writes has its date, so this version's retention deletes it.
    old("push", "6").await;
    assert!(new.counts().await.unwrap().oldest_waiting.is_some());
    assert_eq!(old("set-aside", "").await, "6 1");
    assert!(new.failed(None, 9).await.unwrap()[0].failed_at.is_some());
    assert!(drain(&open(&store).with_failed_retention(Duration::ZERO)).await.is_empty());
    assert!(new.failed(None, 9).await.unwrap().is_empty());
    assert_no_orphans(&store).await;
}

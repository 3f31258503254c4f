//! A program for e8a0646 (0.5.0). It uses what this release added: delayed and failed jobs, and expiring keys in
//! transactions.

use std::time::Duration;

use setstone::Node;
use setstone::client::toolkit::queue_ext::*;
use setstone::client::toolkit::{Queue, Ranges};
use setstone::client::{Keyspace, Kv};
use setstone_client::client::toolkit::tx_ext::TxExt;

const HOUR: Duration = Duration::from_hours(1);

async fn start() -> (Node, Keyspace) {
    let node = Node::builder().in_memory().start().await.unwrap();
    node.ready(tokio::time::Instant::now() + Duration::from_mins(1)).await.unwrap();
    let shop = node.client().keyspace("shop/");
    (node, shop)
}

#[tokio::test]
async fn it_delays_counts_and_removes_jobs() {
    let (node, shop) = start().await;
    let queue = Queue::<u32>::new(shop.clone(), "mail", HOUR).with_backoff(HOUR, HOUR).with_time_limit(HOUR);
    let id = queue.push_after(&1, HOUR).await.unwrap();
    shop.transact(async |tx| queue.push_in_after(&tx, &2, HOUR).await).await.unwrap();
    queue.push(&3).await.unwrap();
    queue.claim().await.unwrap().retry_after(HOUR).await.unwrap();

    let JobCounts { waiting, delayed, running, failed, unreadable, .. } = queue.counts().await.unwrap();
    assert_eq!([waiting, delayed, running, failed, unreadable], [0_u64, 3, 0, 0, 0]);
    assert!(queue.remove(&id).await.unwrap());
    assert_eq!(queue.clear().await.unwrap(), 2);
    assert_eq!(queue.counts().await.unwrap().total(), 0);
    node.shutdown().await;
}

#[tokio::test]
async fn it_sets_a_job_aside_and_retries_it() {
    let (node, shop) = start().await;
    let queue = Queue::<u32>::new(shop, "mail", HOUR).without_backoff().with_max_attempts(2);
    let pushed = queue.push(&7).await.unwrap();
    for _ in 0..2 {
        queue.claim().await.unwrap().fail().await.unwrap();
    }
    let FailedJob { id, attempts, value, .. } = queue.failed(None, 10).await.unwrap().remove(0);
    assert_eq!((&id, attempts, value), (&pushed, 2, Ok(7)));

    assert!(queue.retry_failed(&id).await.unwrap());
    queue.claim().await.unwrap().set_aside().await.unwrap();
    assert_eq!(queue.counts().await.unwrap().failed, 1);
    assert!(queue.failed(Some(&id), 10).await.unwrap().is_empty());
    node.shutdown().await;
}

#[tokio::test]
async fn it_writes_expiring_keys_in_transactions() {
    let (node, shop) = start().await;
    let lease_of = async |key: &str| shop.range_prefix(key).await.unwrap().first().unwrap().lease;
    let first = shop.transact(|tx| async move {
        tx.put_with_ttl("cart", "", HOUR);
        Ok(())
    });
    first.await.unwrap();
    let lease = lease_of("cart").await;
    let second = shop.transact(|tx| async move {
        tx.put_with_lease("coupon", "", lease);
        Ok(())
    });
    second.await.unwrap();
    assert!(lease != 0 && lease_of("coupon").await == lease);
    node.shutdown().await;
}

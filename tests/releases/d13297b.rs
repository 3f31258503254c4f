//! A program for d13297b (0.4.0). It uses the toolkit that this release added: ranges, text, transactions that own their
//! keys, the runner of a single task, the changes of a view, and a work queue.

use std::time::Duration;

use setstone::client::toolkit::{Job, KeyRange, KvExt, Queue};
use setstone::client::{Fence, Keyspace, Kv};
use setstone::{Error, Node};
use setstone_client::client::toolkit::{Ranges, Runner, Text, ViewExt};

const MINUTE: Duration = Duration::from_mins(1);

async fn start() -> (Node, Keyspace) {
    let node = Node::builder().in_memory().start().await.unwrap();
    node.ready(tokio::time::Instant::now() + MINUTE).await.unwrap();
    let shop = node.client().keyspace("shop/");
    (node, shop)
}

#[tokio::test]
async fn it_writes_orders_and_reads_ranges_of_them() {
    let (node, shop) = start().await;
    let mut view = shop.typed::<u32>().view("orders/");
    view.ready().await.unwrap();
    for number in 1..=3_u32 {
        let key = format!("orders/{number}");
        shop.transact_owned(move |tx| async move { tx.put_json(key, &number) }).await.unwrap();
    }
    while view.get("orders/3").unwrap().is_none() {
        let _: i64 = tokio::time::timeout(MINUTE, view.changed()).await.unwrap().unwrap();
    }

    let newest = shop.typed::<u32>().range_prefix("orders/").rev().limit(1).await.unwrap();
    assert_eq!(newest, [("orders/3".into(), 3)]);
    let rest = shop.range(KeyRange::from(..)).after("orders/1").await.unwrap();
    let next = rest.first().unwrap();
    assert_eq!((rest.len(), next.key.text().unwrap(), next.text().unwrap()), (2, "orders/2", "2"));
    let first =
        shop.try_transact_owned(|tx| async move { tx.range("orders/1".."orders/2").json::<u32>().await });
    assert_eq!(first.await.unwrap(), [("orders/1".into(), 1)]);
    node.shutdown().await;
}

#[tokio::test]
async fn it_names_the_runner_of_a_single_task() {
    let (node, shop) = start().await;
    let task = |fence: Fence| async move {
        let Runner { instance, token, .. } = fence.store().singleton_runner("report").await?.unwrap();
        Ok::<_, Error>((instance, token == fence.token()))
    };
    let seen = shop.as_instance("till").singleton_until_ok("report", MINUTE, task).await.unwrap();
    assert_eq!(seen, ("till".to_owned(), true));
    node.shutdown().await;
}

#[tokio::test]
async fn it_works_through_a_queue() {
    let (node, shop) = start().await;
    let queue = Queue::<u32>::new(shop.clone(), "charges", MINUTE);
    let id = queue.push(&1).await.unwrap();
    shop.transact(async |tx| queue.push_in(&tx, &2).await).await.unwrap();
    assert_eq!(queue.waiting().await.unwrap(), 2);

    let job: Job<u32> = queue.claim().await.unwrap();
    assert_eq!((job.id(), *job.value(), job.attempts()), (id.clone(), 1, 1));
    job.complete(|tx| async move { tx.put_json("paid", &1) }).await.unwrap();

    let job = queue.try_claim().await.unwrap().unwrap();
    let token = job.token();
    job.release().await.unwrap();
    let job = queue.claim().await.unwrap();
    assert!(job.token() > token);
    drop(job.lost());
    let paid = job.try_complete(|tx| async move { tx.get_json::<u32>("paid").await });
    assert_eq!(paid.await.unwrap(), Some(1));

    assert!(queue.unreadable(10).await.unwrap().is_empty());
    assert_eq!(queue.remove_unreadable(&id).await.unwrap(), None);
    node.shutdown().await;
}

#[test]
fn a_membership_holds_plain_nodes() {
    use std::sync::Arc;

    use setstone::raft::PeerNode;
    use setstone::raft::machine::Machine;

    let machine = Arc::new(Machine::load(Arc::new(setstone::storage::MemoryEngine::new())).unwrap());
    for membership in [&machine.membership(), &machine.pin().membership] {
        let nodes: Vec<PeerNode> = membership.nodes().map(|(_, node)| node.clone()).collect();
        assert_eq!(nodes, []);
    }
}

#[tokio::test]
async fn the_layer_of_a_store_has_one_field() {
    use setstone_client::internal::Layer;

    let (node, _) = start().await;
    assert!(matches!(setstone::client::Client::layer(&node.client()), Layer::Store(_)));
    node.shutdown().await;
}

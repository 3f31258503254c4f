//! A service that imports only the prelude.

use std::time::Duration;

use setstone::prelude::*;

#[tokio::test]
async fn one_import_serves_keys_transactions_views_and_queues() -> Result<(), Error> {
    let hour = Duration::from_hours(1);
    let node = Node::builder().in_memory().start().await?;
    let store: Keyspace = node.client().keyspace("shop/");
    let mut stock: View<u32> = store.typed().view("stock/");
    stock.ready().await?;

    let stocked = store.transact_owned(|tx| async move { tx.put_json("stock/nails", &7) });
    stocked.await?;
    while stock.get("stock/nails")?.is_none() {
        stock.changed().await?;
    }
    let pairs: Vec<KeyValue> = store.range_prefix("stock/").limit(1).await?;
    assert_eq!((&pairs[0].key, pairs[0].text()?), (&Bytes::from("stock/nails"), "7"));

    let orders = Queue::<u32>::new(store.clone(), "orders", hour);
    for order in 0..3 {
        orders.push(&order).await?;
    }
    orders.claim().await?.retry_after(hour).await?;
    let mut counts: JobCounts = orders.counts().await?;
    assert!(counts.oldest_waiting.replace(Duration::from_millis(1_500)).is_some());
    assert_eq!(
        serde_json::to_string(&counts).unwrap(),
        r#"{"waiting":2,"delayed":1,"running":0,"failed":0,"unreadable":0,"oldest_waiting_seconds":1.5}"#
    );
    node.shutdown().await;
    Ok(())
}

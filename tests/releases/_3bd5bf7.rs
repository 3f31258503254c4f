//! A program for 3bd5bf7 (0.6.0). It uses what this release added: the prelude of both packages, and job counts as JSON.

use std::time::Duration;

use setstone::prelude::*;

const HOUR: Duration = Duration::from_hours(1);

async fn start() -> (Node, Keyspace) {
    let node = Node::builder().in_memory().start().await.unwrap();
    node.ready(tokio::time::Instant::now() + Duration::from_mins(1)).await.unwrap();
    let store: Embedded = node.client();
    let shop = store.keyspace("shop/");
    (node, shop)
}

#[tokio::test]
async fn it_imports_only_the_prelude() -> Result<(), Error> {
    let (node, shop) = start().await;
    let mut stock: View<i64> = shop.typed::<i64>().view("stock/");
    stock.wait_for(shop.typed::<i64>().put("stock/nails", &10).await?).await?;
    assert_eq!(stock.get("stock/nails")?.as_deref(), Some(&10));

    let key = String::from("stock/nails");
    let sale = shop.transact_owned(|tx| async move {
        let left: i64 = tx.get_json(&key).await?.unwrap_or(0);
        tx.put_with_ttl("cart", "nails", HOUR);
        tx.put_json(&key, &(left - 1))
    });
    sale.await?;
    while stock.get("stock/nails")?.as_deref() != Some(&9) {
        stock.changed().await?;
    }

    let cart: KeyValue = shop.range_prefix("cart").await?.remove(0);
    assert_eq!(cart.text()?, "nails");
    assert_eq!(cart.value, Bytes::from_static(b"nails"));
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn it_reports_job_counts_as_json() -> Result<(), Error> {
    let (node, shop) = start().await;
    let queue = Queue::<u32>::new(shop, "mail", HOUR);
    queue.push(&1).await?;
    let job: Job<u32> = queue.claim().await?;
    job.set_aside().await?;
    queue.push_after(&2, HOUR).await?;
    queue.push_after(&3, HOUR).await?;

    let counts: JobCounts = queue.counts().await?;
    assert_eq!(
        serde_json::to_string(&counts).unwrap(),
        r#"{"waiting":0,"delayed":2,"running":0,"failed":1,"unreadable":0}"#
    );
    node.shutdown().await;
    Ok(())
}

/// The same calls with only the package `setstone-client`.
#[allow(dead_code)]
mod client {
    use setstone_client::prelude::*;

    async fn greet(endpoints: &str) -> Result<Vec<KeyValue>, Error> {
        let store = Remote::new(endpoints, &Options::default())?;
        store.put("greeting", Bytes::from_static(b"hello")).await?;
        store.range_prefix("greet").rev().limit(1).await
    }
}

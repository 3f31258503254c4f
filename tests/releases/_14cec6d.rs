//! A program for 14cec6d (the second 0.2.0). It uses the builder, views, transactions and single tasks. The
//! configuration and the refusals are those of d0b9095.

use std::time::Duration;

use setstone::client::{Client, Embedded, Fence, Keyspace, Kv, Put, Refusal, Tx, View};
use setstone::{AdminService, Builder, Config, Error, ErrorKind, Node};

fn builder() -> Builder {
    Node::builder()
        .config(Config::in_memory("old"))
        .set("max-txn-ops", "1024")
        .worker_threads(2)
        .restarts(false)
        .max_open_files(1024)
        .memory_budget(256 << 20)
        .serve_when_slow(true)
}

async fn order(shop: &Keyspace, count: i64) -> Result<(), Error> {
    let order = shop.transact(|tx: Tx<'_>| async move {
        let nails: i64 = tx.get_json("stock/nails").await?.unwrap_or(0);
        tx.put_json("stock/nails", &(nails - count))
    });
    order.await
}

#[tokio::test]
async fn it_embeds_a_member() {
    let node = builder().start().await.unwrap();
    node.ready(tokio::time::Instant::now() + Duration::from_mins(1)).await.unwrap();
    assert!(!node.requires_authentication().await.unwrap());
    let _: AdminService = node.admin_service();
    let store: Embedded = node.client();
    assert_eq!(store.membership().list().await.unwrap().len(), 1);

    let shop = store.keyspace("shop/");
    let stock: View<i64> = shop.typed::<i64>().view("stock/");
    Kv::put(&shop, "stock/nails", "10").await.unwrap();
    order(&shop, 3).await.unwrap();
    let revision = Kv::put(&shop, "stock/screws", "1").await.unwrap();
    stock.wait_for(revision).await.unwrap();
    assert_eq!(stock.get("stock/nails").unwrap().as_deref(), Some(&7));

    let report = store.singleton("report", Duration::from_mins(1), |fence: Fence| async move {
        assert!(fence.token() > 0);
        fence.store().increment("reports", 1).await
    });
    assert_eq!(report.await.unwrap(), 1);

    let refused = Client::put(&store, Put { key: "k".into(), lease: 7, ..Put::default() }).await;
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Refused(Refusal::LeaseNotFound));
    node.shutdown().await;
}

//! A program for 6e9ef0e (0.3.0). It uses what that release added to both packages: transactions with their own errors, the
//! revision of short calls, ranges of a view, single tasks that are repeated, and a stopped member's directory.

use std::time::Duration;

use setstone::{DataDir, Error, Node};
use setstone_client::client::{Fence, Keyspace, Kv, View};

const MINUTE: Duration = Duration::from_mins(1);

async fn sell(shop: &Keyspace) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let sold = shop.try_transact(|tx| async move {
        let nails: u64 = tx.get_json("nails").await?.unwrap_or(0);
        let Some(left) = nails.checked_sub(1) else { return Err("sold out".into()) };
        Ok(tx.put_json("nails", &left)?)
    });
    sold.await
}

#[tokio::test]
async fn it_embeds_a_member_and_saves_its_directory() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let node = Node::builder().data_dir(&data).start().await.unwrap();
    node.ready(tokio::time::Instant::now() + MINUTE).await.unwrap();
    let shop = node.client().keyspace("shop/");
    assert_eq!(sell(&shop).await.unwrap_err().to_string(), "sold out");

    let stock: View<i64> = shop.typed::<i64>().view("");
    let (_, revision) = shop.with_revision(async |shop| shop.increment("nails", 2).await).await.unwrap();
    stock.wait_for(revision).await.unwrap();
    assert_eq!((stock.results().unwrap().0.len(), stock.range("a".."b").unwrap().0.len()), (1, 0));
    sell(&shop).await.unwrap();

    let count = |fence: Fence| async move { fence.store().increment("reports", 1).await };
    assert_eq!(node.client().singleton_until_ok("report", MINUTE, count).await.unwrap(), 1);

    let (directory, backup) = (DataDir::new(&data), folder.path().join("backup"));
    assert!(matches!(directory.backup(backup.to_str().unwrap()).await, Err(Error::Locked(_))));
    node.shutdown().await;
    assert!(directory.backup(backup.to_str().unwrap()).await.unwrap() > revision);
    directory.recover(directory.cluster().unwrap(), &["shop-1"]).unwrap();
}

#[test]
fn it_passes_a_builder_into_code_that_may_panic() {
    let builder = Node::builder();
    assert!(std::panic::catch_unwind(|| builder.clone()).is_ok());
    assert!(std::panic::catch_unwind(move || builder).is_ok());
}

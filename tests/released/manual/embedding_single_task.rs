use std::time::Duration;

use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    let mut reports = store.typed::<i64>().view("reports/");

    let report = store.singleton_until_ok("report", Duration::from_secs(10), |fence| async move {
        if let Some(runner) = fence.store().singleton_runner("report").await? {
            println!("{} writes the report", runner.instance);
        }
        fence.store().transact(|tx| async move { tx.put_json("reports/today", &7) }).await
    });
    report.await?;

    reports.ready().await?;
    while reports.get("reports/today")?.is_none() {
        reports.changed().await?;
    }
    node.shutdown().await;
    Ok(())
}

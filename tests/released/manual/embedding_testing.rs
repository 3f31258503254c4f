use setstone::prelude::*;
use setstone::testing::TestCluster;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut cluster = TestCluster::start_with(3, &[("max-txn-ops", "512")]).await?;
    cluster.client().put("k", "v").await?;
    // Unlike `stop`, `kill` hands over no leadership, task or job.
    cluster.kill(0).await;
    cluster.lose_disk(0).await?;
    cluster.start_again(0).await?;
    assert!(cluster.client().get("k").await?.is_some());
    cluster.shutdown().await;
    Ok(())
}

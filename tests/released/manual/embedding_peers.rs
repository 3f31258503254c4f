use std::time::Duration;

use setstone::prelude::*;

/// `ordinal` is the position of this member in the list.
async fn start(ordinal: u16) -> Result<Node, Error> {
    let peers = ["10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.3:2380"];
    let node = Node::builder().peers(ordinal, peers).data_dir("/var/lib/example").start().await?;
    node.ready(tokio::time::Instant::now() + Duration::from_secs(60)).await?;
    Ok(node)
}

use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    store.put("greeting", "hello").await?;
    node.shutdown().await;
    Ok(())
}

use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    store.put("greeting", "hello").await?;
    let pair = store.get("greeting").await?.ok_or("the key is missing")?;
    assert_eq!(pair.text()?, "hello");
    node.shutdown().await;
    Ok(())
}

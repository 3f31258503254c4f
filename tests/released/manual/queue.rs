use std::time::Duration;

use setstone::prelude::*;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let node = Node::builder().in_memory().start().await?;
    let store = node.client();
    let welcome = Queue::<String>::new(store.clone(), "welcome", Duration::from_secs(10));

    // The user and the job are stored together, or not at all.
    let signed_up = store.transact(async |tx| {
        tx.put("users/ann", "new");
        welcome.push_in(&tx, &"ann".to_owned()).await
    });
    signed_up.await?;

    // A worker does this in a loop, in any replica.
    let job = welcome.claim().await?;
    let key = format!("users/{}", job.value());
    job.complete(|tx| async move { tx.put_json(key, &"welcomed") }).await?;

    node.shutdown().await;
    Ok(())
}

use setstone_client::prelude::*;

async fn greet() -> Result<(), Error> {
    let store = Remote::new("10.0.0.1:2379,10.0.0.2:2379", &Options::default())?;
    store.put("greeting", "hello").await?;
    println!("{:?}", store.get("greeting").await?);
    Ok(())
}

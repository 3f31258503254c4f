//! A program for 270e614 (0.7.0). This release added no items, so the program uses the settings of the builder.

use std::time::Duration;

use setstone::prelude::*;

#[tokio::test]
async fn it_keeps_a_key_across_a_restart() -> Result<(), Error> {
    let folder = tempfile::tempdir().unwrap();
    for found in [0, 1] {
        let builder = Node::builder().data_dir(folder.path()).set("compact-near-quota", "false");
        let node = builder.set("disk-reserve", "0").start().await.unwrap();
        node.ready(tokio::time::Instant::now() + Duration::from_mins(1)).await.unwrap();
        let store = node.client();
        assert_eq!(store.range_prefix("greeting").await?.len(), found);
        store.put("greeting", Bytes::from_static(b"hello")).await?;
        node.shutdown().await;
    }
    Ok(())
}

use setstone::prelude::*;

async fn start() -> Result<Node, Error> {
    let folder = "s3://backups/shop";
    let backups = Node::builder().set("backup-to", folder).set("backup-changes", "true").set("backup-keep-for", "7d");
    // After a total loss, the cluster starts again from the same folder.
    backups.set("seed", folder).set("seed-may-be-empty", "true").start().await
}

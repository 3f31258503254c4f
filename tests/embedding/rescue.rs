//! A service without the command `setstone` gets over the loss of a majority.

use setstone::client::{ClusterId, Kv};
use setstone::{DataDir, Error, Node};

use crate::{PATIENCE, cluster, start_all};

#[tokio::test]
async fn the_last_volume_gives_a_backup_and_continues_alone() {
    let root = tempfile::tempdir().unwrap();
    let peers = harness::ports::free_addresses::<3>();
    let builders = || {
        let mut builders = cluster::<3>(root.path()).into_iter().zip(0..);
        [(); 3].map(|()| builders.next().map(|(builder, at)| builder.peers(at, peers)).unwrap())
    };
    let nodes = start_all(builders()).await;
    let revision = nodes[0].client().put("k", "v").await.unwrap();
    let (directory, file) =
        (DataDir::new(root.path().join("0")), root.path().join("b.db").display().to_string());
    assert!(matches!(directory.backup(&file).await, Err(Error::Locked(_))));
    for node in nodes {
        node.shutdown().await;
    }

    assert_eq!(directory.backup(&file).await, Ok(revision));
    let copy = Node::builder().in_memory().set("seed", &file).start().await.unwrap();
    assert!(copy.client().get("k").await.unwrap().unwrap().mod_revision > revision);

    let [first, ..] = builders();
    let (survivor, old) = (first.start().await.unwrap(), directory.cluster().unwrap());
    let gone = [peers[1].to_string(), peers[2].to_string()];
    assert!(matches!(directory.recover(ClusterId(old.0 ^ 1), &gone), Err(Error::Disk(_))));
    directory.recover(old, &gone).unwrap();
    let store = survivor.client();
    let found = harness::waiting::within(PATIENCE, "the recovery", async || store.get("k").await.ok()).await;
    assert_eq!(found.unwrap().value, "v");
    assert!(store.put("k", "w").await.unwrap() > revision && directory.cluster().unwrap() != old);
}

#[tokio::test]
async fn a_service_starts_behind_its_backups_only_on_request() {
    let root = tempfile::tempdir().unwrap();
    let folder = root.path().join("backups");
    std::fs::create_dir(&folder).unwrap();
    let start = async |volume: &str| {
        let builder = Node::builder().set("backup-to", folder.display().to_string());
        builder.data_dir(root.path().join(volume)).start().await.unwrap()
    };
    let lost = start("lost").await;
    let is_backup = |file: std::fs::DirEntry| file.path().extension().is_some_and(|kind| kind == "snapshot");
    let has_backup = async || std::fs::read_dir(&folder).unwrap().flatten().any(is_backup).then_some(());
    harness::waiting::within(PATIENCE, "a backup", has_backup).await;
    lost.shutdown().await;

    let (node, directory) = (start("new").await, DataDir::new(root.path().join("new")));
    let waits = async || {
        let refusal = node.ready(tokio::time::Instant::now()).await.expect_err("it has started");
        refusal.to_string().contains("behind its backups").then_some(())
    };
    harness::waiting::within(PATIENCE, "it waits", waits).await;
    directory.bootstrap().unwrap();
    node.ready(tokio::time::Instant::now() + PATIENCE).await.unwrap();
    assert!(matches!(directory.bootstrap(), Err(Error::Disk(_))));
    node.shutdown().await;
}

#[tokio::test]
#[cfg(feature = "encryption")]
async fn backups_of_a_running_and_a_stopped_member_are_encrypted_if_a_key_is_set() {
    use age::secrecy::ExposeSecret as _;
    let root = tempfile::tempdir().unwrap();
    let [keys, data, running, stopped] =
        ["keys", "data", "running", "stopped"].map(|name| root.path().join(name).display().to_string());
    let node = Node::builder().data_dir(&data).set("backup-key-file", &keys).start().await.unwrap();
    node.client().put("k", "v").await.unwrap();
    node.client().backup(&running).await.unwrap_err();
    assert!(!std::fs::exists(&running).unwrap(), "a missing key file is no reason for plain text");

    #[allow(deprecated)] // Post-quantum keys are slow without optimization.
    std::fs::write(&keys, age::x25519::Identity::generate().to_string().expose_secret()).unwrap();
    node.client().backup(&running).await.unwrap();
    node.shutdown().await;
    DataDir::new(&data).backup_key_file(&keys).backup(&stopped).await.unwrap();
    for file in [running, stopped] {
        assert!(std::fs::read(&file).unwrap().starts_with(b"age-encryption.org/"), "{file}");
        let seeded = Node::builder().in_memory().set("seed", &file).set("seed-key-file", &keys);
        let copy = seeded.start().await.unwrap();
        assert_eq!(copy.client().get("k").await.unwrap().unwrap().value, "v");
    }
}

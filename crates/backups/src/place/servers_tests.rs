//! Small objects and folders in real object stores. `tests/cli/backups.rs` tests the commands with them.

use bytes::Bytes;
use harness::object_store::{Cloud, ObjectStore};

use super::tests::{content, folders_after_removal, holds_folders, place, save, with_variables};
use super::{Places, Remedy};
use crate::limits;

fn places(store: &ObjectStore, more: &[(&str, &str)]) -> Places {
    let variables = store.cloud.variables(&store.address);
    let pairs: Vec<(&str, &str)> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    with_variables(&[&pairs, more].concat())
}

async fn has_folders(store: &ObjectStore) {
    holds_folders(&places(store, &[]), &place(&store.cloud.place("backups/daily"))).await;
    refuses_a_missing_bucket(store).await;
}

async fn refuses_a_missing_bucket(store: &ObjectStore) {
    let places = places(store, &[]);
    let missing = place(&store.cloud.place("missing/daily"));
    assert_eq!(places.contents(&missing).await.unwrap_err().remedy, Remedy::Change);
    assert_eq!(places.contents(&missing).await.unwrap_err().remedy, Remedy::Change);
    assert_eq!(places.list_after(&missing, "a").await.unwrap_err().remedy, Remedy::Change);
}

#[tokio::test]
#[ignore = "weekly stores: needs object stores"]
async fn amazon_has_folders_with_several_pages_and_takes_checksums() {
    let store = ObjectStore::start(Cloud::Amazon);
    has_folders(&store).await;
    has_pages_and_takes_checksums(&store).await;
}

#[tokio::test]
#[ignore = "weekly stores: needs seaweedfs"]
async fn seaweedfs_has_folders_with_several_pages_and_takes_checksums() {
    let store = ObjectStore::seaweedfs();
    let (places, folder) = (places(&store, &[]), place("s3://backups/daily"));
    // The server lists an emptied folder until its cleanup comes by.
    let listed = folders_after_removal(&places, &folder).await;
    assert!(listed == ["b", "b-c", "c"] || listed == ["b-c", "c"], "{listed:?}");
    assert_eq!(places.contents(&folder.join("a/b")).await.unwrap().files, []);
    refuses_a_missing_bucket(&store).await;
    has_pages_and_takes_checksums(&store).await;
}

async fn has_pages_and_takes_checksums(store: &ObjectStore) {
    let (places, chain) =
        (places(store, &[("AWS_CHECKSUM_ALGORITHM", "sha256")]), place("s3://backups/chain"));
    for number in 0..1_010 {
        places.put(&chain.join(&format!("{number:04}")), Bytes::from_static(b"x")).await.unwrap();
    }
    assert_eq!(places.contents(&chain).await.unwrap().files.len(), 1_010);
    assert_eq!(places.list_after(&chain, "0004").await.unwrap().len(), 1_005);
    places.remove_folder(&chain).await.unwrap();
    assert_eq!(places.contents(&chain).await.unwrap().files, []);
    let all = vec![7; limits::BACKUP_PART_BYTES + 5];
    save(&places, &chain.join("large"), &all).await.unwrap();
    assert!(content(&places, &chain.join("large")).await.unwrap() == all);
}

#[tokio::test]
#[ignore = "weekly stores: needs object stores"]
async fn azure_has_folders() {
    has_folders(&ObjectStore::start(Cloud::Azure)).await;
}

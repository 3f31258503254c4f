//! A volume that is sized for the compressed store takes its seed.

use std::io::Write as _;

use setstone_fakes::noise;

use super::*;
use crate::world::{apply, story};

const KIB: usize = 1 << 10;

/// Starts a member from a seed, on a volume with 12 MiB.
async fn start_small(folder: &Folder, seed: &Place) -> Cluster {
    let mut cluster = folder.prepare(1, |config| {
        (config.seed, config.tuning.log_segment_bytes) = (Some(seed.clone()), 64 << 10);
    });
    cluster.hosts[0].files.set_size(12 << 20);
    cluster.start_all().await;
    cluster
}

#[apply(story!)]
async fn a_backup_that_is_larger_than_the_volume_seeds_it_also_if_it_is_packed() {
    let lost = Cluster::start(1).await;
    let value = |number| [&noise(number, 64 * KIB)[..], &vec![b' '; 960 * KIB]].concat();
    for number in 0..14 {
        put(&lost, &format!("k{number}"), value(number)).await;
    }
    let (mut snapshot, mut plain) = (lost.node(0).client().snapshot().await.unwrap().value, Vec::new());
    while let Some(piece) = snapshot.next().await.unwrap() {
        plain.extend_from_slice(&piece);
    }
    lose(lost).await;
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&plain).unwrap();
    for backup in [plain, packed.finish().unwrap()] {
        let folder = Folder::new();
        let place = "s3://backups/by-hand".parse().unwrap();
        folder.direct.places.put(&place, backup.into()).await.unwrap();
        let cluster = start_small(&folder, &place).await;
        assert!(Kv::get(&cluster.client(), "k13").await.unwrap().unwrap().value == value(13));
        lose(cluster).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn changes_that_are_larger_than_the_volume_seed_it() {
    let folder = Folder::new();
    let lost = folder.found(1, |_| ()).await;
    put(&lost, "early", "stays").await;
    for round in 0..28 {
        put(&lost, &format!("job{round}"), noise(100 + round, 256 * KIB)).await;
        folder.reaches(put(&lost, "rewritten", noise(round, 256 * KIB)).await, 2 * UPLOAD).await;
        Kv::delete_prefix(&lost.client(), "job").await.unwrap();
    }
    folder.reaches(put(&lost, "late", "too").await, 2 * UPLOAD).await;
    lose(lost).await;
    let cluster = start_small(&folder, &folder.direct.place).await;
    let values = cluster.client().get_prefix("").await.unwrap().into_iter().map(|pair| pair.value);
    assert!(values.eq(["stays".into(), "too".into(), noise(27, 256 * KIB)]));
}

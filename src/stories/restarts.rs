//! Periodic duties of members that restart more often than these are due.

use std::path::Path;
use std::time::Duration;

use prost::Message as _;
use setstone_fakes::noise;
use tokio::time::Instant;

use super::Cluster;
use crate::client::Kv;
use crate::config::AutoCompaction;
use crate::env::Files as _;
use crate::limits;
use crate::proto::disks::Timers;
use crate::storage::read_small_file;
use crate::world::{advance, apply, story};

const SECOND: Duration = Duration::from_secs(1);
const RETENTION: Duration = Duration::from_mins(1);

async fn start(size: u16, mode: AutoCompaction) -> Cluster {
    Cluster::with(size, |config| config.tuning.maintenance.auto_compaction = Some(mode)).await
}

fn compacted(cluster: &Cluster) -> i64 {
    cluster.node(0).health().status["consensus"]["compactedRevision"].as_i64().unwrap()
}

async fn put(cluster: &Cluster) -> i64 {
    Kv::put(&cluster.client(), "k", "v").await.unwrap()
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_retention_outlasts_crashes_and_new_volumes_and_is_never_cut_short() {
    for (size, loses_volumes) in [(1, false), (3, true)] {
        let (mut cluster, mut written) = (start(size, AutoCompaction::Periodic(RETENTION)).await, Vec::new());
        for member in (0..usize::from(size)).cycle().take(18) {
            written.push((Instant::now(), put(&cluster).await));
            advance(10 * SECOND).await;
            let compacted = compacted(&cluster);
            assert!(written.iter().all(|(at, revision)| *revision > compacted || at.elapsed() >= RETENTION));
            cluster.crash(member).await;
            if loses_volumes {
                cluster.hosts[member].files.remove_dir_all(Path::new("/data")).unwrap();
            }
            cluster.start_again(member).await;
        }
        assert!(compacted(&cluster) >= written[3].1, "{size} members: {}", compacted(&cluster));
        cluster.shutdown().await;
    }
}

#[apply(story!)]
async fn neither_the_time_of_day_nor_a_damaged_file_makes_compaction_early() {
    let mut cluster = start(1, AutoCompaction::Periodic(RETENTION)).await;
    put(&cluster).await;
    for is_damaged in [false, true] {
        cluster.stop(0).await;
        advance(3 * RETENTION).await;
        if is_damaged {
            cluster.hosts[0].files.corrupt(Path::new("/data/timers"), 14).unwrap();
        }
        cluster.start_again(0).await;
        advance(RETENTION * 3 / 4).await;
        assert!(compacted(&cluster) <= 0);
    }
    advance(RETENTION / 2).await;
    assert_eq!(compacted(&cluster), 2);
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn compaction_by_revision_and_the_comparison_of_stores_get_their_turns() {
    let interval = limits::AUTO_COMPACTION_REVISION_INTERVAL;
    let mut cluster = start(1, AutoCompaction::Revision(2)).await;
    cluster.configs[0].tuning.maintenance.corrupt_check_interval = Some(interval);
    for is_due in [false, false, true] {
        cluster.stop(0).await;
        cluster.start_again(0).await;
        let revision = put(&cluster).await;
        advance(interval * 2 / 5).await;
        assert_eq!(compacted(&cluster).max(0), if is_due { revision - 2 } else { 0 });
        let saved = read_small_file(&cluster.hosts[0].files, Path::new("/data/timers"), 1 << 20).unwrap();
        assert_eq!(Timers::decode(&saved[..saved.len() - 4]).unwrap().compared > 0, is_due);
    }
    cluster.shutdown().await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_scrub_reaches_the_last_pages() {
    let mut cluster = Cluster::start(1).await;
    let life = limits::SCRUB_SAVE_INTERVAL + SECOND;
    for number in 0..(life.as_secs() + 3) * (limits::SCRUB_BYTES_PER_SECOND >> 20) {
        Kv::put(&cluster.node(0).client(), format!("k{number}"), noise(number, 1 << 20)).await.unwrap();
    }
    cluster.stop(0).await;
    cluster.start_again(0).await;
    advance(limits::SCRUB_PAUSE + life).await;
    cluster.stop(0).await;
    cluster.start_again(0).await;
    let (files, pages) = (&cluster.hosts[0].files, Path::new("/data/state/pages"));
    let paths = files.list(pages).unwrap().into_iter().map(|name| pages.join(name));
    let mut sized = paths.map(|path| (files.about(&path).unwrap().bytes, path));
    let (bytes, last) = sized.rfind(|(bytes, _)| *bytes > 1 << 20).unwrap();
    files.corrupt(&last, bytes - 1_000).unwrap();
    advance(limits::SCRUB_PAUSE + life).await;
    assert_eq!(cluster.node(0).metrics().damage.found.get(), 1);
}

//! Nothing grows with age, and planned operations log no error.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use harness::{files, usage};
use setstone::client::Client as _;

use super::site::{BACKUPS_KEPT, PODS, RETENTION, Site, VOLUME};
use super::{Life, insist, say};

/// A quantity that is sampled after each round, at the member that has most of it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Measure {
    name: &'static str,
    /// No sample may exceed this.
    limit: u64,
    /// What caches, and periods that are longer than a round, may add to the samples of a young cluster.
    slack: u64,
}

const fn measure(name: &'static str, limit: u64, slack: u64) -> Measure {
    Measure { name, limit, slack }
}

/// The limit is the formula of `docs/production.md`.
const MEMORY: Measure = measure("MiB of memory", 256, 32);
/// `operator` checks that the members find their volumes large enough.
const SPACE: Measure = measure("MiB of volume", VOLUME as u64, 32);
const FILES: Measure = measure("files", 200, 20);
const DESCRIPTORS: Measure = measure("descriptors", 200, 20);
const THREADS: Measure = measure("threads", 64, 8);
const SERIES: Measure = measure("series", 5_000, 400);
/// A member that has just been replaced may still count.
const PEERS: Measure = measure("peers with series", PODS as u64, 1);
const LEASES: Measure = measure("leases", 50, 10);
/// A backup out of turn displaces no other one.
const BACKUPS: Measure = measure("backups", 4 * BACKUPS_KEPT, 2 * BACKUPS_KEPT);
/// Pieces are removed in parts of 1,000, so a life is too short for a trend.
const PIECES: Measure = measure("pieces", 1_000 + 120 * BACKUPS_KEPT, 1_500);
/// Processor time, so that a busy machine does not count.
const START: Measure = measure("ms for a start", u64::MAX, 200);

#[derive(Default)]
pub struct Growth {
    samples: BTreeMap<Measure, Vec<u64>>,
    /// Number of bytes of each log that have been checked.
    read: BTreeMap<PathBuf, usize>,
}

impl Growth {
    pub async fn check(&mut self, life: &Life) {
        let leases = insist("the leases", async || life.primary().client("root").leases().await).await;
        let mut all = vec![(LEASES, leases.value.len() as u64)];
        for site in &life.sites {
            site.ready().await;
            self.check_logs(life, site);
            all.extend(
                of_pods(site).into_iter().chain(of_metrics(site).await).chain(of_store(life, site).await),
            );
        }
        let world = &life.primary().world;
        crate::upgrade::replace(world, PODS - 1).await;
        all.push((START, usage::cpu(world.pod(PODS - 1).pid.unwrap()).as_millis() as u64));
        all.sort_unstable();
        let most = BTreeMap::from_iter(all);
        say(Vec::from_iter(most.iter().map(|(measure, value)| format!("{value} {}", measure.name)))
            .join(", "));
        for (measure, value) in most {
            assert!(value <= measure.limit, "GROWS: {value} {}", measure.name);
            self.samples.entry(measure).or_default().push(value);
        }
    }

    pub fn check_trends(&self) {
        for (measure, samples) in &self.samples {
            assert!(!grows(samples, measure.slack), "GROWS: {}: {samples:?}", measure.name);
        }
    }

    fn check_logs(&mut self, life: &Life, site: &Site) {
        // The first check sees the logs of the release, too.
        let is_planned =
            life.checked.borrow().len() > 1 && life.round().events.iter().all(|event| event.is_planned());
        for path in files::entries(&site.folder) {
            if path.extension().is_some_and(|kind| kind == "audit") {
                std::fs::rename(&path, path.with_extension("rotated")).unwrap();
            } else if path.extension().is_some_and(|kind| kind == "log") {
                let text = files::text(&path);
                let read = self.read.insert(path.clone(), text.len()).unwrap_or(0);
                let is_bad =
                    |line: &&str| line.contains("panicked") || (is_planned && line.contains(" ERROR "));
                assert_eq!(
                    text.get(read..).unwrap_or(&text).lines().find(is_bad),
                    None,
                    "ERROR in {}",
                    path.display()
                );
            }
        }
    }
}

/// Returns whether each sample of the last third clearly exceeds all of the first third.
fn grows(samples: &[u64], slack: u64) -> bool {
    let third = samples.len().div_ceil(3);
    let (young, old) =
        (samples[..third].iter().max().unwrap(), samples.iter().rev().take(third).min().unwrap());
    *old > young + young / 4 + slack
}

fn of_pods(site: &Site) -> Vec<(Measure, u64)> {
    let mut all = Vec::new();
    let follower = site.follower.borrow().as_ref().map(harness::Process::id);
    for pid in (0..PODS).map(|pod| site.world.pod(pod).pid.unwrap()).chain(follower) {
        let count = |what| files::entries(format!("/proc/{pid}/{what}")).len() as u64;
        all.extend([
            (MEMORY, usage::resident(pid) >> 20),
            (DESCRIPTORS, count("fd")),
            (THREADS, count("task")),
        ]);
    }
    for volume in (0..PODS).map(|pod| site.volume(pod)) {
        let space = rustix::fs::statvfs(volume.root()).unwrap();
        all.push((SPACE, ((space.f_blocks - space.f_bfree) * space.f_frsize) >> 20));
        all.push((FILES, files::files_below(&volume.root()).len() as u64));
    }
    all
}

async fn of_metrics(site: &Site) -> Vec<(Measure, u64)> {
    let mut all = Vec::new();
    for page in site.ask_all("/metrics").await {
        let labels = ["To=\"", "From=\""].into_iter().flat_map(|label| page.split(label).skip(1));
        let peers = BTreeSet::from_iter(labels.filter_map(|rest| rest.split('"').next()));
        all.extend([
            (SERIES, page.lines().filter(|line| !line.starts_with('#')).count() as u64),
            (PEERS, peers.len() as u64),
        ]);
    }
    all
}

/// Checks the age of the history, and counts the uploads. Those of earlier clusters and contents stay, as the manual says.
async fn of_store(life: &Life, site: &Site) -> [(Measure, u64); 2] {
    let status = insist("a status", async || site.statuses().await.pop().ok_or("no member answers")).await;
    let old = life
        .checked
        .borrow()
        .iter()
        .rfind(|(at, _)| at.elapsed() > 4 * RETENTION)
        .map_or(-1, |(_, revision)| *revision);
    assert!(
        status.consensus.compacted_revision >= old,
        "GROWS: {} has not compacted revision {old}",
        site.name
    );
    let is_new =
        |path: &PathBuf| path.metadata().is_ok_and(|file| file.modified().unwrap() > site.overwritten.get());
    let mut own = site.objects();
    own.retain(|path| path.to_string_lossy().contains(&status.disk.cluster) && is_new(path));
    let count =
        |kind: &str| own.iter().filter(|path| path.extension().is_some_and(|one| one == kind)).count() as u64;
    [(BACKUPS, count("snapshot")), (PIECES, count("piece"))]
}

#[test]
fn a_leak_grows_and_a_sawtooth_does_not() {
    assert!(grows(&[20, 24, 28, 32, 36, 40], 5));
    assert!(!grows(&[20, 24, 60, 20, 30, 60], 5));
}

//! Automatic backups to a simulated object store. This file has the tools of the stories:
//!
//! * `answers`: requests whose answers are lost or late
//! * `founding`: new clusters beside earlier backups
//! * `histories`: copies, heirs, and every revision of a random program
//! * `keys`: encrypted uploads
//! * `losses`: total losses
//! * `outages`: a store that is away, or has lost objects
//! * `problems`: what `status --check` says, and when
//! * `refusals`: uploads that a new leader cannot read
//! * `volumes`: seeds that are larger than the volume

mod answers;
mod founding;
mod histories;
#[cfg(feature = "encryption")]
mod keys;
mod losses;
mod outages;
mod problems;
mod refusals;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use futures::stream;
use tokio::time::Instant;

use super::Cluster;
use crate::backups::folder::{self, At, RestorableRange, Saved, Wanted};
use crate::backups::place::Spool;
use crate::backups::{self, Content};
use crate::client::{Client as _, Compact, Kv};
use crate::config::{Backups, Config, Place};
use crate::env::Clock as _;
use crate::env::clock::SystemClock;
use crate::identity::{REQUEST_FILE, Request};
use crate::limits;
use crate::mvcc::KeyValue;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Item, Lease};
use crate::storage::replace_file;
use crate::world::{Host, MOMENT, Objects, World, advance, dice};

const SECOND: Duration = Duration::from_secs(1);
/// Time within which a write is in the folder.
const UPLOAD: Duration = limits::PIECE_INTERVAL.saturating_add(MOMENT);
/// Time for a full backup of a small store, with its verification and its event.
const BACKUP: Duration = MOMENT.saturating_mul(3);
/// Time within which the leader has inspected the folder, and reported the result.
const AUDIT: Duration = limits::AUDIT_INTERVAL.saturating_add(UPLOAD);
const UNUSABLE: &str = "would not give the newest state";

/// Advances the clock until `look` returns a value, and fails if that takes longer than `bound`.
async fn within<T>(bound: Duration, what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + bound;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(Instant::now() < deadline, "not within {bound:?}: {what}");
        advance(MOMENT.min(deadline - Instant::now())).await;
    }
}

fn now() -> u64 {
    SystemClock.unix_millis()
}

fn at(at: At) -> Wanted {
    Wanted { at: Some(at), only: None }
}

fn full_backups_only(config: &mut Config) {
    config.internal.keeping.changes = false;
}

fn settings(config: &mut Config) -> &mut Backups {
    config.tuning.maintenance.backups.as_mut().unwrap()
}

/// Gives a member the folder of its backups as its seed.
fn seeded(config: &mut Config) {
    config.seed = Some(settings(config).to.clone());
}

fn items(mut content: Box<dyn Content>) -> Vec<Item> {
    std::iter::from_fn(|| content.next().unwrap()).collect()
}

/// What an export of a folder holds.
#[derive(Debug, Default)]
pub(super) struct Exported {
    /// In the order of their keys.
    pub(super) pairs: Vec<KeyValue>,
    leases: Vec<Lease>,
    users: Vec<String>,
}

impl Exported {
    fn value(&self, key: &str) -> &[u8] {
        &self.pairs.iter().rfind(|pair| pair.key == key).expect("the key exists").value
    }
}

/// A folder of backups. The methods of [`Objects`] give it faults.
pub(super) struct Folder {
    objects: Objects,
    /// The access of the story's checks.
    direct: folder::Folder,
    operator: Host,
}

impl std::ops::Deref for Folder {
    type Target = Objects;

    fn deref(&self) -> &Objects {
        &self.objects
    }
}

impl Folder {
    pub(super) fn new() -> Self {
        let (objects, operator) = (Objects::new(dice()), World::new(0, &dice()).outside);
        let places = objects.observer(&operator.files, Arc::new(operator.tasks.clone()));
        let place: Place = "s3://backups/production".parse().unwrap();
        Self { objects, direct: folder::Folder { places, place }, operator }
    }

    /// Prepares members that upload their changes here.
    pub(super) fn prepare(&self, size: u16, change: impl Fn(&mut Config)) -> Cluster {
        let mut cluster = Cluster::new(size);
        for (config, host) in cluster.configs.iter_mut().zip(&cluster.world.hosts) {
            config.internal.places = Some(self.places(&host.files, Arc::new(host.tasks.clone())));
            config.tuning.maintenance.backups = Some(Backups::to(self.direct.place.clone()));
            config.internal.keeping.changes = true;
            change(config);
        }
        cluster
    }

    /// Starts such members, and waits until they serve.
    async fn start(&self, size: u16, change: impl Fn(&mut Config)) -> Cluster {
        let mut cluster = self.prepare(size, change);
        cluster.start_all().await;
        cluster
    }

    /// Starts such members with the request of `setstone bootstrap --yes`, and waits until they serve.
    pub(super) async fn start_behind(&self, size: u16, change: impl Fn(&mut Config)) -> Cluster {
        let mut cluster = self.prepare(size, change);
        crate::env::Files::create_dir_all(&cluster.hosts[0].files, "/data".as_ref()).unwrap();
        bootstrap(&cluster);
        cluster.start_all().await;
        cluster
    }

    /// Starts the first cluster of the folder, and waits for its first backup.
    pub(super) async fn found(&self, size: u16, change: impl Fn(&mut Config)) -> Cluster {
        let cluster = self.start(size, change).await;
        self.reaches(1, limits::BACKUP_LOOK_INTERVAL + BACKUP).await;
        advance(UPLOAD).await;
        cluster
    }

    /// Returns what `setstone snapshot list` shows.
    async fn reachable(&self) -> Vec<RestorableRange> {
        let mut catalog = self.direct.catalog().await.unwrap();
        self.direct.decide(&mut catalog, |catalog| folder::reachable(catalog, now())).await.unwrap().0
    }

    /// Waits until a revision can be restored.
    pub(super) async fn reaches(&self, revision: i64, bound: Duration) {
        let has = |reach: &RestorableRange| (reach.revisions.0..=reach.revisions.1).contains(&revision);
        let look = async || self.reachable().await.iter().any(has).then_some(());
        within(bound, &format!("revision {revision} is uploaded"), look).await;
    }

    fn spool(&self) -> Spool {
        Spool { files: Arc::new(self.operator.files.clone()), directory: "/".into() }
    }

    async fn fetch(&self, wanted: Wanted) -> Result<Saved, String> {
        let folder::Folder { places, place } = &self.direct;
        folder::fetch(places, place, wanted, now(), &self.spool()).await.map_err(|error| error.to_string())
    }

    /// Returns why there is no newest state.
    async fn refusal(&self) -> String {
        self.fetch(Wanted::default()).await.unwrap_err()
    }

    async fn export(&self, wanted: Wanted) -> Exported {
        let (_, file) = self.fetch(wanted).await.unwrap().export(&self.spool()).unwrap();
        let mut found = Exported::default();
        for item in items(backups::open(&file, file.path()).unwrap()) {
            match item.item.unwrap() {
                Kind::Lease(lease) => found.leases.push(lease),
                Kind::User(user) => found.users.push(String::from_utf8_lossy(&user.name).into()),
                Kind::Change(change) => found.pairs.push(KeyValue {
                    key: change.key,
                    value: change.value,
                    create_revision: change.create_revision,
                    mod_revision: change.revision,
                    version: change.version,
                    lease: change.lease,
                }),
                Kind::Role(_) => {}
            }
        }
        found.pairs.sort_by(|one, other| one.key.cmp(&other.key));
        found
    }

    pub(super) async fn newest(&self) -> Exported {
        self.export(Wanted::default()).await
    }

    /// Restores a state into a cluster, and returns its new revision.
    async fn restore(&self, wanted: Wanted, cluster: &Cluster) -> i64 {
        let (_, content) = self.fetch(wanted).await.unwrap().for_rewrite().unwrap();
        let (head, leader) = (*content.head(), cluster.connection(cluster.leader().await));
        leader.restore(head, None, stream::iter([Ok(items(content))])).await.unwrap().header.revision
    }
}

/// Writes a key, and returns the revision.
async fn put(cluster: &Cluster, key: &str, value: impl AsRef<[u8]>) -> i64 {
    Kv::put(&cluster.client(), key, value).await.unwrap()
}

async fn compact(cluster: &Cluster, revision: i64) {
    cluster.client().compact(Compact { revision, physical: true }).await.unwrap();
}

/// Cuts the power of all members for good.
async fn lose(mut cluster: Cluster) {
    for host in &cluster.hosts {
        host.files.stop_after(0);
    }
    for member in 0..cluster.hosts.len() {
        cluster.crash(member).await;
    }
}

/// Leaves the request of `setstone bootstrap --yes` with the first member.
fn bootstrap(cluster: &Cluster) {
    let path = std::path::Path::new("/data").join(REQUEST_FILE);
    replace_file(&cluster.hosts[0].files, &path, &Request::Bootstrap {}.encode()).unwrap();
}

/// Returns what the status of the first member says about backups.
fn failures(cluster: &Cluster) -> String {
    cluster.status(0).backup_failures.join("\n")
}

/// Waits until that status has a text, and returns it.
async fn says(cluster: &Cluster, text: &str, bound: Duration) -> String {
    within(bound, text, async || Some(failures(cluster)).filter(|said| said.contains(text))).await
}

async fn is_calm(cluster: &Cluster, bound: Duration) {
    within(bound, "status shows no failure", async || failures(cluster).is_empty().then_some(())).await;
}

async fn has_event(cluster: &Cluster, text: &str) -> bool {
    let leader = cluster.node(cluster.leader().await).client();
    leader.events().await.unwrap().value.iter().any(|event| event.text.contains(text))
}

/// Returns the value of a member's series `setstone_backup_NAME`.
fn metric(cluster: &Cluster, member: usize, name: &str) -> i64 {
    let all = cluster.node(member).metrics().encode();
    harness::metrics::value(&all, &format!("setstone_backup_{name}")).unwrap() as i64
}

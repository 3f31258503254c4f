//! One region: four pods in three zones, their volumes, their bucket, and their follower.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use harness::command::{command, run_async, said};
use harness::disasters::blocks;
use harness::object_store::{Cloud, ObjectStore};
use harness::status::MemberStatus;
use harness::{Process, Volume, firewall};
use setstone::client::{Credentials, Options, Remote};
use setstone_playground::PodManagement;
use setstone_types::identity::Ordinal;
use tokio::time::{Instant, timeout};

use super::link::Link;
use super::throttle::Throttle;
use super::{PATIENCE, SECOND, certificates, number, say};
use crate::world::{World, ask_admin};

/// Number of pods between events: three voters and a spare.
pub const PODS: Ordinal = 4;
/// Largest number of pods.
pub const MOST_PODS: Ordinal = 5;
/// Largest stored size in MiB. A larger quota is for values that compress.
const STORED: usize = 16;
/// Size of a volume in MiB, by the rule of `docs/operating.md`.
pub const VOLUME: usize = 3 * STORED + 256;
pub const RETENTION: Duration = Duration::from_mins(1);
pub const BACKUPS_KEPT: u64 = 5;

/// Returns the quota in MiB.
pub fn quota() -> u64 {
    number("LIFE_QUOTA", STORED as u64)
}

/// Returns the flags of every member with a client port. Paths are relative to its site.
pub fn member_flags() -> String {
    format!(
        "--cert-file ../tls/server.crt --key-file ../tls/server.key --trusted-ca-file ../tls/client-ca.crt --client-cert-auth \
         --quota-backend-bytes {}MiB --compact-near-quota --memory-budget 64MiB",
        quota()
    )
}

/// Returns the manual's command for a member, with all features and with short periods.
fn serve() -> String {
    let ([manual, _], flags) = (blocks("Before it happens"), member_flags());
    // A life is too short to see a retention of days remove anything.
    let manual = manual.replace(" --backup-keep-for 7d", "");
    format!(
        "{manual} {flags} --peer-cert-file ../tls/peer.crt --peer-key-file ../tls/peer.key --peer-trusted-ca-file ../tls/peer-ca.crt \
         --root-password-file password --bcrypt-cost 4 --auth-token-ttl 20s --audit-log $SETSTONE_POD_NAME.audit \
         --auto-compaction-retention {RETENTION:?} --corrupt-check-time 20s --lease-checkpoint 10s --log-before-snapshot 4MiB \
         --backup-every 1m --backup-keep {BACKUPS_KEPT} --move-vote-after 10s --level-delay 5s --drain-delay 200ms"
    )
}

/// Replaces a symbolic link at once.
pub fn point(link: &Path, target: &Path) {
    let next = link.with_extension("next");
    std::os::unix::fs::symlink(target, &next).unwrap();
    fs::rename(next, link).unwrap();
}

pub struct Site {
    pub name: &'static str,
    pub world: World,
    /// Working directory of all its processes. It has their logs.
    pub folder: PathBuf,
    /// Path from its follower to the other site.
    pub source: Link,
    /// Path to its bucket.
    pub bucket: Link,
    /// The end of that path.
    pub throttle: Throttle,
    /// Start of the time in which `status --check` has always passed.
    pub green_since: Cell<Option<Instant>>,
    /// Whether members are away that the operator expects back.
    pub awaits_members: Cell<bool>,
    /// Time of its last `standby reload`. Older uploads stay in the bucket.
    pub overwritten: Cell<SystemTime>,
    pub follower: RefCell<Option<Process>>,
    /// The objects that were searched, or that are from before its encryption; `None` until it encrypts.
    pub searched: RefCell<Option<BTreeSet<PathBuf>>>,
    store: ObjectStore,
    volumes: RefCell<BTreeMap<Ordinal, Rc<Volume>>>,
}

fn variables(folder: &Path, bucket: &Link) -> Vec<(&'static str, String)> {
    let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
    let own = [("PATH", path), ("BACKUPS", Cloud::Amazon.place("backups/life"))];
    own.into_iter().chain(Cloud::Amazon.variables(&bucket.address.to_string())).collect()
}

impl Site {
    /// Creates the pods. They wait for [`Self::install`], because the certificates need their addresses.
    pub async fn new(root: &Path, name: &'static str, role: &str) -> Self {
        let (folder, store, bucket) = (root.join(name), ObjectStore::start(Cloud::Amazon), Link::new());
        let throttle = Throttle::start(store.address.parse().unwrap()).await;
        bucket.connect(throttle.address);
        let world = World::begin(&[], |options| {
            let script = r#"cd "$0"; test -e setstone || exit 0; . ./keys.sh; . "./$SETSTONE_POD_NAME.sh""#;
            options.binary = "sh".into();
            options.arguments = vec!["-c".into(), script.into(), folder.clone().into()];
            let all = variables(&folder, &bucket).into_iter().chain([("SETSTONE_INITIAL_ROLE", role.into())]);
            options.environment = all.map(|(name, value)| (name.into(), value.into())).collect();
            (options.replicas, options.management) = (PODS, PodManagement::Parallel);
            (options.namespace, options.data) = (name.into(), Some(folder.clone()));
            (options.probe_period, options.back_off.max) = (SECOND, 2 * SECOND);
        })
        .await;
        Self {
            name,
            world,
            folder,
            source: Link::new(),
            bucket,
            throttle,
            green_since: Cell::new(None),
            awaits_members: Cell::new(false),
            overwritten: Cell::new(SystemTime::now()),
            follower: RefCell::new(None),
            searched: RefCell::new(None),
            store,
            volumes: RefCell::default(),
        }
    }

    /// Returns the names and addresses by which peers and clients reach the members.
    pub fn hosts(&self) -> Vec<String> {
        let status = self.world.playground.status();
        let std::net::IpAddr::V4(first) = status.pods[0].client_address.unwrap().ip() else { unreachable!() };
        let pods =
            (0..MOST_PODS.into()).map(|at: u32| std::net::Ipv4Addr::from(first.to_bits() + at).to_string());
        let shared =
            [format!("*.{}", status.headless_service), status.service.ip().to_string(), "127.0.0.1".into()];
        pods.chain(shared).collect()
    }

    pub async fn install(&self, program: &Path, other: &Self) {
        self.source.connect(other.world.playground.status().service);
        fs::write(self.folder.join("password"), "root's password").unwrap();
        fs::write(self.folder.join("keys.sh"), "").unwrap();
        self.lose_disks(0..MOST_PODS).await;
        self.choose(program);
        self.ready().await;
    }

    /// Makes this the program of new containers and commands.
    pub fn choose(&self, program: &Path) {
        point(&self.folder.join("setstone"), program);
    }

    /// Makes new containers and commands encrypt and decrypt backups with this key file.
    pub fn choose_keys(&self, file: &str) {
        let script = format!(r#"export BACKUPS="age+$BACKUPS" SETSTONE_BACKUP_KEY_FILE={file}"#);
        fs::write(self.folder.join("next"), script).unwrap();
        fs::rename(self.folder.join("next"), self.folder.join("keys.sh")).unwrap();
    }

    pub fn volume(&self, pod: Ordinal) -> Rc<Volume> {
        self.volumes.borrow()[&pod].clone()
    }

    /// Kills the containers of these pods at once. The next ones get empty volumes.
    pub async fn lose_disks(&self, pods: impl Iterator<Item = Ordinal> + Clone) {
        let (new, mut old) = (Vec::from_iter(pods.clone().map(|pod| (pod, Volume::new(VOLUME)))), Vec::new());
        for (pod, volume) in new {
            let (under, data) = (volume.under().join(" "), volume.inside());
            let member = firewall::as_member(pod.into()).join(" ");
            let script = format!("exec {under} --wd=. {member} {} --data-dir {}", serve(), data.display());
            fs::write(self.folder.join("next"), script).unwrap();
            fs::rename(self.folder.join("next"), self.folder.join(format!("setstone-{pod}.sh"))).unwrap();
            old.push(self.volumes.borrow_mut().insert(pod, Rc::new(volume)));
        }
        // A pod may not run at this moment.
        futures::future::join_all(pods.map(|pod| self.world.playground.kill(pod))).await;
    }

    pub async fn ready(&self) {
        self.world.playground.wait_ready(PATIENCE).await.expect("RED DOES NOT END");
    }

    /// Replaces one pod after the other.
    pub async fn roll(&self) {
        self.world.roll(PATIENCE).await.expect("RED DOES NOT END");
    }

    pub fn start_follower(&self) {
        let script = r#"exec setstone standby follow --from "$SOURCE" >> follower.log 2>&1"#;
        self.follower.replace(Some(Process::start(&mut self.shell(script))));
    }

    /// Returns a shell with the variables of the follower's pod.
    pub fn shell(&self, script: &str) -> Command {
        let mut shell = command("sh", &["-euc", &format!(". ./keys.sh; {script}")]);
        shell.current_dir(&self.folder).envs(variables(&self.folder, &self.bucket));
        shell.env("SETSTONE_ENDPOINTS", format!("https://{}", self.world.playground.status().service));
        shell.env("SOURCE", format!("https://{}", self.source.address));
        for (name, file) in [("CACERT", "client-ca.crt"), ("CERT", "root.crt"), ("KEY", "root.key")] {
            shell
                .envs(["", "FROM_"].map(|side| (format!("SETSTONE_{side}{name}"), format!("../tls/{file}"))));
        }
        shell
    }

    /// Runs an operator's commands until one fails, and prints their outcome.
    pub async fn operate(&self, script: &str) -> Result<(), String> {
        say(format!("{}$ {script}", self.name));
        let output = run_async(self.shell(script)).await;
        say(format!("{}: {}: {}", self.name, output.status, said(&output).trim()));
        if output.status.success() { Ok(()) } else { Err(said(&output)) }
    }

    pub fn endpoints(&self) -> String {
        self.world.playground.endpoints().pods.join(",").replace("http:", "https:")
    }

    /// Returns a client with the certificate of a user.
    pub fn client(&self, user: &str) -> Remote {
        self.client_at(&self.endpoints(), user, None)
    }

    pub fn client_at(&self, endpoints: &str, user: &str, password: Option<u32>) -> Remote {
        let tls = Some(certificates::connector(&self.folder.join("../tls"), user));
        let credentials = password.map(|number| Credentials::new(user, format!("password-{number}")));
        Remote::new(endpoints, &Options { tls, credentials, ..Options::default() }).unwrap()
    }

    /// Returns a page of the admin port of each pod that answers.
    pub async fn ask_all(&self, path: &str) -> Vec<String> {
        let pods = self.world.playground.status().pods;
        let asked =
            pods.iter().map(async |pod| timeout(2 * SECOND, ask_admin(pod.address?, path)).await.ok()?);
        futures::future::join_all(asked).await.into_iter().flatten().map(|reply| reply.body).collect()
    }

    pub async fn statuses(&self) -> Vec<MemberStatus> {
        self.ask_all("/status").await.iter().filter_map(|body| serde_json::from_str(body).ok()).collect()
    }

    /// Returns the directory in which the S3 server keeps its folder of backups.
    pub fn backups(&self) -> PathBuf {
        self.store.directory.path().join("buckets/backups/life")
    }

    /// Returns the objects in its folder of backups.
    pub fn objects(&self) -> Vec<PathBuf> {
        harness::files::files_below(&self.backups())
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let objects = self.backups();
            // Fails for objects that a member removes meanwhile.
            let _ = Command::new("cp").arg("-r").arg(objects).arg(self.folder.join("bucket")).status();
        }
    }
}

//! Switchovers between two regions that both have a follower.
//!
//! `SWITCHOVER_MB` (default 1000, at least 10) changes the size of the store in the ignored test.

use std::cell::RefCell;
use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use harness::Dice;
use harness::certificates::{Authority, Wanted};
use harness::command::{run_async, succeeds};
use harness::waiting::{self, eventually, soon};
use setstone::client::{Client, Credentials, Lock, Options, Put, Remote, txn};
use setstone_playground::Playground;
use tokio::task::block_in_place;

use super::changes::Folder;
use super::link::Link;
use super::standby_lag::pods;
use super::*;

const SWITCHOVERS: usize = 10;
const VALUE_BYTES: usize = 10_000;
/// Deadline for a step that handles the whole store.
const LONGEST: Duration = Duration::from_mins(20);
/// Time to live of the lock whose holder stays in its region.
const LOCK_TTL: Duration = Duration::from_secs(5);
/// Lease of the lock whose holder moves to each new primary.
const MOVING_LEASE: i64 = 1;
/// What a follower says when it copies the store.
const COPY: &str = "loading a snapshot";

fn as_root() -> Options {
    Options { credentials: Some(Credentials::new("root", "pw")), timeout: PATIENCE, ..Options::default() }
}

/// Three pods and their backups.
struct Region {
    pods: Playground,
    client: Remote,
    /// Leads here from the other region.
    link: Link,
    folder: Folder,
}

/// An acknowledged write. Its value is its key.
struct Written {
    key: String,
    revision: i64,
    region: usize,
    at: Instant,
}

impl Region {
    async fn start(role: &str) -> Self {
        let (folder, link) = (Folder::new(), Link::start(Duration::from_millis(40)));
        let password = folder.beside("password");
        std::fs::write(&password, "pw").unwrap();
        let flags = [
            &["--initial-role", role, "--bcrypt-cost=4", "--root-password-file", &password][..],
            // The last check reads both regions.
            &["--backup-to", &folder.path, "--backup-changes", "--allow-stale-reads"],
        ];
        let (pods, client) = pods(Path::new(&folder.beside("run")), &flags.concat(), &as_root()).await;
        link.lead_to(pods.endpoints().pods[0].strip_prefix("http://"));
        Self { pods, client, link, folder }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let endpoints = self.pods.endpoints().pods.join(",");
        setstone(&[arguments, &["--user", "root:pw", "--endpoints", &endpoints]].concat())
    }

    fn standby(&self, source: &Self, action: &str) -> Command {
        self.command(&["standby", action, "--from", &source.link.address, "--from-user", "root:pw"])
    }

    async fn must(&self, arguments: &[&str]) {
        let done = run_async(self.command(arguments)).await;
        assert_eq!(code(&done), 0, "{arguments:?}: {}", stderr(&done));
    }

    /// Writes values that do not compress, so that a copy shows on the link.
    async fn fill(&self, values: usize) {
        let put = async |number: usize| {
            let (mut dice, mut value) = (Dice(number as u64), Vec::new());
            while value.len() < VALUE_BYTES {
                value.extend_from_slice(&dice.roll().to_le_bytes());
            }
            self.client.put(txn::put(format!("filler/{number}"), value)).await.unwrap();
        };
        stream::iter(0..values).map(put).buffer_unordered(32).count().await;
    }

    /// Tries to write without an end, whatever the role of the region.
    async fn write(&self, region: usize, log: &RefCell<Vec<Written>>) {
        for number in 0_u64.. {
            let key = format!("written/{region}/{number}");
            if let Ok(answer) = self.client.put(txn::put(&key, &key)).await {
                let revision = answer.header.revision;
                log.borrow_mut().push(Written { key, revision, region, at: Instant::now() });
            }
            // The pause sets the rate of the load.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts a member from the folder of backups, once that has the revision.
    async fn restored(&self, revision: i64) -> Member {
        block_in_place(|| self.folder.reaches(revision));
        let data = self.folder.beside("restored");
        let flags = ["--data-dir", &data, "--seed", &self.folder.path, "--seed-revision", "keep"];
        let mut member = harness::Member::spawn(&mut serve(&flags));
        member.process.patience = LONGEST;
        member.serves().await;
        member.into()
    }
}

/// Promotes the standby, and checks its users. Returns the longest time without a write, and that of the command.
async fn switch(regions: &[Region; 2], round: usize, log: &RefCell<Vec<Written>>) -> (Duration, Duration) {
    let (old, new) = (&regions[(round + 1) % 2], &regions[round % 2]);
    old.must(&["user", "add", &format!("user-{round}:pw")]).await;
    old.must(&["user", "delete", &format!("user-{}", round - 1)]).await;
    let (before, began) = (log.borrow().len() - 1, Instant::now());
    let promoted = run_async(new.standby(old, "promote")).await;
    let took = began.elapsed();
    assert!(code(&promoted) == 0 && !stderr(&promoted).contains(COPY), "{promoted:?}");
    eventually("the new primary accepts a write", || log.borrow().last().unwrap().region == round % 2).await;
    let pause = log.borrow()[before..].windows(2).map(|pair| pair[1].at - pair[0].at).max().unwrap();
    assert_eq!(new.client.user_list().await.unwrap().value, ["root".to_owned(), format!("user-{round}")]);
    (pause, took)
}

/// Runs all switchovers, and checks the locks and the traffic. Returns the longest pause of writes.
async fn there_and_back(regions: &[Region; 2], store_bytes: usize, log: &RefCell<Vec<Written>>) -> Duration {
    let carried = || regions[0].link.bytes() + regions[1].link.bytes();
    assert!(carried() >= store_bytes, "the first copy shows on the link");
    let first = &regions[0].client;
    first.grant(MOVING_LEASE, 600).await.unwrap();
    first.put(Put { lease: MOVING_LEASE, ..txn::put(format!("moving/{MOVING_LEASE:x}"), "") }).await.unwrap();
    let mut held = Lock::acquire(first.clone(), "staying", LOCK_TTL).await.unwrap();
    eventually("the primary accepts a write", || !log.borrow().is_empty()).await;
    let mut longest = Duration::ZERO;
    for round in 1..=SWITCHOVERS {
        let (new, before) = (&regions[round % 2].client, carried());
        let (pause, took) = switch(regions, round, log).await;
        let next = soon(Lock::acquire(new.clone(), "staying", LOCK_TTL)).await.unwrap();
        assert!(held.is_lost() && next.token() > held.token(), "the lock has two holders");
        held = next;
        assert!(new.keep_alive(MOVING_LEASE).await.unwrap().value > 0);
        assert!(Lock::try_acquire(new.clone(), "moving", LOCK_TTL).await.unwrap().is_none());
        let bytes = carried() - before;
        println!("switchover {round}: pause {pause:.2?}, command {took:.2?}, {bytes} bytes over the link");
        assert!(bytes < store_bytes / 4, "the store was copied");
        longest = longest.max(pause);
    }
    held.unlock().await.unwrap();
    longest
}

/// Waits for the key `last`. Checks that the store has every write at its revision, the filler, and the last users.
async fn assert_has_all(store: &Remote, log: &[Written], values: usize) {
    use setstone::client::{Consistency, Kv, Range};
    waiting::until("the last write arrives", async || Kv::get(store, "last").await.ok()?).await;
    let found = store.get_prefix("written/").await.unwrap();
    let found: BTreeMap<_, _> =
        found.iter().map(|pair| (&pair.key[..], (&pair.value[..], pair.mod_revision))).collect();
    for Written { key, revision, .. } in log {
        assert_eq!(found.get(key.as_bytes()), Some(&(key.as_bytes(), *revision)), "{key}");
    }
    let filler = Range { range_end: "filler0".into(), count_only: true, ..txn::get("filler/") };
    assert_eq!(
        Client::get(store, filler, Consistency::Linearizable).await.unwrap().value.count,
        values as i64
    );
    assert_eq!(store.user_list().await.unwrap().value, ["root".to_owned(), format!("user-{SWITCHOVERS}")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly lag"]
async fn ten_switchovers_lose_nothing_copy_nothing_and_pause_writes_briefly() {
    let bytes =
        std::env::var("SWITCHOVER_MB").map_or(1_000, |text| text.parse::<usize>().unwrap()) * 1_000_000;
    let regions: [Region; 2] = tokio::join!(Region::start("primary"), Region::start("standby")).into();
    let ([east, west], values) = (&regions, bytes / VALUE_BYTES);
    east.fill(values).await;
    east.must(&["user", "add", "user-0:pw"]).await;
    let mut followers =
        [(east, west), (west, east)].map(|(to, from)| Process::start(&mut to.standby(from, "follow")));
    followers[1].patience = LONGEST;
    followers[1].says(" 0 behind").await;
    let copies = || followers.each_ref().map(|follower| follower.log().matches(COPY).count());
    let (copied, log) = (copies(), RefCell::new(Vec::new()));
    let longest = tokio::select! {
        longest = Box::pin(there_and_back(&regions, bytes, &log)) => longest,
        _ = futures::future::join(east.write(0, &log), west.write(1, &log)) => unreachable!(),
    };
    let mut log = log.into_inner();
    println!("{} writes; the longest pause took {longest:.2?}", log.len());
    log.sort_by_key(|write| write.revision);
    let turns = log.chunk_by(|one, next| one.region == next.region).count();
    assert_eq!(turns, SWITCHOVERS + 1, "both regions accepted writes at once");

    let newest = east.client.put(txn::put("last", "")).await.unwrap().header.revision;
    for region in &regions {
        assert_has_all(&region.client, &log, values).await;
        let restored = region.restored(newest).await;
        assert_has_all(&Remote::new(&restored.endpoint, &as_root()).unwrap(), &log, values).await;
        region.must(&["snapshot", "status", &region.folder.path, "--compare"]).await;
    }
    assert_eq!(copies(), copied);
    drop(followers);
    tokio::join!(east.pods.hurry(), west.pods.hurry());
    assert!(longest < Duration::from_secs(2));
}

/// A member that asks for certificates. Its first password of root is its initial role, so each region has its own.
struct Certified<'a> {
    member: Member,
    password: &'a str,
    files: &'a Path,
}

/// Returns a folder with an authority, and the certificates `store` and `root`. Only the second one names a user.
pub(super) fn certificates() -> tempfile::TempDir {
    let (folder, authority) = (tempfile::tempdir().unwrap(), Authority::new("regions"));
    let write = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    write("ca.crt", &authority.pem);
    for common_name in ["store", "root"] {
        let (certificate, key) =
            authority.sign(&Wanted { common_name, hosts: &["127.0.0.1"], ..Wanted::default() });
        write(&format!("{common_name}.crt"), &certificate);
        write(&format!("{common_name}.key"), &key);
    }
    folder
}

impl<'a> Certified<'a> {
    fn start(files: &'a Path, role: &'a str) -> Self {
        std::fs::write(files.join(role), role).unwrap();
        let mut command =
            serve(&["--memory", "--bcrypt-cost=4", "--initial-role", role, "--root-password-file", role]);
        let tls = "--cert-file store.crt --key-file store.key --trusted-ca-file ca.crt --client-cert-auth";
        Self {
            member: Member::start_as(command.args(tls.split(' ')).current_dir(files)),
            password: role,
            files,
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command =
            setstone(&["--cacert", "ca.crt", "--endpoints", &format!("https://{}", self.member.endpoint)]);
        command.args(line.split(' ')).current_dir(self.files);
        command
    }

    fn as_root(&self, line: &str) -> Command {
        self.command(&format!("{line} --cert root.crt --key root.key"))
    }

    /// Returns the command with the credentials that the chart gives a follower with `standby.certSecret`.
    fn standby(&self, source: &Self, action: &str) -> Command {
        self.command(&format!(
            "standby {action} --cert store.crt --key store.key --user root:{} \
             --from https://{} --from-cacert ca.crt --from-cert root.crt --from-key root.key",
            self.password, source.member.endpoint
        ))
    }

    /// Writes a value to the source, and waits until this member has it.
    fn receives(&self, source: &Self, value: &str) {
        succeeds(&mut source.as_root(&format!("put key {value}")));
        until_printed(value, || run(&mut self.as_root("get key --value-only --serializable")));
    }
}

#[test]
fn a_follower_with_a_certificate_keeps_its_access_when_the_users_are_replaced() {
    let files = certificates();
    let [east, west] = ["primary", "standby"].map(|role| Certified::start(files.path(), role));
    let follower = Process::start(&mut west.standby(&east, "follow"));
    west.receives(&east, "loaded");
    assert_fails(&run(&mut west.as_root("get key --user root:standby")), 1, "password");
    west.receives(&east, "followed");
    drop(follower);
    let _follower = Process::start(&mut west.standby(&east, "follow"));
    west.receives(&east, "restarted");
}

#[test]
fn regions_with_certificates_switch_over_and_back() {
    let files = certificates();
    let [east, west] = ["primary", "standby"].map(|role| Certified::start(files.path(), role));
    let _followers =
        [(&west, &east), (&east, &west)].map(|(to, from)| Process::start(&mut to.standby(from, "follow")));
    west.receives(&east, "loaded");
    for (old, new, value) in [(&east, &west, "there"), (&west, &east, "back")] {
        succeeds(&mut new.standby(old, "promote"));
        assert_fails(&run(&mut old.as_root("put key late")), 1, " follows");
        old.receives(new, value);
    }
}

//! A live etcd moves into a cluster, while its clients go on writing.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use harness::usage::peak;
use harness::waiting::{Looks, within};
use setstone::Error;
use setstone::client::{
    Access, Client, Compact, Consistency, Credentials, DeleteRange, Options, Permission, Put, Range, Remote,
    Txn, TxnOp, Watch, Watched, content,
};
use setstone_playground::Playground;
use tokio::time::Instant;
use tonic::Code;

use super::etcd::Etcd;
use super::migrate_command::{Migrate, PATIENCE};
use super::proxy::{Act, Proxy};
use crate::support::leader_among;

/// Ids of leases are above this. A key that ends with the id of its lease would look like a lock.
const LEASES: u64 = 0x100;

fn put(number: u64, lease: i64) -> Put {
    let (key, value) = (format!("key/{}", number % 97), format!("{}", number % 5));
    Put { key: key.into(), value: value.into(), lease, ..Put::default() }
}

/// What clients of the etcd do, again and again.
pub async fn write(store: &Remote, number: u64) -> Result<(), Error> {
    match number % 8 {
        0 => {
            let id = i64::try_from(LEASES + number % 50 + 1).unwrap();
            // A lease that is there stays.
            let _ = store.grant(id, 3_600 + id).await;
            store.put(put(number, id)).await?;
        }
        1 => {
            let delete = DeleteRange { key: "key/1".into(), range_end: "key/3".into(), prev_kv: false };
            let puts =
                (0..20).map(|next| TxnOp::Put(Put { key: format!("txn/{next}").into(), ..put(number, 0) }));
            let success = puts.chain([TxnOp::DeleteRange(delete)]).collect();
            store.txn(Txn { success, ..Txn::default() }).await?;
        }
        2 => {
            let _ = store.revoke(i64::try_from(LEASES + number % 50).unwrap()).await;
        }
        3 => {
            let delete = DeleteRange { key: "key/5".into(), range_end: "key/6".into(), prev_kv: false };
            store.delete(delete).await?;
        }
        4 if number % 200 == 4 => {
            store
                .put(Put { key: "large".into(), value: harness::noise(1_400_000).into(), ..Put::default() })
                .await?;
        }
        _ => {
            store.put(put(number, 0)).await?;
        }
    }
    Ok(())
}

/// A client that writes until it is stopped.
pub struct Load {
    stops: Arc<AtomicBool>,
    writes: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    pub fn start(store: Remote) -> Self {
        let (stops, writes) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (stop, count) = (stops.clone(), writes.clone());
        let task = tokio::spawn(async move {
            while !stop.load(Ordering::Relaxed) {
                let Err(error) = write(&store, count.fetch_add(1, Ordering::Relaxed)).await else { continue };
                let text = error.to_string();
                if text.contains("corrupt cluster") {
                    break;
                }
                // A killed leader may take a lease along that it has granted.
                let has_failed = error.is_outcome_unknown() || error.is_retryable();
                assert!(has_failed || text.contains("lease not found"), "{text}");
            }
        });
        Self { stops, writes, task }
    }

    /// Waits for some more writes.
    pub async fn goes_on(&self) {
        let before = self.writes.load(Ordering::Relaxed);
        let has_more = async || (self.writes.load(Ordering::Relaxed) > before + 200).then_some(());
        within(PATIENCE, "the load goes on", has_more).await;
    }

    /// Waits until the etcd refuses a write.
    async fn is_refused(&self) {
        within(PATIENCE, "the etcd refuses writes", async || self.task.is_finished().then_some(())).await;
    }

    pub async fn stop(self) {
        self.stops.store(true, Ordering::Relaxed);
        self.task.await.unwrap();
    }
}

/// Returns the newest revision. Waits for a new leader if necessary.
pub async fn revision(store: &Remote) -> i64 {
    let none = Range { key: "none".into(), ..Range::default() };
    within(PATIENCE, "there is a leader", async || {
        let answer = store.get(none.clone(), Consistency::Linearizable).await;
        Some(answer.ok()?.header.revision)
    })
    .await
}

/// Checks that the cluster follows, and reaches the present revision of the etcd.
pub async fn catches_up(theirs: &Remote, ours: &Remote) {
    let goal = revision(theirs).await;
    let mut looks = Looks::within(PATIENCE);
    loop {
        let state = ours.following().await;
        if state.as_ref().is_ok_and(|state| state.value.source.is_some() && state.header.revision >= goal) {
            return;
        }
        looks.next(format!("the cluster follows up to revision {goal}: {state:?}")).await;
    }
}

/// Moves the etcd under load, through a killed command and a compaction.
pub async fn move_under_load(etcd: SocketAddr, setstone: SocketAddr) {
    let (from, to) = (etcd.to_string(), setstone.to_string());
    let theirs = Remote::new(&from, &Options::default()).unwrap();
    let ours = Remote::new(&to, &Options::default()).unwrap();
    for number in 0..500 {
        write(&theirs, number).await.unwrap();
    }
    theirs.compact(Compact { revision: 100, physical: false }).await.unwrap();
    let load = Load::start(theirs.clone());

    // One of them loads a snapshot, and the others wait for it.
    let mut all = [(); 3].map(|()| Migrate::start(&to, &["--from", &from]));
    let [one, two, three] = &mut all;
    one.during(two.during(three.during(catches_up(&theirs, &ours)))).await;
    let refused = ours.put(put(1, 0)).await.unwrap_err();
    assert!(refused.to_string().contains("setstone migrate --cut-over"), "{refused}");
    assert!(ours.grant(99, 60).await.unwrap_err().to_string().contains("follows another one"));
    assert!(setstone::client::Kv::get_prefix(&ours, "key/").await.unwrap().len() > 10, "reads are served");

    // Killed, and started again by two operators at once.
    for command in &mut all {
        command.kill().await;
    }
    load.goes_on().await;
    let [mut one, mut two] = [(); 2].map(|()| Migrate::start(&to, &["--from", &from]));
    one.during(two.during(catches_up(&theirs, &ours))).await;
    drop((one, two));

    // What the cluster needs next is compacted when the command starts again.
    load.goes_on().await;
    let compacted = revision(&theirs).await;
    theirs.compact(Compact { revision: compacted, physical: true }).await.unwrap();
    theirs.user_add("root", Some("secret")).await.unwrap();
    theirs.role_add("reader").await.unwrap();
    let mut third = Migrate::start(&to, &["--from", &from]);
    third.during(catches_up(&theirs, &ours)).await;
    assert_eq!(ours.following().await.unwrap().value.compacted, compacted);
    let permission = Permission { access: Access::Read, key: "key/".into(), range_end: "key0".into() };
    theirs.role_grant_permission("reader", permission).await.unwrap();
    third.during(load.goes_on()).await;

    let text = Migrate::start(&to, &["--from", &from, "--cut-over", "--stop-writes"])
        .ends(0, "Both stores are equal")
        .await;
    load.stop().await;
    let newest = revision(&theirs).await;
    assert!(text.contains(&format!("equal at revision {newest}")), "{text}");
    third.ends(0, "opened for writes").await;
    compare(&theirs, &ours, newest, compacted).await;

    // A client goes on where it was.
    let all = Watch { key: "\0".into(), range_end: "\0".into(), start_revision: newest, ..Watch::default() };
    let mut watcher = ours.watch(all);
    let written = ours.put(put(3, 0)).await.unwrap().header.revision;
    assert_eq!(written, newest + 1);
    let mut seen = Vec::new();
    while seen.last() != Some(&written) {
        if let Watched::Events(events) = watcher.next().await.unwrap().unwrap() {
            seen.extend(events.iter().map(|event| event.kv.mod_revision));
        }
    }
    assert_eq!(seen[0], newest);
    Migrate::start(&to, &["--from", &from]).ends(1, "holds data already").await;
    Migrate::start(&to, &["--abort"]).ends(1, "follows no other store").await;
}

/// Compares history, leases and users of both stores.
pub async fn compare(theirs: &Remote, ours: &Remote, newest: i64, compacted: i64) {
    let (a, b) = (theirs.hash(newest).await.unwrap().value, ours.hash(newest).await.unwrap().value);
    assert_eq!((b.hash, b.compact_revision), (a.hash, a.compact_revision));
    let all = |revision| Range { key: "\0".into(), range_end: "\0".into(), revision, ..Range::default() };
    for revision in (compacted..=newest).step_by(101).chain([newest]) {
        let read = async |store: &Remote| store.get(all(revision), Consistency::Linearizable).await;
        assert_eq!(read(ours).await.unwrap().value.kvs, read(theirs).await.unwrap().value.kvs);
    }
    let (mut leases, mut known) = (theirs.leases().await.unwrap().value, ours.leases().await.unwrap().value);
    leases.sort_unstable();
    known.sort_unstable();
    assert_eq!(known, leases);
    assert!(!leases.is_empty());
    for id in leases {
        let (mut a, mut b) = (
            theirs.time_to_live(id, true).await.unwrap().value,
            ours.time_to_live(id, true).await.unwrap().value,
        );
        a.keys.sort_unstable();
        b.keys.sort_unstable();
        assert_eq!((b.granted, b.keys), (a.granted, a.keys), "lease {id}");
    }
    assert_eq!(ours.user_list().await.unwrap().value, theirs.user_list().await.unwrap().value);
    assert_eq!(ours.role_get("reader").await.unwrap().value, theirs.role_get("reader").await.unwrap().value);
}

/// Moves an etcd with authentication, whose users are then those of the cluster.
pub async fn move_with_users(etcd: SocketAddr, setstone: SocketAddr) {
    let (from, to) = (etcd.to_string(), setstone.to_string());
    let theirs = Remote::new(&from, &Options::default()).unwrap();
    theirs.put(put(1, 0)).await.unwrap();
    theirs.user_add("root", Some("secret")).await.unwrap();
    theirs.role_add("root").await.unwrap();
    theirs.user_grant_role("root", "root").await.unwrap();
    theirs.auth_enable().await.unwrap();
    let arguments = ["--from", &from, "--from-user", "root:secret", "--cut-over", "--leave-source-open"];
    Migrate::start(&to, &arguments).ends(0, "Both stores are equal").await;
    let root = Credentials::new("root", "secret");
    let options = Options { credentials: Some(root), ..Options::default() };
    let ours = Remote::new(&to, &options).unwrap();
    assert_eq!(setstone::client::Kv::get_prefix(&ours, "key/").await.unwrap().len(), 1);
    let stranger = Remote::new(&to, &Options::default()).unwrap();
    assert!(stranger.put(put(1, 0)).await.is_err());
}

/// Returns the position of the leader among the endpoints.
async fn leader(store: &Remote) -> usize {
    within(PATIENCE, "there is a leader", async || leader_among(store.connections()).await).await
}

/// Moves an etcd of three members into three pods. The leader of each side is killed while the cluster follows, and
/// once more during the cut-over.
pub async fn move_past_killed_leaders(etcd: &mut [Etcd; 3], pods: &Playground) {
    let from = etcd.each_ref().map(|member| member.address.to_string()).join(",");
    let to = pods.endpoints().pods.join(",");
    let theirs = Remote::new(&from, &Options::default()).unwrap();
    let ours = Remote::new(&to, &Options::default()).unwrap();
    theirs.role_add("reader").await.unwrap();
    let load = Load::start(theirs.clone());
    load.goes_on().await;
    let mut follows = Migrate::start(&to, &["--from", &from]);
    follows.during(catches_up(&theirs, &ours)).await;

    let killed = leader(&theirs).await;
    etcd[killed].kill();
    follows.during(load.goes_on()).await;
    follows.during(catches_up(&theirs, &ours)).await;
    etcd[killed].start_again().await;
    pods.kill(leader(&ours).await.try_into().unwrap()).await.unwrap();
    follows.during(load.goes_on()).await;
    follows.during(catches_up(&theirs, &ours)).await;
    pods.wait_ready(PATIENCE).await.unwrap();

    let (killed, ours_killed) = (leader(&theirs).await, leader(&ours).await);
    let mut moves =
        Migrate::start(&to, &["--from", &from, "--cut-over", "--stop-writes", "--cut-over-timeout", "100s"]);
    moves.during(load.is_refused()).await;
    etcd[killed].kill();
    pods.kill(ours_killed.try_into().unwrap()).await.unwrap();
    let text = moves.ends(0, "Both stores are equal").await;
    load.stop().await;
    etcd[killed].start_again().await;
    pods.wait_ready(PATIENCE).await.unwrap();
    let newest = revision(&theirs).await;
    assert!(text.contains(&format!("equal at revision {newest}")), "{text}");
    follows.ends(0, "opened for writes").await;
    compare(&theirs, &ours, newest, 1).await;
    assert_eq!(ours.put(put(3, 0)).await.unwrap().header.revision, newest + 1);
}

/// Follows an etcd that fails in every way in which it does when its leader is lost, and whose watch goes silent.
pub async fn follow_past_errors(etcd: SocketAddr, setstone: SocketAddr) {
    let (proxy, to) = (Proxy::start(etcd).await, setstone.to_string());
    let theirs = Remote::new(&etcd.to_string(), &Options::default()).unwrap();
    let ours = Remote::new(&to, &Options::default()).unwrap();
    let mut faults = vec![
        ("Snapshot", Act::Break),
        ("LeaseLeases", Act::Break),
        ("AuthStatus", Act::Fail(Code::Unknown, "raft proposal dropped")),
        ("LeaseTimeToLive", Act::Fail(Code::Cancelled, "etcdserver: request canceled")),
        ("LeaseTimeToLive", Act::Fail(Code::DeadlineExceeded, "context deadline exceeded")),
        ("Watch", Act::Stall),
    ];
    let left = Arc::new(AtomicU64::new(u64::MAX));
    let count = left.clone();
    proxy.set(move |method, _| {
        let act = faults.iter().position(|(name, _)| *name == method).map(|place| faults.remove(place).1);
        count.store(faults.len() as u64, Ordering::Relaxed);
        act.unwrap_or(Act::Pass)
    });
    let mut follows = Migrate::start(&to, &["--from", &proxy.address]);
    follows.says("0 behind").await;
    for number in 0..20 {
        write(&theirs, number).await.unwrap();
    }
    // A failed call cancels the others of its comparison, so their faults may come only with the next one.
    let all_happened = async || (left.load(Ordering::Relaxed) == 0).then_some(());
    follows.during(harness::waiting::until("every fault has happened", all_happened)).await;
    follows.during(catches_up(&theirs, &ours)).await;
    assert_eq!(ours.hash(0).await.unwrap().value, theirs.hash(0).await.unwrap().value);
}

/// Cuts over to a cluster whose content differs, which another snapshot mends.
pub async fn move_past_a_difference(etcd: &Etcd, setstone: SocketAddr) {
    let (from, to) = (etcd.address.to_string(), setstone.to_string());
    let theirs = Remote::new(&from, &Options::default()).unwrap();
    let ours = Remote::new(&to, &Options::default()).unwrap();
    theirs.put(put(1, 0)).await.unwrap();
    let mut follows = Migrate::start(&to, &["--from", &from]);
    follows.during(catches_up(&theirs, &ours)).await;
    follows.kill().await;
    let (source, next) = (ours.following().await.unwrap().value.source.unwrap(), revision(&theirs).await + 1);
    let forged = content::Change {
        revision: next,
        create_revision: next,
        version: 1,
        key: "x".into(),
        value: "forged".into(),
        ..content::Change::default()
    };
    let items = vec![content::Item::from(content::item::Item::Change(forged))];
    ours.repeat(content::Repeat { source, items, ..content::Repeat::default() }).await.unwrap();
    let real = Put { key: "x".into(), value: "real".into(), ..Put::default() };
    assert_eq!(theirs.put(real).await.unwrap().header.revision, next);

    Migrate::start(&to, &["--from", &from, "--check"]).ends(0, "the stores differ at revision").await;
    let text =
        Migrate::start(&to, &["--from", &from, "--cut-over", "--stop-writes"]).ends(0, "are equal").await;
    let (preflight, _) = text.split_once("refuses writes").unwrap();
    assert!(preflight.contains("the stores differ at revision"), "{text}");
    assert_eq!(setstone::client::Kv::get(&ours, "x").await.unwrap().unwrap().value, "real");
}

/// Returns the peak memory without the program. How much of a test build is mapped depends on the page cache.
fn peak_mib(pid: u32) -> u64 {
    peak(pid).unwrap().saturating_sub(harness::usage::program(pid)) >> 20
}

/// Moves an etcd with 100,000 keys of 1 KiB. Prints time and memory.
pub async fn move_many_keys(etcd: &Etcd, pods: &Playground) {
    let (from, to) = (etcd.address.to_string(), pods.endpoints().pods.join(","));
    // A hash reads the whole store, so the deadline serves only to catch a hang.
    let options = Options { timeout: std::time::Duration::from_mins(2), ..Options::default() };
    let theirs = Remote::new(&from, &options).unwrap();
    let ours = Remote::new(&to, &options).unwrap();
    for hundred in 0..1_000 {
        let puts = (0..100).map(|next| {
            let (key, value) = (format!("{hundred:03}/{next:02}"), vec![b'v'; 1_024]);
            TxnOp::Put(Put { key: key.into(), value: value.into(), ..Put::default() })
        });
        theirs.txn(Txn { success: puts.collect(), ..Txn::default() }).await.unwrap();
    }
    let started = Instant::now();
    let mut follows = Migrate::start(&to, &["--from", &from]);
    follows.during(catches_up(&theirs, &ours)).await;
    let (loaded, command) = (started.elapsed(), peak_mib(follows.id()));
    follows.kill().await;
    let started = Instant::now();
    Migrate::start(&to, &["--from", &from, "--cut-over", "--stop-writes"])
        .ends(0, "Both stores are equal")
        .await;
    let (cut_over, member) = (started.elapsed(), peak_mib(pods.status().pod(0).unwrap().pid.unwrap()));
    println!(
        "100,000 keys of 1 KiB: loaded in {loaded:.1?}, cut over in {cut_over:.1?}; peak memory of the command \
         {command} MiB, of the member {member} MiB"
    );
    assert!(command < 32, "the command does not hold the store in memory: {command} MiB");
    assert_eq!(ours.hash(0).await.unwrap().value, theirs.hash(0).await.unwrap().value);
}

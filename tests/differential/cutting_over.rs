//! Cut-overs that fail, or that meet a cluster with authentication. The etcd and the cluster never both accept writes.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use harness::Signal;
use harness::waiting::within;
use prost::Message as _;
use setstone::client::{Alarm, AlarmKind, Client, Credentials, NodeId, Options, Put, Refusal, Remote};
use setstone::{Config, Node};
use setstone_proto::client::FollowRequest;
use setstone_proto::client::follow_request::Step;
use setstone_proto::etcdserverpb::AlarmRequest;
use setstone_proto::etcdserverpb::alarm_request::AlarmAction;
use tonic::Code;

use super::etcd::Etcd;
use super::etcd_directory;
use super::migrate_command::{Migrate, PATIENCE};
use super::migrating::catches_up;
use super::proxy::{Act, Proxy};
use crate::support::started;

pub const CUT_OVER: [&str; 2] = ["--cut-over", "--stop-writes"];
pub const UNAVAILABLE: Act = Act::Fail(Code::Unavailable, "not now");
const DENIED: Act = Act::Fail(Code::PermissionDenied, "etcdserver: permission denied");

/// An etcd with one key and an empty member. The command reaches each through a proxy.
pub struct Sides {
    pub etcd: Etcd,
    pub node: Node,
    pub from: Proxy,
    pub to: Proxy,
    pub theirs: Remote,
    pub ours: Remote,
}

/// Starts an empty member.
pub async fn member() -> Node {
    let mut config = Config::in_memory("differential");
    config.auth.bcrypt_cost = 4;
    started(config).await
}

/// Returns a client, with a user and its password or without.
pub fn client(address: SocketAddr, user: Option<(&str, &str)>) -> Remote {
    let credentials = user.map(|(name, password)| Credentials::new(name, password));
    Remote::new(&address.to_string(), &Options { credentials, ..Options::default() }).unwrap()
}

/// Enables authentication.
pub async fn secure(store: &Remote, password: &str) {
    store.user_add("root", Some(password)).await.unwrap();
    store.role_add("root").await.unwrap();
    store.user_grant_role("root", "root").await.unwrap();
    store.auth_enable().await.unwrap();
}

pub async fn accepts_writes(store: &Remote) -> bool {
    let Err(error) = store.put(Put { key: "key".into(), ..Put::default() }).await else { return true };
    let text = error.to_string();
    assert!(text.contains("corrupt cluster") || text.contains("follows another one"), "{text}");
    false
}

/// Returns whether a call raises an alarm.
pub fn is_blocking(method: &str, request: &[u8]) -> bool {
    method == "Alarm" && AlarmRequest::decode(request).unwrap().action() == AlarmAction::Activate
}

/// Returns whether a call asks the cluster to open. The preflight names a revision that the cluster refuses.
fn is_opening(method: &str, request: &[u8]) -> bool {
    method == "Follow"
        && matches!(FollowRequest::decode(request).unwrap().step, Some(Step::OpenAt(at)) if at != i64::MAX)
}

impl Sides {
    pub async fn start(directory: &Path) -> Self {
        let etcd = Etcd::start_with(directory, &["--bcrypt-cost", "4"]).await;
        let node = Box::pin(member()).await;
        let (from, to) = (Proxy::start(etcd.address).await, Proxy::start(node.addresses().client).await);
        let (theirs, ours) = (client(etcd.address, None), client(node.addresses().client, None));
        assert!(accepts_writes(&theirs).await);
        Self { etcd, node, from, to, theirs, ours }
    }

    pub fn migrate(&self, arguments: &[&str]) -> Migrate {
        Migrate::start(&self.to.address, &[&["--from", &self.from.address], arguments].concat())
    }

    /// Returns whether the etcd and the cluster accept writes.
    pub async fn writable(&self) -> (bool, bool) {
        (accepts_writes(&self.theirs).await, accepts_writes(&self.ours).await)
    }

    /// Starts a cut-over that gets no hash once it has blocked the etcd, and waits for that.
    pub async fn stuck_cut_over(&self, arguments: &[&str]) -> Migrate {
        let is_stuck = Arc::new(AtomicBool::new(false));
        let (mut is_blocked, stuck) = (false, is_stuck.clone());
        self.from.set(move |method, request| {
            is_blocked |= is_blocking(method, request);
            if !is_blocked || method != "HashKV" {
                return Act::Pass;
            }
            stuck.store(true, Ordering::Relaxed);
            UNAVAILABLE
        });
        let mut command = self.migrate(&[&CUT_OVER, arguments].concat());
        let is_stuck = async || is_stuck.load(Ordering::Relaxed).then_some(());
        command.during(within(PATIENCE, "the cut-over is stuck", is_stuck)).await;
        command
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_cut_over_leaves_an_etcd_open_only_on_request() {
    let sides = Sides::start(&etcd_directory()).await;
    for arguments in [&["--cut-over"][..], &["--cut-over", "--check"]] {
        let text = sides.migrate(arguments).ends(1, "--stop-writes").await;
        assert!(text.contains("--leave-source-open"), "{text}");
    }
    assert_eq!(sides.ours.following().await.unwrap().header.revision, 1, "it has loaded the etcd");
    sides.migrate(&["--cut-over", "--leave-source-open"]).ends(0, "Both stores are equal").await;
    assert_eq!(sides.writable().await, (true, true));
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_signal_unblocks_the_etcd() {
    let sides = Sides::start(&etcd_directory()).await;
    for (signal, name) in [(Signal::INT, "SIGINT"), (Signal::TERM, "SIGTERM"), (Signal::HUP, "SIGHUP")] {
        let command = sides.stuck_cut_over(&[]).await;
        assert_eq!(sides.writable().await, (false, false));
        command.signal(signal);
        let text = command.ends(1, "The source accepts writes again").await;
        assert!(text.contains(&format!("{name} came before the cut-over")), "{text}");
        assert_eq!(sides.writable().await, (true, false));
    }
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn the_preflight_finds_every_refused_call_before_the_etcd_is_blocked() {
    let sides = Sides::start(&etcd_directory()).await;
    sides.theirs.grant(7, 3_600).await.unwrap();
    sides.migrate(&["--check"]).ends(0, "has not loaded the source yet").await;
    assert_eq!(sides.ours.following().await.unwrap().value.source, None);
    let was_blocked = Arc::new(AtomicBool::new(false));
    for refused in
        ["Snapshot", "Range", "Alarm", "AuthStatus", "LeaseLeases", "LeaseTimeToLive", "Watch", "HashKV"]
    {
        let blocked = was_blocked.clone();
        sides.from.set(move |method, request| {
            blocked.fetch_or(is_blocking(method, request), Ordering::Relaxed);
            if method == refused { DENIED } else { Act::Pass }
        });
        sides.migrate(&["--check"]).ends(1, "permission denied").await;
        sides.migrate(&CUT_OVER).ends(1, "permission denied").await;
        assert!(!was_blocked.load(Ordering::Relaxed), "{refused}");
    }
    sides.from.set(|_, _| Act::Pass);
    sides.migrate(&["--check"]).ends(0, "both stores are equal at revision 2").await;
    assert_eq!(sides.writable().await, (true, false));

    // A real alarm is neither ignored nor cleared.
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: NodeId(0xabc) };
    sides.theirs.set_alarm(alarm, true).await.unwrap();
    sides.migrate(&CUT_OVER).ends(1, "CORRUPT for member abc").await;
    assert_eq!(sides.theirs.alarms().await.unwrap().value, [alarm]);
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn the_etcd_stays_blocked_unless_the_cluster_has_refused_to_open() {
    let sides = Sides::start(&etcd_directory()).await;
    let refusal = Act::Fail(Code::FailedPrecondition, Refusal::NotContinued.to_string().leak());
    sides.to.set(move |method, request| if is_opening(method, request) { refusal } else { Act::Pass });
    sides.migrate(&CUT_OVER).ends(1, "refused to open").await;
    assert_eq!(sides.writable().await, (true, false));

    // The first request opens the cluster, and its answer is lost. The second one is refused for another reason.
    let mut acts = [Act::LoseAnswer].into_iter();
    sides.to.set(
        move |method, request| {
            if is_opening(method, request) { acts.next().unwrap_or(DENIED) } else { Act::Pass }
        },
    );
    let text = sides.migrate(&CUT_OVER).ends(4, "the source stays blocked").await;
    assert!(text.contains("`setstone status`"), "{text}");
    assert_eq!(sides.writable().await, (false, true));
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_cluster_that_comes_back_empty_does_not_count_as_opened() {
    let (sides, empty) = (Sides::start(&etcd_directory()).await, member().await);
    let command = sides.stuck_cut_over(&["--timeout", "2s"]).await;
    sides.to.redirect(empty.addresses().client);
    command.ends(1, "again with an empty cluster. The source accepts writes again").await;
    assert!(accepts_writes(&sides.theirs).await);
    empty.shutdown().await;
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn a_cluster_keeps_its_root_only_if_the_etcd_has_no_authentication() {
    for is_secured_later in [false, true] {
        let sides = Sides::start(&etcd_directory()).await;
        let address = sides.node.addresses().client;
        secure(&sides.ours, "ours").await;
        let root = client(address, Some(("root", "ours")));
        root.user_add("ann", Some("a")).await.unwrap();
        sides.migrate(&["--user", "root:ours"]).ends(1, "users or roles besides root").await;
        root.user_delete("ann").await.unwrap();

        sides.theirs.user_add("root", Some("theirs")).await.unwrap();
        sides.theirs.user_grant_role("root", "root").await.unwrap();
        let mut follows = sides.migrate(&["--user", "root:ours"]);
        follows.during(catches_up(&sides.theirs, &root)).await;
        follows.kill().await;
        if is_secured_later {
            // This does not raise the auth revision.
            sides.theirs.auth_enable().await.unwrap();
        } else {
            sides.theirs.role_add("needs another snapshot").await.unwrap();
        }
        let arguments =
            ["--user", "root:ours", "--from-user", "root:theirs", "--cut-over", "--leave-source-open"];
        sides.migrate(&arguments).ends(0, "Both stores are equal").await;
        for (user, is_known) in [
            (None, false),
            (Some(("root", "ours")), !is_secured_later),
            (Some(("root", "theirs")), is_secured_later),
        ] {
            let read = setstone::client::Kv::get(&client(address, user), "key").await;
            assert_eq!(read.is_ok_and(|found| found.is_some()), is_known, "{user:?}");
        }
        sides.node.shutdown().await;
    }
}

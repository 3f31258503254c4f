//! Moves from every supported version of etcd, and cut-overs that wait for a time to pass. `.ci/all migrate` runs them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use harness::Signal;
use harness::certificates::{Authority, Wanted};
use setstone::client::{
    Access, Client, Compact, Consistency, DeleteRange, Lock, Permission, Put, Range, Remote,
};

use super::cutting_over::{
    CUT_OVER, Sides, UNAVAILABLE, accepts_writes, client, is_blocking, member, secure,
};
use super::etcd::Etcd;
use super::etcd_directory;
use super::migrate_command::Migrate;
use super::migrating::{Load, catches_up, compare, revision, write};
use super::proxy::Act;
use crate::support::shelf::Shelf;

/// Returns the directory of an older etcd.
fn older(version: &str) -> PathBuf {
    let directory = std::env::var_os("OLDER_ETCD_BIN").filter(|text| !text.is_empty());
    let directory =
        directory.expect("OLDER_ETCD_BIN must name the directory that tests/tools/etcd/build-older prints");
    PathBuf::from(directory).join(version)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd, older etcd"]
async fn etcd_3_4_moves() {
    Box::pin(version_moves(&older("3.4"), "3.4.")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd, older etcd"]
async fn etcd_3_5_moves() {
    Box::pin(version_moves(&older("3.5"), "3.5.")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd, older etcd"]
async fn etcd_3_6_moves() {
    Box::pin(version_moves(&older("3.6"), "3.6.")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd"]
async fn etcd_3_7_moves() {
    Box::pin(version_moves(&etcd_directory(), "3.7.")).await;
}

/// Runs what depends on the version of etcd: its hashes, users, alarms and leases.
async fn version_moves(directory: &Path, version: &str) {
    Box::pin(move_with_tls_and_users(directory, version)).await;
    Box::pin(one_cut_over_at_a_time(directory)).await;
    Box::pin(no_lock_has_two_holders(directory)).await;
}

/// Gives the user `ann` permissions as only etcd stores them.
async fn grant_odd_permissions(theirs: &Remote, version: &str) {
    theirs.role_add("reader").await.unwrap();
    theirs.role_add("odd").await.unwrap();
    theirs.user_add("ann", Some("old")).await.unwrap();
    theirs.user_grant_role("ann", "odd").await.unwrap();
    let grant = async |access, key: &'static str, range_end: &'static str| {
        theirs
            .role_grant_permission("odd", Permission { access, key: key.into(), range_end: range_end.into() })
            .await
    };
    // etcd replaces a permission only if it is the first one with its key.
    grant(Access::Read, "b", "").await.unwrap();
    grant(Access::Read, "b", "d").await.unwrap();
    grant(Access::Write, "b", "d").await.unwrap();
    grant(Access::Write, "x", "\0").await.unwrap();
    for (key, range_end) in [("p", "f"), ("g", "g"), ("", "c"), ("", "\0")] {
        assert_eq!(
            grant(Access::ReadWrite, key, range_end).await.is_ok(),
            version == "3.4.",
            "{key} {range_end}"
        );
    }
}

/// Returns which keys a user may read, and which write.
async fn effects(user: &Remote) -> Vec<(&'static str, bool, bool)> {
    let mut effects = Vec::new();
    for key in ["a", "b", "c", "d", "f", "g", "h", "p", "q", "x", "z"] {
        let read = user.get(Range { key: key.into(), ..Range::default() }, Consistency::Linearizable).await;
        let written = user.put(Put { key: key.into(), ..Put::default() }).await;
        effects.push((key, read.is_ok(), written.is_ok()));
    }
    effects
}

async fn move_with_tls_and_users(directory: &Path, version: &str) {
    let (authority, shelf) = (Authority::new("etcd"), Shelf::new());
    shelf.put("ca.crt", &authority.pem);
    shelf.keep("etcd", &authority.sign(&Wanted { hosts: &["127.0.0.1"], ..Wanted::default() }));
    shelf.keep("mover", &authority.sign(&Wanted { common_name: "mover", serial: 2, ..Wanted::default() }));
    let [ca, etcd_cert, etcd_key, cert, key] =
        ["ca.crt", "etcd.crt", "etcd.key", "mover.crt", "mover.key"].map(|name| shelf.text(name));
    let tls =
        ["--trusted-ca-file", &ca, "--cert-file", &etcd_cert, "--key-file", &etcd_key, "--client-cert-auth"];
    let (etcd, from) = Etcd::start_with_tls(directory, &[&tls[..], &["--bcrypt-cost", "4"]].concat()).await;
    let node = member().await;
    let (to, root) = (node.addresses().client.to_string(), Some(("root", "secret")));
    let (theirs, ours) = (client(etcd.address, root), client(node.addresses().client, root));
    assert!(theirs.status().await.unwrap().value.version.starts_with(version));
    for number in 0..300 {
        write(&theirs, number).await.unwrap();
    }
    // The versions differ in whether they keep a deletion at the compacted revision.
    let delete = DeleteRange { key: "txn/1".into(), ..DeleteRange::default() };
    let compacted = theirs.delete(delete).await.unwrap().header.revision;
    theirs.compact(Compact { revision: compacted, physical: true }).await.unwrap();
    grant_odd_permissions(&theirs, version).await;
    secure(&theirs, "secret").await;
    let expected = effects(&client(etcd.address, Some(("ann", "old")))).await;
    assert!(expected.contains(&("c", true, true)) && expected.contains(&("h", false, false)), "{expected:?}");

    let access = ["--from", &from, "--from-cacert", &ca, "--from-cert", &cert, "--from-key", &key];
    let migrate =
        |user, more: &[&str]| Migrate::start(&to, &[&access[..], &["--from-user", user], more].concat());
    migrate("ann:old", &["--check"]).ends(1, "permission denied").await;
    migrate("root:secret", &["--check"]).ends(0, "A cut-over has all that it needs").await;
    let load = Load::start(theirs.clone());
    let mut follows = migrate("root:secret", &[]);
    follows.says("loaded revision").await;
    follows.during(load.goes_on()).await;
    follows.during(catches_up(&theirs, &ours)).await;
    load.stop().await;
    // etcd 3.4 shows this change only in a snapshot. The cut-over must load one, while the other command follows.
    theirs.user_change_password("ann", "new").await.unwrap();
    let load = Load::start(theirs.clone());
    migrate("root:secret", &CUT_OVER).ends(0, "Both stores are equal").await;
    load.stop().await;
    follows.ends(0, "opened for writes").await;
    assert!(!accepts_writes(&theirs).await);
    compare(&theirs, &ours, revision(&theirs).await, compacted).await;
    assert_eq!(effects(&client(node.addresses().client, Some(("ann", "new")))).await, expected);
    node.shutdown().await;
}

async fn one_cut_over_at_a_time(directory: &Path) {
    let sides = Sides::start(directory).await;
    let first = sides.stuck_cut_over(&[]).await;
    sides.migrate(&CUT_OVER).ends(1, "another cut-over of this source is running").await;
    assert_eq!(sides.writable().await, (false, false));
    first.signal(Signal::TERM);
    first.ends(1, "The source accepts writes again").await;
    assert_eq!(sides.writable().await, (true, false));

    // The killed one may have asked the cluster to open, so the failure of the next one does not unblock the etcd.
    sides.stuck_cut_over(&[]).await.kill().await;
    let next = sides.stuck_cut_over(&[]).await;
    next.signal(Signal::TERM);
    next.ends(1, "The source still refuses writes").await;
    assert_eq!(sides.writable().await, (false, false));
    sides.from.set(|_, _| Act::Pass);
    sides.migrate(&CUT_OVER).ends(0, "Both stores are equal").await;
    assert_eq!(sides.writable().await, (false, true));
    sides.node.shutdown().await;
}

async fn no_lock_has_two_holders(directory: &Path) {
    let sides = Sides::start(directory).await;
    // This holder comes after the preflight: the call that blocks the etcd fails until then.
    let is_held = Arc::new(AtomicBool::new(false));
    let held = is_held.clone();
    sides.from.set(move |method, request| {
        if is_blocking(method, request) && !held.load(Ordering::Relaxed) { UNAVAILABLE } else { Act::Pass }
    });
    let mut command = sides.migrate(&CUT_OVER);
    command.says("refuses writes from now on").await;
    let lock = Lock::acquire(sides.theirs.clone(), "job", Duration::from_secs(8)).await.unwrap();
    is_held.store(true, Ordering::Relaxed);
    let text = command.ends(1, "with the key job/").await;
    assert!(text.contains("The source accepts writes again"), "{text}");
    let text = sides.migrate(&CUT_OVER).ends(1, "is renewed").await;
    assert!(!text.contains("refuses writes"), "{text}");
    assert_eq!(sides.writable().await, (true, false));
    sides.migrate(&["--check", "--ignore-leases"]).ends(0, "A cut-over has all that it needs").await;
    drop(lock);

    // A lock whose lease is too long to watch, and one whose holder was killed.
    for (lease, ttl) in [(0xa, 600), (0xb, 6)] {
        sides.theirs.grant(lease, ttl).await.unwrap();
        sides
            .theirs
            .put(Put { key: format!("other/{lease:x}").into(), lease, ..Put::default() })
            .await
            .unwrap();
    }
    let text = sides.migrate(&["--check"]).ends(1, "other/a holds a lock").await;
    assert!(!text.contains("other/b"), "{text}");
    sides.theirs.revoke(0xa).await.unwrap();
    sides.migrate(&CUT_OVER).ends(0, "Both stores are equal").await;
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd"]
async fn the_etcd_is_unblocked_when_the_cluster_is_lost() {
    let sides = Sides::start(&etcd_directory()).await;
    let command = sides.stuck_cut_over(&["--cut-over-timeout", "15s"]).await;
    sides.to.set(|_, _| Act::Break);
    sides.from.set(|_, _| Act::Pass);
    let text = command.ends(1, "did not succeed within 15 s").await;
    assert!(text.contains("The source accepts writes again"), "{text}");
    assert_eq!(sides.writable().await, (true, false));
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd"]
async fn the_message_says_how_to_unblock_an_etcd_that_was_not_reached() {
    let mut sides = Sides::start(&etcd_directory()).await;
    let command = sides.stuck_cut_over(&[]).await;
    sides.etcd.kill();
    command.signal(Signal::INT);
    let text = command.ends(1, "run `etcdctl alarm disarm` on the source").await;
    assert!(text.contains("SIGINT came before the cut-over"), "{text}");
    sides.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "weekly migrate: needs etcd"]
async fn a_cut_over_whose_alarm_was_disarmed_does_not_open_the_cluster() {
    let sides = Sides::start(&etcd_directory()).await;
    let command = sides.stuck_cut_over(&[]).await;
    for alarm in sides.theirs.alarms().await.unwrap().value {
        sides.theirs.set_alarm(alarm, false).await.unwrap();
    }
    sides.from.set(|_, _| Act::Pass);
    command.ends(1, "was disarmed during the cut-over").await;
    assert_eq!(sides.writable().await, (true, false));
    sides.node.shutdown().await;
}

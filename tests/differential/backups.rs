//! Backups of one server as the content of the other.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use harness::command::{command, json, run};
use setstone::client::{Client, Credentials, Options, Remote};
use setstone::{Config, Node};
use setstone_backups as backups;
use setstone_env::real_files::RealFiles;
use setstone_proto::authpb::{Permission, UserAddOptions};
use setstone_proto::content::{Change, Head, item};
use setstone_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use setstone_proto::etcdserverpb::{self as pb, request_op};
use tokio::time::Instant;

use super::auth::AuthCall;
use super::etcd::Etcd;
use super::program::{Call, everything_at};
use super::side::{Answer, Side};

/// Number of small keys of a large store.
const KEYS: u64 = 100_000;
/// Number of keys in one transaction, which both servers accept.
const BATCH: u64 = 100;

/// Fetches a backup of the server at this address.
async fn save(address: SocketAddr, options: &Options, path: &Path) {
    let store = Remote::new(&address.to_string(), options).unwrap();
    std::fs::write(path, crate::support::bytes_of(store.snapshot().await.unwrap().value).await).unwrap();
}

/// Returns the content of a backup without the changes that compaction has to remove, which each server does
/// in its own time.
fn content(path: &Path) -> (Head, Vec<item::Item>) {
    let mut content = backups::open(&RealFiles, path).unwrap();
    let mut items = Vec::new();
    while let Some(item) = content.next().unwrap() {
        items.push(item.item.unwrap());
    }
    let head = Head { bytes: 0, ..*content.head() };
    let mut newest = BTreeMap::new();
    for item in &items {
        if let item::Item::Change(change) = item
            && change.revision <= head.compacted
        {
            newest.insert(change.key.clone(), (change.revision, change.sub));
        }
    }
    let is_kept = |change: &Change| {
        change.revision > head.compacted
            || newest[&change.key] == (change.revision, change.sub)
                && (!change.deleted || change.revision == head.compacted)
    };
    items.retain(|item| !matches!(item, item::Item::Change(change) if !is_kept(change)));
    (head, items)
}

async fn hash(address: SocketAddr) -> pb::HashKvResponse {
    let channel = crate::support::channel(address).await;
    let hash = MaintenanceClient::new(channel).hash_kv(pb::HashKvRequest { revision: 0 }).await;
    pb::HashKvResponse { header: None, ..hash.unwrap().into_inner() }
}

/// Compares the backups of two servers that have executed the same calls, and turns both into an etcd.
pub async fn compare(directory: &Path, theirs: SocketAddr, ours: SocketAddr) {
    let files = tempfile::tempdir().unwrap();
    let (of_etcd, of_setstone) = (files.path().join("etcd"), files.path().join("setstone"));
    save(theirs, &Options::default(), &of_etcd).await;
    save(ours, &Options::default(), &of_setstone).await;
    let ((head, items), (our_head, our_items)) = (content(&of_etcd), content(&of_setstone));
    assert_eq!(our_head, head);
    for (ours, theirs) in our_items.iter().zip(&items) {
        assert_eq!(ours, theirs);
    }
    assert_eq!(our_items.len(), items.len());
    // etcd hashes the bytes of all changes.
    let restored = Etcd::restored(directory, &of_setstone, &[]).await;
    assert_eq!(hash(restored.address).await, hash(theirs).await);
}

/// Makes a call that must succeed.
async fn done(side: &mut Side, token: Option<&String>, call: Call) -> Answer {
    let answer = side.call_as(token.cloned(), &call).await;
    assert!(!matches!(answer, Answer::Failed { .. }), "{}: {call:?}: {answer:?}", side.name);
    answer
}

fn put(key: String, value: Vec<u8>, lease: i64) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() }
}

async fn fill(side: &mut Side) {
    for id in [7, -9, 1 << 40] {
        done(side, None, Call::Grant(pb::LeaseGrantRequest { id, ttl: 3_600 })).await;
    }
    for batch in 0..KEYS / BATCH {
        // Some keys are written again, and some belong to a lease.
        let put = |number: u64| {
            let number = batch * BATCH + number;
            let lease = if (100..140).contains(&batch) { 7 } else { 0 };
            let request = put(format!("key/{}", number % (KEYS - 5_000)), number.to_string().into(), lease);
            pb::RequestOp { request: Some(request_op::Request::RequestPut(request)) }
        };
        let success = (0..BATCH).map(put).collect();
        done(side, None, Call::Txn(pb::TxnRequest { success, ..Default::default() })).await;
    }
    for number in 0..5 {
        done(side, None, Call::Put(put(format!("large/{number}"), vec![number; 1_000_000], 0))).await;
    }
    // Compressed values with a history, some with a lease, among empty ones.
    for number in 0..200 {
        let (value, lease) =
            (harness::prose(number, 6_000 * (number % 4) as usize), 7 * (number % 3 / 2) as i64);
        done(side, None, Call::Put(put(format!("pod/{}", number % 70), value, lease))).await;
    }
    let deleted = pb::DeleteRangeRequest { key: "key/5".into(), range_end: "key/6".into(), prev_kv: false };
    done(side, None, Call::Delete(deleted)).await;
    done(side, None, Call::Compact(pb::CompactionRequest { revision: 900, physical: false })).await;
}

async fn add_users(side: &mut Side) {
    let user = |name: &str, password: &str| {
        AuthCall::UserAdd(pb::AuthUserAddRequest {
            name: name.into(),
            password: password.into(),
            options: Some(UserAddOptions { no_password: password.is_empty() }),
            hashed_password: String::new(),
        })
    };
    let grant = |user: &str, role: &str| {
        AuthCall::GrantRole(pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
    };
    let perm = Permission {
        perm_type: 0,
        key: Bytes::from_static(b"key/1"),
        range_end: Bytes::from_static(b"key/2"),
    };
    let calls = [
        AuthCall::RoleAdd(pb::AuthRoleAddRequest { name: "reader".into() }),
        AuthCall::Permit(pb::AuthRoleGrantPermissionRequest { name: "reader".into(), perm: Some(perm) }),
        user("root", "secret"),
        user("ann", "pass"),
        user("certificate", ""),
        grant("root", "root"),
        grant("ann", "reader"),
        AuthCall::Enable,
    ];
    for call in calls {
        done(side, None, Call::Auth(call)).await;
    }
}

async fn token(side: &mut Side, name: &str, password: &str) -> String {
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    done(side, None, Call::Auth(AuthCall::Authenticate(request))).await;
    side.token.clone().unwrap()
}

/// Who makes a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum User {
    Root,
    Ann,
}

/// Makes the same calls to two servers, whose answers must be equal.
async fn must_agree(sides: &mut [Side; 2], calls: Vec<(User, Call)>) {
    let mut tokens = Vec::new();
    for side in sides.iter_mut() {
        tokens.push([token(side, "root", "secret").await, token(side, "ann", "pass").await]);
    }
    for (user, call) in calls {
        let mut answers = Vec::new();
        for (side, tokens) in sides.iter_mut().zip(&tokens) {
            answers.push(side.call_as(Some(tokens[user as usize].clone()), &call).await);
        }
        let text = |answer: &Answer| format!("{answer:?}").chars().take(2_000).collect::<String>();
        assert!(
            answers[0].is_like(&answers[1]),
            "{call:?}\n{}: {}\n{}: {}",
            sides[0].name,
            text(&answers[0]),
            sides[1].name,
            text(&answers[1])
        );
    }
}

/// Returns calls that show all of the store: its hash, keys, leases, users and roles.
fn views(leases: &[i64]) -> Vec<(User, Call)> {
    let range = |key: &str, end: &str| {
        Call::Range(pb::RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            range_end: Bytes::copy_from_slice(end.as_bytes()),
            ..Default::default()
        })
    };
    let user = |name: &str| Call::Auth(AuthCall::UserGet(pb::AuthUserGetRequest { name: name.into() }));
    let mut calls = vec![Call::Hash(0), everything_at(0), Call::Leases];
    for id in leases.iter().copied() {
        // A restored lease has its full time.
        calls.push(Call::KeepAlive(pb::LeaseKeepAliveRequest { id }));
        calls.push(Call::TimeToLive(pb::LeaseTimeToLiveRequest { id, keys: true }));
    }
    calls.extend([
        Call::Auth(AuthCall::Status),
        Call::Auth(AuthCall::UserList),
        Call::Auth(AuthCall::RoleList),
        user("ann"),
        user("certificate"),
        Call::Auth(AuthCall::RoleGet(pb::AuthRoleGetRequest { role: "reader".into() })),
    ]);
    let of_root = calls.into_iter().map(|call| (User::Root, call));
    of_root.chain([(User::Ann, range("key/1", "key/2")), (User::Ann, range("key/2", "key/3"))]).collect()
}

/// Compares what `etcdutl` tells about a backup with what Setstone does.
fn check_status(directory: &Path, path: &Path) {
    let etcdutl = ["snapshot", "status", "--write-out", "json"];
    let told = json(&run(command(directory.join("etcdutl"), &etcdutl).arg(path)));
    let found = backups::etcd::status(&RealFiles, path).unwrap();
    let expected = serde_json::json!({
        "hash": found.hash,
        "revision": found.revision,
        "totalKey": found.keys,
        "totalSize": found.bytes,
        "version": found.version,
    });
    assert_eq!(told, expected);
}

/// Fills a member, makes an etcd from its backup, and another member from that etcd's. All must agree.
pub async fn move_to_etcd_and_back(directory: &Path, mut ours: Side, address: SocketAddr) {
    fill(&mut ours).await;
    add_users(&mut ours).await;
    let files = tempfile::tempdir().unwrap();
    let (path, back) = (files.path().join("backup.db"), files.path().join("back.db"));
    // Clones of credentials share a token, and etcd waits for the log index that the token of another cluster names.
    let options = || Options { credentials: Some(Credentials::new("root", "secret")), ..Options::default() };
    save(address, &options(), &path).await;
    check_status(directory, &path);

    let etcd = Etcd::restored(directory, &path, &["--bcrypt-cost", "4"]).await;
    let mut sides = [ours, Side::connect("etcd", etcd.address).await];
    let more = [
        everything_at(900),
        everything_at(950),
        everything_at(899),
        // The etcd continues with the next revision and version, and ends a lease with its keys.
        Call::Put(pb::PutRequest { prev_kv: true, ..put("key/1".into(), b"later".into(), 0) }),
        Call::Revoke(pb::LeaseRevokeRequest { id: 7 }),
        Call::Compact(pb::CompactionRequest { revision: 1_000, physical: true }),
        Call::Hash(0),
        everything_at(0),
    ];
    let more = more.into_iter().map(|call| (User::Root, call));
    must_agree(&mut sides, views(&[7, -9]).into_iter().chain(more).collect()).await;

    save(etcd.address, &options(), &back).await;
    let mut config = Config::in_memory("back");
    config.auth.bcrypt_cost = 4;
    config.seed = Some(back.to_str().unwrap().parse().unwrap());
    let node = Node::builder().config(config).set("seed-revision", "keep").start().await.unwrap();
    node.ready(Instant::now() + Duration::from_mins(1)).await.unwrap();
    let [_, etcd_side] = sides;
    let mut sides = [etcd_side, Side::connect("setstone again", node.addresses().client).await];
    let put = Call::Put(pb::PutRequest { prev_kv: true, ..put("key/1".into(), b"last".into(), -9) });
    let more = [put, Call::Hash(0), everything_at(0)].into_iter().map(|call| (User::Root, call));
    // A restore raises the auth revision, so that older tokens are invalid.
    let views =
        views(&[-9, 1 << 40]).into_iter().filter(|(_, call)| !matches!(call, Call::Auth(AuthCall::Status)));
    must_agree(&mut sides, views.chain(more).collect()).await;
    drop(sides);
    node.shutdown().await;
}

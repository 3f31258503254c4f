//! Clients that are admitted: some are identified by their certificates, and none notices when certificates
//! are replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use harness::certificates::{Authority, Wanted};
use harness::command::{command, etcd_directory, run_async, said};
use harness::waiting::until;
use setstone::Config;
use setstone::client::{Access, ClientTls, Credentials, Kv, Options, Permission, Remote};
use setstone::config::AuthConfig;
use setstone_types::limits;

use super::world::{World, alone, hasty, https, options, remote};
use crate::support::{SETSTONE, started};

#[tokio::test]
async fn the_common_name_is_the_user() {
    let world = World::new();
    let auth =
        AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, common_names: true, ..AuthConfig::default() };
    let node = started(Config { client_tls: Some(world.mutual()), auth, ..Config::in_memory("alone") }).await;
    let at = node.addresses().client;
    let root = remote(at, Some(world.user("root")));
    root.user_add("root", Some("root")).await.unwrap();
    root.role_add("root").await.unwrap();
    root.user_grant_role("root", "root").await.unwrap();
    root.user_add("alice", Some("alice")).await.unwrap();
    root.role_add("r").await.unwrap();
    let permission = Permission {
        access: Access::ReadWrite,
        key: Bytes::from_static(b"a"),
        range_end: Bytes::from_static(b"b"),
    };
    root.role_grant_permission("r", permission).await.unwrap();
    root.user_grant_role("alice", "r").await.unwrap();
    root.auth_enable().await.unwrap();

    let alice = remote(at, Some(world.user("alice")));
    alice.put("a1", "v").await.unwrap();
    assert!(alice.put("b1", "v").await.unwrap_err().to_string().contains("permission denied"));
    // etcd's answer to an unknown user.
    let bob = remote(at, Some(world.user("bob")));
    assert!(bob.get("a1").await.unwrap_err().to_string().contains("permission denied"));
    root.put("b1", "v").await.unwrap();
    // A token takes precedence over the certificate.
    let mut as_root = options(Some(world.user("alice")));
    as_root.credentials = Some(Credentials::new("root", "root"));
    Remote::new(&at.to_string(), &as_root).unwrap().put("b1", "w").await.unwrap();

    // The gateway does not identify users by certificates.
    let answer = https(at, world.user("alice"), "POST /v3/kv/range", r#"{"key":"YTE="}"#).await;
    assert!(answer.contains("etcdserver: user name is empty"), "{answer}");
    node.shutdown().await;
}

#[tokio::test]
async fn without_etcds_flag_a_common_name_is_nobody() {
    let world = World::new();
    let auth = AuthConfig { bcrypt_cost: limits::BCRYPT_COST_MIN, ..AuthConfig::default() };
    let node = started(Config { client_tls: Some(world.mutual()), auth, ..Config::in_memory("alone") }).await;
    let root = remote(node.addresses().client, Some(world.user("root")));
    root.user_add("root", Some("root")).await.unwrap();
    root.role_add("root").await.unwrap();
    root.user_grant_role("root", "root").await.unwrap();
    root.auth_enable().await.unwrap();
    let error = root.put("k", "v").await.unwrap_err();
    assert!(error.to_string().contains("user name is empty"), "{error}");
    node.shutdown().await;
}

/// Calls over existing and over new connections, none of which may fail.
struct Load {
    calls: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    fn start(at: std::net::SocketAddr, tls: &ClientTls) -> Self {
        let (calls, stop): (Arc<AtomicU64>, Arc<AtomicBool>) = Default::default();
        let kept = remote(at, Some(tls.clone()));
        let options = options(Some(tls.clone()));
        let tasks = (0..4).map(|number| {
            let (calls, stop, kept, options) = (calls.clone(), stop.clone(), kept.clone(), options.clone());
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let new = || Remote::new(&at.to_string(), &options).unwrap();
                    let client = if number % 2 == 0 { kept.clone() } else { new() };
                    client.put(format!("k{number}"), "v").await.unwrap();
                    calls.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        Self { tasks: tasks.collect(), calls, stop }
    }

    async fn more(&self, count: u64) {
        let from = self.calls.load(Ordering::Relaxed);
        until("calls go on", async || {
            let failed = self.tasks.iter().any(tokio::task::JoinHandle::is_finished);
            assert!(!failed, "a call failed");
            (self.calls.load(Ordering::Relaxed) >= from + count).then_some(())
        })
        .await;
    }

    /// Waits long enough for the member to check its files several times.
    async fn long(&self) {
        let begin = tokio::time::Instant::now();
        while begin.elapsed() < limits::TLS_LOOK_INTERVAL * 3 {
            self.more(10).await;
        }
    }

    async fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_replaced_under_load_and_no_call_fails() {
    let world = World::new();
    let node = alone(Some(world.mutual())).await;
    let at = node.addresses().client;
    // First trust both the current and the next authority, as in any replacement of authorities.
    let next = Authority::new("the next authority");
    let both = format!("{}{}", world.authority.pem, next.pem);
    let user = world.authority.sign(&Wanted { common_name: "alice", ..Wanted::default() });
    let tls = world.shelf.client("alice", &world.authority, Some(&user));
    world.shelf.put("alice-ca.crt", &both);
    world.shelf.put("trusted.crt", &both);
    let load = Load::start(at, &tls);
    load.more(50).await;

    // A damaged file changes nothing.
    let good = world.server();
    world.shelf.put("server.crt", "nonsense");
    let only_next = world.shelf.client("only-next", &next, Some(&user));
    load.long().await;
    let is_new = async || hasty(at, Some(only_next.clone())).get("k0").await.ok();
    assert!(is_new().await.is_none(), "the old one is shown still");
    world.shelf.keep("server", &good);
    load.long().await;

    // Replace the server's certificate, then the client's, then remove the old authority.
    let hosts: &[&str] = &["localhost", "127.0.0.1"];
    world.shelf.keep("server", &next.sign(&Wanted { hosts, serial: 8, ..Wanted::default() }));
    until("the new certificate is shown", async || is_new().await).await;
    load.more(50).await;
    world.shelf.keep("alice", &next.sign(&Wanted { common_name: "alice", serial: 9, ..Wanted::default() }));
    load.more(50).await;
    world.shelf.put("trusted.crt", &next.pem);
    until("the old authority's certificates are refused", async || {
        let old = world.shelf.client("old", &next, Some(&user));
        hasty(at, Some(old)).get("k0").await.err()
    })
    .await;
    load.more(50).await;
    load.stop().await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_certificate_that_is_revoked_opens_no_further_connection() {
    let world = World::new();
    let crl = Some(world.shelf.put("crl.pem", &world.authority.revoke(&[])));
    let node = alone(Some(setstone::internal::transport::tls::Tls { crl, ..world.mutual() })).await;
    let at = node.addresses().client;
    let alice = world.user("alice");
    remote(at, Some(alice.clone())).put("k", "v").await.unwrap();
    world.shelf.put("crl.pem", &world.authority.revoke(&[77]));
    until("it is refused", async || hasty(at, Some(alice.clone())).get("k").await.err()).await;
    super::world::is_refused(&node, "client", "revoked", 0).await;
    node.shutdown().await;
}

/// A connection that is never made sends nothing, so the write goes to the next member.
#[tokio::test]
async fn a_member_that_is_silent_during_the_handshake_costs_no_write() {
    let world = World::new();
    let node = alone(Some(world.mutual())).await;
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoints = format!("https://{},https://{}", silent.local_addr().unwrap(), node.addresses().client);
    let connect_timeout = std::time::Duration::from_millis(200);
    let options = Options { connect_timeout, ..options(Some(world.user("alice"))) };
    let store = Remote::new(&endpoints, &options).unwrap();
    Kv::put(&store, "k", "v").await.unwrap();
    node.shutdown().await;
}

#[tokio::test]
async fn the_command_line_speaks_tls() {
    speaks_tls(SETSTONE).await;
}

#[tokio::test]
#[ignore = "slow: needs etcd"]
async fn etcdctl_speaks_tls() {
    speaks_tls(etcd_directory().join("etcdctl").to_str().unwrap()).await;
}

/// Writes and reads with a command line that has etcdctl's flags for TLS.
async fn speaks_tls(program: &str) {
    let world = World::new();
    let node = alone(Some(world.mutual())).await;
    let at = node.addresses().client.to_string();
    world.user("alice");
    let (ca, cert, key) =
        (world.shelf.text("alice-ca.crt"), world.shelf.text("alice.crt"), world.shelf.text("alice.key"));
    let run = async |program: &str, arguments: &[&str]| {
        let output = run_async(command(program, arguments)).await;
        (output.status.success(), said(&output))
    };
    let endpoint = ["--endpoints", &at];
    let secure = ["--cacert", &ca, "--cert", &cert, "--key", &key];
    let put = [&endpoint[..], &secure, &["put", "k", program]].concat();
    let (worked, said) = run(program, &put).await;
    assert!(worked, "{program}: {said}");
    let any = ["--insecure-skip-tls-verify", "--cert", &cert, "--key", &key];
    let url = format!("https://{at}");
    let get = [&["--endpoints", url.as_str()][..], &any, &["get", "k"]].concat();
    let (worked, said) = run(program, &get).await;
    assert!(worked && said.contains(program), "{program}: {said}");
    if program == SETSTONE {
        let (worked, said) = run(program, &[&endpoint[..], &["--timeout", "2s", "get", "k"]].concat()).await;
        assert!(!worked, "{said}");
        let (worked, said) =
            run(program, &[&endpoint[..], &["--cacert", "/nowhere", "get", "k"]].concat()).await;
        assert!(!worked && said.contains("TLS: /nowhere: "), "{said}");
    }
    node.shutdown().await;
}

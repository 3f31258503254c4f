//! `setstone etcd` with etcd's flags for TLS: three processes that use TLS for peers and clients, and one
//! that creates its own certificates.

use std::path::Path;
use std::time::Duration;

use harness::certificates::{Authority, Wanted};
use harness::command::{command, etcd_directory, run_async, said};
use harness::etcd::{Member, initial_cluster};
use harness::waiting::until;
use setstone::client::{self, ClientTls, Connector, Kv, Options, Remote};

use super::world::options;
use crate::support::shelf::Shelf;
use crate::support::{SETSTONE, leader_among};

/// Starts three members that use TLS on all ports. Also returns their flag `--initial-cluster`.
async fn start_three(shelf: &Shelf, flags: &[&str]) -> ([Member; 3], String) {
    let mut members = ["a", "b", "c"].map(|name| Member::new(&[SETSTONE, "etcd"], &shelf.path(""), name));
    members.iter_mut().for_each(|member| member.scheme = "https");
    let cluster = initial_cluster(&members);
    members.iter_mut().for_each(|member| member.spawn(&[flags, &[&cluster]].concat()));
    for member in &mut members {
        member.serves().await;
    }
    (members, cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_behind_etcds_flags_speak_tls() {
    with_cluster(async |_, _| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: needs etcd"]
async fn etcdctl_reaches_members_behind_etcds_flags() {
    let program = etcd_directory().join("etcdctl");
    with_cluster(async |endpoints, shelf| etcdctl(&program, endpoints, shelf).await).await;
}

/// Starts three members with TLS, checks them, and restarts their leader. Then calls `check` with their endpoints.
async fn with_cluster(check: impl AsyncFnOnce(&str, &Shelf)) {
    let (shelf, authority) = (Shelf::new(), Authority::new("etcd's authority"));
    shelf.put("ca.crt", &authority.pem);
    let hosts: &[&str] = &["localhost", "127.0.0.1"];
    shelf.keep("server", &authority.sign(&Wanted { common_name: "server", hosts, ..Wanted::default() }));
    let (ca, cert, key) = (shelf.text("ca.crt"), shelf.text("server.crt"), shelf.text("server.key"));
    let mut flags = Vec::new();
    for prefix in ["", "peer-"] {
        flags.extend([
            format!("--{prefix}cert-file={cert}"),
            format!("--{prefix}key-file={key}"),
            format!("--{prefix}trusted-ca-file={ca}"),
        ]);
    }
    flags.extend(
        ["--client-cert-auth", "--peer-client-cert-auth", "--tls-min-version=TLS1.3"].map(Into::into),
    );
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let (mut members, cluster) = start_three(&shelf, &flags).await;
    let user = authority.sign(&Wanted { common_name: "alice", ..Wanted::default() });
    let tls = shelf.client("alice", &authority, Some(&user));
    let endpoints: Vec<String> = members.iter().map(|member| format!("https://{}", member.client)).collect();
    let client = Remote::new(&endpoints.join(","), &options(Some(tls.clone()))).unwrap();
    client.put("k", "v").await.unwrap();
    let listed = client::Client::members(&client).await.unwrap().value;
    assert!(listed.iter().all(|member| member.peer_urls[0].starts_with("https://127.0.0.1:")), "{listed:?}");

    // A client's certificate does not open the peer port, because it names no member's address.
    let peer = tokio::net::TcpStream::connect(members[0].peer).await.unwrap();
    let mut stream = Connector::new(tls).unwrap().connect(Box::new(peer), "localhost").await.unwrap();
    let closed = tokio::io::AsyncReadExt::read(&mut stream, &mut [0]).await;
    assert!(!matches!(closed, Ok(1)), "{closed:?}");

    let leader = until("there is a leader", async || leader_among(client.connections()).await).await;
    members[leader].kill();
    until("writes go on", async || client.put("k", "w").await.ok()).await;
    members[leader].start(&[&flags[..], &[&cluster]].concat()).await;
    client.put("k", "x").await.unwrap();
    check(&endpoints.join(","), &shelf).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_copy_finds_its_original_with_a_certificate_that_names_only_their_address() {
    let (shelf, authority) = (Shelf::new(), Authority::new("etcd's authority"));
    shelf.put("ca.crt", &authority.pem);
    let member = |name: &str, host: &str| {
        shelf.keep(name, &authority.sign(&Wanted { common_name: name, hosts: &[host], ..Wanted::default() }));
        let mut member = Member::new(&[SETSTONE, "etcd"], &shelf.path(""), name);
        member.scheme = "https";
        // Connections come from 127.0.0.1, which no certificate names.
        member.peer.set_ip(host.parse().unwrap());
        member.program.extend([
            format!("--peer-cert-file={}", shelf.text(&format!("{name}.crt"))),
            format!("--peer-key-file={}", shelf.text(&format!("{name}.key"))),
            format!("--peer-trusted-ca-file={}", shelf.text("ca.crt")),
            "--peer-client-cert-auth".into(),
            "--auto-tls".into(),
        ]);
        member
    };
    let mut members = [member("a", "127.0.0.2"), member("b", "127.0.0.3")];
    let cluster = initial_cluster(&members);
    members.iter_mut().for_each(|member| member.spawn(&[&cluster]));
    for member in &mut members {
        member.serves().await;
    }
    let ([original, _], mut copy) = (&mut members, member("copy", "127.0.0.2"));
    original.kill();
    harness::files::copy(&original.data, &copy.data);
    // After a restart, the original knows its peers only from its disk.
    original.start(&[&cluster]).await;
    copy.spawn(&[&cluster, "--name=a", &format!("--initial-advertise-peer-urls={}", original.peer_url())]);
    copy.says("with its node id 0#1").await;
}

/// Checks the cluster with a real etcdctl.
async fn etcdctl(program: &Path, endpoints: &str, shelf: &Shelf) {
    let (ca, cert, key) = (shelf.text("alice-ca.crt"), shelf.text("alice.crt"), shelf.text("alice.key"));
    let secure = ["--endpoints", endpoints, "--cacert", &ca, "--cert", &cert, "--key", &key];
    for (words, expected) in [
        (&["endpoint", "health"][..], "is healthy"),
        (&["endpoint", "status"], "3.7."),
        (&["get", "k"], "x"),
        (&["member", "list"], "https://127.0.0.1:"),
    ] {
        let output = run_async(command(program, &[&secure, words].concat())).await;
        let said = said(&output);
        assert!(output.status.success() && said.contains(expected), "{words:?}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_make_their_own_certificates_form_a_cluster() {
    let shelf = Shelf::new();
    let (members, _) = start_three(&shelf, &["--auto-tls", "--peer-auto-tls"]).await;
    let anyone = ClientTls { takes_any_server: true, ..ClientTls::default() };
    let endpoints: Vec<String> = members.iter().map(|member| member.client.to_string()).collect();
    let with =
        |tls| Remote::new(&endpoints.join(","), &Options { timeout: Duration::from_secs(5), ..options(tls) });
    with(Some(anyone)).unwrap().put("k", "v").await.unwrap();
    with(None).unwrap().put("k", "v").await.unwrap_err();
}

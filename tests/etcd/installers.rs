//! Settings that installers and hardening guides write.

use std::net::{Ipv6Addr, SocketAddr};

use harness::certificates::{Authority, Wanted};
use harness::command::{assert_fails, command, run, succeeds};
use harness::ports::free_addresses;
use harness::web::{Connection, get, request, try_get};
use setstone::client::{ClientTls, Connector};

use super::{Calls as _, Member, SETSTONE, etcd, prepared};

/// Returns a port's answer to an HTTP request over TLS.
async fn https(address: SocketAddr, path: &str) -> String {
    let connector = Connector::new(ClientTls { takes_any_server: true, ..ClientTls::default() }).unwrap();
    let stream = Box::new(tokio::net::TcpStream::connect(address).await.unwrap());
    let mut connection = Connection::over(connector.connect_http1(stream, "localhost").await.unwrap()).await;
    connection.ask(request(&format!("GET {path}"), &[], "")).await.unwrap().body
}

async fn start(member: &mut Member, flags: &[String]) {
    let mut command =
        etcd(&["--data-dir", member.data.to_str().unwrap(), "--log-outputs", member.log.to_str().unwrap()]);
    member.replace(command.args(flags));
    member.serves().await;
}

#[tokio::test]
async fn ports_with_and_without_tls_serve_side_by_side_also_after_a_restart_without_the_initial_flags() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "default");
    std::fs::create_dir(&member.data).unwrap();
    for name in ["config", "name"] {
        std::fs::write(member.data.join(name), "of the installer").unwrap();
    }
    let ([secure, metrics, secure_metrics], plain, peer) = (free_addresses(), member.client, member.peer);
    let flags = [
        format!("--listen-client-urls=http://{plain},https://{secure}"),
        format!("--advertise-client-urls=https://{secure}"),
        format!("--listen-metrics-urls=https://{secure_metrics},http://{metrics}"),
        format!("--listen-peer-urls=https://{peer}"),
        "--auto-tls".into(),
        "--peer-auto-tls".into(),
        "--host-whitelist=localhost".into(),
    ];
    let initial = [
        format!("--initial-advertise-peer-urls=https://{peer}"),
        format!("--initial-cluster=default=https://{peer}"),
    ];
    start(&mut member, &[&flags[..], &initial].concat()).await;
    member.put("k", "v").await.unwrap();
    member.terminate().await;

    start(&mut member, &flags).await;
    assert_eq!(member.get("k", false).await.unwrap().as_deref(), Some("v"));
    assert_eq!(member.members().await[0].peer_ur_ls, [format!("https://{peer}")]);
    for address in [secure, secure_metrics] {
        assert!(https(address, "/metrics").await.contains("etcd_server_has_leader 1"));
        assert!(!try_get(address, "/metrics").await.unwrap_or_default().body.contains("etcd_server"));
    }
    assert!(get(metrics, "/metrics").await.body.contains("etcd_server_has_leader 1"));
    assert_eq!(get(plain, "/version").await.status, 421, "the host x is not listed");
}

#[tokio::test]
async fn the_unspecified_address_covers_both_families_and_the_settings_of_serve_apply() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "default");
    let (port, password) = (member.client.port(), root.path().join("password"));
    std::fs::write(&password, "\u{feff}correct horse\r\n\r\n").unwrap();
    let flags = [
        format!("--listen-client-urls=http://0.0.0.0:{port},http://[::]:{port}"),
        format!("--advertise-client-urls={}", member.client_url()),
        format!("--listen-peer-urls=http://{}", member.peer),
        format!("--root-password-file={}", password.display()),
        "--host-whitelist=a,X".into(),
    ];
    start(&mut member, &flags).await;
    assert!(get(member.client, "/version").await.body.contains("etcdserver"));
    // A machine without IPv6 has no such client.
    let has_six = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    let by_six = try_get((Ipv6Addr::LOCALHOST, port).into(), "/version").await.unwrap_or_default();
    assert_eq!(by_six.body.contains("etcdserver"), has_six);
    assert!(member.put("k", "v").await.is_err());
    let put = ["put", "k", "v", "--user=root:correct horse", "--timeout=1 min"];
    succeeds(command(SETSTONE, &put).args(["--endpoints", &member.client_url()]));
}

#[tokio::test]
async fn certificates_keys_and_passwords_may_come_from_pipes() {
    let root = tempfile::tempdir().unwrap();
    let authority = Authority::new("ca");
    let (certificate, key) = authority.sign(&Wanted { hosts: &["127.0.0.1"], ..Wanted::default() });
    let shell = |script: &str| {
        // Each pipe is named twice, as a file is read again for each connection.
        let pipes = r#"exec 5< <(echo "$CA") 6< <(echo "$CERT") 7< <(echo "$KEY") 8< <(echo secret)"#;
        let mut shell = command("bash", &["-c", &format!("{pipes}; {script} \"$@\""), SETSTONE]);
        shell.envs([("CA", &authority.pem), ("CERT", &certificate), ("KEY", &key)]);
        shell
    };
    let mut member = prepared(root.path(), "m");
    member.scheme = "https";
    let mut server = shell(
        "exec $0 etcd --root-password-file /dev/fd/8 --auth-token jwt,sign-method=HS256,priv-key=/dev/fd/7",
    );
    for flag in ["trusted-ca-file=/dev/fd/5", "cert-file=/dev/fd/6", "key-file=/dev/fd/7"] {
        server.args([format!("--{flag}"), format!("--peer-{flag}")]);
    }
    server.args(member.flags());
    member.replace(&mut server);
    member.process().says("ready to serve client requests").await;
    for trust in ["$0 --cacert /dev/fd/5", "SSL_CERT_FILE=/dev/fd/5 $0"] {
        let client =
            format!("{trust} --cert /dev/fd/6 --key /dev/fd/7 --user root --password-file /dev/fd/8");
        succeeds(shell(&client).args([
            "endpoint",
            "status",
            "--cluster",
            "--endpoints",
            &member.client_url(),
        ]));
    }
}

#[tokio::test]
async fn the_log_names_a_peer_whose_name_cannot_be_resolved() {
    let root = tempfile::tempdir().unwrap();
    let (mut member, silent) =
        (prepared(root.path(), "m"), std::net::UdpSocket::bind("127.0.0.1:0").unwrap());
    let cluster = format!("--initial-cluster=m={},n=http://n.peers.test:2380", member.peer_url());
    member.spawn(&[&cluster, &format!("--dns-server={}", silent.local_addr().unwrap())]);
    member.says(r#"cannot resolve the name of a peer; trying again","name":"n.peers.test""#).await;
}

#[tokio::test]
async fn a_key_with_capitals_leaves_no_data_behind_in_the_default_directory() {
    let root = tempfile::tempdir().unwrap();
    let mut member = prepared(root.path(), "default");
    let urls =
        format!("listen-client-urls: {}\nlisten-peer-urls: http://{}", member.client_url(), member.peer);
    let log = member.log.display().to_string();
    let with_line = |line: &str| {
        std::fs::write(root.path().join("etcd.yaml"), format!("{urls}\nlog-outputs: [{log}]\n{line}"))
            .unwrap();
        let mut command = etcd(&["--config-file=etcd.yaml"]);
        command.current_dir(root.path());
        command
    };
    member.replace(&mut with_line(""));
    member.serves().await;
    member.put("k", "v").await.unwrap();
    member.terminate().await;

    for (line, named) in [("Data-Dir: wanted", "wanted"), ("Name: other", "other.etcd")] {
        let both = format!("the data directory is {named}, but default.etcd holds a member's data");
        assert_fails(&run(&mut with_line(line)), 12, &both);
        assert!(!root.path().join(named).exists());
    }
    for (line, directory) in [("Data-Dir: ./default.etcd/", "default.etcd"), ("Data-Dir: wanted", "wanted")] {
        std::fs::rename(root.path().join("default.etcd"), root.path().join(directory)).unwrap();
        member.replace(&mut with_line(line));
        member.serves().await;
        assert_eq!(member.get("k", false).await.unwrap().as_deref(), Some("v"));
        member.terminate().await;
    }
}

#[tokio::test]
async fn a_member_joins_with_what_member_add_printed_while_another_has_not_started() {
    let root = tempfile::tempdir().unwrap();
    let mut first = prepared(root.path(), "m1");
    first.start(&["--max-learners=2"]).await;
    first.add_soon(&prepared(root.path(), "m2").peer_url(), true).await;
    let mut third = prepared(root.path(), "m3");
    // The member sorts the URLs.
    let urls = format!("http://localhost:{},{}", third.peer.port(), third.peer_url());
    let printed = first.must(&format!("member add m3 --learner --peer-urls={urls}"));
    let cluster = printed.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER=")).unwrap();
    let cluster = cluster.trim_matches('"');
    assert!(cluster.split(',').any(|entry| entry.starts_with('=')), "{cluster}");
    third.spawn(&["--initial-cluster-state=existing", "--initial-cluster", cluster]);
    first.until_members(&[("", false), ("m1", true), ("m3", false)]).await;
}

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use clap::{Args, Command, FromArgMatches};
use setstone::config::{Cluster, Config, Data};
use setstone::internal::settings::Setting;
use setstone::internal::transport::tls::{Identity, Version};

use super::*;

const POD: &[(&str, &str)] = &[
    ("SETSTONE_POD_NAME", "setstone-2"),
    ("SETSTONE_POD_NAMESPACE", "shop"),
    ("SETSTONE_POD_INDEX", "2"),
    ("SETSTONE_SERVICE_NAME", "peers"),
    ("SETSTONE_POD_IP", "10.1.2.3"),
    ("SETSTONE_EXPECTED", "3"),
];

fn flags(arguments: &[&str]) -> Flags {
    let command = Flags::augment_args(Command::new("serve").no_binary_name(true));
    Flags::from_arg_matches(&command.try_get_matches_from(arguments).unwrap()).unwrap()
}

fn with(arguments: &[&str], variables: &[(&str, &str)], file: Option<&str>) -> Result<Resolved, String> {
    let variables: BTreeMap<String, String> =
        variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let inputs = Inputs {
        variables: &|name| variables.get(name).cloned(),
        read: &|_| file.map(str::to_owned).ok_or_else(|| io::ErrorKind::NotFound.into()),
        resolv_conf: "search shop.svc.k8s.example\n",
    };
    resolve_and_check(&flags(arguments), &inputs, &Vec::from_iter(variables.clone()))
}

fn config(arguments: &[&str], variables: &[(&str, &str)]) -> Config {
    with(arguments, variables, None).unwrap().config
}

fn refusal(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    with(arguments, variables, None).unwrap_err()
}

#[test]
fn nothing_given_is_one_member_on_disk() {
    let settings = with(&[], &[], None).unwrap();
    let config = settings.config;
    assert!(matches!(config.cluster, Cluster::Single));
    assert!(matches!(&config.data, Data::Directory(path) if path == Path::new("setstone-0.setstone")));
    assert_eq!(config.name, "setstone-0");
    assert_eq!(config.listen_client.to_string(), "127.0.0.1:2379");
    assert_eq!(config.listen_admin.unwrap().to_string(), "127.0.0.1:2381");
    assert_eq!(config.client_urls(config.listen_client), ["http://127.0.0.1:2379"]);
    assert!(config.internal.compact_near_quota);
    assert_eq!(config.drain_delay, Duration::ZERO);
    assert_eq!(config.dns_server, None);
    assert_eq!((settings.process.log.as_str(), settings.process.logs_json), ("info", false));
    assert!(!settings.process.exit_with_stdin);
}

#[test]
fn a_pod_is_described_by_its_environment() {
    let settings = with(&[], &[POD, &[("SETSTONE_DNS_SERVER", "10.96.0.10:53")]].concat(), None).unwrap();
    let config = settings.config;
    let Cluster::StatefulSet { pod, expected } = &config.cluster else { panic!("{:?}", config.cluster) };
    assert_eq!((pod.ordinal, *expected), (2, 3));
    assert_eq!(pod.fqdn(), "setstone-2.peers.shop.svc.k8s.example");
    assert_eq!(config.name, "setstone-2");
    assert_eq!(config.listen_client.to_string(), "10.1.2.3:2379");
    assert_eq!(config.listen_peer.to_string(), "10.1.2.3:2380");
    assert_eq!(config.listen_admin.unwrap().to_string(), "10.1.2.3:2381");
    let urls = config.client_urls(config.listen_client);
    assert_eq!(urls, ["http://setstone-2.peers.shop.svc.k8s.example:2379"]);
    assert_eq!(config.drain_delay, Duration::from_secs(3));
    assert_eq!(config.dns_server.unwrap().to_string(), "10.96.0.10:53");
}

#[test]
fn the_pods_ports_follow_the_listeners() {
    let config = config(&["--listen-peer", "0.0.0.0:9", "--listen-client", "0.0.0.0:8"], POD);
    let Cluster::StatefulSet { pod, .. } = config.cluster else { panic!() };
    assert_eq!((pod.peer_port, pod.client_port), (9, 8));
    assert_eq!(pod.peer_address_of(0), "setstone-0.peers.shop.svc.k8s.example:9");
}

#[test]
fn a_member_of_a_fixed_list_listens_where_the_list_says() {
    let variables =
        [("SETSTONE_PEERS", "127.0.0.1:7000,127.0.0.1:7001,other:7002"), ("SETSTONE_ORDINAL", "1")];
    let first = config(&[], &variables);
    let Cluster::Fixed { ordinal, peers } = &first.cluster else { panic!() };
    assert_eq!((*ordinal, peers.len()), (1, 3));
    assert_eq!(first.name, "setstone-1");
    assert_eq!(first.listen_peer.to_string(), "127.0.0.1:7001");
    assert_eq!(config(&["--ordinal", "2"], &variables).listen_peer.to_string(), "0.0.0.0:7002");
    assert_eq!(config(&["--listen-peer", "[::1]:5"], &variables).listen_peer.to_string(), "[::1]:5");
}

#[test]
fn flag_beats_variable_beats_file_beats_default() {
    let file = Some(
        "name = \"from-file\"\nlog-entries-kept = 7\nmemory = true\npeers = [\"a:1\", \"b:2\"]\nordinal = 1\n",
    );
    let settings = with(
        &["--config", "x.toml", "--name", "from-flag"],
        &[("SETSTONE_NAME", "from-variable"), ("SETSTONE_LOG_ENTRIES_KEPT", "8")],
        file,
    )
    .unwrap();
    assert_eq!(settings.config.name, "from-flag");
    assert_eq!(settings.config.tuning.log_entries_kept, 8);
    assert!(matches!(settings.config.data, Data::Memory));
    assert!(matches!(settings.config.cluster, Cluster::Fixed { ordinal: 1, .. }));
    let from_file = with(&[], &[("SETSTONE_CONFIG", "x.toml")], file).unwrap();
    assert_eq!(from_file.config.name, "from-file");
    assert_eq!(from_file.config.tuning.log_entries_kept, 7);
}

#[test]
fn an_empty_variable_is_not_set() {
    let names: Vec<String> = settings::all().map(Setting::variable).collect();
    let empty: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(config(&[], &empty).name, "setstone-0");
    assert!(matches!(config(&[], &[("SETSTONE_POD_NAME", "")]).cluster, Cluster::Single));
}

#[test]
fn switches_take_a_value_only_after_an_equals_sign() {
    assert!(matches!(config(&["--memory"], &[]).data, Data::Memory));
    assert!(matches!(config(&["--memory=false"], &[("SETSTONE_MEMORY", "1")]).data, Data::Directory(_)));
    assert!(matches!(config(&["--engine", "memory"], &[]).data, Data::Memory));
    assert!(with(&["--exit-with-stdin"], &[], None).unwrap().process.exit_with_stdin);
    assert_eq!(config(&["--listen-admin", "none"], &[]).listen_admin, None);
}

#[test]
fn what_is_wrong_is_named_with_its_place_and_value() {
    for (arguments, variables, expected) in [
        (&["--listen-client", "x"][..], &[][..], "--listen-client=\"x\": not an address; use ip:port"),
        (
            &[],
            &[("SETSTONE_LISTEN_PEER", "a:b")],
            "SETSTONE_LISTEN_PEER=\"a:b\": not an address; use ip:port",
        ),
        (&["--engine", "x"], &[], "--engine=\"x\": not an engine; use disk or memory"),
        (
            &["--memory", "--engine", "disk"],
            &[],
            "--memory=\"true\": contradicts --engine disk; remove one of them",
        ),
        (&["--memory=2"], &[], "--memory=\"2\": not a boolean; use true or false"),
        (&["--log-format", "xml"], &[], "--log-format=\"xml\": not a log format; use text or json"),
        (
            &["--heartbeat", "1x"],
            &[],
            "--heartbeat=\"1x\": not a duration: \"1x\"; use a value such as 500ms, 5s, 1h30m or 7d",
        ),
        (
            &["--engine-cache", "1MX"],
            &[],
            "--engine-cache=\"1MX\": not a number of bytes; use a value such as 1048576, 64KiB, 1.5MiB or 8GB",
        ),
        (
            &["--name", "a b"],
            &[],
            "--name=\"a b\": not a valid name; use 1 to 253 characters without spaces or control characters",
        ),
        (
            &["--peers", "a:1"],
            &[],
            "SETSTONE_ORDINAL (or --ordinal) is not set: it is the position of this member in --peers, counted from 0",
        ),
        (
            &["--ordinal", "1"],
            &[],
            "SETSTONE_PEERS (or --peers) is not set: --ordinal is a position in that list",
        ),
        (&["--peers", "a:1,a:1", "--ordinal", "0"], &[], "--peers=\"a:1,a:1\": \"a:1\" is listed twice"),
        (
            &["--peers", "a:1,b", "--ordinal", "0"],
            &[],
            "--peers=\"a:1,b\": endpoint \"b\": has no port from 1 to 65535",
        ),
        (
            &["--peers", "http://a:1", "--ordinal", "0"],
            &[],
            "--peers=\"http://a:1\": \"http://a:1\" is not host:port",
        ),
        (
            &["--peers", "a:1", "--ordinal", "1"],
            &[],
            "ordinal 1 is not in the list of 1 peers, which counts from 0",
        ),
        (
            &["--cert-file", "c"],
            &[],
            "--key-file is not set: the certificate is useless without its private key",
        ),
        (&["--trusted-ca-file", "ca"], &[], "--cert-file is not set: TLS needs a certificate for this port"),
        (
            &["--client-cert-auth"],
            &[],
            "--client-cert-auth needs TLS on its port; set --cert-file and --key-file",
        ),
        (
            &["--peer-cert-file", "c", "--peer-key-file", "k"],
            &[],
            "TLS between members: require certificates, and set the file of the trusted CA",
        ),
        (
            &["--tls-min-version", "TLS1.1", "--auto-tls"],
            &[],
            "--tls-min-version=\"TLS1.1\": is not a supported version of TLS; use TLS1.2 or TLS1.3",
        ),
        (&["--ordinal", "65536"], &[], "--ordinal=\"65536\": not a number from 0 to 65535"),
        (
            &["--advertise-client-url", "ftp://a:1"],
            &[],
            "--advertise-client-url=\"ftp://a:1\": endpoint \"ftp://a:1\": the scheme is not http, https, unix or unixs",
        ),
        (
            &[
                "--listen-client",
                "127.0.0.1:5",
                "--listen-peer",
                "127.0.0.1:5",
                "--peers",
                "a:1",
                "--ordinal",
                "0",
            ],
            &[],
            "the peer and the client listener are both at 127.0.0.1:5",
        ),
        (
            &["--drain-delay", "30s"],
            &[],
            "the grace period of 25s is too short for a stop; with the drain delay of 30s it needs at least 30s",
        ),
        (
            &["--election-max", "300ms"],
            &[],
            "the maximum election timeout of 300ms is too short; use more than the minimum of 400ms",
        ),
        (
            &["--heartbeat", "200ms"],
            &[],
            "the minimum election timeout of 400ms is too short; use at least three heartbeats of 200ms",
        ),
        (&["--heartbeat", "0"], &[], "the heartbeat interval of 0ns is too short; use at least 1ms"),
        (&["--api-server", "https://a"], &[], "--api-server=\"https://a\": has no port from 1 to 65535"),
        (
            &["--api-server", "a:6443"],
            &[],
            "--api-server=\"a:6443\": not a URL; start it with http:// or https://",
        ),
        (&[], &[("SETSTONE_POD_IP", "x")], "SETSTONE_POD_IP=\"x\": not an IP address"),
    ] {
        assert_eq!(refusal(arguments, variables), expected, "{arguments:?} {variables:?}");
    }
}

#[test]
fn a_member_that_is_alone_has_no_peer_listener_to_collide_with() {
    let config = config(&["--listen-client", "127.0.0.1:5", "--listen-peer", "127.0.0.1:5"], &[]);
    assert!(matches!(config.cluster, Cluster::Single));
}

#[test]
fn a_pod_must_say_who_it_is_and_how_many_are_expected() {
    let without = |name: &str| POD.iter().copied().filter(|(known, _)| *known != name).collect::<Vec<_>>();
    assert!(
        refusal(&[], &without("SETSTONE_EXPECTED"))
            .starts_with("SETSTONE_EXPECTED (or --expected) is not set")
    );
    assert_eq!(refusal(&[], &without("SETSTONE_SERVICE_NAME")), "SETSTONE_SERVICE_NAME is not set");
    assert_eq!(refusal(&["--expected", "0"], POD), "--expected=\"0\": not a number from 1 to 65535");
    assert!(refusal(&["--peers", "a:1"], POD).contains("this is a pod of a StatefulSet"));
}

#[test]
fn a_file_that_cannot_be_used_is_named() {
    let refusal = |file| with(&["--config", "x.toml"], &[], file).unwrap_err();
    assert_eq!(refusal(None), "x.toml: entity not found");
    assert_eq!(
        refusal(Some("nmae = \"x\"")),
        "x.toml: unknown setting \"nmae\"; `setstone serve --help` lists the settings"
    );
    assert_eq!(
        refusal(Some("config = \"x\"")),
        "x.toml: unknown setting \"config\"; `setstone serve --help` lists the settings"
    );
    assert!(refusal(Some("name =")).starts_with("x.toml: "));
    assert_eq!(
        refusal(Some("name = [1]")),
        "x.toml: name: not a string, a number, a boolean or a list of strings"
    );
    assert_eq!(refusal(Some("ordinal = -1")), "x.toml: ordinal=\"-1\": not a number from 0 to 65535");
}

#[test]
fn the_limit_on_transactions_can_be_raised() {
    assert_eq!(config(&["--max-txn-ops", "1024"], &[]).requests.txn_operations, 1_024);
    assert_eq!(config(&[], &[("SETSTONE_MAX_TXN_OPS", "999")]).requests.txn_operations, 999);
    assert_eq!(config(&["--quota-backend-bytes", "-1"], &[]).tuning.maintenance.quota_bytes, -1);
}

#[test]
fn a_pod_with_an_ipv6_address_is_reached_at_the_unspecified_address_of_its_manifest() {
    let variables =
        [POD, &[("SETSTONE_POD_IP", "fd00::7"), ("SETSTONE_LISTEN_CLIENT", "0.0.0.0:2379")]].concat();
    let config = config(&["--listen-admin", "0.0.0.0:2381"], &variables);
    let ports = [config.listen_client, config.listen_peer, config.listen_admin.unwrap()];
    assert_eq!(ports.map(|at| at.to_string()), ["[::]:2379", "[fd00::7]:2380", "[::]:2381"]);
}

#[test]
fn a_pod_serves_both_families() {
    let variables = [POD, &[("SETSTONE_POD_IPS", "10.1.2.3,fd00::7")]].concat();
    let config =
        config(&["--listen-client", "0.0.0.0:2379", "--listen-client-plain", "0.0.0.0:9"], &variables);
    let ports = [config.listen_client, config.also_listen.client[0], config.internal.plain_clients[0]];
    assert_eq!(ports.map(|at| at.to_string()), ["[::]:2379", "[::]:9", "[::]:9"]);
    assert_eq!(format!("{:?}", config.internal.pod_ips), "[10.1.2.3, fd00::7]");
    let error = with(&[], &[("SETSTONE_POD_IPS", "10.1.2.3,x")], None).unwrap_err();
    assert!(error.contains("not a list of IP addresses"), "{error}");
}

#[test]
fn settings_that_ask_for_peers_and_name_none_are_a_mistake() {
    let (one, three) = (("SETSTONE_EXPECTED", "1"), ("SETSTONE_EXPECTED", "3"));
    let service = ("SETSTONE_SERVICE_NAME", "peers");
    for (variables, is_mistake) in [
        (&[three][..], true),
        (&[service], true),
        (&[one, service, ("SETSTONE_POD_INDEX", "1")], true),
        (&[three, ("SETSTONE_PEERS", "a:1"), ("SETSTONE_ORDINAL", "0")], true),
        (&[one, service, ("SETSTONE_POD_INDEX", "0")], false),
        (POD, false),
        (&[], false),
    ] {
        assert_eq!(config(&[], variables).internal.alone_by_mistake.is_some(), is_mistake, "{variables:?}");
    }
}

#[test]
fn tls_is_named_as_etcds() {
    assert!(config(&[], &[]).client_tls.is_none() && config(&[], &[]).peer_tls.is_none());
    let client = [
        ("SETSTONE_CERT_FILE", "c"),
        ("SETSTONE_KEY_FILE", "k"),
        ("SETSTONE_TRUSTED_CA_FILE", "ca"),
        ("SETSTONE_CLIENT_CERT_AUTH", "true"),
        ("SETSTONE_CLIENT_CRL_FILE", "crl"),
    ];
    let secure = config(&["--tls-min-version", "TLS1.3"], &client);
    let tls = secure.client_tls.clone().unwrap();
    assert!(tls.demands_certificates && secure.auth.common_names && secure.peer_tls.is_none());
    assert_eq!((tls.crl, tls.protocol.min), (Some("crl".into()), Version::Tls13));
    assert_eq!(secure.client_urls(secure.listen_client), ["https://localhost:2379"]);
    let advertised = config(&["--advertise-client-url", "a:1,http://b:2"], &client).advertise_client;
    assert_eq!(advertised, ["https://a:1", "http://b:2"], "a scheme that is given is kept");
    let peer = ["--peer-cert-file", "c", "--peer-key-file", "k", "--peer-trusted-ca-file", "ca"];
    let tls = config(&peer, &[]).peer_tls.unwrap();
    assert!(tls.tls.demands_certificates && !tls.any_name);
    assert!(refusal(&["--auto-tls", "--client-cert-auth"], &[]).contains("which CAs are trusted"));
    let auto = config(&["--auto-tls", "--peer-auto-tls"], &[]);
    let validity = setstone_types::limits::SELF_SIGNED_VALIDITY;
    assert_eq!(auto.client_tls.unwrap().identity, Identity::SelfSigned { validity });
    assert_eq!(auto.peer_tls.unwrap().tls.identity, Identity::SelfSigned { validity });
}

#[test]
fn origins_are_those_of_browsers() {
    assert!(config(&[], &[]).cors.is_empty());
    assert_eq!(
        config(&["--cors", "https://a.example, http://b:8080"], &[]).cors,
        ["https://a.example", "http://b:8080"]
    );
    assert_eq!(config(&[], &[("SETSTONE_CORS", "*")]).cors, ["*"]);
    for wrong in ["a.example", "https://a.example/", "https://a.example/x", "", "https://a,,"] {
        let refused = refusal(&["--cors", wrong], &[]);
        assert!(refused.starts_with("--cors=") && refused.contains("is not an origin"), "{wrong}: {refused}");
    }
}

#[test]
fn other_machines_are_served_only_if_the_member_is_meant_for_them_or_requires_a_login() {
    let ips = |arguments: &str, variables| {
        let config = config(&arguments.split_whitespace().collect::<Vec<_>>(), variables);
        [config.listen_client, config.listen_admin.unwrap()].map(|address| address.ip().to_string())
    };
    for arguments in ["", "--memory", "--cert-file c --key-file k", "--listen-client localhost:1"] {
        assert_eq!(ips(arguments, &[]), ["127.0.0.1"; 2], "{arguments}");
    }
    for arguments in [
        "--peers a:1,b:1 --ordinal 0",
        "--root-password-file p",
        "--cert-file c --key-file k --trusted-ca-file ca",
        "--listen-client 0.0.0.0:1",
    ] {
        assert_eq!(ips(arguments, &[]), ["0.0.0.0"; 2], "{arguments}");
    }
    assert_eq!(ips("", &[("KUBERNETES_SERVICE_HOST", "10.0.0.1")]), ["0.0.0.0"; 2]);
    assert_eq!(ips("", &[("SETSTONE_IN_CONTAINER", "true")]), ["0.0.0.0"; 2]);
    assert_eq!(ips("", &[("SETSTONE_IN_CONTAINER", "false")]), ["127.0.0.1"; 2]);
    let needs_login = |more: &[&str]| {
        config(&[&["--root-password-file=p"], more].concat(), &[]).internal.remote_needs_login
    };
    assert!(needs_login(&[]) && !needs_login(&["--listen-client=:1"]));
    assert!(!needs_login(&["--peers=a:1", "--ordinal=0"]));
    assert!(include_str!("../../../../Dockerfile").contains("\nENV SETSTONE_IN_CONTAINER=true\n"));
}

#[test]
fn a_protection_without_effect_ends_the_start() {
    let peers = "--peers a:1,b:1 --ordinal 0 --auto-tls";
    for (arguments, name, value, ends) in [
        ("", "SETSTONE_ROOT_PASSWORD", "secret", true),
        ("", "SETSTONE_ROOT_PASWORD_FILE", "secret", true),
        ("--auto-tls", "SETSTONE_TRUSTED_CA", "secret", true),
        ("", "SETSTONE_certfile", "secret", true),
        ("", "SETSTONE_BACKUP_FOLDER", "secret", true),
        ("", "SETSTONE_ROOT_PWD", "secret", true),
        ("", "SETSTONE_ROOTPASS", "off", true),
        ("", "SETSTONE_PROFILE", "prod", false),
        ("", "SETSTONE_MAX_TXN_OPPS", "7", false),
        ("", "SETSTONE_BACKUP_PORT", "tcp://10.0.0.1:80", false),
        ("", "SETSTONE_AUTH_SERVICE_HOST", "10.0.0.1", false),
        ("", "ETCD_CERT_FILE", "secret", true),
        ("", "ETCD_CLIENT_CERT_AUTH", "true", true),
        ("", "ETCD_CLIENT_CERT_AUTH", "false", false),
        ("", "ETCD_ROOT_PASSWORD", "secret", true),
        ("--root-password-file p", "ETCD_ROOT_PASSWORD", "secret", false),
        ("", "ETCD_NAME", "a", false),
        ("--auto-tls", "ETCD_TRUSTED_CA_FILE", "secret", false),
        ("--auto-tls", "ETCD_PEER_KEY_FILE", "secret", false),
        (peers, "ETCD_PEER_KEY_FILE", "secret", true),
        (&format!("{peers} --peer-auto-tls"), "ETCD_PEER_KEY_FILE", "secret", false),
        ("--backup-to b", "AWS_SSE_CUSTOMER_KEY_BASE64", "secret", false),
    ] {
        let refusal = with(&arguments.split_whitespace().collect::<Vec<_>>(), &[(name, value)], None).err();
        assert_eq!(refusal.is_some(), ends, "{arguments} {name}: {refusal:?}");
        assert!(refusal.is_none_or(|text| text.contains(name) && !text.contains("secret")));
    }
}

#[test]
fn no_variable_of_a_client_command_ends_the_start() {
    fn variables(command: &Command) -> Vec<String> {
        let own = command.get_arguments().filter_map(|arg| Some(arg.get_env()?.to_str()?.to_owned()));
        own.chain(command.get_subcommands().flat_map(variables)).collect()
    }
    let names = variables(&crate::command());
    assert!(names.contains(&"SETSTONE_PASSWORD_FILE".into()));
    for name in names {
        // `user reset-root` reads this setting of the member.
        let value = if name == "SETSTONE_BCRYPT_COST" { "10" } else { "value" };
        assert_eq!(with(&[], &[(&name, value)], None).unwrap().warnings, [""; 0]);
    }
}

#[test]
fn settings_of_backups_need_their_folder_except_in_a_pod() {
    for flag in ["--backup-changes", "--backup-every=1h", "--backup-keep=3", "--backup-keep-for=7d"] {
        assert!(refusal(&[flag], &[]).contains("has no effect without backup-to"), "{flag}");
        assert_eq!(with(&[flag], POD, None).unwrap().warnings.len(), 1, "{flag}");
        assert_eq!(with(&[flag, "--backup-to=b"], &[], None).unwrap().warnings, [""; 0]);
    }
}

#[test]
#[cfg(feature = "clouds")]
fn a_key_of_s3_needs_its_kind_of_encryption() {
    for (key, kind) in [("AWS_SSE_CUSTOMER_KEY_BASE64", "sse-c"), ("AWS_SSE_KMS_KEY_ID", "aws:kms")] {
        let start =
            |kind| with(&["--backup-to=s3://b/f"], &[(key, "k"), ("AWS_SERVER_SIDE_ENCRYPTION", kind)], None);
        for wrong in ["", "AES256"] {
            assert!(start(wrong).unwrap_err().contains(&format!("AWS_SERVER_SIDE_ENCRYPTION={kind}")));
        }
        start(kind).unwrap();
    }
}

#[test]
fn a_variable_that_overrides_the_data_directory_of_the_file_says_so() {
    let resolved = |flags: &[&str], in_variable| {
        let variables = [("SETSTONE_CONFIG", "a.toml"), ("SETSTONE_DATA_DIR", in_variable)];
        with(flags, &variables, Some("data-dir = '/mnt/data'")).unwrap()
    };
    let Resolved { config, warnings, .. } = resolved(&[], "/var/data");
    assert!(matches!(&config.data, Data::Directory(path) if path == Path::new("/var/data")));
    let said = "SETSTONE_DATA_DIR=/var/data overrides data-dir = \"/mnt/data\" in a.toml";
    assert!(matches!(&warnings[..], [warning] if warning.starts_with(said)), "{warnings:?}");
    assert_eq!(resolved(&[], "/mnt/data/").warnings, [""; 0]);
    assert_eq!(resolved(&["--data-dir=/other"], "/var/data").warnings, [""; 0]);
}

//! Tests of the flags, of their sources, and of the resulting configuration.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use std::net::IpAddr;
use std::time::Duration;

use futures::executor::block_on;
use setstone::config::{AutoCompaction, Cluster, Config, Data, InitialCluster};
use setstone::internal::settings::Resolved;
use setstone::internal::transport::tls::{Allowed, Identity, KeyPair, Version};

use super::flags::{Effect, FLAGS};
use super::options::Options;
use super::parse::{Invocation, ParseError, Values};
use super::{config, file, founders, parse};

/// Flags that `etcd --help` lists in version 3.7.3.
const NEWEST: &str = "\
    name data-dir wal-dir snapshot-count heartbeat-interval election-timeout initial-election-tick-advance \
    listen-peer-urls listen-client-urls listen-client-http-urls max-snapshots max-wals memory-mlock \
    quota-backend-bytes backend-bbolt-freelist-type backend-batch-interval backend-batch-limit max-txn-ops \
    max-request-bytes max-concurrent-streams grpc-keepalive-min-time grpc-keepalive-interval \
    grpc-keepalive-timeout socket-reuse-port socket-reuse-address enable-grpc-gateway raft-read-timeout \
    raft-write-timeout feature-gates initial-advertise-peer-urls initial-cluster initial-cluster-state \
    initial-cluster-token advertise-client-urls discovery discovery-token discovery-endpoints \
    discovery-dial-timeout discovery-request-timeout discovery-keepalive-time discovery-keepalive-timeout \
    discovery-insecure-transport discovery-insecure-skip-tls-verify discovery-cert discovery-key \
    discovery-cacert discovery-user discovery-password discovery-fallback discovery-proxy discovery-srv \
    discovery-srv-name strict-reconfig-check pre-vote auto-compaction-retention auto-compaction-mode \
    v2-deprecation cert-file key-file client-cert-auth client-cert-file client-key-file client-crl-file \
    client-cert-allowed-hostname trusted-ca-file auto-tls peer-cert-file peer-key-file peer-client-cert-auth \
    peer-client-cert-file peer-client-key-file peer-trusted-ca-file peer-cert-allowed-cn \
    peer-cert-allowed-hostname peer-auto-tls self-signed-cert-validity peer-crl-file cipher-suites cors \
    host-whitelist tls-min-version tls-max-version auth-token bcrypt-cost auth-token-ttl enable-pprof \
    metrics listen-metrics-urls logger log-outputs log-level log-format enable-log-rotation \
    log-rotation-config-json warning-unary-request-duration enable-distributed-tracing \
    distributed-tracing-address distributed-tracing-service-name distributed-tracing-instance-id \
    distributed-tracing-sampling-rate corrupt-check-time compact-hash-check-time compaction-batch-limit \
    peer-skip-client-san-verification watch-progress-notify-interval warning-apply-duration \
    bootstrap-defrag-threshold-megabytes max-learners compaction-sleep-interval downgrade-check-time \
    snapshot-catchup-entries force-new-cluster unsafe-no-fsync";

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn values(of: &[&str]) -> Values {
    match parse::command_line(&words(of)).unwrap() {
        Invocation::Serve(values) => values,
        other => panic!("{other:?}"),
    }
}

fn options(of: &[&str]) -> Result<Options, String> {
    Options::new(&values(of))
}

/// A machine on which `a.example` is 10.0.0.1, and one of two members in the SRV records of `example`.
struct World {
    has_data: bool,
}

impl founders::World for World {
    fn has_data(&self) -> bool {
        self.has_data
    }

    async fn addresses(&self, name: &str) -> Vec<IpAddr> {
        (name == "a.example").then_some([10, 0, 0, 1].into()).into_iter().collect()
    }

    async fn services(&self, name: &str) -> Result<Vec<String>, String> {
        Ok(if name == "_etcd-server._tcp.example" {
            words(&["a.example:1", "b.example:1"])
        } else {
            Vec::new()
        })
    }
}

fn resolve(values: &Values, has_data: bool) -> Result<Resolved, String> {
    let (options, mut warnings) = (Options::new(values)?, Vec::new());
    let draft =
        config::draft(&options, values, &|name| (name == "SETSTONE_ENGINE_CACHE").then(|| "9".into()))?;
    let initial = block_on(founders::initial(&options, &World { has_data }, &mut warnings))?;
    let mut resolved = config::finish(&options, draft, initial)?;
    resolved.warnings.extend(warnings);
    Ok(resolved)
}

fn configured(of: &[&str]) -> (Config, Vec<String>) {
    let Resolved { config, warnings, .. } = resolve(&values(of), false).unwrap();
    (config, warnings)
}

fn refusal(of: &[&str]) -> String {
    match parse::command_line(&words(of)) {
        Ok(_) => resolve(&values(of), false).unwrap_err(),
        Err(error) => error.to_string(),
    }
}

fn initial(config: &Config) -> &InitialCluster {
    match &config.cluster {
        Cluster::Initial(initial) => initial,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_flag_of_the_newest_etcd_is_known() {
    for name in NEWEST.split(' ') {
        assert!(FLAGS.iter().any(|flag| flag.name == name), "--{name}");
    }
}

#[test]
fn each_flag_stands_there_once_with_a_default_of_its_kind_and_a_reason() {
    for (at, flag) in FLAGS.iter().enumerate() {
        assert!(FLAGS[..at].iter().all(|other| other.name != flag.name), "{}", flag.name);
        let unset = flag.default.is_empty();
        assert!(unset || super::values::check(flag, flag.default).is_ok(), "{}", flag.name);
        if let Effect::Ignored(why) | Effect::Refused(why) = flag.effect {
            assert!(!why.is_empty(), "{}", flag.name);
        }
        assert!(super::help().contains(&format!("--{} ", flag.name)), "{}", flag.name);
    }
}

#[test]
fn words_are_read_as_go_reads_them() {
    for of in
        [&["--name", "a"][..], &["-name", "a"], &["--name=a"], &["-name=a"], &["--name=b", "--name", "a"]]
    {
        assert_eq!(values(of).text("name"), "a", "{of:?}");
    }
    for (word, value) in [("--pre-vote", "true"), ("--pre-vote=0", "0"), ("-pre-vote=F", "F")] {
        assert_eq!(values(&[word]).text("pre-vote"), value);
    }
    assert_eq!(
        values(&["--experimental-watch-progress-notify-interval=5s"]).text("watch-progress-notify-interval"),
        "5s"
    );
    assert!(matches!(parse::command_line(&words(&["--version"])), Ok(Invocation::Version)));
    assert!(matches!(parse::command_line(&words(&["-h"])), Ok(Invocation::Help)));
    assert!(
        matches!(parse::command_line(&words(&["--no-such", "x"])), Err(ParseError::Unknown(name)) if name == "no-such")
    );
    for (of, said) in [
        (&["serve"][..], "\"serve\" is not a valid flag"),
        (&["--pre-vote", "false"], "\"false\" is not a valid flag"),
        (&["--name"], "flag needs an argument: -name"),
        (&["---name"], "bad flag syntax: ---name"),
        (&["--max-txn-ops=x"], "invalid value \"x\" for flag -max-txn-ops: not a number"),
        (&["--initial-cluster-state=old"], "must be one of new, existing"),
        (&["--listen-client-urls=127.0.0.1:2379"], "URL scheme must be http"),
        (&["--max-learners=999"], "out of range"),
    ] {
        let error = parse::command_line(&words(of)).unwrap_err().to_string();
        assert!(error.contains(said), "{of:?}: {error}");
    }
}

#[test]
fn variables_come_after_words_and_before_defaults() {
    let lookup = |name: &str| match name {
        "ETCD_NAME" => Some("v".to_owned()),
        "ETCD_DATA_DIR" => Some(String::new()),
        "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK" => Some("true".to_owned()),
        _ => None,
    };
    let read = parse::variables(Values::default(), &lookup).unwrap();
    assert_eq!((read.text("name"), read.text("data-dir")), ("v", ""));
    assert!(resolve(&read, false).unwrap().config.tuning.maintenance.corrupt_check_at_start);
    let shadowed = parse::variables(values(&["--name=a"]), &lookup).unwrap_err();
    assert_eq!(shadowed, ParseError::Shadowed("ETCD_NAME".into()));
    let wrong = |name: &str| (name == "ETCD_MAX_TXN_OPS").then(|| "x".to_owned());
    let error = parse::variables(Values::default(), &wrong).unwrap_err().to_string();
    assert!(error.starts_with("invalid value \"x\" for ETCD_MAX_TXN_OPS: not a number"), "{error}");
    let names = ["ETCD_NAME", "ETCD_WHAT", "ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME"];
    assert_eq!(names.map(parse::is_variable), [true, false, true]);
}

const FILE: &str = "\
name: 'm1'
data-dir: /var/lib/m1
heartbeat-interval: 50
election-timeout: 500
listen-client-urls: http://10.0.0.1:2379,http://127.0.0.1:2379
listen-peer-urls: http://10.0.0.1:2380
initial-advertise-peer-urls: http://10.0.0.1:2380
advertise-client-urls: http://10.0.0.1:2379
initial-cluster: m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380
initial-cluster-state: 'new'
strict-reconfig-check: false
watch-progress-notify-interval: 600000000
client-transport-security:
  cert-file:
  client-cert-auth: false
log-outputs: [stderr, /tmp/m1.log]
enable-nonsense: true
";

#[test]
fn a_file_has_the_names_of_flags_as_keys() {
    let file::File { values, unknown, .. } = file::read(FILE).unwrap();
    assert_eq!(unknown, ["enable-nonsense"]);
    let options = Options::new(&values).unwrap();
    assert_eq!(options.log_outputs, ["stderr", "/tmp/m1.log"]);
    let config = resolve(&values, false).unwrap().config;
    assert_eq!(config.tuning.watch_progress_interval, Duration::from_millis(600));
    assert_eq!(config.tuning.heartbeat, Duration::from_millis(50));
    assert_eq!(
        (config.tuning.election_min, config.tuning.election_max),
        (Duration::from_nanos(166_666_666), Duration::from_millis(500)),
        "a lease of 500 ms and a random time up to 500 ms"
    );
    assert_eq!(config.listen_client, "10.0.0.1:2379".parse().unwrap());
    assert_eq!(config.also_listen.client, ["127.0.0.1:2379".parse().unwrap()]);
    let initial = initial(&config);
    assert_eq!((initial.own.as_str(), initial.strict), ("10.0.0.1:2380", false));
    assert_eq!(initial.ordinal_of("m2"), Some(1));
    for (text, said) in [
        ("- a", "must contain a mapping"),
        ("name: {a: b}", "name: a section is not expected"),
        ("max-txn-ops: many", "invalid value \"many\" for the key max-txn-ops"),
        ("client-transport-security: x", "invalid client-transport-security"),
    ] {
        let error = file::read(text).unwrap_err().to_string();
        assert!(error.contains(said), "{text}: {error}");
    }
    let tls = file::read("client-transport-security: {cert-file: a.pem}").unwrap().values;
    assert!(resolve(&tls, false).unwrap_err().contains("--key-file is not set"));
    assert!(file::read("").is_ok_and(|file| Options::new(&file.values).is_ok()));
}

#[test]
fn a_file_may_have_every_form_that_etcd_reads() {
    for text in [
        "quota-backend-bytes: 8.589934592e+09\nsnapshot-count: 1e+06\nauth-token-ttl: 60",
        "quota-backend-bytes: 1\nquota-backend-bytes: 8589934592\nauth-token-ttl: 60",
        "\u{feff}---\r\nquota-backend-bytes: 8589934592\r\nauth-token-ttl: 60\r\n---\r\n",
        "quota-backend-bytes: 8GiB\nauth-token-ttl: 60\nlisten-client-urls: http://0.0.0.0:2379\n---\nname: other",
    ] {
        let config = resolve(&file::read(text).unwrap().values, false).unwrap().config;
        let read =
            (config.tuning.maintenance.quota_bytes, config.auth.token_ttl.as_secs(), config.name.as_str());
        assert_eq!(read, (8 << 30, 60, "default"), "{text}");
    }
}

#[test]
fn keys_of_a_file_count_in_any_case() {
    for (text, data_dir, former) in [
        ("Data-Dir: a", "a", "default.etcd"),
        ("DATA-DIR: a\nname: m", "a", "m.etcd"),
        ("Name: m", "m.etcd", "default.etcd"),
        ("data-dir: a\nData-Dir: b", "a", "a"),
        ("Data-Dir: b\ndata-dir: a", "a", "a"),
    ] {
        let file = file::read(text).unwrap();
        assert_eq!([file.values.data_dir(), file.former_data_dir], [data_dir, former], "{text}");
    }
    let file = file::read("Peer-Transport-Security: {Cert-File: a.pem, Other: 1}\nVersion: true").unwrap();
    assert_eq!(file.values.text("peer-cert-file"), "a.pem");
    assert_eq!(file.unknown, ["Peer-Transport-Security.Other", "Version"]);
}

#[test]
fn only_a_joiner_accepts_members_without_a_name() {
    let flags = ["--name=b", "--initial-cluster==http://x:1,a=http://a:1,=http://y:1,b=http://b:1"];
    assert!(refusal(&flags).contains("empty name"));
    let (config, _) = configured(&[flags[0], flags[1], "--initial-cluster-state=existing"]);
    let names: Vec<&str> = initial(&config).members.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!((names, initial(&config).own.as_str()), (vec!["x:1", "a", "y:1", "b"], "b:1"));
}

#[test]
fn the_settings_of_serve_apply_with_the_defaults_of_etcd() {
    let flags = values(&["--seed=s", "--backup-to=b", "--backup-every=7d", "--level-delay=0"]);
    let Resolved { config, .. } = resolve(&flags, false).unwrap();
    assert!(config.seed.is_some() && config.tuning.level_delay.is_zero() && config.internal.serve_when_slow);
    assert_eq!(config.tuning.maintenance.backups.unwrap().every, Duration::from_hours(168));
    assert_eq!(config.slow_requests.request, Duration::from_millis(300));
    assert_eq!(config.tuning.engine_cache_bytes, 9, "our variable counts");
    assert_eq!(configured(&["--engine-cache=7"]).0.tuning.engine_cache_bytes, 7);
}

#[test]
fn a_member_alone_needs_no_flags() {
    let (config, said) = configured(&[]);
    assert!(said.is_empty(), "{said:?}");
    assert!(matches!(&config.data, Data::Directory(path) if path.ends_with("default.etcd")));
    assert_eq!(config.listen_client, "127.0.0.1:2379".parse().unwrap());
    assert_eq!(config.listen_peer, "127.0.0.1:2380".parse().unwrap());
    assert_eq!(config.advertise_client, ["http://localhost:2379"]);
    assert_eq!(initial(&config).members, [("default".to_owned(), "localhost:2380".to_owned())]);
    let default = setstone::config::Tuning::default();
    assert_eq!(config.tuning.election_min, default.election_min, "etcd's default is slower than it must be");
    assert!(config.listen_admin.is_none());
}

#[test]
fn what_an_api_servers_store_is_started_with() {
    let (config, _) = configured(&[
        "--data-dir=/x",
        "--listen-client-urls=http://198.18.0.1:2379",
        "--advertise-client-urls=http://198.18.0.1:2379",
        "--listen-peer-urls=http://198.18.0.1:2380",
    ]);
    assert_eq!(config.listen_peer, "198.18.0.1:2380".parse().unwrap());
    assert_eq!(initial(&config).own, "localhost:2380");
}

#[test]
fn settings_of_test_harnesses_and_old_scripts_start() {
    let (config, _) = configured(&["--unsafe-no-fsync", "--enable-pprof", "--enable-v2", "--log-level=WARN"]);
    assert!(!config.tuning.fsync);
    assert!(configured(&[]).0.tuning.fsync);
    for (level, same) in
        [("INFO", "info"), ("warning", "warn"), ("Error", "error"), ("PANIC", "error"), ("", "info")]
    {
        assert_eq!(options(&[&format!("--log-level={level}")]).unwrap().log_level, same);
    }
    assert!(parse::command_line(&words(&["--log-level=loud"])).is_err());
}

#[test]
fn everywhere_covers_the_addresses_of_its_port() {
    let (config, _) = configured(&[
        "--listen-client-urls=http://127.0.0.1:2379,http://0.0.0.0:2379,http://[::]:2379,http://127.0.0.1:2479",
        "--listen-client-http-urls=http://127.0.0.1:2579",
        "--listen-metrics-urls=http://0.0.0.0:2381,http://127.0.0.1:2382",
        "--advertise-client-urls=http://h:2379",
    ]);
    assert_eq!(config.listen_client, "[::]:2379".parse().unwrap());
    let also: Vec<String> = config.also_listen.client.iter().map(ToString::to_string).collect();
    assert_eq!(also, ["127.0.0.1:2479", "127.0.0.1:2579"]);
    assert_eq!(config.listen_admin, Some("[::]:2381".parse().unwrap()));
    assert_eq!(config.also_listen.admin, ["127.0.0.1:2382".parse().unwrap()]);
}

#[test]
fn what_cannot_be_had_is_refused_by_name() {
    for (of, said) in [
        (&["--pre-vote=false"][..], "flag -pre-vote"),
        (&["--discovery-srv=other"], "nor _etcd-server._tcp.other has SRV records"),
        (&["--discovery-srv=example"], "0 of the records"),
        (&["--listen-metrics-urls=https://127.0.0.1:1"], "must be provided for client url https"),
        (&["--listen-peer-urls=http://example.com:1"], "expected IP in URL for binding"),
        (
            &["--listen-client-urls=http://127.0.0.1:1"],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        (&["--heartbeat-interval=300"], "--election-timeout[1000ms] should be at least as 5 times"),
        (&["--heartbeat-interval=0"], "--heartbeat-interval must be >0"),
        (&["--initial-cluster=a"], "not name=URL"),
        (&["--feature-gates=Nonsense=true"], "unrecognized feature gate: Nonsense"),
        (&["--auth-token=ldap"], "use simple or jwt,…"),
        (&["--auth-token=jwt,nonsense"], "is not NAME=VALUE"),
        (&["--auto-compaction-retention=x"], "flag -auto-compaction-retention: not a duration"),
    ] {
        let error = refusal(of);
        assert!(error.contains(said), "{of:?}: {error}");
    }
    for fine in ["--pre-vote=1", "--auto-tls=false", "--cors=", "--cert-file="] {
        configured(&[fine]);
    }
}

#[test]
fn an_initial_cluster_must_have_this_member_where_it_says_it_is() {
    let own = "--initial-advertise-peer-urls=http://127.0.0.1:1";
    let with = |cluster: &str| values(&["--name=a", own, &format!("--initial-cluster={cluster}")]);
    resolve(&with("a=http://10.0.0.9:1"), true).expect("a member with data ignores it");
    let missing = resolve(&with("a=http://10.0.0.9:1"), false).unwrap_err();
    assert!(missing.contains("--initial-cluster has a=http://10.0.0.9:1 but missing from"), "{missing}");
    let Resolved { config, warnings: said, .. } =
        resolve(&with("a=http://localhost:1,b=http://10.0.0.2:1,a=http://x:1"), false).unwrap();
    assert_eq!(initial(&config).own, "localhost:1", "as the others know it");
    assert!(said.is_empty(), "{said:?}");
    let twice = resolve(&with("a=http://127.0.0.1:1,b=http://127.0.0.1:1"), false).unwrap_err();
    assert!(twice.contains("two members at 127.0.0.1:1"), "{twice}");
    let (_, said) = configured(&["--initial-advertise-peer-urls=http://127.0.0.1:1,http://127.0.0.1:2"]);
    assert_eq!(said, ["other members connect to http://127.0.0.1:1 only; http://127.0.0.1:2 is ignored"]);
}

#[test]
fn a_member_finds_itself_by_its_address() {
    let own = "--initial-advertise-peer-urls=http://10.0.0.1:1";
    assert_eq!(
        initial(&configured(&[own, "--initial-cluster=default=http://a.example:1"]).0).own,
        "a.example:1"
    );
    let (config, _) = configured(&[own, "--discovery-srv=example"]);
    let found = initial(&config);
    assert_eq!((found.members.len(), found.ordinal_of(&found.own)), (2, Some(0)));
    let restarted = resolve(&values(&[own, "--discovery-srv=gone"]), true).unwrap();
    assert!(restarted.warnings.concat().contains("the data directory names the members"));
}

#[test]
fn values_for_later_parts_are_read() {
    let (read, _) = configured(&[
        "--quota-backend-bytes=8589934592",
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1000",
        "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true,LeaseCheckpoint=1",
        "--corrupt-check-time=1m",
        "--auth-token=jwt,pub-key=a,priv-key=b,sign-method=RS256,ttl=10m",
        "--auth-token-ttl=60",
    ]);
    let kept = &read.tuning.maintenance;
    assert_eq!((kept.quota_bytes, kept.auto_compaction), (8 << 30, Some(AutoCompaction::Revision(1000))));
    assert!(kept.corrupt_check_at_start && read.tuning.lease_checkpoint.is_some());
    assert_eq!(
        (kept.corrupt_check_interval, read.auth.token_ttl),
        (Some(Duration::from_mins(1)), Duration::from_mins(1))
    );
    let (config, said) = configured(&["--max-txn-ops=1024", "--max-request-bytes=33554432"]);
    assert!(said.is_empty(), "{said:?}");
    assert_eq!((config.requests.txn_operations, config.requests.request_bytes), (1024, 32 << 20));
    let (config, said) = configured(&["--max-request-bytes=100000000"]);
    assert_eq!(said, ["--max-request-bytes=100000000 is too large; using the maximum, 67108864"]);
    assert_eq!(config.requests.request_bytes, 64 << 20);
    for (asked, counts) in [("7", 7), ("0", 262_144), ("4096", 4_096)] {
        let (config, said) = configured(&["--max-concurrent-streams", asked]);
        assert_eq!((config.requests.concurrent_streams, said.as_slice()), (counts, &[][..]), "{asked}");
    }
    let (config, said) = configured(&["--max-concurrent-streams=4294967295"]);
    assert_eq!(said, ["--max-concurrent-streams=4294967295 is too large; using the maximum, 262144"]);
    assert_eq!(config.requests.concurrent_streams, 262_144);
}

#[test]
fn it_is_called_for_by_its_name_or_as_the_first_word() {
    let called = |words: &[&str]| super::emulated_arguments(words.iter().map(|word| (*word).into()));
    assert_eq!(called(&["/usr/bin/setstone", "etcd", "--name", "a"]), Some(words(&["--name", "a"])));
    assert_eq!(called(&["/usr/local/bin/etcd", "--version"]), Some(words(&["--version"])));
    assert_eq!(called(&["setstone", "serve", "etcd"]), None);
    assert_eq!(called(&[]), None);
}

#[test]
fn the_version_is_told_in_etcds_lines() {
    let version = super::version();
    let lines: Vec<&str> = version.lines().collect();
    assert!(lines[0].starts_with("etcd Version: 3.7."), "{version}");
    for (line, begin) in
        lines[1..].iter().zip(["Git SHA: ", "Go Version: ", "Go OS/Arch: ", "Setstone Version: "])
    {
        assert!(line.starts_with(begin), "{version}");
    }
    assert_eq!(lines[5..], [format!("Setstone Levels: 1 to {}", setstone_types::identity::Level::NEWEST.0)]);
}

const SECURE_CLIENTS: [&str; 2] =
    ["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://a:1"];
const SECURE_PEERS: [&str; 2] =
    ["--listen-peer-urls=https://127.0.0.1:2", "--initial-advertise-peer-urls=https://localhost:2"];

#[test]
fn tls_is_where_the_urls_say_so() {
    let with = |more: &[&str]| {
        configured(&[&SECURE_CLIENTS[..], &SECURE_PEERS, &["--cert-file=c", "--key-file=k"], more].concat())
    };
    let peer = ["--peer-cert-file=pc", "--peer-key-file=pk", "--peer-trusted-ca-file=pca"];
    let (config, said) = with(&peer);
    assert!(said.is_empty(), "{said:?}");
    let client = config.client_tls.unwrap();
    assert!(!client.demands_certificates && !config.auth.common_names);
    let tls = config.peer_tls.unwrap();
    assert!(tls.tls.demands_certificates && !tls.any_name, "who names authorities wants certificates");
    let (config, _) = with(
        &[
            &peer[..],
            &[
                "--trusted-ca-file=ca",
                "--client-cert-auth",
                "--client-crl-file=crl",
                "--tls-min-version=TLS1.3",
            ],
            &["--experimental-peer-skip-client-san-verification", "--peer-cert-allowed-cn=a,b"],
            &["--peer-client-cert-file=oc", "--peer-client-key-file=ok", "--client-cert-allowed-hostname=h"],
        ]
        .concat(),
    );
    let client = config.client_tls.unwrap();
    assert!(client.demands_certificates && config.auth.common_names);
    assert_eq!(client.allowed, Allowed::Hosts(vec!["h".into()]));
    assert_eq!((client.crl, client.protocol.min), (Some("crl".into()), Version::Tls13));
    let tls = config.peer_tls.unwrap();
    assert!(tls.any_name);
    assert_eq!(tls.tls.allowed, Allowed::CommonNames(vec!["a".into(), "b".into()]));
    let outgoing = KeyPair { certificate: "oc".into(), key: "ok".into() };
    assert_eq!(tls.tls.outgoing, Some(outgoing));

    let (config, said) = configured(&[
        "--auto-tls",
        "--cert-file=c",
        "--key-file=k",
        "--trusted-ca-file=ca",
        "--client-cert-auth",
    ]);
    assert!(config.client_tls.is_none() && !config.auth.common_names);
    assert!(said[0].contains("scheme of client url http://localhost:2379 is HTTP"), "{said:?}");
    let auto = ["--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=2"];
    let (config, _) = configured(&[&SECURE_CLIENTS[..], &SECURE_PEERS, &auto].concat());
    let validity = Duration::from_hours(2 * 365 * 24);
    assert_eq!(config.client_tls.unwrap().identity, Identity::SelfSigned { validity });
    assert_eq!(config.peer_tls.unwrap().tls.identity, Identity::SelfSigned { validity });
}

#[test]
fn what_does_not_go_together_about_tls_is_refused() {
    let certificate = ["--cert-file=c", "--key-file=k"];
    for (of, said) in [
        (&["--cert-file=a.pem"][..], "--key-file is not set"),
        (&["--peer-client-key-file=k"], "--peer-client-cert-file is not set"),
        (
            &["--peer-auto-tls", "--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"],
            "are mutually exclusive",
        ),
        (&["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"], "is newer than the maximum"),
        (&["--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"], "none of these suites is supported"),
        (
            &["--tls-min-version=TLS1.3", "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"],
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (&["--self-signed-cert-validity=0"], "not a number of years"),
    ] {
        let error = refusal(&[&SECURE_CLIENTS[..], &["--auto-tls"], of].concat());
        assert!(error.contains(said), "{of:?}: {error}");
    }
    for (of, said) in [
        (
            SECURE_CLIENTS.to_vec(),
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https",
        ),
        (
            SECURE_PEERS.to_vec(),
            "TLS key/cert (--peer-cert-file, --peer-key-file) must be provided for peer url",
        ),
        (
            [&SECURE_CLIENTS[..], &certificate, &["--listen-client-http-urls=http://127.0.0.1:1"]].concat(),
            "both with and without TLS",
        ),
        (
            [
                &SECURE_PEERS[..],
                &["--peer-auto-tls", "--initial-cluster=default=https://localhost:2,b=http://b:2"],
            ]
            .concat(),
            "the peer URL http://b:2 is not https",
        ),
        (vec!["--initial-advertise-peer-urls=https://a:1"], "the peer URL https://a:1 is not http"),
        ([&SECURE_CLIENTS[..], &certificate, &["--client-cert-auth"]].concat(), "which CAs are trusted"),
    ] {
        let error = refusal(&of);
        assert!(error.contains(said), "{of:?}: {error}");
    }
}

#[test]
fn pings_follow_their_flags_and_keep_the_defaults_of_a_member() {
    assert_eq!(configured(&[]).0.internal.client_pings, Config::on_disk("").internal.client_pings);
    for (flag, seconds) in
        [("interval=2h", Some(7_200)), ("interval=1ns", Some(1)), ("interval=0", None), ("timeout=0", None)]
    {
        let pings = configured(&[&format!("--grpc-keepalive-{flag}")]).0.internal.client_pings;
        assert_eq!(pings.period().map(|time| time.as_secs()), seconds, "{flag}");
    }
    assert_eq!(configured(&["--grpc-keepalive-timeout=3s"]).0.internal.client_pings.timeout.as_secs(), 3);
}

#[test]
fn etcds_defaults_stay_where_serve_has_safer_ones() {
    let (config, _) = configured(&[]);
    assert_eq!((config.cors, config.internal.hosts), (vec!["*".to_owned()], vec!["*".to_owned()]));
    assert!(!config.internal.compact_near_quota);
}

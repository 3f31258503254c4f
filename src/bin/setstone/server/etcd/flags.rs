//! The flags of `setstone etcd`: the settings of a member, and the flags that only etcd has, with their effect in this
//! server. `setstone etcd --help` prints them.

use std::sync::LazyLock;

use setstone::internal::settings::{self, InEtcd, Setting};

/// Flag of etcd.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flag {
    /// Name of the flag, without the leading hyphens.
    pub name: &'static str,
    /// Type of the value.
    pub kind: Kind,
    /// Default value.
    pub default: &'static str,
    /// Effect of the flag.
    pub effect: Effect,
    /// The setting that takes the value.
    pub setting: Option<&'static Setting>,
}

/// Type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Any text.
    Text,
    /// A boolean in Go's notation. The flag without a value means true.
    Bool,
    /// An integer from 0 to this maximum.
    Number(u64),
    /// An integer that may be negative.
    Integer,
    /// A duration in Go's notation, such as `1m30s`.
    Duration,
    /// URLs, separated by commas.
    Urls,
    /// One of these values.
    Choice(&'static [&'static str]),
    /// One of these log levels, in any case.
    Level(&'static [&'static str]),
}

/// Effect of a flag in this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The flag has the same effect as in etcd, unless the text says otherwise.
    Used(&'static str),
    /// The flag is accepted, but has no effect, for this reason.
    Ignored(&'static str),
    /// Only the default value is accepted, for this reason.
    Refused(&'static str),
}

use Effect::{Ignored, Refused, Used};
use Kind::{Bool, Choice, Duration, Integer, Level, Number, Text, Urls};

const ANY: Kind = Number(u64::MAX);
const SMALL: Kind = Number(u32::MAX as u64);
const FLAG: &str = "false";

const LOG: &str =
    "the size of the log in bytes decides when a snapshot replaces it, not the number of entries";
const BBOLT: &str = "the storage engine is not bbolt";
const GATEWAY: &str = "the JSON gateway is part of the server, so it needs no client certificate";
const DISCOVERY: &str = "there is no discovery service; use --initial-cluster or --discovery-srv";
const TRACING: &str =
    "the collector gets spans of unary calls, with the stages in which they spent their time";
const SAMPLING: &str = "--distributed-tracing-sampling-rate has replaced it";
const COMPACTION: &str = "compaction runs in small steps, and requests are served between them";
const SOCKETS: &str =
    "a port can be bound again as soon as it is released, and a port in use is always refused";
const PEERS: &str = "streams between members have their own keep-alives and deadlines";
const COMPACT_HASH: &str = "--corrupt-check-time compares the members' stores";

const fn flag(name: &'static str, kind: Kind, default: &'static str, effect: Effect) -> Flag {
    Flag { name, kind, default, effect, setting: None }
}

/// All flags.
pub(super) static FLAGS: LazyLock<Vec<Flag>> =
    LazyLock::new(|| OF_ETCD.iter().copied().chain(settings::all().filter_map(of_setting)).collect());

/// The settings that are Go's durations in etcd. In its file, a plain number for one of them means nanoseconds.
const TIMES_OF_ETCD: [&str; 4] = [
    "watch-progress-notify-interval",
    "warning-unary-request-duration",
    "warning-apply-duration",
    "corrupt-check-time",
];

fn of_setting(setting: &'static Setting) -> Option<Flag> {
    let InEtcd::Flag { name, default } = setting.in_etcd else { return None };
    let kind = match setting.value {
        "" => Bool,
        "TIME" if TIMES_OF_ETCD.contains(&setting.name) => Duration,
        _ => Text,
    };
    let default = if default.is_empty() { setting.default } else { default };
    Some(Flag { name, kind, default, effect: Used(setting.help), setting: Some(setting) })
}

/// The flags that are no settings of `serve`: those of the newest etcd in the order of its `--help`, followed by flags of
/// older versions that scripts still use.
pub(super) const OF_ETCD: &[Flag] = &[
    flag(
        "version",
        Bool,
        FLAG,
        Used("prints the version of etcd whose API this server provides, and the version of Setstone"),
    ),
    flag(
        "config-file",
        Text,
        "",
        Used("YAML file with etcd's keys; as in etcd, all other flags and variables are then ignored"),
    ),
    flag("name", Text, "default", Used("")),
    flag(
        "data-dir",
        Text,
        "",
        Used("default ${name}.etcd; the format is Setstone's, and a data directory of etcd is imported once"),
    ),
    flag(
        "wal-dir",
        Text,
        "",
        Ignored(
            "the log is in the data directory, because a member's disk can only be replaced as a whole. Only an import reads etcd's log there",
        ),
    ),
    flag("snapshot-count", ANY, "10000", Ignored(LOG)),
    flag("heartbeat-interval", Number(60_000), "100", Used("milliseconds")),
    flag(
        "election-timeout",
        Number(50_000),
        "1000",
        Used(
            "milliseconds; an election starts after one to two times this value, or sooner if the flag is not set",
        ),
    ),
    flag(
        "initial-election-tick-advance",
        Bool,
        "true",
        Ignored("after its start, a member campaigns only when it has heard from the other members"),
    ),
    flag("listen-peer-urls", Urls, "http://localhost:2380", Used("")),
    flag(
        "listen-client-urls",
        Urls,
        "http://localhost:2379",
        Used("one address cannot have both http and https"),
    ),
    flag(
        "listen-client-http-urls",
        Urls,
        "",
        Used("added to --listen-client-urls; every client port serves gRPC and HTTP"),
    ),
    flag(
        "max-snapshots",
        SMALL,
        "5",
        Ignored("two snapshots are kept: the newest, and the previous one until the newest is verified"),
    ),
    flag("max-wals", SMALL, "5", Ignored(LOG)),
    flag("memory-mlock", Bool, FLAG, Ignored(BBOLT)),
    flag("backend-bbolt-freelist-type", Choice(&["map", "array"]), "map", Ignored(BBOLT)),
    flag("backend-batch-interval", Duration, "0s", Ignored(BBOLT)),
    flag("backend-batch-limit", Integer, "0", Ignored(BBOLT)),
    flag("grpc-keepalive-min-time", Duration, "5s", Ignored("clients may send pings at any rate")),
    flag("grpc-keepalive-interval", Duration, "1m0s", Used("etcd's default is 2h; 0 turns the pings off")),
    flag("grpc-keepalive-timeout", Duration, "20s", Used("0 turns the pings off")),
    flag("socket-reuse-port", Bool, FLAG, Ignored(SOCKETS)),
    flag("socket-reuse-address", Bool, FLAG, Ignored(SOCKETS)),
    flag("enable-grpc-gateway", Bool, "true", Ignored("the client ports always serve JSON")),
    flag("raft-read-timeout", Duration, "5s", Ignored(PEERS)),
    flag("raft-write-timeout", Duration, "5s", Ignored(PEERS)),
    flag(
        "feature-gates",
        Text,
        "",
        Used(
            "LeaseCheckpoint and InitialCorruptCheck have an effect; etcd's other gates are ignored, and unknown gates are refused",
        ),
    ),
    flag("initial-advertise-peer-urls", Urls, "http://localhost:2380", Used("only the first URL is used")),
    flag(
        "initial-cluster",
        Text,
        "",
        Used("default ${name}=${initial-advertise-peer-urls}; it matters only for a blank data directory"),
    ),
    flag(
        "initial-cluster-state",
        Choice(&["new", "existing"]),
        "new",
        Used("matters only for a blank data directory"),
    ),
    flag(
        "initial-cluster-token",
        Text,
        "etcd-cluster",
        Used("at the first bootstrap, members with different tokens do not join each other"),
    ),
    flag("advertise-client-urls", Urls, "http://localhost:2379", Used("")),
    flag("discovery", Text, "", Refused(DISCOVERY)),
    flag("discovery-token", Text, "", Refused(DISCOVERY)),
    flag("discovery-endpoints", Text, "", Refused(DISCOVERY)),
    flag("discovery-dial-timeout", Duration, "2s", Ignored(DISCOVERY)),
    flag("discovery-request-timeout", Duration, "5s", Ignored(DISCOVERY)),
    flag("discovery-keepalive-time", Duration, "2s", Ignored(DISCOVERY)),
    flag("discovery-keepalive-timeout", Duration, "6s", Ignored(DISCOVERY)),
    flag("discovery-insecure-transport", Bool, "true", Ignored(DISCOVERY)),
    flag("discovery-insecure-skip-tls-verify", Bool, FLAG, Ignored(DISCOVERY)),
    flag("discovery-cert", Text, "", Ignored(DISCOVERY)),
    flag("discovery-key", Text, "", Ignored(DISCOVERY)),
    flag("discovery-cacert", Text, "", Ignored(DISCOVERY)),
    flag("discovery-user", Text, "", Ignored(DISCOVERY)),
    flag("discovery-password", Text, "", Ignored(DISCOVERY)),
    flag("discovery-fallback", Choice(&["exit", "proxy"]), "exit", Ignored(DISCOVERY)),
    flag("discovery-proxy", Text, "", Ignored(DISCOVERY)),
    flag("discovery-srv", Text, "", Used("domain whose SRV records replace --initial-cluster")),
    flag("discovery-srv-name", Text, "", Used("")),
    flag(
        "strict-reconfig-check",
        Bool,
        "true",
        Used("a change that would leave the voters without a healthy majority is always refused"),
    ),
    flag("pre-vote", Bool, "true", Refused("every election starts with a pre-vote")),
    flag("v2-deprecation", Text, "write-only", Ignored("there is no v2 store; etcd ignores the flag, too")),
    flag("client-cert-file", Text, "", Ignored(GATEWAY)),
    flag("client-key-file", Text, "", Ignored(GATEWAY)),
    flag("enable-pprof", Bool, FLAG, Ignored("there are no Go profiles")),
    flag("metrics", Choice(&["basic", "extensive"]), "basic", Ignored("all metrics are always available")),
    flag(
        "listen-metrics-urls",
        Urls,
        "",
        Used("serves probes, metrics and status; an https URL has the TLS of the client ports"),
    ),
    flag(
        "logger",
        Choice(&["zap"]),
        "zap",
        Ignored("log lines have their own fields: timestamp, level, message and details"),
    ),
    flag("log-outputs", Text, "default", Used("stderr, stdout and files; default means stderr")),
    flag(
        "log-level",
        Level(&["debug", "info", "warn", "error", "dpanic", "panic", "fatal"]),
        "info",
        Used(""),
    ),
    flag("log-format", Choice(&["json", "console"]), "json", Used("")),
    flag("enable-log-rotation", Bool, FLAG, Used("")),
    flag(
        "log-rotation-config-json",
        Text,
        "",
        Used("maxsize, and maxbackups or else maxage; old files are not compressed"),
    ),
    flag("enable-distributed-tracing", Bool, FLAG, Used(TRACING)),
    flag("distributed-tracing-address", Text, "localhost:4317", Used("")),
    flag("distributed-tracing-service-name", Text, "etcd", Used("")),
    flag("distributed-tracing-instance-id", Text, "", Used("")),
    flag(
        "distributed-tracing-sampling-rate",
        Number(1_000_000),
        "0",
        Used("calls out of a million that begin a trace; others follow their caller's decision"),
    ),
    flag("compact-hash-check-time", Duration, "1m0s", Ignored(COMPACT_HASH)),
    flag("compaction-batch-limit", Integer, "1000", Ignored(COMPACTION)),
    flag("bootstrap-defrag-threshold-megabytes", SMALL, "0", Ignored(BBOLT)),
    flag("max-learners", Number(256), "1", Used("")),
    flag("compaction-sleep-interval", Duration, "10ms", Ignored(COMPACTION)),
    flag(
        "downgrade-check-time",
        Duration,
        "5s",
        Ignored("the level of the cluster decides which versions can run"),
    ),
    flag(
        "force-new-cluster",
        Bool,
        FLAG,
        Used(
            "like `setstone recover`; refused while another member that responds knows a leader or has newer data",
        ),
    ),
    // Flags of older versions.
    flag(
        "enable-lease-checkpoint",
        Bool,
        FLAG,
        Used("records the remaining time of long leases every five minutes"),
    ),
    flag("enable-lease-checkpoint-persist", Bool, FLAG, Ignored("the recorded times are always persistent")),
    flag("enable-v2", Bool, FLAG, Ignored("etcd 3.6 and later have no v2 store either")),
    flag("compact-hash-check-enabled", Bool, FLAG, Ignored(COMPACT_HASH)),
    flag(
        "stop-grpc-service-on-defrag",
        Bool,
        FLAG,
        Ignored("the member serves requests during a defragmentation"),
    ),
    flag("txn-mode-write-with-shared-buffer", Bool, "true", Ignored(BBOLT)),
    flag(
        "set-member-localaddr",
        Bool,
        FLAG,
        Ignored("the system chooses the local address of connections to other members"),
    ),
    flag("enable-distributed-tracing-sampling", Bool, FLAG, Ignored(SAMPLING)),
];

/// Prefix of the names of new flags in older versions of etcd.
const EXPERIMENTAL: &str = "experimental-";

/// Returns the flag with this name, which may have the prefix `experimental-`.
pub(super) fn find(name: &str) -> Option<&'static Flag> {
    let exact = |name: &str| FLAGS.iter().find(|flag| flag.name == name);
    exact(name).or_else(|| exact(name.strip_prefix(EXPERIMENTAL)?))
}

/// Returns the environment variable of a flag.
pub(super) fn variable(name: &str) -> String {
    format!("ETCD_{}", name.to_ascii_uppercase().replace('-', "_"))
}

/// Returns all names of a flag.
pub(super) fn names(flag: &Flag) -> [String; 2] {
    [flag.name.to_owned(), format!("{EXPERIMENTAL}{}", flag.name)]
}

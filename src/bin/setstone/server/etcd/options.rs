//! Options of `setstone etcd`: the values of the flags that only etcd has, checked and with types. Pure.

use std::time::Duration;

use setstone::config::{Traces, duration};
use setstone::internal::transport::server::Pings;

use super::flags::Effect;
use super::parse::{Origin, Values};
use super::values::{self, Url};

/// Checked values of the flags.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Options {
    /// `--name`.
    pub name: String,
    /// `--data-dir`.
    pub data_dir: String,
    /// `--wal-dir`, if it is set.
    pub wal_dir: Option<String>,
    /// `--listen-peer-urls`.
    pub listen_peer: Vec<Url>,
    /// `--listen-client-urls` and `--listen-client-http-urls`.
    pub listen_client: Vec<Url>,
    /// `--listen-metrics-urls`.
    pub listen_metrics: Vec<Url>,
    /// `--initial-advertise-peer-urls`. Empty if it is not set.
    pub advertise_peer: Vec<Url>,
    /// `--advertise-client-urls`.
    pub advertise_client: Vec<Url>,
    /// `--initial-cluster`: names and peer URLs. Only the first URL of each name is used. Empty if it is not set.
    pub initial_cluster: Vec<(String, Url)>,
    /// `--discovery-srv` and `--discovery-srv-name`, if the first is set.
    pub discovery: Option<(String, String)>,
    /// `--initial-cluster-state existing`.
    pub existing: bool,
    /// `--initial-cluster-token`.
    pub token: String,
    /// `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// `--strict-reconfig-check`.
    pub strict_reconfig_check: bool,
    /// `--max-learners`.
    pub max_learners: u32,
    /// `--heartbeat-interval`, if it is set.
    pub heartbeat: Option<Duration>,
    /// `--election-timeout`, if it is set.
    pub election: Option<Duration>,
    /// `--grpc-keepalive-interval` and `--grpc-keepalive-timeout`.
    pub pings: Pings,
    /// `--distributed-tracing-…`, if `--enable-distributed-tracing` is set.
    pub traces: Option<Traces>,
    /// Feature gate `LeaseCheckpoint`.
    pub lease_checkpoint: bool,
    /// Feature gate `InitialCorruptCheck`.
    pub initial_corrupt_check: bool,
    /// `--log-level`.
    pub log_level: String,
    /// `--log-format json`.
    pub log_json: bool,
    /// `--log-outputs`.
    pub log_outputs: Vec<String>,
    /// `--log-rotation-config-json`, if `--enable-log-rotation` is set.
    pub log_rotation: Option<String>,
}

/// Feature gates of the newest etcd.
const GATES: &[&str] = &[
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "FastLeaseKeepAlive",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
];

/// Maximum of `--election-timeout` in etcd, in milliseconds.
const MAX_ELECTION_MILLIS: u64 = 50_000;

impl Options {
    /// Reads and checks the values.
    ///
    /// # Errors
    /// A value is invalid or not supported. The message names the flag.
    pub fn new(values: &Values) -> Result<Self, String> {
        refused(values)?;
        let read = Reader { values, gates: gates(values.text("feature-gates"))? };
        let name = values.text("name").to_owned();
        let mut listen_client = read.urls("listen-client-urls")?;
        listen_client.extend(read.urls("listen-client-http-urls")?);
        // etcd does not check this in a file.
        let is_explicit =
            values.origin("listen-client-urls").is_some_and(|origin| !matches!(origin, Origin::File(_)));
        if is_explicit && !values.is_set("advertise-client-urls") {
            return Err(
                "--advertise-client-urls is required when --listen-client-urls is set explicitly".into()
            );
        }
        let own = "initial-advertise-peer-urls";
        let advertise_peer = if values.is_set(own) { read.urls(own)? } else { Vec::new() };
        let existing = values.text("initial-cluster-state") == "existing";
        let initial_cluster = initial_cluster(values.text("initial-cluster"), existing)?;
        let text = |name| values.text(name).to_owned();
        let options = Self {
            data_dir: values.data_dir(),
            wal_dir: Some(text("wal-dir")).filter(|path| !path.is_empty()),
            listen_peer: read.urls("listen-peer-urls")?,
            listen_client,
            listen_metrics: read.urls("listen-metrics-urls")?,
            advertise_peer,
            advertise_client: read.urls("advertise-client-urls")?,
            initial_cluster,
            discovery: Some((text("discovery-srv"), text("discovery-srv-name")))
                .filter(|(domain, _)| !domain.is_empty()),
            existing,
            token: values.text("initial-cluster-token").to_owned(),
            force_new_cluster: read.boolean("force-new-cluster"),
            strict_reconfig_check: read.boolean("strict-reconfig-check"),
            max_learners: u32::try_from(read.number("max-learners")?).unwrap_or(u32::MAX),
            heartbeat: read.millis("heartbeat-interval")?,
            election: read.millis("election-timeout")?,
            pings: Pings {
                interval: read.read("grpc-keepalive-interval", duration::parse)?,
                timeout: read.read("grpc-keepalive-timeout", duration::parse)?,
            },
            traces: read.boolean("enable-distributed-tracing").then(|| traces(&read)).transpose()?,
            lease_checkpoint: read.gate("LeaseCheckpoint") || read.boolean("enable-lease-checkpoint"),
            initial_corrupt_check: read.gate("InitialCorruptCheck"),
            log_level: values::level(values.text("log-level")),
            log_rotation: read.boolean("enable-log-rotation").then(|| text("log-rotation-config-json")),
            log_json: values.text("log-format") == "json",
            log_outputs: values.text("log-outputs").split(',').map(|part| part.trim().to_owned()).collect(),
            name,
        };
        options.check(values)?;
        Ok(options)
    }

    /// Performs etcd's checks on combinations of values.
    fn check(&self, values: &Values) -> Result<(), String> {
        let number = |name: &str| values::number(values.text(name), u64::MAX).unwrap_or(0);
        let (tick, election) = (number("heartbeat-interval"), number("election-timeout"));
        if self.name.is_empty() || self.name.contains([',', '=']) {
            return Err(format!(
                "--name {:?} is not a valid name; it must not be empty or contain ',' or '='",
                self.name
            ));
        }
        if tick == 0 {
            return Err("--heartbeat-interval must be >0 (set to 0ms)".into());
        }
        if 5 * tick > election {
            return Err(format!(
                "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{tick}ms]"
            ));
        }
        if election > MAX_ELECTION_MILLIS {
            return Err(format!(
                "--election-timeout[{election}ms] is too long, and should be set less than {MAX_ELECTION_MILLIS}ms"
            ));
        }
        if self.discovery.is_some() && !self.initial_cluster.is_empty() {
            return Err("--discovery-srv and --initial-cluster are both set; choose one of them".into());
        }
        let listens = [
            ("listen-peer-urls", &self.listen_peer),
            ("listen-client-urls", &self.listen_client),
            ("listen-metrics-urls", &self.listen_metrics),
        ];
        for (name, urls) in listens {
            if urls.is_empty() && name != "listen-metrics-urls" {
                return Err(format!("--{name}: at least one URL is needed"));
            }
            for url in urls {
                if url.socket().is_some() && name != "listen-metrics-urls" {
                    continue;
                }
                if url.host != "localhost" && url.host.parse::<std::net::IpAddr>().is_err() {
                    return Err(format!("--{name}: expected IP in URL for binding ({url})"));
                }
            }
        }
        let advertised = [
            ("initial-advertise-peer-urls", &self.advertise_peer),
            ("advertise-client-urls", &self.advertise_client),
        ];
        for (name, urls) in advertised {
            if let Some(url) = urls.iter().find(|url| url.host.is_empty()) {
                return Err(format!(
                    "--{name} {:?} must be \"host:port\" (unexpected empty host ({url}))",
                    url.to_string()
                ));
            }
        }
        Ok(())
    }
}

fn traces(read: &Reader<'_>) -> Result<Traces, String> {
    let text = |name| read.values.text(name).to_owned();
    Ok(Traces {
        collector: text("distributed-tracing-address"),
        service: text("distributed-tracing-service-name"),
        instance: text("distributed-tracing-instance-id"),
        per_million: u32::try_from(read.number("distributed-tracing-sampling-rate")?).unwrap_or(u32::MAX),
    })
}

/// Refuses flags that are not supported, unless they have their default value.
fn refused(values: &Values) -> Result<(), String> {
    for (flag, text, origin) in values.all() {
        let Effect::Refused(why) = flag.effect else { continue };
        let same = text == flag.default
            || values::boolean(text).is_ok_and(|boolean| Ok(boolean) == values::boolean(flag.default));
        if !same {
            let text = setstone::internal::settings::shown(flag.name, text);
            return Err(format!("{origin} is set to {text:?}, which is not supported: {why}"));
        }
    }
    Ok(())
}

/// Reads values. Errors name the flag.
struct Reader<'a> {
    values: &'a Values,
    gates: Vec<(String, bool)>,
}

impl Reader<'_> {
    fn read<T>(&self, name: &str, read: impl Fn(&str) -> Result<T, String>) -> Result<T, String> {
        read(self.values.text(name)).map_err(|error| format!("--{name}: {error}"))
    }

    fn urls(&self, name: &str) -> Result<Vec<Url>, String> {
        self.read(name, values::urls)
    }

    fn number(&self, name: &str) -> Result<u64, String> {
        self.read(name, |text| values::number(text, u64::MAX))
    }

    /// Returns a time in milliseconds, if the flag is set.
    fn millis(&self, name: &str) -> Result<Option<Duration>, String> {
        self.values.is_set(name).then(|| self.number(name).map(Duration::from_millis)).transpose()
    }

    fn boolean(&self, name: &str) -> bool {
        values::boolean(self.values.text(name)) == Ok(true)
    }

    fn gate(&self, gate: &str) -> bool {
        self.gates.iter().any(|(name, on)| name == gate && *on)
    }
}

/// Parses `name=URL,…`. If a name has several URLs, only the first is used.
///
/// `member add` prints `=URL` for a member that was added and has not started. In an `existing` cluster, such a member
/// is named by its address.
fn initial_cluster(text: &str, existing: bool) -> Result<Vec<(String, Url)>, String> {
    let mut members: Vec<(String, Url)> = Vec::new();
    values::refuse_passwords(text).map_err(|error| format!("--initial-cluster: {error}"))?;
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let wrong = |reason: &str| format!("--initial-cluster {part:?}: {reason}");
        let (member, url) = part.split_once('=').ok_or_else(|| wrong("not name=URL"))?;
        if member.is_empty() && !existing {
            return Err(wrong("empty name"));
        }
        let url = values::urls(url).map_err(|error| wrong(&error))?.into_iter().next();
        let url = url.ok_or_else(|| wrong("not name=URL"))?;
        let member = if member.is_empty() { url.place() } else { member.to_owned() };
        if !members.iter().any(|(other, _)| *other == member) {
            members.push((member, url));
        }
    }
    Ok(members)
}

/// Parses `Gate=true,…`.
fn gates(text: &str) -> Result<Vec<(String, bool)>, String> {
    let mut gates = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, value) =
            part.split_once('=').ok_or_else(|| format!("--feature-gates: missing bool value for {part}"))?;
        if !GATES.contains(&name) {
            return Err(format!("--feature-gates: unrecognized feature gate: {name}"));
        }
        let on = values::boolean(value)
            .map_err(|_| format!("--feature-gates: invalid value of {name}: {value}"))?;
        gates.push((name.to_owned(), on));
    }
    Ok(gates)
}

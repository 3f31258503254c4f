//! The settings of an embedded member, and its start.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::handle::Node;
use super::life::Plan;
use super::threads::{self, Home};
use super::world;
use crate::config::{Config, Data, HistoryMemory};
use crate::env::{cgroup, process, real_files, run_blocking};
use crate::error::{Error, StartError};
use crate::limits;
use crate::settings::variables::{self, Runner};
use crate::settings::{self, Draft, Given, Resolved, Setting, Surroundings, protection};

/// Settings of a member that is not started yet. [`Node::builder`] creates one.
///
/// ```no_run
/// # async fn example() -> Result<(), setstone::Error> {
/// use setstone::Node;
///
/// // In a pod of a StatefulSet, the environment says everything.
/// let node = Node::builder().start().await?;
///
/// // Elsewhere, each member has the same list, and its own position in it.
/// let peers = ["10.0.0.1:2380", "10.0.0.2:2380", "10.0.0.3:2380"];
/// let node = Node::builder().peers(1, peers).data_dir("/var/lib/example").start().await?;
/// # Ok(())
/// # }
/// ```
///
/// It has the settings, the variables and the defaults of `setstone serve`. The methods override the variables. These
/// defaults differ, because a program has no operator for its store:
///
/// | Default | Changed by |
/// |---|---|
/// | runs on threads of its own, which log only the errors of openraft | [`on_caller_runtime`](Builder::on_caller_runtime) |
/// | restarts inside the process when a repair needs that | [`restarts`](Builder::restarts) |
/// | opens no client port, and no admin port | the settings `listen-client` and `listen-admin` |
/// | records the remaining time of leases, so that they expire across restarts | the setting `lease-checkpoint` |
/// | compacts the oldest history of the whole cluster before it takes 64 MiB of memory | the settings `history-memory` and `auto-compaction-retention` |
#[derive(Clone, Debug)]
#[must_use]
#[non_exhaustive]
pub struct Builder {
    config: Option<Config>,
    data_dir: Option<PathBuf>,
    /// Names and values of settings.
    given: BTreeMap<String, String>,
    /// Number of the member's own workers; `None` for the caller's runtime.
    workers: Option<usize>,
    restarts: bool,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            config: None,
            data_dir: None,
            given: BTreeMap::new(),
            workers: Some(threads::default_workers()),
            restarts: true,
        }
    }
}

impl Node {
    /// Returns a builder of a member that needs no operator.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Starts a member on the caller's runtime, with exactly this configuration. Returns when its disk is open. The
    /// ports answer probes before that; [`Node::ready`] waits until the member serves. The start table decides whether
    /// the member bootstraps a cluster, resumes in its own, or waits for its peers.
    ///
    /// # Errors
    /// Returns [`Error::Start`] for an invalid configuration or a port in use, and [`Error::Locked`] or
    /// [`Error::Disk`] for a data directory that cannot be used.
    pub async fn start(config: Config) -> Result<Self, Error> {
        Self::start_plain(config).await.map_err(StartError::into_public)
    }

    /// Starts a member without the defaults of the builder.
    #[doc(hidden)]
    pub async fn start_plain(config: Config) -> Result<Self, StartError> {
        Builder { config: Some(config), ..Builder::default() }
            .on_caller_runtime()
            .restarts(false)
            .launch()
            .await
    }
}

impl Builder {
    /// Makes the member one of a fixed list. `peers` are the addresses (`host:port`) at which all members listen for
    /// each other, in the same order everywhere. `ordinal` is the position of this member, counted from 0.
    pub fn peers(self, ordinal: u16, peers: impl IntoIterator<Item = impl ToString>) -> Self {
        let peers: Vec<String> = peers.into_iter().map(|peer| peer.to_string()).collect();
        self.set("ordinal", ordinal.to_string()).set("peers", peers.join(","))
    }

    /// Sets the directory of the data, which is created if it does not exist. The default is `NAME.setstone` in the
    /// working directory.
    pub fn data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(directory.into());
        self
    }

    /// Keeps the data in memory, for tests and first steps.
    pub fn in_memory(self) -> Self {
        self.set("memory", "true")
    }

    /// Begins with this configuration, which also says what ports are opened. The environment is then not read.
    pub fn config(mut self, config: Config) -> Self {
        self.config = Some(embedded(config));
        self
    }

    /// Sets a setting of `setstone serve`, by the name of its flag without the dashes, and with a value as that takes it.
    /// It overrides the configuration and the variables. `docs/configuration.md` lists the settings; those of the
    /// process, such as `log`, are refused. [`Builder::start`] reports an unknown name or an invalid value.
    pub fn set(mut self, name: &str, value: impl Into<String>) -> Self {
        self.given.insert(name.to_owned(), value.into());
        self
    }

    /// Sets the number of the member's own worker threads. The default is half of the cores, from 1 to 4.
    ///
    /// One thread applies all writes, and idle threads end after 20 ms, so that the member's memory stays in
    /// few of glibc's arenas.
    pub fn worker_threads(mut self, count: usize) -> Self {
        self.workers = Some(count);
        self
    }

    /// Runs the member on the runtime that calls [`Builder::start`]. A call then needs no change of threads. But if
    /// the program blocks that runtime for a second, the other members take this one for dead; and the program's log
    /// gets all that openraft logs.
    ///
    /// Tests with tokio's paused time need this, and tokio's feature `test-util`, which `full` does not include. That
    /// time does not apply to the member's own threads, so the test's timeouts would expire before the member answers.
    pub fn on_caller_runtime(mut self) -> Self {
        self.workers = None;
        self
    }

    /// Sets whether the member restarts inside the process after a failure, such as a lost or damaged disk. Its
    /// clients and their watches continue. Without restarts, [`Node::failed`] reports the first failure.
    pub fn restarts(mut self, restarts: bool) -> Self {
        self.restarts = restarts;
        self
    }

    /// Sets how many file descriptors the member's connections and files may take together, at least 256.
    ///
    /// The default and the maximum is the process's limit on open files. Set less to leave descriptors for the
    /// rest of the program. The member closes client connections before its storage runs out of descriptors.
    pub fn max_open_files(self, count: usize) -> Self {
        self.set("max-open-files", count.to_string())
    }

    /// Sets the memory for the calls of all clients, in bytes, at least 16 MiB. It covers requests, answers, watchers and
    /// their events. A client that would exceed its share waits.
    ///
    /// The default is a quarter of the memory limit of the process's cgroup, or 1 GiB if it has none. It follows a
    /// change of that limit.
    pub fn memory_budget(self, bytes: usize) -> Self {
        self.set("memory-budget", bytes.to_string())
    }

    /// Sets whether the member keeps its clients while its disk is far slower than those of the others. That suits
    /// clients that know only this member. By default it sends them away, as it always does while its disk has hung for
    /// longer than a call waits.
    pub fn serve_when_slow(self, serves: bool) -> Self {
        self.set("serve-when-slow", serves.to_string())
    }

    /// Starts the member. Returns when its disk is open; [`Node::ready`] waits until it serves. Install the program's
    /// `tracing` subscriber before, or the member's threads log unfiltered.
    ///
    /// # Errors
    /// Those of [`Node::start`], and [`Error::Start`] for an invalid setting or variable, or for one that should
    /// protect the data and has no effect.
    pub async fn start(self) -> Result<Node, Error> {
        self.launch().await.map_err(StartError::into_public)
    }

    async fn launch(self) -> Result<Node, StartError> {
        if self.workers == Some(0) {
            return Err(StartError::Setting("worker_threads is 0; use at least 1".into()));
        }
        let Resolved { config, warnings, .. } = self.resolve().map_err(StartError::Setting)?;
        for warning in warnings {
            tracing::warn!("{}", crate::error::without_passwords(&warning));
        }
        let config = within_process(config).map_err(Error::Start)?;
        let (env, kubernetes) = (world::real(&config)?, world::kubernetes(&config)?);
        let start = || async {
            let plan = Plan {
                config: config.clone(),
                env: env.clone(),
                kubernetes: kubernetes.clone(),
                restarts: self.restarts,
            };
            match self.workers {
                Some(count) => Home::of_its_own(plan, count).await,
                None => Home::of_caller(plan).await,
            }
        };
        // Boxed, so that the callers' futures stay small.
        let (life, home) = Box::pin(threads::after_dropped_nodes(start)).await?;
        let node = Node::new(life, Some(home));
        // Only now is it certain that the directory is a member's.
        if let Data::Directory(root) = config.data {
            let restrict = move || {
                if let Err(error) = real_files::restrict_directory(&root) {
                    tracing::warn!(directory = %root.display(), %error, "other users may enter the data directory; set its mode to 700");
                }
            };
            // This fails only if the runtime stops.
            let _ = run_blocking(&*env.tasks, restrict).await;
        }
        Ok(node)
    }

    /// Returns the configuration with which the member would start.
    pub(crate) fn into_config(self) -> Result<Config, Error> {
        self.resolve().and_then(|resolved| within_process(resolved.config)).map_err(Error::Start)
    }

    fn resolve(&self) -> Result<Resolved, String> {
        let is_unknown = |name: &&String| settings::find(name).is_none_or(|setting| setting.is_of_process);
        if let Some(name) = self.given.keys().find(is_unknown) {
            return Err(format!("an embedded member has no setting {name:?}"));
        }
        let mut resolved = if let Some(config) = self.config.clone() {
            let resolved = settings::apply(Draft::new(config), |setting| self.given(setting))?.finish()?;
            let nowhere = Surroundings { variables: &|_| None, resolv_conf: "" };
            protection::check(Runner::Host, &resolved, &[], &nowhere)?;
            resolved
        } else {
            let variables =
                variables::as_text(&["SETSTONE_", "KUBERNETES_SERVICE_HOST"], std::env::vars_os())?;
            self.resolve_in(&variables, &crate::env::real_names::resolv_conf().unwrap_or_default())?
        };
        if let (Some(directory), Data::Directory(root)) = (&self.data_dir, &mut resolved.config.data)
            && !self.given.contains_key("data-dir")
        {
            root.clone_from(directory);
        } else if self.data_dir.is_some() && matches!(resolved.config.data, Data::Memory) {
            return Err("the member has a data directory, but keeps its data in memory; choose one".into());
        }
        Ok(resolved)
    }

    /// Returns the configuration in an environment with these variables.
    fn resolve_in(&self, all: &[(String, String)], resolv_conf: &str) -> Result<Resolved, String> {
        let variable =
            |name: &str| all.iter().find(|(other, _)| other == name).map(|(_, value)| value.clone());
        let given = |setting: &Setting| {
            let of_variable =
                || variables::of_variable(setting, &variable).filter(|_| !setting.is_of_process);
            self.given(setting).or_else(of_variable)
        };
        let is_given = |name| settings::find(name).and_then(given).is_some();
        let around = Surroundings { variables: &variable, resolv_conf };
        let mut resolved = settings::resolve(given, &around, embedded(Config::on_disk("")))?;
        let Resolved { config, warnings, .. } = &mut resolved;
        config.serve_clients = is_given("listen-client");
        config.listen_admin = config.listen_admin.filter(|_| is_given("listen-admin"));
        config.validate()?;
        warnings.extend(variables::without_effect(Runner::Host, all));
        protection::check(Runner::Host, &resolved, all, &around)?;
        Ok(resolved)
    }

    fn given(&self, setting: &Setting) -> Option<Given> {
        self.given.get(setting.name).map(|text| Given { text: text.clone(), source: setting.name.into() })
    }
}

/// Applies the builder's defaults, where they differ from those of [`Config`].
fn embedded(mut config: Config) -> Config {
    config.tuning.lease_checkpoint.get_or_insert(limits::LEASE_CHECKPOINT);
    config.internal.compact_near_quota = true;
    config.internal.history_memory = HistoryMemory::UnlessRetention;
    config
}

/// Checks the member's share of the descriptors, and fills in what the process allows.
fn within_process(mut config: Config) -> Result<Config, String> {
    if let Some(count) = config.internal.max_open_files.filter(|count| *count < limits::FEWEST_DESCRIPTORS) {
        return Err(format!("max_open_files is {count}; use at least {}", limits::FEWEST_DESCRIPTORS));
    }
    let of_process = process::max_open_files().and_then(|count| usize::try_from(count).ok());
    config.internal.max_open_files = config.internal.max_open_files.into_iter().chain(of_process).min();
    config.internal.memory_limit = Some(cgroup::memory_limit);
    config.internal.machine_memory = cgroup::machine_memory();
    Ok(config)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::config::{Cluster, SizeFrom};
    use crate::env::Network as _;
    use crate::env::tcp::Tcp;

    fn resolved(builder: &Builder, variables: &[(&str, &str)]) -> Resolved {
        let variables: Vec<_> =
            variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        builder.resolve_in(&variables, "search shop.svc.k8s.example").unwrap()
    }

    #[test]
    fn a_pod_needs_no_setting_and_opens_only_its_peer_port() {
        let pod = [
            ("SETSTONE_POD_NAME", "shop-2"),
            ("SETSTONE_POD_NAMESPACE", "shop"),
            ("SETSTONE_SERVICE_NAME", "peers"),
            ("SETSTONE_POD_IP", "10.1.2.3"),
            ("SETSTONE_EXPECTED", "3"),
            ("SETSTONE_LOG", "not a filter=="),
            ("KUBERNETES_SERVICE_HOST", "10.0.0.1"),
        ];
        let Resolved { config, warnings, .. } = resolved(&Node::builder(), &pod);
        assert!(matches!(&config.cluster, Cluster::StatefulSet { pod, expected: 3 } if pod.ordinal == 2));
        assert_eq!(
            (config.size_from, config.listen_peer.to_string()),
            (SizeFrom::StatefulSet, "10.1.2.3:2380".into())
        );
        assert!(!config.serve_clients && config.listen_admin.is_none() && config.internal.compact_near_quota);
        assert!(matches!(&warnings[..], [warning] if warning.starts_with("SETSTONE_LOG has no effect")));
    }

    #[test]
    fn the_history_has_a_bound_unless_the_program_has_chosen_a_retention() {
        let (retention, memory) = ("auto-compaction-retention", "history-memory");
        for (settings, mebibytes) in [
            (&[][..], Some(64)),
            (&[(retention, "5h")], None),
            (&[(memory, "0")], None),
            (&[(retention, "5h"), (memory, "8MiB")], Some(8)),
        ] {
            let builder =
                settings.iter().fold(Node::builder(), |builder, (name, text)| builder.set(name, *text));
            let Resolved { config, .. } = resolved(&builder, &[]);
            let bound = config.internal.history_memory.bytes(&config.tuning.maintenance);
            assert_eq!(bound.map(|bytes| bytes >> 20), mebibytes, "{settings:?}");
        }
    }

    #[test]
    fn a_protection_without_effect_is_refused_unless_it_may_be_the_programs() {
        for (settings, name, value, is_refused) in [
            (&[][..], "SETSTONE_ROOT_PASSWORD", "secret", true),
            (&[("root-password-file", "p")], "SETSTONE_ROOT_PASSWORD", "secret", false),
            (&[], "SETSTONE_BACKUP_KEY", "secret", true),
            (&[], "SETSTONE_PEER_TRUSTED_CA", "secret", true),
            (&[], "SETSTONE_BACKUP_CHANGES", "true", true),
            (&[("backup-to", "b")], "SETSTONE_BACKUP_CHANGES", "true", false),
            (&[("backup-keep", "3")], "KUBERNETES_SERVICE_HOST", "10.0.0.1", false),
            (&[], "SETSTONE_SHOP_TLS_CERT", "secret", false),
            (&[], "SETSTONE_PASSWORD", "secret", false),
            (&[], "ETCD_CERT_FILE", "secret", false),
            (&[], "ETCD_ROOT_PASSWORD", "secret", false),
        ] {
            let builder =
                settings.iter().fold(Node::builder(), |builder, (name, text)| builder.set(name, *text));
            let refusal = builder.resolve_in(&[(name.into(), value.into())], "").err();
            assert_eq!(refusal.is_some(), is_refused, "{settings:?} {name}: {refusal:?}");
            assert!(refusal.is_none_or(|text| text.contains("has no effect") && !text.contains("secret")));
        }
    }

    #[test]
    fn methods_override_variables_and_variables_the_defaults() {
        let variables = [
            ("SETSTONE_LISTEN_CLIENT", "0.0.0.0:9"),
            ("SETSTONE_MAX_TXN_OPS", "7"),
            ("SETSTONE_MEMORY_BUDGET", "32MiB"),
            ("SETSTONE_COMPACT_NEAR_QUOTA", "false"),
        ];
        let builder =
            Node::builder().set("max-txn-ops", "8").memory_budget(64 << 20).peers(1, ["a:1", "b:2"]);
        let Resolved { config, .. } = resolved(&builder, &variables);
        assert!(config.serve_clients && !config.internal.compact_near_quota);
        assert_eq!((config.requests.txn_operations, config.internal.memory_budget), (8, Some(64 << 20)));
        assert_eq!(config.listen_peer.port(), 2);
    }

    #[tokio::test]
    async fn what_is_missing_or_invalid_is_named() {
        let config = Node::builder().config(Config::in_memory("m"));
        let mistakes = vec![
            (config.clone().worker_threads(0), "worker_threads is 0"),
            (config.clone().data_dir("d"), "keeps its data in memory"),
            (Node::builder().peers(2, ["a:1", "b:1"]), "ordinal 2 is not in the list"),
            (config.clone().max_open_files(9), "at least 256"),
            (config.clone().set("max-txn-opps", "9"), "no setting \"max-txn-opps\""),
            (config.clone().set("log", "debug"), "no setting \"log\""),
            (config.clone().set("backup-every", "often"), "backup-every=\"often\": not a duration"),
            (config.clone().set("backup-changes", "true"), "has no effect without backup-to"),
            (config.memory_budget(512), "at least 16MiB"),
        ];
        for (builder, named) in mistakes.into_boxed_slice() {
            assert!(
                matches!(builder.start().await, Err(Error::Start(text)) if text.contains(named)),
                "{named}"
            );
        }
    }

    #[test]
    fn settings_override_the_configuration() {
        let builder = Node::builder().set("max-txn-ops", "999").set("memory-budget", "32 MiB");
        let Resolved { config, .. } = builder.config(Config::in_memory("m")).resolve().unwrap();
        assert_eq!((config.requests.txn_operations, config.internal.memory_budget), (999, Some(32 << 20)));
    }

    #[test]
    fn the_configuration_for_a_test_cluster_has_the_builders_defaults() {
        let config = Node::builder().config(Config::in_memory("m")).into_config().unwrap();
        assert!(config.internal.compact_near_quota && config.tuning.lease_checkpoint.is_some());
    }

    #[tokio::test]
    async fn a_program_keeps_descriptors_for_itself() {
        let node = Node::builder().config(Config::in_memory("m")).max_open_files(256).start().await.unwrap();
        let mut admitted = Vec::new();
        for _ in 0..128 {
            let mut stream = Tcp { source: None }.connect(node.addresses().client).await.unwrap();
            let asked = stream.write_all(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
            if asked.is_ok() && stream.read_u8().await.is_ok() {
                admitted.push(stream);
            }
        }
        assert!(!admitted.is_empty() && node.metrics().refused_connections("client").full.get() > 0);
        drop(admitted);
        node.shutdown().await;
    }
}

//! `setstone serve`: runs a member until a signal stops it. `setstone etcd` runs its member here, too.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};
use rustix::process::{Resource, getrlimit, setrlimit};
use sd_notify::NotifyState;
use setstone::Node;
use setstone::config::{Cluster, Config, Data};
use setstone::internal::error::{Error, StartError};
use setstone::internal::identity::{DiskState, IdentityFile};
use setstone::internal::raft::HANDLED_ERRORS;
use setstone::internal::settings::{self, Process, Resolved, values, variables};
use setstone_env::log_filter::LogFilter;
use setstone_env::real_files::RealFiles;
use setstone_storage::etcd_files;
use setstone_types::limits;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;
use tracing_subscriber::reload;

use super::config::{self, Inputs};
use crate::exit::{Exit, Failure};
use crate::inputs::settings::Flags;
use crate::signals::Signals;

const EXAMPLES: &str = "\
Examples:
  setstone serve                                one member for this machine, with its data in ./setstone-0.setstone
  setstone serve --memory
  setstone serve --ordinal 0 --peers a:2380,b:2380,c:2380
  setstone serve --config setstone.toml";

/// Run a member of a cluster
#[derive(Args, Clone, Debug)]
#[command(after_help = format!("\
These are the common settings. `setstone serve --help` lists all, with their environment variables.

{EXAMPLES}"))]
#[command(after_long_help = format!("\
Each setting comes from its flag, else from its environment variable, else from the file that --config
names, else from its default.

In a StatefulSet, the manifest sets SETSTONE_POD_NAME, SETSTONE_POD_NAMESPACE, SETSTONE_POD_IP and
SETSTONE_SERVICE_NAME. It may set SETSTONE_POD_INDEX and SETSTONE_POD_IPS, and sets
SETSTONE_CLUSTER_DOMAIN if /etc/resolv.conf does not contain the cluster domain. Without these variables
and without --peers, the member is a cluster of its own.

{EXAMPLES}

SIGTERM or SIGINT stops the member in an orderly way, with exit code 0. A second signal cuts the stop
short."))]
pub(crate) struct Arguments {
    #[command(flatten)]
    flags: Flags,
}

/// Options of client commands, and what a member has instead.
const INSTEAD: [(&str, &str); 7] = [
    ("cert", "use --cert-file"),
    ("tls_key", "use --key-file"),
    ("cacert", "use --trusted-ca-file"),
    ("endpoints", "use --listen-client"),
    ("json", "use --log-format json"),
    ("user", "`setstone user add` creates users"),
    ("password", "`setstone user add` creates users"),
];

/// Returns whether an option is one of client commands, and not also one of `serve`.
fn is_of_clients(arg: &Arg) -> bool {
    arg.is_global_set() && settings::find(arg.get_id().as_str()).is_none()
}

/// Hides the options of client commands from the help of `serve`.
pub(crate) fn without_client_options(command: Command) -> Command {
    let options: Vec<_> = command.get_arguments().filter(|arg| is_of_clients(arg)).cloned().collect();
    command.mut_subcommands(|command| {
        if command.get_name() == "serve" {
            command.args(options.iter().cloned().map(|arg| arg.hide(true)))
        } else {
            command
        }
    })
}

/// Refuses options of client commands for `serve`. They have no effect there: a member with --cert would serve
/// without TLS.
pub(crate) fn check_options(matches: &ArgMatches) -> Result<(), Failure> {
    let Some(("serve", serve)) = matches.subcommand() else { return Ok(()) };
    let command = crate::command();
    let is_given = |id: &str| serve.value_source(id) == Some(ValueSource::CommandLine);
    let given = command.get_arguments().find(|arg| is_of_clients(arg) && is_given(arg.get_id().as_str()));
    let Some(arg) = given else { return Ok(()) };
    let instead = INSTEAD.iter().find(|(id, _)| arg.get_id() == id);
    let advice = instead.map_or("`setstone serve --help` lists those of a member", |(_, advice)| *advice);
    let name = arg.get_long().unwrap_or_default();
    Err(Failure::usage(format!("--{name} is an option of client commands, not of `serve`; {advice}")))
}

/// Returns the variables with one of these prefixes. Refuses a value that is not UTF-8.
pub(super) fn text_variables(
    prefixes: &[&str],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<(String, String)>, Failure> {
    variables::as_text(prefixes, variables).map_err(|text| Failure::new(Exit::Config, text))
}

/// Prefixes of the variables that configure a member, and of those with which S3 encrypts its backups.
pub(super) const PREFIXES: [&str; 4] = ["SETSTONE_", "ETCD_", "AWS_SSE_", "AWS_SERVER_SIDE_ENCRYPTION"];

pub(crate) fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    let variables = text_variables(&PREFIXES, std::env::vars_os())?;
    let resolv_conf = setstone_env::real_names::resolv_conf().unwrap_or_default();
    let inputs = Inputs {
        variables: &|name| std::env::var(name).ok(),
        read: &crate::inputs::settings::read_file,
        resolv_conf: &resolv_conf,
    };
    let settings = config::resolve_and_check(&arguments.flags, &inputs, &variables)
        .map_err(|error| Failure::new(Exit::Config, error))?;
    start_log(&settings.process)?;
    warn(&settings.warnings);
    run_in_runtime(serve(settings, ""))
}

fn warn(warnings: &[String]) {
    for text in warnings {
        tracing::warn!("{}", setstone::internal::error::without_passwords(text));
    }
}

/// Runs a member for `setstone etcd`. When the member is ready, it logs the line that etcd logs.
pub(crate) fn etcd(settings: Resolved) -> Result<Exit, Failure> {
    warn(&settings.warnings);
    run_in_runtime(serve(settings, "ready to serve client requests"))
}

fn run_in_runtime(member: impl Future<Output = Result<Exit, Failure>>) -> Result<Exit, Failure> {
    raise_file_limit();
    let runtime = setstone_env::workers::runtime(setstone_env::workers::half_of_cores())?;
    let result = runtime.block_on(member);
    // What still runs has no more work to do.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

/// Raises the limit on open files to the maximum that the system allows this process.
///
/// Each segment of the log and each connection is an open file. The usual limit of 1,024 exists for programs
/// that use `select`, which cannot handle higher file descriptors.
pub(crate) fn raise_file_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = setstone_env::process::highest_file_limit(limit);
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
}

/// Deadline for a member that waits for other members: in effect, none.
const FOR_EVER: Duration = Duration::from_hours(24 * 365);

/// Log filter for openraft, unless the user's filter names it. At level info, openraft logs every step, and
/// it warns about every lost heartbeat: hundreds of lines a second while a member is down. The module `raft`
/// logs once what an operator needs to know.
const QUIET: &str = "openraft=error";

pub(super) fn log_filter(text: &str) -> Result<Targets, String> {
    let handled = if text.contains("openraft") { "" } else { HANDLED_ERRORS };
    format!("{handled}{QUIET},{}", values::log_filter(text)?)
        .parse::<Targets>()
        .map_err(|error| error.to_string())
}

/// Starts the log: writes every event that passes the filter to `writer`, as text or as JSON. `filter` is the
/// text of the filter, and what [`log_filter`] made of it.
pub(super) fn log_to(
    filter: (&str, Targets),
    in_json: bool,
    with_colours: bool,
    writer: impl std::io::Write + Send + 'static,
) -> Result<(), Box<dyn std::error::Error>> {
    let writer = super::log_queue::start(writer)?;
    let log = tracing_subscriber::fmt::layer().with_ansi(with_colours).with_writer(writer);
    let (targets, handle) = reload::Layer::new(filter.1);
    let all = tracing_subscriber::registry().with(targets);
    if in_json {
        all.with(log.json().flatten_event(true)).try_init()?;
    } else {
        all.with(log).try_init()?;
    }
    let apply = move |text: &str| handle.reload(log_filter(text)?).map_err(|error| error.to_string());
    LogFilter::new(filter.0, apply).checked_by(|text| log_filter(text).map(drop)).bind();
    Ok(())
}

/// Returns whether the log has colours. Users who want none set `NO_COLOR` (<https://no-color.org>).
fn has_colours(is_terminal: bool, no_color: Option<&OsStr>) -> bool {
    is_terminal && no_color.is_none_or(OsStr::is_empty)
}

fn start_log(settings: &Process) -> Result<(), Failure> {
    let filter = log_filter(&settings.log).map_err(|error| {
        Failure::new(Exit::Config, format!("invalid log filter {:?}: {error}", settings.log))
    })?;
    let with_colours = has_colours(std::io::stderr().is_terminal(), std::env::var_os("NO_COLOR").as_deref());
    log_to((&settings.log, filter), settings.logs_json, with_colours, std::io::stderr())
        .map_err(|error| Failure::new(Exit::Failed, format!("cannot start the log: {error}")))
}

/// Runs a member until a signal stops it. Logs `ready_message`, unless it is empty, when the member is ready.
///
/// A recovery, the repair of a damaged state and the replacement of a lost disk take effect at the next start. The member
/// makes that start itself, because there may be no supervisor, and systemd's unit takes the exit code of a disk for final.
async fn serve(settings: Resolved, ready_message: &str) -> Result<Exit, Failure> {
    let Resolved { mut config, process, .. } = settings;
    // Listen for signals first, so that none is lost while the member starts.
    let mut signals = Signals::new(process.exit_with_stdin)?;
    let mut in_a_row = 0;
    loop {
        let (began, run) = (Instant::now(), run_once(config.clone(), &mut signals, ready_message));
        let Some(error) = Box::pin(run).await? else { return Ok(Exit::Ok) };
        in_a_row = if began.elapsed() > limits::RESTARTS_FORGOTTEN { 1 } else { in_a_row + 1 };
        if in_a_row > limits::RESTARTS {
            return Err(start_failure(&error));
        }
        tracing::warn!(reason = %error, "restarting the member");
        if let Cluster::Initial(initial) = &mut config.cluster {
            initial.force_new = false;
        }
    }
}

/// Returns whether a member that ran, and has ended with `error`, starts again in this process.
fn restarts(node: &Node, config: &Config, error: &StartError) -> bool {
    if let (StartError::Other(Error::Storage(_)), Data::Directory(_)) = (error, &config.data) {
        // Also in a pod: other damaged members wait for this one, and the kubelet may wait for minutes.
        return node.needs_repair();
    }
    let StartError::Disk(_) = error else { return false };
    match (&config.cluster, &config.data) {
        // The kubelet restarts a pod.
        (Cluster::StatefulSet { .. }, _) | (Cluster::Initial(_), Data::Memory) => false,
        (Cluster::Single | Cluster::Fixed { .. }, _) => true,
        // As in etcd, the process of a removed member ends.
        (Cluster::Initial(_), Data::Directory(root)) => {
            let identity = IdentityFile::new(Arc::new(RealFiles), root).load();
            matches!(identity, Ok(Some(identity)) if identity.state == DiskState::Member)
        }
    }
}

/// Starts a member, and stops it after a signal or a failure. Returns the reason if it must start again.
async fn run_once(
    config: Config,
    signals: &mut Signals,
    ready_message: &str,
) -> Result<Option<StartError>, Failure> {
    let node = tokio::select! {
        started = Node::start_plain(config.clone()) => started.map_err(|error| start_failure(&error))?,
        reason = signals.next() => {
            tracing::info!(reason, "stopped while starting");
            return Ok(None);
        }
    };
    let addresses = node.addresses();
    let port = |address: Option<SocketAddr>| address.map_or_else(|| "none".into(), |at| at.to_string());
    tracing::info!(
        client = %addresses.client,
        peer = %port(addresses.peer),
        admin = %port(addresses.admin),
        "listening"
    );
    let failure = tokio::select! {
        () = announce(&node, &config, ready_message) => None,
        reason = signals.next() => {
            tracing::info!(reason, "stopping; a second signal hurries");
            None
        }
        error = node.failure() => Some(error),
    };
    let mut restarts = failure.as_ref().is_some_and(|error| restarts(&node, &config, error));
    if !restarts {
        tell_systemd(NotifyState::Stopping);
    }
    let hurry = CancellationToken::new();
    if failure.is_some() {
        hurry.cancel();
    }
    let stopped = node.stop(&hurry);
    tokio::pin!(stopped);
    loop {
        tokio::select! {
            () = &mut stopped => break,
            reason = signals.next() => {
                tracing::info!(reason, "hurrying");
                restarts = false;
                hurry.cancel();
            }
        }
    }
    match failure {
        Some(error) if !restarts => Err(start_failure(&error)),
        failure => Ok(failure),
    }
}

/// Tells the log and systemd when the member serves. Never returns.
async fn announce(node: &Node, config: &Config, ready_message: &str) {
    if node.ready(Instant::now() + FOR_EVER).await.is_ok() {
        if let (Data::Directory(root), true) = (&config.data, config.internal.replaces_etcd) {
            set_etcd_aside(root);
        }
        // Whether users must authenticate is part of the store, which the member has now.
        if is_open(config) && node.requires_authentication().await != Ok(true) {
            tracing::warn!(
                address = %node.addresses().client,
                "every client that reaches this address can read and write all keys; use --trusted-ca-file or `setstone auth enable`"
            );
        }
        if !ready_message.is_empty() {
            tracing::info!("{ready_message}");
        }
        tell_systemd(NotifyState::Ready);
    }
    std::future::pending::<()>().await;
}

/// Takes etcd's outdated files from where etcd and backup jobs find them. Blocks the main thread, which runs no task of the
/// member.
fn set_etcd_aside(root: &std::path::Path) {
    let aside = root.join(etcd_files::ETCD_OUTDATED);
    match etcd_files::set_aside(root) {
        Ok(false) => {}
        Ok(true) => tracing::warn!(
            aside = %aside.display(),
            "set etcd's outdated files aside, where you may remove them; back up with `etcdctl snapshot save`"
        ),
        Err(error) => tracing::error!(
            %error,
            "cannot keep etcd and backup jobs from using `member/snap/db`, which is never up to date; remove that file"
        ),
    }
}

/// Reports the member's state to systemd, if it has started the member and waits for that (`Type=notify`).
fn tell_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot report the member's state to systemd");
    }
}

/// Returns whether clients on other machines reach a client port, and need no certificate there.
fn is_open(config: &Config) -> bool {
    let demands_certificates = config.client_tls.as_ref().is_some_and(|tls| tls.demands_certificates);
    let is_open = |at: &SocketAddr| {
        !at.ip().is_loopback() && (!demands_certificates || config.internal.plain_clients.contains(at))
    };
    is_open(&config.listen_client) || config.also_listen.client.iter().any(is_open)
}

/// Converts the error of a member that could not start or had to stop.
fn start_failure(error: &StartError) -> Failure {
    let exit = match error {
        StartError::Setting(_) | StartError::Other(Error::Invalid(_)) => Exit::Config,
        StartError::Locked(_) => Exit::Locked,
        StartError::Disk(_) => Exit::Disk,
        StartError::Unwritable(_) | StartError::Other(_) => Exit::Failed,
    };
    Failure::new(exit, error.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use setstone::config::Internal;

    use super::*;

    #[test]
    fn client_options_are_refused_with_the_right_name() {
        let refusal = |words: &str| {
            let matches = crate::command().try_get_matches_from(words.split(' ')).unwrap();
            check_options(&matches).map_err(|failure| failure.text)
        };
        for (words, advice) in [
            (
                "setstone serve --cert x --cert-file y",
                "--cert is an option of client commands, not of `serve`; use --cert-file",
            ),
            ("setstone --key x serve", "use --key-file"),
            ("setstone serve --cacert x", "use --trusted-ca-file"),
            ("setstone serve --timeout 1s", "`setstone serve --help`"),
            ("setstone serve -w json", "--write-out is an option"),
        ] {
            let refused = refusal(words).unwrap_err();
            assert!(refused.contains(advice), "{words}: {refused}");
        }
        assert_eq!(refusal("setstone serve --cert-file x --key-file y"), Ok(()));
        assert_eq!(refusal("setstone get k --cert x"), Ok(()));
    }

    #[test]
    fn the_wording_of_an_error_does_not_decide_the_exit_code() {
        for text in ["", "any other words", "TLS of the client port: no such file", "the audit log is fine"] {
            let text = || text.to_owned();
            let setting = StartError::Setting(text());
            assert_eq!(start_failure(&setting).exit, Exit::Config);
            assert_eq!(setting.into_public(), Error::Start(text()));
            for (public, exit) in [
                (Error::Start(text()), Exit::Failed),
                (Error::Storage(text()), Exit::Failed),
                (Error::Invalid(text()), Exit::Config),
                (Error::Locked(text()), Exit::Locked),
                (Error::Disk(text()), Exit::Disk),
            ] {
                let error = StartError::from(public.clone());
                let failure = start_failure(&error);
                assert_eq!((failure.exit, failure.text), (exit, public.to_string()));
                assert_eq!(error.into_public(), public);
            }
        }
    }

    #[tokio::test]
    async fn unusable_settings_exit_with_the_code_of_the_configuration() {
        let directory = tempfile::tempdir().unwrap();
        let missing = || Some(directory.path().join("no/file"));
        let sound = || Config::in_memory("a");
        for config in [
            Config { internal: Internal { audit_log: missing(), ..Internal::default() }, ..sound() },
            Config { root_password_file: missing(), ..sound() },
            Config {
                internal: Internal { alone_by_mistake: Some("a mistake".into()), ..Internal::default() },
                ..sound()
            },
        ] {
            let failure = start_failure(&Box::pin(Node::start_plain(config)).await.err().unwrap());
            assert_eq!(failure.exit, Exit::Config, "{}", failure.text);
        }
    }

    #[test]
    fn colours_are_for_terminals_of_users_who_want_them() {
        assert!(has_colours(true, None) && has_colours(true, Some(OsStr::new(""))));
        assert!(!has_colours(true, Some(OsStr::new("1"))) && !has_colours(false, None));
    }

    #[test]
    fn a_port_is_open_unless_it_is_local_or_demands_certificates() {
        let on = |ip: [u8; 4]| Config { listen_client: (ip, 2379).into(), ..Config::on_disk("") };
        assert!(is_open(&on([0, 0, 0, 0])) && is_open(&on([10, 0, 0, 1])));
        assert!(!is_open(&on([127, 0, 0, 1])));
    }

    #[test]
    fn a_setting_that_is_not_text_is_refused_and_not_ignored() {
        use std::os::unix::ffi::OsStringExt as _;
        let check = |name: &str| text_variables(&PREFIXES, [(name.into(), OsString::from_vec(vec![0xff]))]);
        assert_eq!(
            check("SETSTONE_ROOT_PASSWORD").unwrap_err().text,
            "the value of SETSTONE_ROOT_PASSWORD is not UTF-8"
        );
        check("OTHER").unwrap();
    }

    #[test]
    fn consensus_is_quiet_unless_it_is_named() {
        let shown = |text: &str| log_filter(text).unwrap().to_string();
        assert_eq!(shown("info"), format!("{HANDLED_ERRORS}openraft=error,info"));
        assert_eq!(
            shown("setstone=debug,warn"),
            format!("{HANDLED_ERRORS}setstone=debug,openraft=error,warn")
        );
        assert_eq!(shown("info,openraft=debug"), "openraft=debug,info");
        assert!(log_filter("setstone=loud").is_err());
    }
}

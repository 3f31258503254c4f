//! `setstone migrate`: moves a live etcd into a running cluster. The cluster loads a snapshot, repeats every change of
//! the etcd, and takes over at the same revision. A standby does the same with another Setstone cluster, for months.

mod terminal;

use std::io::Write;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use self::terminal::Terminal;
use super::exit::{Exit, Failure};
use super::signals::Signals;
use super::tls::TlsOptions;
use super::{Global, credentials, duration, output};
use crate::client::{Options, Remote};
use crate::core::backups::place::Spool;
use crate::core::env::clock::SystemClock;
use crate::core::env::random::SystemRandom;
use crate::core::env::tasks::Threads;
use crate::core::limits;
use crate::core::standby::actions::{Actions, Done};
use crate::core::standby::copier;
use crate::core::standby::etcd::cut_over::CutOver;
use crate::core::standby::sides::errors::{self, Interrupt};
use crate::core::standby::sides::local::Local;
use crate::core::standby::sides::old::Old;
use crate::core::standby::sides::target::Target;

/// Move a live etcd into this cluster, or keep it as a standby of another one
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --check
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --cut-over
  setstone --endpoints a:2379,b:2379,c:2379 migrate --abort
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from primary:2379 --standby
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from primary:2379 --promote

The first command loads the etcd into an empty cluster, and then repeats every change until it is interrupted.
Meanwhile, clients can only read from the cluster. Started again, it goes on where it was.

When the clients of the etcd have stopped, --cut-over waits for the last change, compares both stores, and lets
clients write to the cluster. They go on at the revision where they were.

The source may also be a Setstone cluster. If it returns empty, older or as another cluster, this one keeps its data.")]
#[allow(clippy::struct_excessive_bools)] // They are flags.
pub(crate) struct Arguments {
    /// Client addresses of the etcd, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM", required_unless_present_any = ["abort", "force"])]
    from: Option<String>,
    /// Follow until a signal comes, and try again after every error
    #[arg(long, conflicts_with_all = ["cut_over", "check", "abort", "promote", "overwrite"])]
    standby: bool,
    /// Make this standby the primary: demote the source, take its last changes, and let clients write to this cluster
    #[arg(long, conflicts_with_all = ["cut_over", "abort", "overwrite"])]
    promote: bool,
    /// With --promote: unless the source is a sound primary, or without --from, open this cluster as it is. Its
    /// revision jumps. Fence the source first
    #[arg(long, requires = "promote", conflicts_with_all = ["check", "cut_over", "abort", "overwrite", "standby"])]
    force: bool,
    /// Close this primary, because the cluster at --from is one too. It keeps its data until --overwrite
    #[arg(long, requires = "from", conflicts_with_all = ["standby", "promote", "overwrite", "cut_over", "check", "abort"])]
    demote: bool,
    /// Discard the data of a cluster that follows, load the source as it is now, and exit
    #[arg(long, conflicts_with_all = ["cut_over", "check", "abort"])]
    overwrite: bool,
    /// Compare both stores, and let clients write to this cluster. Without --stop-writes, the source stays open, and
    /// only an empty cluster copies a Setstone source
    #[arg(long)]
    cut_over: bool,
    /// With --cut-over: make the etcd refuse all writes from then on, by its alarm CORRUPT, which also fails its health
    /// probes. Only clients that renew leases must stop before. If the cut-over fails before this cluster is asked to
    /// open, the etcd accepts writes again. A Setstone source is demoted, as with --promote
    #[arg(long, requires = "cut_over")]
    stop_writes: bool,
    /// Try everything that a cut-over needs, and change nothing
    #[arg(long, requires = "from")]
    check: bool,
    /// Time for a cut-over to find both stores equal. With --stop-writes, the etcd refuses writes meanwhile
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration::parse)]
    cut_over_timeout: Duration,
    /// Cut over although clients renew leases at the etcd. A lock can then have one holder on each side
    #[arg(long, requires = "from")]
    ignore_leases: bool,
    /// Let clients write to this cluster as it is, without a look at the etcd
    #[arg(long, conflicts_with_all = ["cut_over", "check", "from"])]
    abort: bool,
    /// User of the etcd: NAME, or NAME:PASSWORD. This cluster has the same users once they are loaded, so --user is
    /// only needed if it has authentication before
    #[arg(long, value_name = "USER", env = "SETSTONE_FROM_USER", hide_env_values = true, requires = "from")]
    from_user: Option<String>,
    /// Password of --from-user
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "SETSTONE_FROM_PASSWORD",
        hide_env_values = true,
        requires = "from_user"
    )]
    from_password: Option<String>,
    /// CAs of the etcd, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_CACERT", requires = "from")]
    from_cacert: Option<PathBuf>,
    /// Client certificate for the etcd, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_CERT", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Private key of --from-cert, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_KEY", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// Runs the command.
pub(super) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (old, to) = sides(arguments, global)?;
    // The first process of a container ignores signals that it does not handle.
    let mut signals = arguments.standby.then(|| Signals::new(false)).transpose()?;
    let done = tokio::select! {
        Some(_) = async { Some(signals.as_mut()?.next().await) } => return Ok(Exit::Ok),
        done = execute(arguments, old.as_ref(), to, Box::new(|| interrupt().map_err(|error| errors::Failure::Failed(error.to_string())))) => done?,
    };
    if global.json {
        output::print_json(out, &done.json)?;
    } else {
        writeln!(out, "{}", done.text)?;
    }
    Ok(Exit::Ok)
}

/// Does what the arguments ask for.
pub(crate) async fn execute(
    arguments: &Arguments,
    old: Option<&Old>,
    to: Target,
    interrupt: Box<dyn Fn() -> Result<Interrupt, errors::Failure>>,
) -> Result<Done, Failure> {
    let cut_over = CutOver {
        stops_writes: arguments.stop_writes || arguments.promote,
        ignores_leases: arguments.ignore_leases,
        limit: arguments.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER),
    };
    let mut actions = Actions { to, cut_over, progress: Rc::new(Terminal::new()), interrupt };
    let done = act(arguments, old, &mut actions).await;
    done.map_err(|failed| {
        let exit = if failed.is_outcome_unknown() { Exit::OutcomeUnknown } else { Exit::Failed };
        Failure::new(exit, failed.text(&actions.progress))
    })
}

async fn act(
    arguments: &Arguments,
    old: Option<&Old>,
    actions: &mut Actions,
) -> Result<Done, errors::Failure> {
    let done = match old {
        Some(old) if arguments.check => Box::pin(actions.check(old, arguments.cut_over)).await,
        _ if arguments.promote => return Box::pin(actions.promote(old, arguments.force)).await,
        Some(old) if arguments.cut_over => return Box::pin(actions.copy_or_cut_over(old)).await,
        Some(old) if arguments.standby => {
            match Box::pin(copier::run(old, &mut actions.to, &actions.progress)).await {}
        }
        Some(old) if arguments.demote => Box::pin(actions.demote(old)).await,
        Some(old) if arguments.overwrite => Box::pin(actions.overwrite(old)).await,
        Some(old) => Box::pin(actions.follow(old)).await,
        None => actions.abort().await,
    };
    Ok(done?)
}

/// Returns the etcd, if there is one, and the cluster.
fn sides(arguments: &Arguments, global: &Global) -> Result<(Option<Old>, Target), Failure> {
    let tls = TlsOptions {
        cacert: arguments.from_cacert.clone(),
        cert: arguments.from_cert.clone(),
        key: arguments.from_key.clone(),
        insecure_skip_tls_verify: false,
    };
    let user = credentials::credentials(arguments.from_user.as_deref(), arguments.from_password.as_deref())?;
    let options = Options {
        timeout: global.timeout,
        credentials: user.clone(),
        tls: tls.connector()?,
        ..Options::default()
    };
    let old = arguments
        .from
        .as_ref()
        .map(|from| Remote::new(&super::etcdctl::with_hosts(from), &options))
        .transpose()?;
    let own = global.options()?;
    // The users of the source replace those of the cluster, so each way to log in at the source is tried here too.
    // A token of the one is none of the other.
    let as_user = user.map(|user| Options { credentials: Some(user.without_token()), ..own.clone() });
    let as_certificate = |tls| Options { credentials: None, tls, ..own.clone() };
    let mut logins: Vec<Options> =
        own.credentials.is_some().then(|| own.clone()).into_iter().chain(as_user).collect();
    logins.push(as_certificate(own.tls.clone()));
    if tls.cert.is_some() && (own.tls.is_some() || global.endpoints.contains("https://")) {
        logins.push(as_certificate(
            TlsOptions { cert: tls.cert, key: tls.key, ..global.tls.clone() }.connector()?,
        ));
    }
    let mut clients: Vec<Remote> =
        logins.iter().map(|login| Remote::new(&global.endpoints, login)).collect::<Result<_, _>>()?;
    let local = Local {
        spool: Spool::temporary(),
        tasks: Arc::new(Threads),
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
    };
    Ok((old.map(|old| Old::new(old, local.clone())), Target::new(clients.remove(0), clients, local)))
}

/// Handles the signals that end a command from now on. The future waits for one, and returns the failure that it causes.
fn interrupt() -> std::io::Result<Interrupt> {
    let mut signals = Signals::new(false)?;
    let (mut hangup, mut quit) = (signal(SignalKind::hangup())?, signal(SignalKind::quit())?);
    Ok(Box::pin(async move {
        let signal = tokio::select! {
            signal = signals.next() => signal,
            _ = hangup.recv() => "SIGHUP",
            _ = quit.recv() => "SIGQUIT",
        };
        let text = format!("{signal} came before the cut-over; clients can only read from this cluster");
        errors::Failure::Failed(text)
    }))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::super::Cli;

    #[test]
    fn arguments_that_contradict_each_other_are_refused() {
        let is_valid = |arguments: &str| {
            let all = ["setstone", "migrate"].into_iter().chain(arguments.split_whitespace());
            Cli::try_parse_from(all).is_ok()
        };
        for good in [
            "--from a:1",
            "--from a:1 --cut-over --stop-writes",
            "--from a:1 --check",
            "--abort",
            "--from a:1 --standby",
            "--from a:1 --promote --check",
            "--promote --force",
            "--from a:1 --overwrite",
            "--from a:1 --demote",
        ] {
            assert!(is_valid(good), "{good}");
        }
        for bad in [
            "",
            "--cut-over",
            "--check",
            "--abort --check",
            "--promote",
            "--force",
            "--demote",
            "--from a:1 --demote --promote",
            "--abort --force",
            "--from a:1 --force",
            "--from a:1 --cut-over --force",
            "--from a:1 --promote --force --check",
            "--from a:1 --standby --overwrite",
            "--abort --from a:1",
            "--abort --cut-over",
            "--from a:1 --stop-writes",
            "--from a:1 --from-cert c",
            "--from a:1 --from-password p",
        ] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}

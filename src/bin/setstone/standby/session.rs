//! What `standby` and `migrate` share: the two clients, signals, and the result.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use setstone::client::{Options, Remote};
use setstone::internal::standby::actions::Done;
use setstone::internal::standby::sides::errors::{self, Interrupt};
use setstone::internal::standby::sides::local::Local;
use setstone::internal::standby::sides::progress::Progress;
use setstone::internal::standby::sides::source_cluster::SourceCluster;
use setstone::internal::standby::sides::target::Target;
use setstone_backups::place::Spool;
use setstone_env::clock::SystemClock;
use setstone_env::random::SystemRandom;
use setstone_env::tasks::Threads;
use tokio::signal::unix::{SignalKind, signal};

use crate::exit::{Exit, Failure};
use crate::inputs::credentials;
use crate::inputs::tls::TlsOptions;
use crate::printing::output;
use crate::signals::Signals;
use crate::{Global, etcdctl};

#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Access to the source")]
#[allow(clippy::struct_field_names)] // They are the names of the flags.
pub(crate) struct Login {
    /// User of the source, with the role root: NAME, or NAME:PASSWORD. This cluster has the same users once they are loaded, so --user is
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
    /// CAs of the source, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_CACERT", requires = "from")]
    from_cacert: Option<PathBuf>,
    /// Client certificate for the source, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_CERT", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Private key of --from-cert, in PEM
    #[arg(long, value_name = "FILE", env = "SETSTONE_FROM_KEY", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// Returns the source, if there is one, and the cluster.
pub(crate) fn sides(
    from: Option<&str>,
    login: &Login,
    global: &Global,
) -> Result<(Option<SourceCluster>, Target), Failure> {
    let tls = TlsOptions {
        cacert: login.from_cacert.clone(),
        cert: login.from_cert.clone(),
        key: login.from_key.clone(),
        insecure_skip_tls_verify: false,
    };
    let password = login.from_password.as_deref().filter(|_| login.from_user.is_some());
    let user = credentials::credentials(login.from_user.as_deref(), password)?;
    let options = Options {
        timeout: global.timeout,
        credentials: user.clone(),
        tls: tls.connector()?,
        ..Options::default()
    };
    let old = from.map(|from| Remote::new(&etcdctl::with_hosts(from), &options)).transpose()?;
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
    Ok((
        old.map(|old| SourceCluster::new(old, local.clone())),
        Target::new(clients.remove(0), clients, local),
    ))
}

/// Handles the signals that end a command from now on. The future waits for one, and returns the failure that it causes.
pub(crate) fn interrupt() -> Result<Interrupt, errors::Failure> {
    let failed = |error: std::io::Error| errors::Failure::Failed(error.to_string());
    let mut signals = Signals::new(false).map_err(failed)?;
    let (mut hangup, mut quit) =
        (signal(SignalKind::hangup()).map_err(failed)?, signal(SignalKind::quit()).map_err(failed)?);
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

/// Gives a failure its exit code.
pub(crate) fn failure(failed: &errors::Failure, progress: &Progress) -> Failure {
    let exit = if failed.is_outcome_unknown() { Exit::OutcomeUnknown } else { Exit::Failed };
    Failure::new(exit, failed.text(progress))
}

/// Runs a command, and prints its result. For a copier, a signal is the regular end.
pub(crate) async fn finish(
    command: impl Future<Output = Result<Done, Failure>>,
    is_copier: bool,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    // The first process of a container ignores signals that it does not handle.
    let mut signals = is_copier.then(|| Signals::new(false)).transpose()?;
    let done = tokio::select! {
        Some(_) = async { Some(signals.as_mut()?.next().await) } => return Ok(Exit::Ok),
        done = command => done?,
    };
    if global.json {
        output::print_json(out, &done.json)?;
    } else {
        writeln!(out, "{}", done.text)?;
    }
    Ok(Exit::Ok)
}

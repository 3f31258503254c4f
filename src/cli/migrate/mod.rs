//! `setstone migrate`: moves a live etcd into a running cluster. The cluster loads a snapshot, repeats every change of
//! the etcd, and takes over at the same revision.
//!
//! | File | Purpose |
//! |---|---|
//! | `batch` | events of the etcd as changes to repeat. Pure |
//! | `errors` | which errors end a move. Pure |
//! | `old`, `target` | the calls to the etcd, and to the cluster |
//! | `snapshot`, `load` | reading a snapshot, and loading it into the cluster |
//! | `mover` | following the etcd |
//! | `block` | the alarm that makes the etcd refuse writes, for one cut-over at a time |
//! | `renewals` | the clients that still renew leases at the etcd |
//! | `preflight` | trying what a cut-over needs |
//! | `cut_over` | the order of its steps, and what a failure leaves behind |
//! | `progress` | what the command shows meanwhile |

mod batch;
mod block;
mod cut_over;
mod errors;
mod load;
mod mover;
mod old;
mod preflight;
mod progress;
mod renewals;
mod snapshot;
mod target;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use self::cut_over::{CutOver, Moved};
use self::errors::failure;
use self::mover::Mover;
use self::old::Old;
use self::target::Target;
use super::exit::{Exit, Failure};
use super::signals::Signals;
use super::tls::TlsOptions;
use super::{Global, credentials, duration, output};
use crate::client::{Options, Remote};
use crate::core::limits;

/// Move a live etcd into this cluster, with every revision, lease and user
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --check
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --cut-over
  setstone --endpoints a:2379,b:2379,c:2379 migrate --abort

The first command loads the etcd into an empty cluster, and then repeats every change until it is interrupted.
Meanwhile, clients can only read from the cluster. Started again, it goes on where it was.

When the clients of the etcd have stopped, --cut-over waits for the last change, compares both stores, and lets
clients write to the cluster. They go on at the revision where they were.")]
#[allow(clippy::struct_excessive_bools)] // They are flags.
pub(super) struct Arguments {
    /// Client addresses of the etcd, separated by commas
    #[arg(long, value_name = "LIST", required_unless_present = "abort")]
    from: Option<String>,
    /// Compare both stores, and let clients write to this cluster
    #[arg(long)]
    cut_over: bool,
    /// With --cut-over: make the etcd refuse all writes from then on, by its alarm CORRUPT, which also fails its health
    /// probes. Only clients that renew leases must stop before. If the cut-over fails before this cluster is asked to
    /// open, the etcd accepts writes again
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
    #[arg(long, value_name = "USER", requires = "from")]
    from_user: Option<String>,
    /// Password of --from-user
    #[arg(long, value_name = "PASSWORD", requires = "from_user")]
    from_password: Option<String>,
    /// CAs of the etcd, in PEM
    #[arg(long, value_name = "FILE", requires = "from")]
    from_cacert: Option<PathBuf>,
    /// Client certificate for the etcd, in PEM
    #[arg(long, value_name = "FILE", requires = "from_key")]
    from_cert: Option<PathBuf>,
    /// Private key of --from-cert, in PEM
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    from_key: Option<PathBuf>,
}

/// Runs the command.
pub(super) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let Some(from) = &arguments.from else { return abort(&global.client()?, global, out).await };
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
    let old = Old::new(Remote::new(from, &options)?);
    let options = global.options()?;
    let client = |credentials| Remote::new(&global.endpoints, &Options { credentials, ..options.clone() });
    // A token of the one is none of the other.
    let mut users = options.credentials.clone().into_iter().chain(user.map(|user| user.without_token()));
    let to = Target::new(client(users.next())?, users.next().map(|user| client(Some(user))).transpose()?);
    let mut mover = Mover::new(old, to).await.map_err(failure)?;
    let result = Box::pin(moved(arguments, &mut mover)).await;
    mover.progress.clear();
    let (revision, text) = result?;
    print(out, global, revision, &text)
}

/// Follows, checks or cuts over. Returns the revision of the cluster, and the last line of the output.
async fn moved(arguments: &Arguments, mover: &mut Mover) -> Result<(i64, String), Failure> {
    let cut_over = CutOver {
        stops_writes: arguments.stop_writes,
        ignores_leases: arguments.ignore_leases,
        limit: arguments.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER),
    };
    if arguments.check {
        let found = cut_over.check(mover).await.map_err(failure)?;
        let revision = mover.to.state().await?.header.revision;
        return Ok((revision, format!("A cut-over has all that it needs; {found}. Nothing was changed")));
    }
    let moved = if arguments.cut_over {
        cut_over.run(mover, Box::pin(interrupt()?)).await?
    } else {
        // There is nothing to put in order, so a signal ends the process.
        Moved::ByAnother(mover.retry(Duration::MAX, Mover::follow_to_the_end).await.map_err(failure)?)
    };
    Ok(match moved {
        Moved::ByThisCommand(revision) => (
            revision,
            format!("Both stores are equal at revision {revision}; clients can now write to this cluster"),
        ),
        Moved::ByAnother(revision) => (
            revision,
            format!("The cluster was opened for writes at revision {revision}; it follows no longer"),
        ),
    })
}

/// Handles the signals that end a command from now on. The future waits for one, and returns the failure that it causes.
fn interrupt() -> std::io::Result<impl Future<Output = Failure>> {
    let mut signals = Signals::new(false)?;
    let (mut hangup, mut quit) = (signal(SignalKind::hangup())?, signal(SignalKind::quit())?);
    Ok(async move {
        let signal = tokio::select! {
            signal = signals.next() => signal,
            _ = hangup.recv() => "SIGHUP",
            _ = quit.recv() => "SIGQUIT",
        };
        let text = format!("{signal} came before the cut-over; clients can only read from this cluster");
        Failure::new(Exit::Failed, text)
    })
}

async fn abort(to: &Remote, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    if to.following().await?.value.source.is_none() {
        return Err(Failure::new(Exit::Failed, "the cluster follows no other store; nothing was changed"));
    }
    let revision = to.open_for_writes(0).await?.header.revision;
    let text = format!("Clients can now write to this cluster, which stays at revision {revision}");
    print(out, global, revision, &text)
}

fn print(out: &mut dyn Write, global: &Global, revision: i64, text: &str) -> Result<Exit, Failure> {
    if global.json {
        output::print_json(out, &json!({ "revision": revision }))?;
    } else {
        writeln!(out, "{text}")?;
    }
    Ok(Exit::Ok)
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
        for good in ["--from a:1", "--from a:1 --cut-over --stop-writes", "--from a:1 --check", "--abort"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in [
            "",
            "--cut-over",
            "--check",
            "--abort --check",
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

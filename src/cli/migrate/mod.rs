//! `setstone migrate`: moves a live etcd into a running cluster. The cluster loads a snapshot, repeats every change of
//! the etcd, and takes over at the same revision. A standby does the same with another Setstone cluster, for months.
//!
//! | File | Purpose |
//! |---|---|
//! | `batch` | events of the etcd as changes to repeat. Pure |
//! | `errors` | which errors end a move. Pure |
//! | `old`, `target` | the calls to the etcd, and to the cluster |
//! | `snapshot`, `load` | reading a snapshot, and loading it into the cluster |
//! | `hashes`, `descent` | whether both stores are equal, and whether the etcd continues the history of the cluster |
//! | `samples` | the lag. Pure |
//! | `mover` | following the etcd |
//! | `standby` | following without an end, and the forced promotion |
//! | `block` | the alarm that makes the etcd refuse writes, for one cut-over at a time |
//! | `renewals` | the clients that still renew leases at the etcd |
//! | `preflight` | trying what a cut-over needs |
//! | `cut_over` | the order of its steps, and what a failure leaves behind |
//! | `progress` | what the command shows meanwhile |

mod batch;
mod block;
mod cut_over;
mod descent;
mod errors;
mod hashes;
mod load;
mod mover;
mod old;
mod preflight;
mod progress;
mod renewals;
mod samples;
mod snapshot;
mod standby;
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
use self::standby::Last;
use self::target::Target;
use super::exit::{Exit, Failure};
use super::signals::Signals;
use super::tls::TlsOptions;
use super::{Global, credentials, duration, output};
use crate::client::{Options, Remote};
use crate::core::limits;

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
pub(super) struct Arguments {
    /// Client addresses of the etcd, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM", required_unless_present_any = ["abort", "force"])]
    from: Option<String>,
    /// Follow until a signal comes, and try again after every error
    #[arg(long, conflicts_with_all = ["cut_over", "check", "abort", "promote", "overwrite"])]
    standby: bool,
    /// Make this standby the primary: block the source, take its last changes, and let clients write to this cluster
    #[arg(long, conflicts_with_all = ["cut_over", "abort", "overwrite"])]
    promote: bool,
    /// With --promote: if the source does not answer or has lost data, or without --from, open this cluster as it is. Its
    /// revision jumps. Fence the source first
    #[arg(long, requires = "promote", conflicts_with_all = ["check", "cut_over", "abort", "overwrite", "standby"])]
    force: bool,
    /// Discard the data of a cluster that follows, load the source as it is now, and exit
    #[arg(long, conflicts_with_all = ["cut_over", "check", "abort"])]
    overwrite: bool,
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
    let (old, mut to) = sides(arguments, global)?;
    if arguments.promote && !arguments.check {
        return Box::pin(promote(arguments, old, to, global, out)).await;
    }
    let Some(old) = old else { return abort(&to, global, out).await };
    if arguments.standby {
        // The first process of a container ignores signals that it does not handle.
        let mut signals = Signals::new(false)?;
        tokio::select! {
            _ = signals.next() => return Ok(Exit::Ok),
            never = Box::pin(standby::run(&old, &mut to)) => match never {},
        }
    }
    let mover = Mover::new(old, to).await.map_err(failure)?;
    finish(arguments, mover, global, out).await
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
    let old = arguments.from.as_ref().map(|from| Remote::new(from, &options)).transpose()?.map(Old::new);
    let options = global.options()?;
    let client = |credentials| Remote::new(&global.endpoints, &Options { credentials, ..options.clone() });
    // A token of the one is none of the other.
    let mut users = options.credentials.clone().into_iter().chain(user.map(|user| user.without_token()));
    let to = Target::new(client(users.next())?, users.next().map(|user| client(Some(user))).transpose()?);
    Ok((old, to))
}

/// Cuts over if the source answers and continues the history of the cluster. Otherwise opens the cluster if forced.
async fn promote(
    arguments: &Arguments,
    old: Option<Old>,
    mut to: Target,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    Last::of(&mut to).await.map_err(failure)?;
    let (mut obstacle, mut theirs) = (None, 0);
    if let Some(old) = old {
        match Mover::new(old, to.clone()).await {
            Ok(mut mover) => {
                let Err(error) = mover.retry(limits::MIGRATE_PATIENCE, Mover::catch_up).await else {
                    return finish(arguments, mover, global, out).await;
                };
                mover.progress.clear();
                match mover.old.newest().await {
                    // A sound source is not given up for an error of the cluster.
                    Ok(_) if !mover.has_halted => return Err(failure(error)),
                    newest => (obstacle, theirs) = (Some(error), newest.map_or(0, |(_, newest)| newest)),
                }
            }
            Err(error) => obstacle = Some(error),
        }
    }
    let last = Last::of(&mut to).await.map_err(failure)?;
    if let Some(why) = obstacle.map(|error| failure(error).text) {
        if !arguments.force {
            let has = last.text();
            let text = format!(
                "{why}. The cluster has {has}. To give up later writes, fence the source and add --force"
            );
            return Err(Failure::new(Exit::Failed, text));
        }
        eprintln!("The source is left as it is: {why}");
    }
    let revision = standby::force(&to, last.revision.max(theirs)).await.map_err(failure)?;
    to.remove_notes().await;
    if global.json {
        let document =
            json!({ "revision": revision, "last_revision": last.revision, "last_time": last.time });
        output::print_json(out, &document)?;
    } else {
        let has = last.text();
        writeln!(
            out,
            "The cluster has {has}. Clients can now write to it; its revision has jumped to {revision}"
        )?;
    }
    Ok(Exit::Ok)
}

/// Runs what the arguments ask for, and prints the result.
async fn finish(
    arguments: &Arguments,
    mut mover: Mover,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let result = Box::pin(moved(arguments, &mut mover)).await;
    mover.progress.clear();
    let (revision, text) = result?;
    print(out, global, revision, &text)
}

/// Follows, checks, overwrites or cuts over. Returns the revision of the cluster, and the last line of the output.
async fn moved(arguments: &Arguments, mover: &mut Mover) -> Result<(i64, String), Failure> {
    let cut_over = CutOver {
        stops_writes: arguments.stop_writes || arguments.promote,
        ignores_leases: arguments.ignore_leases,
        limit: arguments.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER),
    };
    if arguments.check {
        let found = cut_over.check(mover).await.map_err(failure)?;
        let revision = mover.to.state().await?.header.revision;
        return Ok((revision, format!("A cut-over has all that it needs; {found}. Nothing was changed")));
    }
    if arguments.overwrite {
        load::overwrite(&mover.old, &mut mover.to, mover.source, &mover.progress).await.map_err(failure)?;
        let revision = mover.to.state().await?.header.revision;
        return Ok((
            revision,
            format!("The cluster has the data of its source at revision {revision}, and can follow it"),
        ));
    }
    let moved = if arguments.cut_over || arguments.promote {
        // An operator who moves an etcd has declared it the original, so a wrong copy of it is replaced.
        mover.mends = arguments.cut_over && matches!(mover.old.setstone().await, Ok(None));
        let moved = cut_over.run(mover, Box::pin(interrupt()?)).await?;
        mover.to.remove_notes().await;
        moved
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

async fn abort(to: &Target, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    if to.remote().following().await?.value.source.is_none() {
        return Err(Failure::new(Exit::Failed, "the cluster follows no other store; nothing was changed"));
    }
    let revision = to.remote().open_for_writes(0).await?.header.revision;
    to.remove_notes().await;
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
        for good in [
            "--from a:1",
            "--from a:1 --cut-over --stop-writes",
            "--from a:1 --check",
            "--abort",
            "--from a:1 --standby",
            "--from a:1 --promote --check",
            "--promote --force",
            "--from a:1 --overwrite",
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

//! `setstone standby`: keeps a cluster as the standby of another one, and swaps their roles.
//!
//! `migrate` also uses `session`, which connects, and `terminal`, which shows the progress.

pub(super) mod session;
pub(super) mod terminal;

use std::io::{IsTerminal as _, Write};
use std::rc::Rc;
use std::time::Duration;

use clap::builder::Resettable;
use clap::{Arg, Args, Id, Subcommand};
use setstone::config::duration;
use setstone::internal::standby::actions::{Actions, Done};
use setstone::internal::standby::etcd::cut_over::CutOver;
use setstone::internal::standby::request::Request;
use setstone::internal::standby::sides::source_cluster::SourceCluster;
use setstone_types::limits;

use self::session::Login;
use self::terminal::Terminal;
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;

/// Keep this cluster as a standby of another one, and switch over
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Each command acts on the cluster at --endpoints. --from names the other cluster, its source.

Examples:
  setstone --endpoints west:2379 standby follow --from east:2379
  setstone --endpoints west:2379 standby promote --from east:2379")]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Run the copier, which copies every change of the source into this cluster
    #[command(after_help = "\
The copier runs until it gets a signal, and tries again after every error. Run one in each region. At the primary, it
watches the standby until a switchover, and demotes its own cluster if `promote --force` has replaced that. With --json,
each line of its log is an object on standard output. It has message, and for the lag also revision,
source_revision and behind.

Example:
  setstone --endpoints west:2379 standby follow --from east:2379")]
    Follow(Source),
    /// Make this standby the primary, and demote the source
    #[command(after_help = "\
Without --force or --drill, no write is lost. If the command is killed, run it again.

--json prints revision. After a jump, and with --drill, it adds last_revision and last_time. With --dry-run, --drill
prints only these two, and --force adds source_revision. An unknown figure is null.

Examples:
  setstone --endpoints west:2379 standby promote --from east:2379
  setstone --endpoints west:2379 standby promote --from east:2379 --force --dry-run
  setstone --endpoints west:2379 standby promote --drill")]
    Promote(Promote),
    /// Stop serving keys at this cluster, after a drill or because the source is a primary too
    #[command(after_help = "\
The cluster then serves no keys. It keeps its data until `setstone standby reload`.

Example:
  setstone --endpoints east:2379 standby demote --from west:2379")]
    Demote(Source),
    /// Discard the data of this standby, and load the source as it is now
    #[command(after_help = "\
A halted or demoted cluster may have the only copy of some writes. `setstone snapshot save --allow-unconfirmed` saves them.

--json prints revision. --dry-run adds keys, source_revision, source_keys, and own_revisions, which is a lower bound for
the revisions that only a demoted cluster has. To count its keys, the command reads a snapshot into TMPDIR.

Example:
  setstone --endpoints east:2379 standby reload --from west:2379 --dry-run")]
    Reload {
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        source: Source,
    },
}

#[derive(Args, Clone, Debug)]
struct Source {
    /// Client addresses of the source, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM")]
    from: String,
    #[command(flatten)]
    login: Login,
}

/// Lets a part of the source's login stand alone. A usage error that asked for `--from` would turn a drill into a switchover.
fn without_source(argument: Arg) -> Arg {
    let is_login = ["from_user", "from_password", "from_cacert"].contains(&argument.get_id().as_str());
    if is_login { argument.requires(Resettable::<Id>::Reset) } else { argument }
}

#[derive(Args, Clone, Debug)]
#[command(mut_args(without_source))]
struct Promote {
    /// Client addresses of the source, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM", required_unless_present_any = ["force", "drill"])]
    from: Option<String>,
    /// If the source is lost, or without --from, give up the writes that this cluster lacks. Fence the source first. Its
    /// copier demotes it when it returns. In a drill, this makes the drill a failover, unless the source accepts writes
    #[arg(long)]
    force: bool,
    /// Make this standby writable for a test, and leave the source alone. The cluster fails /primary, and is no source. Ignores
    /// --from, and refuses a primary
    #[arg(long, conflicts_with_all = ["force", "ignore_leases"])]
    drill: bool,
    #[command(flatten)]
    consent: Consent,
    /// Time for which the source may stay demoted before the promotion is undone
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration::parse)]
    cut_over_timeout: Duration,
    /// Promote although clients renew leases at a source that cannot be demoted. A lock can then have two holders
    #[arg(long, requires = "from")]
    ignore_leases: bool,
    #[command(flatten)]
    login: Login,
}

#[derive(Args, Clone, Copy, Debug, Default)]
struct Consent {
    /// Only say what would happen
    #[arg(long)]
    dry_run: bool,
    /// Give up data without a question
    #[arg(long)]
    yes: bool,
}

/// Runs the command.
pub(super) async fn run(
    Arguments { command }: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (from, login, cut_over) = match command {
        Command::Follow(source) | Command::Demote(source) | Command::Reload { source, .. } => {
            (Some(&*source.from), &source.login, CutOver::default())
        }
        Command::Promote(it) => {
            let limit = it.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER);
            (
                it.from.as_deref().filter(|_| !it.drill),
                &it.login,
                CutOver { stops_writes: true, leaves_open: false, ignores_leases: it.ignore_leases, limit },
            )
        }
    };
    let (old, to) = session::sides(from, login, global)?;
    let is_copier = matches!(command, Command::Follow(_));
    let progress = Rc::new(Terminal::new(is_copier && global.json));
    let actions = Actions { to, cut_over, progress, interrupt: Box::new(session::interrupt) };
    session::finish(Box::pin(execute(command, old.as_ref(), actions)), is_copier, global, out).await
}

async fn execute(
    command: &Command,
    old: Option<&SourceCluster>,
    mut actions: Actions,
) -> Result<Done, Failure> {
    let (mut request, consent) = match command {
        Command::Follow(_) => (Request::Follow, Consent::default()),
        Command::Promote(it) if it.drill => (Request::Drill, it.consent),
        Command::Promote(it) if it.force => (Request::Force, it.consent),
        Command::Promote(it) => (Request::Promote, it.consent),
        Command::Demote(_) => (Request::Demote, Consent::default()),
        Command::Reload { consent, .. } => (Request::Reload, *consent),
    };
    let loss = Box::pin(request.loss(old, &mut actions)).await;
    match loss.map_err(|failed| session::failure(&failed, &actions.progress))? {
        Some(loss) if consent.dry_run => {
            return Ok(Done { text: format!("{}. Nothing was changed", loss.text), ..loss });
        }
        Some(loss) if consent.yes => actions.progress.tell(&loss.text),
        Some(loss) => confirm(&loss.text)?,
        // Only a promotion may lose nothing and have a dry run.
        None if consent.dry_run => request = Request::CheckPromotion,
        None => {}
    }
    let done = Box::pin(request.run(old, &mut actions)).await;
    done.map_err(|failed| session::failure(&failed, &actions.progress))
}

/// Asks whether data may be given up.
fn confirm(loss: &str) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::usage(format!("{loss}. Confirm it with --yes")));
    }
    if output::confirm(&format!("{loss}."))? {
        Ok(())
    } else {
        Err(Failure::new(Exit::Failed, "nothing was changed"))
    }
}

//! `setstone migrate`: moves a live etcd into a running cluster. Its hidden flags do the work of `setstone standby`,
//! without a question.

use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;

use crate::cli::Global;
use crate::cli::exit::{Exit, Failure};
use crate::cli::standby::session::{self, Login};
use crate::cli::standby::terminal::Terminal;
use crate::config::duration;
use crate::core::limits;
use crate::core::standby::actions::{Actions, Done};
use crate::core::standby::copier;
use crate::core::standby::etcd::cut_over::CutOver;
use crate::core::standby::sides::errors::{self, Interrupt};
use crate::core::standby::sides::old::Old;
use crate::core::standby::sides::target::Target;

/// Move a live etcd into this cluster
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --check
  setstone --endpoints a:2379,b:2379,c:2379 migrate --from old-a:2379,old-b:2379 --cut-over --stop-writes

The first command loads the etcd into an empty cluster, and then repeats every change until it is interrupted.
Meanwhile, clients can only read from the cluster. Started again, it goes on where it was.

The last one blocks the etcd, waits for its last change, compares both stores, and lets clients write to the
cluster. They go on at the revision where they were.

For a standby of a Setstone cluster, see `setstone standby`. The flags --standby, --promote, --force and --demote
do the same work here, and never ask.")]
#[allow(clippy::struct_excessive_bools)] // They are flags.
pub(crate) struct Arguments {
    /// Client addresses of the etcd, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM", required_unless_present_any = ["abort", "force"])]
    from: Option<String>,
    /// Follow until a signal comes, and try again after every error
    #[arg(long, hide = true, conflicts_with_all = ["cut_over", "check", "abort", "promote", "overwrite"])]
    standby: bool,
    /// Make this standby the primary: demote the source, take its last changes, and let clients write to this cluster
    #[arg(long, hide = true, conflicts_with_all = ["cut_over", "abort", "overwrite"])]
    promote: bool,
    /// With --promote: unless the source is a sound primary, or without --from, open this cluster as it is. Its
    /// revision jumps. Fence the source first
    #[arg(long, hide = true, requires = "promote", conflicts_with_all = ["check", "cut_over", "abort", "overwrite", "standby"])]
    force: bool,
    /// Close this primary, because the cluster at --from is one too. It keeps its data until --overwrite
    #[arg(long, hide = true, requires = "from", conflicts_with_all = ["standby", "promote", "overwrite", "cut_over", "check", "abort"])]
    demote: bool,
    /// Discard the data of a cluster that follows, load the source as it is now, and exit. It does not ask
    #[arg(long, conflicts_with_all = ["cut_over", "check", "abort"])]
    overwrite: bool,
    /// Compare both stores, and let clients write to this cluster. An etcd needs --stop-writes or
    /// --leave-source-open. Without --stop-writes, a Setstone source stays open, and only an empty cluster copies it
    #[arg(long)]
    cut_over: bool,
    /// With --cut-over: make the etcd refuse all writes from then on, by its alarm CORRUPT, which also fails its health
    /// probes. Only clients that renew leases must stop before. If the cut-over fails before this cluster is asked to
    /// open, the etcd accepts writes again. A Setstone source is demoted, as by `setstone standby promote`
    #[arg(long, requires = "cut_over")]
    stop_writes: bool,
    /// With --cut-over: leave the etcd writable. Its later writes do not reach this cluster, so stop its clients first
    #[arg(long, requires = "cut_over", conflicts_with = "stop_writes")]
    leave_source_open: bool,
    /// Try everything that a cut-over needs, and change nothing
    #[arg(long, requires = "from")]
    check: bool,
    /// Time for a cut-over to find both stores equal. With --stop-writes, the etcd refuses writes meanwhile
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = duration::parse)]
    cut_over_timeout: Duration,
    /// Cut over although clients renew leases at the etcd. A lock can then have one holder on each side
    #[arg(long, requires = "from")]
    ignore_leases: bool,
    /// Let clients write to this cluster as it is. The source is not asked, and stays writable too
    #[arg(long, conflicts_with_all = ["cut_over", "check", "from"])]
    abort: bool,
    #[command(flatten)]
    login: Login,
}

/// Runs the command.
pub(super) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (old, to) = session::sides(arguments.from.as_deref(), &arguments.login, global)?;
    let command = execute(arguments, old.as_ref(), to, Box::new(session::interrupt));
    session::finish(Box::pin(command), arguments.standby, global, out).await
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
        leaves_open: arguments.leave_source_open,
        ignores_leases: arguments.ignore_leases,
        limit: arguments.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER),
    };
    let mut actions = Actions { to, cut_over, progress: Rc::new(Terminal::new(false)), interrupt };
    let done = act(arguments, old, &mut actions).await;
    done.map_err(|failed| session::failure(&failed, &actions.progress))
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
            "--from a:1 --cut-over --leave-source-open",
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
            "--from a:1 --leave-source-open",
            "--from a:1 --cut-over --stop-writes --leave-source-open",
            "--from a:1 --from-cert c",
            "--from a:1 --from-password p",
        ] {
            assert!(!is_valid(bad), "{bad}");
        }
    }
}

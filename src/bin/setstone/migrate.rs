//! `setstone migrate`: moves a live etcd into a running cluster.

use std::io::Write;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use setstone::config::duration;
use setstone::internal::standby::actions::Actions;
use setstone::internal::standby::etcd::cut_over::CutOver;
use setstone::internal::standby::request::Request;
use setstone_types::limits;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::standby::session::{self, Login};
use crate::standby::terminal::Terminal;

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

For a standby of a Setstone cluster, see `setstone standby`.")]
#[allow(clippy::struct_excessive_bools)] // They are flags.
pub(super) struct Arguments {
    /// Client addresses of the etcd, separated by commas
    #[arg(long, value_name = "LIST", env = "SETSTONE_FROM", required_unless_present = "abort")]
    from: Option<String>,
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
    let cut_over = CutOver {
        stops_writes: arguments.stop_writes,
        leaves_open: arguments.leave_source_open,
        ignores_leases: arguments.ignore_leases,
        limit: arguments.cut_over_timeout.min(limits::MIGRATE_LONGEST_CUT_OVER),
    };
    let progress = Rc::new(Terminal::new(false));
    let mut actions = Actions { to, cut_over, progress, interrupt: Box::new(session::interrupt) };
    let command = async {
        let done = request(arguments).run(old.as_ref(), &mut actions).await;
        done.map_err(|failed| session::failure(&failed, &actions.progress))
    };
    session::finish(Box::pin(command), false, global, out).await
}

fn request(arguments: &Arguments) -> Request {
    match arguments {
        Arguments { check: true, cut_over: true, .. } => Request::CheckCutOver,
        Arguments { check: true, .. } => Request::Check,
        Arguments { cut_over: true, .. } => Request::CutOver,
        Arguments { overwrite: true, .. } => Request::Reload,
        Arguments { abort: true, .. } => Request::Abort,
        _ => Request::Move,
    }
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
            "--from a:1 --overwrite",
        ] {
            assert!(is_valid(good), "{good}");
        }
        for bad in [
            "",
            "--cut-over",
            "--check",
            "--abort --check",
            "--from a:1 --promote",
            "--from a:1 --force",
            "--from a:1 --demote",
            "--from a:1 --standby",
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

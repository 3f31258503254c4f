//! `setstone recover` and `setstone bootstrap`: decisions that an operator must make, because a pod cannot
//! distinguish a destroyed disk from a silent pod.
//!
//! Each command writes a request to the data directory. The pod that uses the directory checks the request,
//! and then carries it out. `setstone status` shows what it did. The commands do not wait for that, because a recovery
//! restarts the container in which they run. See `docs/design/scale.md`.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use setstone::internal::identity::{ClusterId, Request};
use setstone::internal::node::data_dir;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;

/// Continue with this pod alone, after a majority of the cluster's disks is gone for good
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
First try to bring the missing members back: a recovery can lose acknowledged writes. Otherwise run
the command that `setstone status` prints, in the pod or on the machine with the newest data. The
pod restarts from its disk as the only member of a new cluster. All other pods then join the new
cluster with empty stores and copy its data. Data that was only on the missing disks is lost. The
revision increases by a billion, and watchers that resume from an older revision get a compaction
error.

The pod refuses the request while another pod knows a leader, another pod has newer data, or a majority
of the disks is available. It also refuses while a pod of the old cluster does not respond or cannot read
its log, unless --gone declares that its disk is gone for good.

Examples:
  kubectl exec setstone-1 -- setstone recover --cluster 5f2a9c0d11e04b7a --yes
  kubectl exec setstone-1 -- setstone recover --cluster 5f2a9c0d11e04b7a --gone setstone-2 --yes
  setstone recover --cluster 5f2a9c0d11e04b7a --gone 10.0.0.3:2380 --yes --data-dir /var/lib/setstone/data")]
pub(crate) struct RecoverArguments {
    #[command(flatten)]
    directory: Directory,
    /// Id of the cluster that has lost its majority, as `setstone status` shows it
    #[arg(long, value_name = "ID", value_parser = cluster_id)]
    cluster: ClusterId,
    /// Pod that does not respond, or cannot read its log, and whose data is given up, by its name, id or address. May be repeated
    #[arg(long, value_name = "POD")]
    gone: Vec<String>,
    /// Write the request. Without this option, the command only shows what it would request
    #[arg(long)]
    yes: bool,
}

/// Let members with empty volumes create a cluster, even if an earlier one may have existed
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Members with empty volumes wait while an earlier cluster may have left data:
  - the folder of --backup-to has backups, and they would start from anything but its newest state,
    or with --seed-revision keep;
  - that folder cannot be listed;
  - their StatefulSet has volume claims of other ordinals;
  - a single pod's StatefulSet was already in use, or cannot be read.

With this command, you confirm that there is no such data, or that you give it up. It deletes nothing.
Run it while the members wait, at the one with the lowest ordinal; `setstone status` prints the command.
It counts until the cluster has a leader, and does not replace a seed that cannot be fetched.

Examples:
  kubectl exec setstone-0 -- setstone bootstrap --yes
  setstone bootstrap --yes --data-dir /var/lib/setstone/data")]
pub(crate) struct BootstrapArguments {
    #[command(flatten)]
    directory: Directory,
    /// Write the request. Without this option, the command only shows what it would request
    #[arg(long)]
    yes: bool,
}

#[derive(Args, Clone, Debug)]
struct Directory {
    /// Data directory of the member
    #[arg(long = "data-dir", value_name = "DIR", env = "SETSTONE_DATA_DIR")]
    path: PathBuf,
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    output::parse_id(text).map(ClusterId)
}

pub(crate) fn recover(
    arguments: RecoverArguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let root = &arguments.directory.path;
    let recovery = data_dir::recovery(root, arguments.cluster, arguments.gone.into_iter().collect())
        .map_err(Failure::of_directory)?;
    let what = format!("{} of cluster {} continues alone", recovery.node, recovery.cluster);
    let request = Request::Recover(recovery);
    submit(root, &request, arguments.yes, &what, global, out)
}

pub(crate) fn bootstrap(
    arguments: &BootstrapArguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let root = &arguments.directory.path;
    let request = data_dir::bootstrap(root).map_err(Failure::of_directory)?;
    submit(root, &request, arguments.yes, "this member bootstraps a new cluster", global, out)
}

fn submit(
    root: &Path,
    request: &Request,
    confirmed: bool,
    what: &str,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    if confirmed {
        data_dir::submit(root, request).map_err(Failure::of_directory)?;
    }
    if global.json {
        output::print_json(out, &json!({ "asked": confirmed, "what": what }))?;
    } else if confirmed {
        writeln!(out, "requested: {what}")?;
        writeln!(
            out,
            "The member may still refuse or discard the request. `setstone status` shows what it did."
        )?;
    } else {
        writeln!(out, "nothing changed. With --yes, the command requests: {what}")?;
    }
    Ok(if confirmed { Exit::Ok } else { Exit::Failed })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use setstone::internal::identity::{
        DiskIdentity, DiskState, IdentityFile, NodeId, REQUEST_FILE, Recovery,
    };
    use setstone_env::real_files::RealFiles;

    use super::*;

    const X: ClusterId = ClusterId(0xabc);

    fn run(arguments: &[&str]) -> (Result<Exit, String>, String) {
        let mut out = Vec::new();
        let cli = <crate::Cli as clap::Parser>::try_parse_from([&["setstone"], arguments].concat());
        let result = cli
            .map_err(|error| error.to_string())
            .and_then(|cli| crate::run(cli, &mut out).map_err(|failure| failure.text));
        (result, String::from_utf8(out).unwrap())
    }

    fn asked(root: &Path) -> Option<Request> {
        std::fs::read(root.join(REQUEST_FILE)).ok().map(|bytes| Request::decode(&bytes).unwrap())
    }

    #[test]
    fn a_recovery_is_asked_of_the_disk_that_was_meant_and_only_with_yes() {
        let volume = tempfile::tempdir().unwrap();
        let (root, at) = (volume.path(), volume.path().to_str().unwrap());
        let recover = ["recover", "--data-dir", at, "--cluster", "abc", "--gone", "s-2"];
        let (result, _) = run(&recover);
        assert!(result.unwrap_err().contains("it has no identity"));
        let identity = DiskIdentity {
            cluster: X,
            supersedes: Vec::new(),
            node_id: NodeId::new(1, 1),
            ordinal: 1,
            state: DiskState::Member,
            boot: 3,
            last_stop: None,
        };
        IdentityFile::new(Arc::new(RealFiles), root).store(&identity).unwrap();
        let (result, _) = run(&["recover", "--data-dir", at, "--cluster", "abd", "--yes"]);
        assert!(result.unwrap_err().contains("it belongs to cluster 0000000000000abc"));
        let (result, said) = run(&recover);
        assert_eq!((result, asked(root)), (Ok(Exit::Failed), None));
        assert_eq!(
            said,
            "nothing changed. With --yes, the command requests: 1#1 of cluster 0000000000000abc continues alone\n"
        );
        let (result, _) = run(&[&recover[..], &["--yes"]].concat());
        let recovery = Recovery {
            cluster: X,
            node: NodeId::new(1, 1),
            gone: ["s-2".to_owned()].into(),
            everyone: false,
        };
        assert_eq!((result, asked(root)), (Ok(Exit::Ok), Some(Request::Recover(recovery))));
        let (result, _) = run(&["bootstrap", "--data-dir", at, "--yes"]);
        assert!(result.unwrap_err().contains("it already belongs to cluster"));
    }

    #[test]
    fn a_bootstrap_is_asked_of_a_blank_directory() {
        let volume = tempfile::tempdir().unwrap();
        let (root, at) = (volume.path(), volume.path().to_str().unwrap());
        assert_eq!((run(&["bootstrap", "--data-dir", at]).0, asked(root)), (Ok(Exit::Failed), None));
        let (result, _) = run(&["bootstrap", "--data-dir", at, "--yes"]);
        assert_eq!((result, asked(root)), (Ok(Exit::Ok), Some(Request::Bootstrap {})));
    }
}

//! `downgrade …`: asks for a downgrade of the cluster. Setstone refuses it, as its versions are not those of etcd.

use std::io::Write;

use clap::{Args, Subcommand};
use setstone_client::internal;
use setstone_proto::etcdserverpb::downgrade_request::DowngradeAction;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::write_out::answers::Shown;
use crate::printing::write_out::document::{Value, field};

/// Ask for a downgrade of the cluster, as etcdctl does
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Example:
  setstone downgrade cancel

A cluster of Setstone has no older version of etcd to go back to, so only `cancel` succeeds.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Ask whether the cluster can be downgraded
    Validate {
        /// Version of etcd, such as 3.6
        version: String,
    },
    /// Start a downgrade
    Enable {
        /// Version of etcd, such as 3.6
        version: String,
    },
    /// Cancel a downgrade
    Cancel,
}

/// Runs the command.
pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let (word, action, version) = match &arguments.command {
        Command::Validate { version } => ("validate", DowngradeAction::Validate, version.as_str()),
        Command::Enable { version } => ("enable", DowngradeAction::Enable, version.as_str()),
        Command::Cancel => ("cancel", DowngradeAction::Cancel, ""),
    };
    let answer = internal::downgrade(&global.client()?, action, version).await?;
    let text = format!("Downgrade {word} success, cluster version {}", answer.value);
    let version = field("version", "Version", Value::Text(answer.value));
    Shown::new(&answer.header, &text, vec![version]).print(global.format(), out)?;
    Ok(Exit::Ok)
}

//! `setstone auth`: enables and disables authentication, as `etcdctl auth` does, and applies an access file.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;

use super::{apply, export};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{print_answer, print_answer_with};
use crate::printing::write_out::document::{Value, field};

/// Enable or disable authentication, or apply a file of users, roles and limits
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone user add root                        asks for a password
  setstone user grant-role root root
  setstone auth enable
  setstone auth status --user root
  setstone auth disable --user root:secret
  setstone auth export --user root > access.yaml
  setstone auth apply access.yaml --user root

Before you enable authentication, create the user root and grant it the role root. Afterwards, every
command needs --user.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Enable authentication: the members check the permissions of every request
    Enable,
    /// Disable authentication. Users, roles and permissions are kept
    Disable,
    /// Show whether authentication is enabled
    Status,
    /// Give the cluster the users, roles and prefix limits of a file
    Apply(apply::Arguments),
    /// Print the users, roles and prefix limits as a file for `apply`. It has no passwords, and leaves out root
    Export,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    match &arguments.command {
        Command::Apply(arguments) => return apply::run(arguments, global, out).await,
        Command::Export => return export::run(global, out).await,
        Command::Enable => {
            let answer = global.client()?.auth_enable().await?;
            print_answer(out, global, &answer, json!({}), "Authentication Enabled")?;
        }
        Command::Disable => {
            let answer = global.client()?.auth_disable().await?;
            print_answer(out, global, &answer, json!({}), "Authentication Disabled")?;
        }
        Command::Status => {
            let answer = global.client()?.auth_status().await?;
            let status = answer.value;
            let text =
                format!("Authentication Status: {}\nAuthRevision: {}", status.enabled, status.revision);
            let document = json!({ "enabled": status.enabled, "auth_revision": status.revision });
            let fields = vec![
                field("enabled", "Enabled", Value::Flag(status.enabled)),
                field(
                    "authRevision",
                    "AuthRevision",
                    Value::Number(status.revision.try_into().unwrap_or(i64::MAX)),
                ),
            ];
            print_answer_with(out, global, &answer, document, &text, fields)?;
        }
    }
    Ok(Exit::Ok)
}

//! `setstone auth`: enables and disables authentication. Subcommands and output are those of `etcdctl auth`.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{print_answer, print_answer_with};
use crate::printing::write_out::document::{Value, field};

/// Enable or disable authentication
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone user add root                        asks for a password
  setstone user grant-role root root
  setstone auth enable
  setstone auth status --user root
  setstone auth disable --user root:secret

Before you enable authentication, create the user root and grant it the role root. Afterwards, every
command needs --user.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Copy, Debug, Subcommand)]
enum Command {
    /// Enable authentication: the members check the permissions of every request
    Enable,
    /// Disable authentication. Users, roles and permissions are kept
    Disable,
    /// Show whether authentication is enabled
    Status,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    match arguments.command {
        Command::Enable => {
            let answer = client.auth_enable().await?;
            print_answer(out, global, &answer, json!({}), "Authentication Enabled")?;
        }
        Command::Disable => {
            let answer = client.auth_disable().await?;
            print_answer(out, global, &answer, json!({}), "Authentication Disabled")?;
        }
        Command::Status => {
            let answer = client.auth_status().await?;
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

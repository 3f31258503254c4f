//! `setstone log-level`: shows or changes the log level of a running member.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use setstone::config::duration;

use super::{admin, status};
use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output;

/// Show or change the log level of a running member
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Only works on the member's machine, or in its pod. The level is not kept when the member restarts.

Examples:
  setstone log-level
  kubectl exec setstone-0 -- setstone log-level debug --for 10m
  setstone log-level setstone=debug,warn --admin 127.0.0.1:2381")]
pub(crate) struct Arguments {
    /// New level (error, warn, info or debug), or levels by module
    #[arg(value_name = "FILTER")]
    level: Option<String>,
    /// Time after which the member returns to its own level
    #[arg(long = "for", value_name = "TIME", requires = "level", value_parser = duration::parse)]
    time: Option<Duration>,
    /// Admin address (host:port) of the member
    #[arg(long, value_name = "ADDRESS", env = "SETSTONE_ADMIN")]
    admin: Option<String>,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let address = arguments.admin.clone().unwrap_or_else(status::own_admin);
    let endpoint = admin::endpoint(&address)?;
    if let Some(level) = &arguments.level {
        let time = arguments.time.map(|time| format!("{}ms", time.as_millis()));
        let change = json!({ "Level": level, "For": time });
        let (code, text) = admin::put(&endpoint, PATH, change.to_string(), global.timeout).await?;
        if code != 204 {
            return Err(refused(code, &text));
        }
    }
    let (code, text) = admin::get(&endpoint, PATH, global.timeout).await?;
    let shown: Value = serde_json::from_str(&text).map_err(|_| refused(code, &text))?;
    if global.json {
        output::print_json(out, &shown)?;
    } else {
        writeln!(out, "{}", shown.get("Level").and_then(Value::as_str).unwrap_or_default())?;
    }
    Ok(Exit::Ok)
}

const PATH: &str = "/config/local/log";

fn refused(code: u16, text: &str) -> Failure {
    Failure::new(Exit::Failed, format!("the member refused that with status {code}: {}", text.trim()))
}

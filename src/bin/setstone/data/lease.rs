//! `setstone lease`: manages leases. Subcommands and output are those of `etcdctl lease`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use setstone::client::{Answer, Client, LeaseLife};
use tokio::time::Instant;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::outage::Contact;
use crate::printing::output::{self, header_json, id as hexadecimal};
use crate::printing::text::Encoding;
use crate::printing::write_out::answers::{self, Shown};

/// Grant, renew, show and revoke leases
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone lease grant 60                       prints the id of the lease
  setstone put color blue --lease 694d81a1      the key is deleted when the lease expires
  setstone lease keep-alive 694d81a1            renews the lease until interrupted
  setstone lease timetolive 694d81a1 --keys
  setstone lease revoke 694d81a1

Lease ids are hexadecimal, as etcdctl prints them.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Grant a lease that expires after TTL unless it is renewed
    Grant {
        /// Time to live: seconds, or a time such as 1m. The cluster raises a value below its minimum
        #[arg(allow_negative_numbers = true, value_parser = seconds)]
        ttl: i64,
        /// Id of the lease (default: chosen by the cluster)
        #[arg(long, value_name = "ID", value_parser = parse, default_value = "0", hide_default_value = true)]
        id: i64,
    },
    /// Revoke a lease, and delete the keys that are attached to it
    Revoke {
        /// Id of the lease
        #[arg(value_parser = parse)]
        id: i64,
    },
    /// Renew a lease repeatedly, also after an outage or a switchover, until interrupted or until the lease is gone
    KeepAlive {
        /// Id of the lease
        #[arg(value_parser = parse)]
        id: i64,
        /// Renew the lease only once
        #[arg(long)]
        once: bool,
    },
    /// Show the remaining time of a lease
    #[command(name = "timetolive", alias = "time-to-live")]
    TimeToLive {
        /// Id of the lease
        #[arg(value_parser = parse)]
        id: i64,
        /// Also list the keys that are attached to the lease
        #[arg(long)]
        keys: bool,
        /// Print keys as hexadecimal digits
        #[arg(long)]
        hex: bool,
    },
    /// List all leases
    List,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    match arguments.command {
        Command::Grant { ttl, id } => {
            let answer = client.grant(id, ttl).await?;
            let granted = answer.value;
            let text = format!("lease {} granted with TTL({}s)", name(granted.id), granted.ttl);
            let document = json!({ "id": name(granted.id), "ttl": granted.ttl });
            print(out, global, &answer, document, &text, &answers::granted(&answer))?;
        }
        Command::Revoke { id } => {
            let answer = client.revoke(id).await?;
            let document = json!({ "id": name(id) });
            let shown = Shown::new(&answer.header, &format!("lease {id:016x} revoked"), Vec::new());
            print(out, global, &answer, document, &format!("lease {} revoked", name(id)), &shown)?;
        }
        Command::KeepAlive { id, once } => return keep_alive(&client, id, once, global, out).await,
        Command::TimeToLive { id, keys, hex } => {
            let answer = client.time_to_live(id, keys).await?;
            let encoding = Encoding::from_flag(hex);
            let shown: Vec<String> = answer.value.keys.iter().map(|key| encoding.show(key)).collect();
            let etcdctl = answers::life(&answer, id, keys);
            let LeaseLife { ttl, granted, .. } = answer.value;
            let document = json!({ "id": name(id), "ttl": ttl, "granted_ttl": granted, "keys": shown });
            let text = life(id, ttl, granted, keys.then_some(&shown));
            print(out, global, &answer, document, &text, &etcdctl)?;
        }
        Command::List => {
            let answer = client.leases().await?;
            let names: Vec<String> = answer.value.iter().map(|id| name(*id)).collect();
            let lines = std::iter::once(format!("found {} leases", names.len())).chain(names.iter().cloned());
            let text = lines.collect::<Vec<_>>().join("\n");
            print(out, global, &answer, json!({ "leases": names }), &text, &answers::leases(&answer))?;
        }
    }
    Ok(Exit::Ok)
}

/// Parses the id of a lease.
pub(super) fn parse(text: &str) -> Result<i64, String> {
    u64::from_str_radix(text, 16)
        .map(|id| id as i64)
        .map_err(|_| format!("{text:?} is not the id of a lease; use up to 16 hexadecimal digits"))
}

/// Parses a time to live, and rounds it up to seconds.
fn seconds(text: &str) -> Result<i64, String> {
    text.parse().or_else(|_| {
        let time = setstone::config::duration::parse(text)?;
        i64::try_from(time.as_millis().div_ceil(1_000)).map_err(|_| "too long".into())
    })
}

/// Parses the time to live of a key, a lock or a leadership.
pub(super) fn positive_seconds(text: &str) -> Result<u64, String> {
    u64::try_from(seconds(text)?).ok().filter(|ttl| *ttl > 0).ok_or_else(|| "use at least a second".into())
}

pub(super) fn name(id: i64) -> String {
    hexadecimal(id as u64)
}

fn life(id: i64, ttl: i64, granted: i64, keys: Option<&Vec<String>>) -> String {
    if ttl < 0 {
        return format!("lease {} already expired", name(id));
    }
    let keys = keys.map_or_default(|keys| format!(", attached keys([{}])", keys.join(" ")));
    format!("lease {} granted with TTL({granted}s), remaining({ttl}s){keys}", name(id))
}

/// Prints a JSON document with the header of the response, or a text, or the answer as etcdctl does.
fn print<T>(
    out: &mut dyn Write,
    global: &Global,
    answer: &Answer<T>,
    mut document: Value,
    text: &str,
    etcdctl: &Shown,
) -> Result<(), Failure> {
    if let Some(format) = global.etcdctl_format() {
        return etcdctl.print(format, out);
    }
    if !global.json {
        writeln!(out, "{text}")?;
        return Ok(());
    }
    if let Some(object) = document.as_object_mut() {
        object.insert("header".into(), header_json(&answer.header));
    }
    output::print_json(out, &document)
}

async fn keep_alive(
    client: &impl Client,
    id: i64,
    once: bool,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let mut contact = Contact::Never;
    loop {
        let asked = Instant::now();
        let answer = match client.keep_alive(id).await {
            Ok(answer) => answer,
            Err(error) => {
                // No time limit: a lease does not age without a leader, so only the cluster knows whether it is gone.
                contact.pause_for_primary(error).await?;
                continue;
            }
        };
        contact = Contact::Up;
        let ttl = answer.value;
        if ttl <= 0 {
            let text = format!("lease {} expired or revoked.", name(id));
            let shown = Shown::new(&answer.header, &text, Vec::new());
            print(out, global, &answer, json!({ "id": name(id), "ttl": 0 }), &text, &shown)?;
            out.flush()?;
            return Ok(Exit::Failed);
        }
        let text = format!("lease {} keepalived with TTL({ttl})", name(id));
        let shown = answers::renewed(&answer.header, id, ttl);
        print(out, global, &answer, json!({ "id": name(id), "ttl": ttl }), &text, &shown)?;
        // Flush, so that a reader of a pipe sees the line at once.
        out.flush()?;
        if once {
            return Ok(Exit::Ok);
        }
        let third = Duration::from_secs(u64::try_from(ttl).unwrap_or(0)) / 3;
        tokio::time::sleep_until(asked + third).await;
    }
}

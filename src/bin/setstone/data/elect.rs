//! `setstone elect`: campaigns in an election, or observes its leaders.

use std::io::Write;
use std::time::Duration;

use clap::Args;
use setstone::client::{KeyValue, Leadership};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::outage::Contact;
use crate::printing::output;
use crate::printing::pairs::pair_json;
use crate::printing::text::Encoding;
use crate::printing::write_out::answers;
use crate::signals::Signals;

/// Campaign in an election and lead until interrupted, or print the leaders
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone elect scheduler 10.0.0.7             waits until it leads, and leads until interrupted
  setstone elect --listen scheduler             prints the key and the values of each leader
  setstone elect --listen --json scheduler

The elections are the same as those of `etcdctl elect`. Exits with 1 if leadership is lost.")]
pub(crate) struct Arguments {
    /// Print the leaders instead of campaigning
    #[arg(long, short = 'l')]
    pub listen: bool,
    /// Time for which leadership lasts after this process has died, in seconds or such as 1m
    #[arg(long, value_name = "TIME", default_value_t = 60, value_parser = super::lease::positive_seconds)]
    pub ttl: u64,
    /// Name of the election
    pub name: String,
    /// Value to publish as leader, such as an address
    #[arg(required_unless_present = "listen", conflicts_with = "listen")]
    pub value: Option<String>,
}

/// Runs the command.
pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let mut signals = Signals::new(false)?;
    match &arguments.value {
        Some(value) => lead(arguments, value, global, &mut signals, out).await,
        None => listen(&arguments.name, global, &mut signals, out).await,
    }
}

async fn lead(
    arguments: &Arguments,
    value: &str,
    global: &Global,
    signals: &mut Signals,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let ttl = Duration::from_secs(arguments.ttl);
    let interrupted = async {
        signals.next().await;
    };
    let client = global.client()?;
    let campaign = Leadership::campaign_unless(client, &arguments.name, value, ttl, interrupted);
    let Some(leads) = campaign.await? else {
        return Err(Failure::new(Exit::Failed, "interrupted before winning the election"));
    };
    let (key, created) = (leads.key().clone(), leads.token());
    // The key as the campaign wrote it.
    let kv = KeyValue {
        key,
        create_revision: created,
        mod_revision: created,
        version: 1,
        value: value.as_bytes().to_vec().into(),
        lease: leads.lease(),
    };
    print(&kv, global, out)?;
    tokio::select! {
        () = leads.lost() => Err(Failure::new(Exit::Failed, "leadership was lost")),
        _ = signals.next() => {
            leads.resign().await?;
            Ok(Exit::Ok)
        }
    }
}

async fn listen(
    name: &str,
    global: &Global,
    signals: &mut Signals,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    let mut leaders = Leadership::observe(client.clone(), name);
    // The observer waits for the cluster's first answer by itself.
    let (mut contact, mut printed) = (Contact::Up, None);
    loop {
        let leader = tokio::select! {
            leader = leaders.next() => leader,
            _ = signals.next() => return Ok(Exit::Ok),
        };
        match leader {
            Some(Ok(leader)) => {
                if printed.as_ref() != Some(&leader) {
                    print(&leader, global, out)?;
                }
                (contact, printed) = (Contact::Up, Some(leader));
            }
            // The observer ends at a switchover, or if an outage begins just before one of its watches.
            Some(Err(error)) => {
                contact.pause_for_primary(error).await?;
                leaders = Leadership::observe(client.clone(), name);
            }
            None => {
                return Err(Failure::new(Exit::Failed, "the stream of leaders ended; run the command again"));
            }
        }
    }
}

/// Prints a leader as etcdctl does.
fn print(kv: &KeyValue, global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    if let Some(format) = global.etcdctl_format() {
        return answers::one_pair(kv.clone()).print(format, out);
    }
    if global.json {
        output::print_json(out, &serde_json::json!(pair_json(kv, Encoding::Text, true)))?;
    } else {
        writeln!(out, "{}", Encoding::Text.show(&kv.key))?;
        writeln!(out, "{}", Encoding::Text.show(&kv.value))?;
    }
    // Flush, so that a reader of a pipe sees the line at once.
    Ok(out.flush()?)
}

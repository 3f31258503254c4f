//! `setstone alarm`: lists and disarms alarms. Subcommands and output are those of `etcdctl alarm`.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use setstone::client::{Alarm, Client, Header};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::printing::output::{self, header_json};
use crate::printing::write_out::answers;

/// List or disarm alarms
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone alarm list
  setstone compact 1200 && setstone defrag && setstone alarm disarm

An alarm makes all members refuse requests:
  NOSPACE  The store has reached its quota, or a member's volume is nearly full. Members refuse
           writes that would grow the store. An alarm for a full volume ends when there is room.
  CORRUPT  The stores of the members differ. Members refuse to read and write keys and leases.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// List all alarms
    List,
    /// Disarm all alarms
    Disarm,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    let raised = client.alarms().await?;
    match arguments.command {
        Command::List => print(&raised.header, &raised.value, global, out)?,
        Command::Disarm => {
            let (mut header, mut disarmed) = (raised.header, Vec::new());
            for alarm in raised.value {
                let answer = client.set_alarm(alarm, false).await?;
                header = answer.header;
                disarmed.extend(answer.value);
            }
            print(&header, &disarmed, global, out)?;
        }
    }
    Ok(Exit::Ok)
}

fn print(header: &Header, alarms: &[Alarm], global: &Global, out: &mut dyn Write) -> Result<(), Failure> {
    if let Some(format) = global.etcdctl_format() {
        return answers::alarms(header, alarms).print(format, out);
    }
    if global.json {
        let alarms: Vec<_> = alarms
            .iter()
            .map(|alarm| json!({ "member_id": output::id(alarm.member.0), "alarm": alarm.kind.name() }))
            .collect();
        return output::print_json(out, &json!({ "header": header_json(header), "alarms": alarms }));
    }
    for alarm in alarms {
        writeln!(out, "memberID:{} alarm:{}", output::id(alarm.member.0), alarm.kind.name())?;
    }
    Ok(())
}

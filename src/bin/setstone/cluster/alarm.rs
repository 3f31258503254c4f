//! `setstone alarm`: lists and disarms alarms. Subcommands and output are those of `etcdctl alarm`.

use std::io::Write;

use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;
use setstone::client::{Alarm, AlarmKind, Client, Header};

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
  NOSPACE  The store has reached its quota, or no majority has room on its volumes. Members refuse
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
    /// Disarm the alarm NOSPACE, or the named one. `setstone etcdctl alarm disarm` disarms all
    Disarm {
        /// Disarming CORRUPT lets members serve although their stores may differ (default: NOSPACE)
        #[arg(value_name = "ALARM", ignore_case = true)]
        named: Option<Named>,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "UPPER")]
enum Named {
    NoSpace,
    Corrupt,
}

/// Returns the kinds of alarms to disarm.
fn kinds(named: Option<Named>, is_etcdctl: bool) -> Result<&'static [AlarmKind], Failure> {
    match (named, is_etcdctl) {
        (None, true) => Ok(&[AlarmKind::NoSpace, AlarmKind::Corrupt]),
        // The text of etcdctl.
        (Some(_), true) => Err(Failure::usage("alarm disarm command accepts no arguments")),
        (None | Some(Named::NoSpace), false) => Ok(&[AlarmKind::NoSpace]),
        (Some(Named::Corrupt), false) => Ok(&[AlarmKind::Corrupt]),
    }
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
        Command::Disarm { named } => {
            let kinds = kinds(named, global.etcdctl.is_etcdctl)?;
            let (chosen, spared): (Vec<_>, Vec<_>) =
                raised.value.into_iter().partition(|alarm| kinds.contains(&alarm.kind));
            let (mut header, mut disarmed) = (raised.header, Vec::new());
            for alarm in chosen {
                let answer = client.set_alarm(alarm, false).await?;
                header = answer.header;
                disarmed.extend(answer.value);
            }
            print(&header, &disarmed, global, out)?;
            if spared.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
                eprintln!(
                    "setstone: the alarm CORRUPT stays. Once the stores agree (docs/disasters.md, \"A member that \
                     differs\"), run `setstone alarm disarm CORRUPT`"
                );
            }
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

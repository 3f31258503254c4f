//! `member …` and `move-leader`: list and change the members of a cluster.

use std::io::Write;

use clap::{Args, Subcommand};
use setstone::client::{Answer, Client, Consistency, MemberChange, MemberInfo, NodeId};

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::named::Named;
use crate::printing::output;
use crate::printing::write_out::Format;
use crate::printing::write_out::answers::{self, Shown};
use crate::printing::write_out::document::{Value, field};

/// List, add, update, promote or remove members, as etcdctl does
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone member list
  setstone member add d --peer-urls http://10.0.0.4:2380 --learner
  setstone member promote 3000000000001

In a StatefulSet, members are added and removed by scaling it.")]
pub(crate) struct Arguments {
    /// Print ids as hexadecimal digits
    #[arg(long, global = true)]
    hex: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Add a member, which then starts with the settings that this command prints
    Add {
        /// Name of the member
        name: String,
        /// URLs at which the other members reach it, separated by commas
        #[arg(long, value_name = "LIST")]
        peer_urls: String,
        /// Add it as a learner, which does not vote
        #[arg(long)]
        learner: bool,
    },
    /// List all members
    List {
        /// Read with a quorum (l), or from one member without a quorum (s)
        #[arg(long, value_name = "l|s", default_value = "l", value_parser = consistency)]
        consistency: Consistency,
    },
    /// Promote a learner to a voting member
    Promote {
        #[command(flatten)]
        member: Named,
    },
    /// Remove a member
    Remove {
        #[command(flatten)]
        member: Named,
    },
    /// Change the peer URLs of a member
    Update {
        #[command(flatten)]
        member: Named,
        /// URLs at which the other members reach it, separated by commas
        #[arg(long, value_name = "LIST")]
        peer_urls: String,
    },
}

/// Transfer leadership to a voting member, as etcdctl does
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Example:
  setstone move-leader 2000000000001")]
pub(crate) struct MoveLeader {
    #[command(flatten)]
    member: Named,
}

/// Parses etcdctl's names of the two guarantees.
pub(crate) fn consistency(text: &str) -> Result<Consistency, String> {
    match text {
        "l" => Ok(Consistency::Linearizable),
        "s" => Ok(Consistency::Serializable),
        _ => Err("use l for linearizable, or s for serializable".into()),
    }
}

fn urls(text: &str) -> Vec<String> {
    text.split(',').map(|url| url.trim().to_owned()).collect()
}

/// Runs `member`.
pub(crate) async fn run(arguments: Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let client = global.client()?;
    let changed = |id: NodeId, what: &str, answer: Answer<Vec<MemberInfo>>| {
        let text = format!("Member {:16x} {what} cluster {:16x}", id.0, answer.header.cluster.0);
        Shown::new(&answer.header, &text, vec![answers::members(&answer.value)])
    };
    let shown = match arguments.command {
        Command::List { consistency } => {
            let answer = client.members_with(consistency).await?;
            if global.format() == Format::Table {
                output::print_etcdctl_table(out, global, &table(&answer.value))?;
                return Ok(Exit::Ok);
            }
            let lines: Vec<String> = answer.value.iter().map(|member| row(member).join(", ")).collect();
            Shown::new(&answer.header, &lines.join("\n"), vec![answers::members(&answer.value)])
        }
        Command::Add { name, peer_urls, learner } => {
            let peer_urls = urls(&peer_urls);
            let add = MemberChange::Add { peer_urls: peer_urls.clone(), is_learner: learner };
            added(&client.change_members(add).await?, &name, &peer_urls)?
        }
        Command::Promote { member } => {
            let (id, _) = member.find(&client).await?;
            changed(id, "promoted in", client.promote_member(id).await?)
        }
        Command::Remove { member } => {
            let (id, _) = member.find(&client).await?;
            changed(id, "removed from", client.remove_member(id).await?)
        }
        Command::Update { member, peer_urls } => {
            let (id, _) = member.find(&client).await?;
            changed(id, "updated in", client.update_member(id, urls(&peer_urls)).await?)
        }
    };
    Shown { hex: arguments.hex, ..shown }.print(global.format(), out)?;
    Ok(Exit::Ok)
}

/// Describes a new member, and the settings with which it joins.
fn added(answer: &Answer<Vec<MemberInfo>>, name: &str, peer_urls: &[String]) -> Result<Shown, Failure> {
    let Answer { header, value: members } = answer;
    // No other member has one of these URLs. The member lists them in another order.
    let is_new = |member: &&MemberInfo| member.peer_urls.iter().any(|url| peer_urls.contains(url));
    let new = members.iter().find(is_new).ok_or_else(|| {
        Failure::new(Exit::Failed, "the new member is not listed; `setstone members` shows all members")
    })?;
    let role = if new.is_learner { "as learner to" } else { "to" };
    let named = |member: &MemberInfo| {
        let name = if member.id == new.id { name } else { &member.name };
        member.peer_urls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>()
    };
    let cluster: Vec<String> = members.iter().flat_map(named).collect();
    let text = format!(
        "Member {:16x} added {role} cluster {:16x}\n\n\
         ETCD_NAME={name:?}\n\
         ETCD_INITIAL_CLUSTER={:?}\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS={:?}\n\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"",
        new.id.0,
        header.cluster.0,
        cluster.join(","),
        peer_urls.join(","),
    );
    let member = field("member", "", Value::Object(answers::member(new)));
    Ok(Shown::new(header, &text, vec![member, answers::members(members)]))
}

fn row(member: &MemberInfo) -> [String; 6] {
    [
        output::id(member.id.0),
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        member.name.clone(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
        member.is_learner.to_string(),
    ]
}

fn table(members: &[MemberInfo]) -> comfy_table::Table {
    let mut table = output::table(&["ID", "STATUS", "NAME", "PEER ADDRS", "CLIENT ADDRS", "IS LEARNER"]);
    for member in members {
        table.add_row(row(member));
    }
    table
}

/// Runs `move-leader`.
pub(crate) async fn move_leader(
    arguments: &MoveLeader,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    let before = client.status().await?.value.leader.unwrap_or_default();
    let (id, _) = arguments.member.find(&client).await?;
    let answer = client.move_leader(id).await?;
    let text = format!("Leadership transferred from {:x} to {:x}", before.0, id.0);
    Shown::new(&answer.header, &text, Vec::new()).print(global.format(), out)?;
    Ok(Exit::Ok)
}

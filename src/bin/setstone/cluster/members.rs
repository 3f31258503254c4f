//! `setstone members`: lists and changes the members of the cluster, and sets their desired number.

use std::io::Write;

use clap::{Args, Subcommand};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde_json::json;
use setstone::client::{Answer, Client, Consistency, Endpoint, MemberInfo, Options, Remote};
use setstone_types::identity::NodeId;

use crate::Global;
use crate::exit::{Exit, Failure};
use crate::inputs::named::Named;
use crate::printing::output::{self, header_json};
use crate::printing::text;

/// List or change the members of the cluster, or set their desired number
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone members
  setstone members resize 3
  setstone members remove setstone-1
  setstone members lead setstone-2
  setstone members --json | jq -r '.members[].client_urls[]'")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Option<Action>,
}

#[derive(Subcommand, Clone, Debug)]
enum Action {
    /// List the members. This is the default
    List,
    /// Set the desired number of pods. Members beyond that number leave when their pods stop
    #[command(after_help = "\
Run this command before you stop the pods beyond N. It applies to clusters whose members run with
--size-from setting.

Examples:
  setstone members resize 5 && kubectl scale statefulset setstone --replicas=5")]
    Resize {
        /// Number of pods. With 0, all pods may stop, and every member keeps its membership
        size: u16,
    },
    /// Remove a member. A pod within the desired range joins again, as a new member
    Remove {
        #[command(flatten)]
        member: Named,
    },
    /// Promote a learner to a voting member
    Promote {
        #[command(flatten)]
        member: Named,
    },
    /// Transfer leadership to a voting member
    Lead {
        #[command(flatten)]
        member: Named,
    },
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let client = global.client()?;
    match arguments.command.clone() {
        None | Some(Action::List) => print(&client.members().await?, global.json, out)?,
        Some(Action::Resize { size }) => {
            if ignores_resize(&client, global).await {
                let text = "the members do not take their number from this command. In Kubernetes, run `kubectl scale`; \
                            elsewhere, start them with --size-from setting";
                return Err(Failure::new(Exit::Failed, text));
            }
            let answer = client.resize(size).await?;
            if global.json {
                output::print_json(out, &json!({ "header": header_json(&answer.header), "size": size }))?;
            } else {
                writeln!(out, "desired number of pods: {size}")?;
            }
        }
        Some(Action::Remove { member }) => {
            print(&client.remove_member(member.find(&client).await?.0).await?, global.json, out)?;
        }
        Some(Action::Promote { member }) => {
            print(&client.promote_member(member.find(&client).await?.0).await?, global.json, out)?;
        }
        Some(Action::Lead { member }) => {
            let (id, name) = member.find(&client).await?;
            let answer = client.move_leader(id).await?;
            if global.json {
                let leader = output::id(id.0);
                output::print_json(out, &json!({ "header": header_json(&answer.header), "leader": leader }))?;
            } else {
                writeln!(out, "{name} is the leader")?;
            }
        }
    }
    Ok(Exit::Ok)
}

/// Returns whether the first member that answers says that a size would have no effect.
async fn ignores_resize(client: &Remote, global: &Global) -> bool {
    let ask = |member| setstone_client::internal::metrics(member, global.timeout);
    let mut answers: FuturesUnordered<_> = client.connections().iter().map(ask).collect();
    while let Some(answer) = answers.next().await {
        if let Ok(metrics) = answer {
            return metrics.lines().any(|line| line == "setstone_follows_resize 0");
        }
    }
    false
}

pub(crate) fn print(
    answer: &Answer<Vec<MemberInfo>>,
    as_json: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if as_json {
        let members: Vec<_> = answer
            .value
            .iter()
            .map(|member| {
                json!({
                    "id": output::id(member.id.0),
                    "name": member.name,
                    "is_learner": member.is_learner,
                    "peer_urls": member.peer_urls,
                    "client_urls": member.client_urls,
                })
            })
            .collect();
        let document = json!({ "header": header_json(&answer.header), "members": members });
        return output::print_json(out, &document);
    }
    let mut table = output::table(&["MEMBER", "ID", "ROLE", "PEERS", "CLIENTS"]);
    for member in &answer.value {
        table.add_row([
            name(member).unwrap_or_else(|| output::id(member.id.0)),
            output::id(member.id.0),
            if member.is_learner { "learner" } else { "voter" }.to_owned(),
            member.peer_urls.join(","),
            member.client_urls.join(","),
        ]);
    }
    output::print_report(out, table)?;
    Ok(())
}

/// Returns the name of a member for people. A member that was added and has not started has none.
fn name(member: &MemberInfo) -> Option<String> {
    (!member.name.is_empty()).then(|| text::name(&member.name))
}

/// The members of a cluster, for tables that call them by their names.
#[derive(Default)]
pub(crate) struct Names(pub(crate) Vec<MemberInfo>);

impl Names {
    /// Takes the list of the first endpoint that answers, which needs no leader. It is empty if none answers.
    pub(crate) async fn ask(endpoints: &str, options: &Options) -> Self {
        let ask = |endpoint| async move {
            Remote::new(endpoint, options).ok()?.members_with(Consistency::Serializable).await.ok()
        };
        let mut answers: FuturesUnordered<_> = endpoints.split(',').map(ask).collect();
        while let Some(answer) = answers.next().await {
            if let Some(answer) = answer {
                return Self(answer.value);
            }
        }
        Self::default()
    }

    /// Returns the name of the member that answered with `id`, or else of the only member that advertises
    /// `endpoint`. Returns the endpoint if the name is unknown.
    pub(crate) fn of(&self, id: Option<NodeId>, endpoint: &str) -> String {
        let is_endpoint = |url: &String| url.parse::<Endpoint>().is_ok_and(|url| url.to_string() == endpoint);
        let mut found = self.0.iter().filter(|member| match id {
            Some(id) => member.id == id,
            None => member.client_urls.iter().any(is_endpoint),
        });
        let only = found.next().filter(|_| found.next().is_none());
        only.and_then(name).unwrap_or_else(|| endpoint.to_owned())
    }
}

/// Returns the members for `--cluster`. Names those on standard error that have started, but cannot be asked.
pub(crate) async fn for_cluster_option(cluster: &Remote) -> Result<Vec<MemberInfo>, Failure> {
    let members = cluster.members().await?.value;
    for member in members.iter().filter(|member| !member.name.is_empty() && member.client_urls.is_empty()) {
        eprintln!("{} is left out, because it has published no client URL", text::name(&member.name));
    }
    Ok(members)
}

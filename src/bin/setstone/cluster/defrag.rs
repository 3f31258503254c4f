//! `setstone defrag`: defragments the stores of members.

use std::io::Write;
use std::time::Instant;

use clap::Args;
use serde_json::json;
use setstone::client::{Client, Connection, Endpoint, Options, Remote};

use crate::exit::{Exit, Failure};
use crate::printing::output;
use crate::printing::progress::Working;
use crate::{Global, advice};

/// Defragment the stores of members, to return the disk space that compaction has freed
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  setstone defrag
  setstone defrag --cluster                     all members of the cluster

The members continue to serve reads and writes. Each member needs free disk space for a second copy of
its data.")]
pub(crate) struct Arguments {
    /// Defragment all members of the cluster, not only those at --endpoints
    #[arg(long)]
    pub cluster: bool,
}

pub(crate) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let options = global.options()?;
    let mut exit = Exit::Ok;
    let mut rows = Vec::new();
    for endpoint in endpoints(arguments, global, &options).await? {
        let connection = Connection::new(endpoint, &options);
        let place = connection.endpoint().to_string();
        let working = Working::on(format!("defragmenting {place}"));
        let started = Instant::now();
        let done = connection.defragment().await;
        working.end();
        let took = started.elapsed();
        if let Err(error) = &done {
            exit = Exit::Failed;
            if !global.json {
                eprintln!(
                    "setstone: failed to defragment member[{place}]. took {took:.1?}. ({})",
                    advice::explain(error)
                );
            }
        } else if !global.json {
            let etcd = if global.etcdctl_format().is_some() { "etcd " } else { "" };
            writeln!(out, "Finished defragmenting {etcd}member[{place}]. took {took:.1?}")?;
            out.flush()?;
        }
        let error = done.err().map(|error| advice::explain(&error));
        rows.push(json!({ "endpoint": place, "seconds": took.as_secs_f64(), "error": error }));
    }
    if global.json {
        output::print_json(out, &json!({ "members": rows }))?;
    }
    Ok(exit)
}

/// Returns the endpoints from the command line, or one endpoint per member with `--cluster`.
async fn endpoints(
    arguments: &Arguments,
    global: &Global,
    options: &Options,
) -> Result<Vec<Endpoint>, Failure> {
    let list = if arguments.cluster {
        let members = super::members::for_cluster_option(&Remote::new(&global.endpoints, options)?).await?;
        // All URLs of a member lead to the same store.
        members
            .into_iter()
            .filter_map(|member| member.client_urls.into_iter().next())
            .collect::<Vec<_>>()
            .join(",")
    } else {
        global.endpoints.clone()
    };
    Endpoint::list(&list).map_err(|error| Failure::usage(error.to_string()))
}

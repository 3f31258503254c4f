//! `setstone playground`: runs a StatefulSet on this machine, and controls it from a second terminal.
//!
//! * `start`: runs the playground
//! * `choose`: which playground a command is for
//! * `outage`: the loss of a zone
//! * `view`: shows the pods
//! * `members`: requests reports from the members

// The doc comments of arguments are help texts, in which names are written without backticks.
#![allow(clippy::doc_markdown)]

mod choose;
mod members;
mod outage;
mod start;
mod view;

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use setstone_playground::naming::ZONES;
use setstone_playground::{
    ApiMode, DnsMode, PodManagement, PodStatus, Request, Response, Status, WhenScaled, control,
};
use setstone_types::identity::Ordinal;
use setstone_types::limits::PLAYGROUND_PODS;

use crate::printing::screen;

/// Longest time for which `--wait` waits. A pod on a busy machine takes some seconds.
const LONGEST_WAIT: Duration = Duration::from_mins(5);
/// Interval between two looks while a command waits.
const LOOK: Duration = Duration::from_millis(200);

/// Error that ends the command.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Run a StatefulSet on this machine (Linux only). Each pod is a process with its own loopback address, DNS
/// name and volume. Ctrl-C stops the playground.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    start: Start,
}

#[derive(Debug, clap::Args)]
struct Start {
    /// Number of pods.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=i64::from(PLAYGROUND_PODS)))]
    replicas: Ordinal,
    /// Keep volumes and logs in this directory (default: a temporary directory, which is removed at the end).
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Namespace of the StatefulSet.
    #[arg(long, default_value = "default")]
    namespace: String,
    /// Name of the StatefulSet.
    #[arg(long, default_value = "setstone")]
    name: String,
    /// Whether to start and stop pods one after the other, or all at once.
    #[arg(long, value_enum, default_value_t = PodManagement::OrderedReady)]
    pod_management: PodManagement,
    /// Same as --pod-management parallel.
    #[arg(long, conflicts_with = "pod_management")]
    parallel: bool,
    /// Whether to keep or delete the volumes of pods that are removed by scaling down, as
    /// persistentVolumeClaimRetentionPolicy does.
    #[arg(long, value_enum, default_value_t = WhenScaled::Retain)]
    when_scaled: WhenScaled,
    /// Time for which the name server caches responses; 0 disables the cache. CoreDNS uses 30s by default.
    /// With a cache, the name of a recreated pod resolves to its old address for a while, and a name that was
    /// queried too early stays absent.
    #[arg(long, value_name = "DURATION", default_value = "0", value_parser = setstone::config::duration::parse)]
    dns_cache: Duration,
    /// Directory for the control socket (default: a directory where the other commands find it).
    #[arg(long, value_name = "DIR")]
    run: Option<PathBuf>,
    /// Print a line for each change instead of a live table, also in a terminal.
    #[arg(long)]
    plain: bool,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Command {
    /// Show the pods of a running playground.
    Status {
        #[command(flatten)]
        chosen: Chosen,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Kill the process of a pod with SIGKILL. The container restarts at the same address.
    Kill {
        /// Ordinal of the pod, such as 2 for setstone-2.
        ordinal: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete a pod: send SIGTERM, and create the pod again with a new address.
    DeletePod {
        /// Ordinal of the pod, such as 2 for setstone-2.
        ordinal: Ordinal,
        /// Create the new pod at once. Both processes run until the old one ends.
        #[arg(long)]
        force: bool,
        /// With --force: time until the old process gets SIGTERM, as if its node were cut off. Its grace
        /// period starts after that.
        #[arg(long, value_name = "DURATION", default_value = "0", requires = "force", value_parser = setstone::config::duration::parse)]
        linger: Duration,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete all pods at once. The StatefulSet creates them again.
    #[command(visible_alias = "stop-all")]
    DeletePods {
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete one pod, or all pods one after the other.
    #[command(group = clap::ArgGroup::new("what").required(true).args(["ordinal", "rolling"]))]
    Restart {
        /// Ordinal of the pod, such as 2 for setstone-2. Same as delete-pod.
        ordinal: Option<Ordinal>,
        /// Restart all pods from the highest ordinal, as `kubectl rollout restart` does. Each waits until the
        /// previous one is ready.
        #[arg(long)]
        rolling: bool,
        /// Wait until the new pods are ready.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Change the number of pods, as `kubectl scale` does.
    Scale {
        /// Desired number of pods. With 0, all pods stop.
        replicas: Ordinal,
        /// Wait until exactly these pods exist, and all are ready.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete the volume of a pod. The volume is removed when the pod is gone; use delete-pod for that.
    DeleteVolume {
        /// Ordinal of the pod, such as 2 for setstone-2.
        ordinal: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Copy the volume of a pod, as a volume snapshot does. The process is paused during the copy.
    SaveVolume {
        /// Ordinal of the pod, such as 2 for setstone-2.
        ordinal: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete a pod, and create it again with the saved copy of its volume.
    RollbackVolume {
        /// Ordinal of the pod, such as 2 for setstone-2.
        ordinal: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Delete two pods, and create each again with the volume of the other.
    SwapVolumes {
        /// Ordinal of the first pod, such as 2 for setstone-2.
        one: Ordinal,
        /// Ordinal of the second pod.
        other: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Make the name server work, fail, or return wrong addresses.
    Dns {
        #[command(subcommand)]
        fault: Dns,
    },
    /// Take a zone down, or bring it up again.
    Zone {
        /// New state of the zone.
        state: outage::ZoneState,
        /// Name of the zone. Pod 0 runs in a, pod 1 in b, pod 2 in c, pod 3 in a, and so on.
        #[arg(value_parser = ZONES)]
        zone: String,
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Make the API server work or fail.
    ApiServer {
        /// New behavior of the API server.
        mode: ApiMode,
        #[command(flatten)]
        chosen: Chosen,
    },
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Dns {
    /// Return correct responses for all names.
    Up {
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Return SERVFAIL for every query.
    Down {
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Return no responses.
    Silent {
        #[command(flatten)]
        chosen: Chosen,
    },
    /// Resolve the name of one pod to the address of another, until `dns up`.
    Stale {
        /// Ordinal of the pod whose name is affected, such as 2 for setstone-2.
        ordinal: Ordinal,
        /// Ordinal of the pod whose address is returned.
        to: Ordinal,
        #[command(flatten)]
        chosen: Chosen,
    },
}

#[derive(Clone, Debug, clap::Args)]
struct Chosen {
    /// Run directory of the playground. Needed only if several playgrounds run.
    #[arg(long, value_name = "DIR")]
    run: Option<PathBuf>,
}

impl Command {
    /// Returns the pods whose replacement the command waits for, or `None` if it does not wait. `status` is that
    /// before the command.
    fn awaited(&self, status: &Status) -> Option<Vec<(Ordinal, Option<u64>)>> {
        let uids = status.pods.iter().map(|pod| (pod.ordinal, pod.uid));
        match self {
            Self::Restart { ordinal: Some(one), wait: true, .. } => {
                Some(uids.filter(|(ordinal, _)| ordinal == one).collect())
            }
            Self::Restart { wait: true, .. } => Some(uids.collect()),
            Self::Scale { wait: true, .. } => Some(Vec::new()),
            _ => None,
        }
    }

    /// Returns the request for this command, and the playground to send it to.
    fn request(self) -> (Request, Chosen) {
        match self {
            Self::Status { chosen, .. } | Self::Zone { chosen, .. } => (Request::Status, chosen),
            Self::Kill { ordinal, chosen } => (Request::Kill { ordinal }, chosen),
            Self::DeletePod { ordinal, force: true, linger, chosen } => {
                // `duration::parse` allows 292 years at most, so this does not overflow.
                let linger_ms = linger.as_millis() as u64;
                (Request::ForceDeletePod { ordinal, linger_ms }, chosen)
            }
            Self::DeletePod { ordinal, chosen, .. }
            | Self::Restart { ordinal: Some(ordinal), chosen, .. } => {
                (Request::DeletePod { ordinal }, chosen)
            }
            Self::DeletePods { chosen } => (Request::DeleteAllPods, chosen),
            Self::Restart { ordinal: None, chosen, .. } => (Request::RolloutRestart, chosen),
            Self::Scale { replicas, chosen, .. } => (Request::Scale { replicas }, chosen),
            Self::DeleteVolume { ordinal, chosen } => (Request::DeleteVolume { ordinal }, chosen),
            Self::SaveVolume { ordinal, chosen } => (Request::SaveVolume { ordinal }, chosen),
            Self::RollbackVolume { ordinal, chosen } => (Request::RollbackVolume { ordinal }, chosen),
            Self::SwapVolumes { one, other, chosen } => (Request::SwapVolumes { one, other }, chosen),
            Self::Dns { fault } => fault.request(),
            Self::ApiServer { mode, chosen } => (Request::ApiServer { mode }, chosen),
        }
    }
}

impl Dns {
    fn request(self) -> (Request, Chosen) {
        match self {
            Self::Up { chosen } => (Request::Dns { mode: DnsMode::Up }, chosen),
            Self::Down { chosen } => (Request::Dns { mode: DnsMode::Down }, chosen),
            Self::Silent { chosen } => (Request::Dns { mode: DnsMode::Silent }, chosen),
            Self::Stale { ordinal, to, chosen } => (Request::DnsStale { ordinal, to }, chosen),
        }
    }
}

/// Runs the command.
///
/// # Errors
/// The playground does not start, or no running playground responds.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Some(command) = arguments.command else { return start::run(arguments.start).await };
    let json = matches!(command, Command::Status { json: true, .. });
    let (request, chosen) = command.clone().request();
    let run = match chosen.run {
        Some(run) => run,
        None => choose::choose(&control::running().await?)?,
    };
    let awaited = command.awaited(&ask(&run, Request::Status).await?);
    let mut status = ask(&run, request).await?;
    if let Command::Zone { state, zone, .. } = &command {
        return Ok(print(&outage::set(&status, zone, *state)?)?);
    }
    if let Some(old) = awaited {
        status = wait(&run, &old).await?;
    }
    if json {
        print(&serde_json::to_string_pretty(&status)?)?;
    } else {
        let members = members::request_reports(&status).await;
        let width = io::stdout().is_terminal().then(|| screen::size().1);
        print(&view::table(&status, &members, width).to_string())?;
        print(&view::summary(&status))?;
    }
    Ok(())
}

async fn ask(run: &Path, request: Request) -> Result<Status, Failure> {
    match control::ask(Some(run), request).await? {
        Response::Status(status) => Ok(*status),
        Response::Error(error) => Err(error.into()),
    }
}

/// Waits until all pods are ready and members, and none of the old ones is left. A new pod may be ready shortly before
/// the leader admits it.
async fn wait(run: &Path, old: &[(Ordinal, Option<u64>)]) -> Result<Status, Failure> {
    let deadline = tokio::time::Instant::now() + LONGEST_WAIT;
    loop {
        let status = ask(run, Request::Status).await?;
        let is_left = |pod: &PodStatus| old.contains(&(pod.ordinal, pod.uid));
        if status.is_ready()
            && !status.pods.iter().any(is_left)
            && members::all_joined(&status, &members::request_reports(&status).await)
        {
            return Ok(status);
        }
        if tokio::time::Instant::now() > deadline {
            let text = format!(
                "not all pods are ready members after {LONGEST_WAIT:?}; `playground status` shows them"
            );
            return Err(text.into());
        }
        // The control socket only answers questions.
        tokio::time::sleep(LOOK).await;
    }
}

/// Prints a text. A closed pipe is not an error, because the playground continues without a reader.
fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{text}").and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests;

//! The playground: a StatefulSet on a laptop. Its pods are processes of this binary, started and stopped in
//! order.
//!
//! Each pod has its own address, DNS name, volume and environment variables. The playground needs Linux,
//! because of its loopback addresses. It knows how to run pods, but not what they do: it starts `setstone
//! serve`, and requests `/readyz`.
//!
//! | File | Purpose |
//! |---|---|
//! | `controller` | decides which pods to create and delete, and when (pure; the simulator uses it, too) |
//! | `pod` | one pod: its container, back-off and readiness (pure) |
//! | `naming`, `environment` | names, and the environment variables of a pod (pure) |
//! | `zone`, `resolution` | DNS records, and the responses with cache and faults (pure) |
//! | `pending` | changes of volumes that wait for their pods to end (pure) |
//! | `status` | status of a playground, requests and responses |
//! | `driver` | carries out the controller's actions |
//! | `commands`, `claims` | parts of the driver: requests from users, and volumes |
//! | `accept`, `addresses`, `api_server`, `dns`, `proxy`, `probe`, `process`, `log_file`, `volumes`, `run_directory`, `control` | one edge each |

// A part has no users beside the other packages of Setstone, so an item whose name says enough needs no comment.
#![allow(missing_docs)]
// The playground starts its own processes, proxies and name servers. No node runs in it.
#![allow(clippy::disallowed_methods)]
// Words such as StatefulSet are Kubernetes' terms here, not items of this crate.
#![allow(clippy::doc_markdown)]

mod accept;
pub mod addresses;
mod api_server;
mod claims;
mod commands;
pub mod control;
pub mod controller;
pub mod dns;
mod driver;
pub mod environment;
mod log_file;
pub mod naming;
pub mod pending;
pub mod pod;
pub mod probe;
pub mod process;
pub mod proxy;
pub mod resolution;
pub mod run_directory;
pub mod status;
pub mod volumes;
pub mod zone;

#[cfg(test)]
mod controller_property_tests;
#[cfg(test)]
mod controller_tests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use setstone_env as env;
use setstone_types::{identity, limits};

use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::addresses::{AddressError, Subnet};
use self::api_server::{ApiServer, Object};
use self::commands::Message;
use self::controller::{Event, Spec, StatefulSet};
use self::dns::NameServer;
use self::driver::{Driver, Pods, Program};
use self::naming::{API_PORT, CLIENT_PORT, InvalidName, Naming};
use self::pending::Pending;
use self::proxy::Proxy;
use self::run_directory::{RunDirectory, RunError};
use self::volumes::{VolumeError, Volumes};
use self::zone::Zone;
use crate::identity::Ordinal;

pub use self::controller::{PodManagement, WhenScaled};
pub use self::pod::{BackOff, Phase};
pub use self::status::{
    ApiMode, CommandError, DnsMode, Endpoints, OrphanStatus, PodStatus, Request, Response, Status,
};

/// Maximum number of messages that wait for a playground's driver: a few probes and exits of each pod.
/// Senders wait when the queue is full.
const PLAYGROUND_MESSAGES: usize = 256;

/// Options of a playground.
#[derive(Clone, Debug)]
pub struct Options {
    /// Program to run in each pod.
    pub binary: PathBuf,
    /// Arguments of the program.
    pub arguments: Vec<OsString>,
    /// Environment variables for every pod. They override those that `environment` sets.
    pub environment: Vec<(OsString, OsString)>,
    /// Number of pods, from 1 to [`limits::PLAYGROUND_PODS`].
    pub replicas: Ordinal,
    /// Order in which pods start and stop.
    pub management: PodManagement,
    /// Whether scaling down deletes the volumes of the removed pods.
    pub when_scaled: WhenScaled,
    /// Time for which the name server caches a response, as CoreDNS does. Zero disables the cache.
    pub dns_cache: Duration,
    /// Whether pods may list the pods behind their headless service. Without this permission they find each
    /// other by DNS alone.
    pub lists_pods: bool,
    /// Name of the StatefulSet.
    pub name: String,
    /// Namespace of the StatefulSet.
    pub namespace: String,
    /// Directory for volumes and logs. `None` means a temporary directory, which is removed at the end.
    pub data: Option<PathBuf>,
    /// Directory for the control socket. `None` means a directory where [`control::ask`] finds it.
    pub run: Option<PathBuf>,
    /// Time from SIGTERM to SIGKILL.
    pub grace: Duration,
    /// Interval between two readiness probes.
    pub probe_period: Duration,
    /// Back-off between restarts of a container.
    pub back_off: BackOff,
}

impl Options {
    /// Returns options for three pods of `setstone serve`. They are those of the manifests, except for more
    /// frequent probes.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            arguments: vec!["serve".into()],
            environment: Vec::new(),
            replicas: 3,
            management: PodManagement::OrderedReady,
            when_scaled: WhenScaled::Retain,
            dns_cache: Duration::ZERO,
            lists_pods: true,
            name: "setstone".to_owned(),
            namespace: "default".to_owned(),
            data: None,
            run: None,
            grace: Duration::from_secs(30),
            probe_period: Duration::from_millis(200),
            back_off: BackOff::default(),
        }
    }
}

/// Error at the start of a playground. A failed start leaves nothing behind.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A name is not a DNS label.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// The number of pods is out of range.
    #[error("cannot run {0} replicas; use 1 to {most}", most = limits::PLAYGROUND_PODS)]
    Replicas(Ordinal),
    /// No loopback network is free.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Volume(#[from] VolumeError),
    /// The run directory cannot be used.
    #[error(transparent)]
    Run(#[from] RunError),
    /// A socket cannot be opened.
    #[error("cannot serve {what}: {source}")]
    Serve {
        /// Purpose of the socket.
        what: &'static str,
        /// Cause of the error.
        source: io::Error,
    },
}

/// Error of a wait for a status.
#[derive(Debug, thiserror::Error)]
pub enum WaitError {
    /// The deadline passed.
    #[error("the condition was not fulfilled within {waited:?}; status: {status:?}")]
    TimedOut {
        /// Length of the wait.
        waited: Duration,
        /// Status at the deadline.
        status: Box<Status>,
    },
    /// The playground has ended.
    #[error("the playground has ended")]
    Ended,
}

/// Running playground. Dropping it without [`Playground::stop`] kills its pods.
#[derive(Debug)]
pub struct Playground {
    handle: Handle,
    _abandoned: DropGuard,
}

/// Connection to the driver.
#[derive(Clone, Debug)]
struct Handle {
    messages: mpsc::Sender<Message>,
    status: watch::Receiver<Status>,
    ended: CancellationToken,
}

impl Playground {
    /// Starts a playground in the current tokio runtime, which needs I/O and time drivers. Returns before the
    /// first pod is ready.
    ///
    /// # Errors
    /// See [`StartError`]. A pod that cannot be started is no error: as in Kubernetes, the playground
    /// retries, and the status contains the reason.
    // Async although nothing is awaited: the function needs a runtime, and callers need not know which parts
    // wait.
    #[allow(clippy::unused_async)]
    pub async fn start(options: Options) -> Result<Self, StartError> {
        if !cfg!(target_os = "linux") {
            let text = "they need Linux, which has all of 127.0.0.0/8; use a container or a virtual machine";
            return Err(serving("the playground's pods")(io::Error::new(io::ErrorKind::Unsupported, text)));
        }
        let naming = Naming::new(&options.name, &options.namespace)?;
        if !(1..=limits::PLAYGROUND_PODS).contains(&options.replicas) {
            return Err(StartError::Replicas(options.replicas));
        }
        let volumes = Volumes::open(options.data.as_deref())?;
        let run = RunDirectory::create(options.run.as_deref())?;
        let (subnet, sockets) = Subnet::reserve()?;
        let dns = NameServer::start(sockets, Zone::of(&naming, 0, subnet.service(), []), options.dns_cache)
            .map_err(serving("the name server"))?;
        let at = SocketAddr::from((subnet.service(), API_PORT));
        let set = Object::new(options.replicas).managed(options.management);
        let api =
            ApiServer::start(at, &naming, set, options.lists_pods).map_err(serving("the API server"))?;
        let spec = Spec {
            management: options.management,
            when_scaled: options.when_scaled,
            grace: options.grace,
            back_off: options.back_off,
            ..Spec::new(options.replicas)
        };
        let (messages, inbox) = mpsc::channel(PLAYGROUND_MESSAGES);
        let service = Proxy::start(SocketAddr::from((subnet.service(), CLIENT_PORT)));
        let (status, changes) = watch::channel(Status {
            name: options.name,
            namespace: options.namespace,
            replicas: options.replicas,
            stopping: false,
            service: service.address(),
            dns: dns.address(),
            api_server: api.url(),
            api_mode: ApiMode::Up,
            dns_mode: DnsMode::Up,
            headless_service: naming.headless_fqdn(),
            data: volumes.root().to_owned(),
            temporary: volumes.is_temporary(),
            run: run.path().to_owned(),
            pods: Vec::new(),
            orphans: Vec::new(),
        });
        let handle = Handle { messages: messages.clone(), status: changes, ended: CancellationToken::new() };
        let control = control::serve(&run.socket(), handle.clone().into_handler())
            .map_err(serving("the control socket"))?;
        let mut driver = Driver {
            pods: Pods::default(),
            set: StatefulSet::new(spec),
            naming,
            program: Program {
                binary: options.binary,
                arguments: options.arguments,
                environment: options.environment,
                probe_period: options.probe_period,
                expected: options.replicas,
            },
            subnet,
            dns,
            api,
            admin: Proxy::start(SocketAddr::from((service.address().ip(), naming::ADMIN_PORT))),
            service,
            clients: BTreeMap::new(),
            messages,
            status,
            kills: Vec::new(),
            pending: Pending::default(),
            copying: BTreeSet::new(),
            serial: 0,
            _control: control,
            run,
            volumes,
        };
        // So that the endpoints are known from the first moment.
        driver.refresh();
        let abandoned = CancellationToken::new();
        let (ended, orphaned) = (handle.ended.clone().drop_guard(), abandoned.clone());
        tokio::spawn(async move {
            driver.run(inbox, orphaned).await;
            drop(ended);
        });
        Ok(Self { handle, _abandoned: abandoned.drop_guard() })
    }

    /// Returns the current status.
    pub fn status(&self) -> Status {
        self.handle.status.borrow().clone()
    }

    /// Returns a receiver of status changes. A slow reader misses intermediate states.
    pub fn changes(&self) -> watch::Receiver<Status> {
        self.handle.status.clone()
    }

    /// Returns the addresses for clients. They do not change while the playground runs.
    pub fn endpoints(&self) -> Endpoints {
        self.status().endpoints()
    }

    /// Kills the container of a pod with SIGKILL. The container restarts at the same address. Returns when
    /// the process has ended.
    ///
    /// # Errors
    /// There is no such pod, or its container does not run.
    pub async fn kill(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::Kill { ordinal }).await
    }

    /// Deletes a pod: sends SIGTERM, and then creates a pod with the same name and a new address. Returns
    /// when the pod is terminating.
    ///
    /// # Errors
    /// There is no such pod, or it is already terminating.
    pub async fn restart(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::DeletePod { ordinal }).await
    }

    /// Deletes a pod by force: creates the next pod at once, while the old process still runs. Returns when
    /// the next pod starts.
    ///
    /// The old process gets SIGTERM only after `linger`, as if its node were cut off. Its grace period starts
    /// then.
    ///
    /// # Errors
    /// There is no such pod.
    pub async fn force_delete(&self, ordinal: Ordinal, linger: Duration) -> Result<(), CommandError> {
        let linger_ms = u64::try_from(linger.as_millis()).unwrap_or(u64::MAX);
        self.handle.command(Request::ForceDeletePod { ordinal, linger_ms }).await
    }

    /// Deletes all pods at once. The StatefulSet creates them again in its order. Returns when all pods are
    /// terminating.
    ///
    /// # Errors
    /// The playground is stopping.
    pub async fn delete_all(&self) -> Result<(), CommandError> {
        self.handle.command(Request::DeleteAllPods).await
    }

    /// Replaces all pods one after the other, from the highest ordinal, as `kubectl rollout restart` does.
    /// Returns when the restart has begun.
    ///
    /// # Errors
    /// The playground is stopping.
    pub async fn restart_rolling(&self) -> Result<(), CommandError> {
        self.handle.command(Request::RolloutRestart).await
    }

    /// Changes the number of pods, as `kubectl scale` does. Returns when the new number is set.
    ///
    /// # Errors
    /// The number is too large.
    pub async fn scale(&self, replicas: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::Scale { replicas }).await
    }

    /// Sets how the API server responds.
    ///
    /// # Errors
    /// The playground is stopping.
    pub async fn set_api_server(&self, mode: ApiMode) -> Result<(), CommandError> {
        self.handle.command(Request::ApiServer { mode }).await
    }

    /// Deletes a volume. It is removed when its pod is gone, and the next pod of that name gets an empty
    /// volume.
    ///
    /// # Errors
    /// There is no such volume, or it cannot be removed.
    pub async fn delete_volume(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::DeleteVolume { ordinal }).await
    }

    /// Copies a volume, as a volume snapshot does. A process that uses the volume is paused during the copy.
    /// Returns when the copy is complete.
    ///
    /// # Errors
    /// There is no such volume, or it cannot be copied.
    pub async fn save_volume(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::SaveVolume { ordinal }).await
    }

    /// Deletes a pod, and replaces its volume with the saved copy when the pod is gone. Returns when the pod
    /// is terminating.
    ///
    /// # Errors
    /// There is no saved copy, or it cannot be used.
    pub async fn rollback_volume(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::RollbackVolume { ordinal }).await
    }

    /// Deletes two pods, and swaps their volumes when both pods are gone. Returns when both are terminating.
    ///
    /// # Errors
    /// A volume does not exist, or waits for another change.
    pub async fn swap_volumes(&self, one: Ordinal, other: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::SwapVolumes { one, other }).await
    }

    /// Sets how the name server responds.
    ///
    /// # Errors
    /// The playground has ended.
    pub async fn set_dns(&self, mode: DnsMode) -> Result<(), CommandError> {
        self.handle.command(Request::Dns { mode }).await
    }

    /// Makes the name server resolve the name of one pod to the address of another, until DNS is set to
    /// [`DnsMode::Up`].
    ///
    /// # Errors
    /// There is no pod with the ordinal `to`.
    pub async fn set_dns_stale(&self, ordinal: Ordinal, to: Ordinal) -> Result<(), CommandError> {
        self.handle.command(Request::DnsStale { ordinal, to }).await
    }

    /// Waits until every pod is ready.
    ///
    /// # Errors
    /// The pods are not ready within `deadline`.
    pub async fn wait_ready(&self, deadline: Duration) -> Result<Status, WaitError> {
        self.wait_until(deadline, Status::is_ready).await
    }

    /// Waits until the status fulfils a condition.
    ///
    /// # Errors
    /// The condition is not fulfilled within `deadline`.
    pub async fn wait_until(
        &self,
        deadline: Duration,
        mut wanted: impl FnMut(&Status) -> bool,
    ) -> Result<Status, WaitError> {
        let mut changes = self.changes();
        match tokio::time::timeout(deadline, changes.wait_for(|status| wanted(status))).await {
            Ok(Ok(status)) => Ok(status.clone()),
            Ok(Err(_)) => Err(WaitError::Ended),
            Err(_) => Err(WaitError::TimedOut { waited: deadline, status: Box::new(self.status()) }),
        }
    }

    /// Stops all pods, from the highest ordinal, each with its grace period. Returns when no process is left.
    pub async fn stop(&self) {
        self.handle.end(Event::TearDown).await;
    }

    /// Stops all pods at once, without a grace period. Returns when no process is left.
    pub async fn hurry(&self) {
        self.handle.end(Event::Hurry).await;
    }
}

impl Handle {
    async fn command(&self, request: Request) -> Result<(), CommandError> {
        let (reply, answer) = oneshot::channel();
        // Both steps fail only if the playground has ended.
        self.messages.send(Message::Request(request, reply)).await.map_err(|_| CommandError::Stopping)?;
        answer.await.unwrap_or(Err(CommandError::Stopping))
    }

    async fn end(&self, event: Event) {
        // This fails only if the playground has ended.
        drop(self.messages.send(Message::Event(event)).await);
        self.ended.cancelled().await;
    }

    async fn answer(&self, request: Request) -> Response {
        // The status is available even after the end of the playground.
        let done = if request == Request::Status { Ok(()) } else { self.command(request).await };
        match done {
            Ok(()) => Response::Status(Box::new(self.status.borrow().clone())),
            Err(error) => Response::Error(error),
        }
    }

    fn into_handler(self) -> control::Handler {
        Arc::new(move |request| {
            let handle = self.clone();
            Box::pin(async move { handle.answer(request).await })
        })
    }
}

fn serving(what: &'static str) -> impl FnOnce(io::Error) -> StartError {
    move |source| StartError::Serve { what, source }
}

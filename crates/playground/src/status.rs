//! Status of a playground, and the requests and responses of its control socket. Values only.
//!
//! `driver` creates them, `control` transports them, and the command line shows them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::naming::ADMIN_PORT;
use super::pod::Phase;
use crate::identity::Ordinal;

/// Status of a playground at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Name of the StatefulSet.
    pub name: String,
    /// Namespace of the StatefulSet.
    pub namespace: String,
    /// `spec.replicas`.
    pub replicas: Ordinal,
    /// Whether the playground is stopping.
    pub stopping: bool,
    /// Address of the client service.
    pub service: SocketAddr,
    /// Address of the name server.
    pub dns: SocketAddr,
    /// URL of the API server.
    pub api_server: String,
    /// How the API server responds.
    pub api_mode: ApiMode,
    /// How the name server responds.
    pub dns_mode: DnsMode,
    /// FQDN of the headless service.
    pub headless_service: String,
    /// Directory of volumes and logs.
    pub data: PathBuf,
    /// Whether the directory is removed at the end.
    pub temporary: bool,
    /// Run directory, which contains the control socket.
    pub run: PathBuf,
    /// All pods that exist or should exist, by ordinal.
    pub pods: Vec<PodStatus>,
    /// Processes of pods that were deleted by force.
    pub orphans: Vec<OrphanStatus>,
}

/// Running process of a pod that was deleted by force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrphanStatus {
    /// Ordinal of the pod.
    pub ordinal: Ordinal,
    /// Uid of the pod.
    pub uid: u64,
    /// Address of the pod, which the process still uses.
    pub address: Option<Ipv4Addr>,
    /// Process id.
    pub pid: Option<u32>,
}

/// Status of a pod at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodStatus {
    /// Ordinal of the pod.
    pub ordinal: Ordinal,
    /// Name of the pod.
    pub name: String,
    /// FQDN of the pod, without a trailing dot.
    pub fqdn: String,
    /// Phase, as `kubectl get pods` shows it.
    pub phase: Phase,
    /// Whether the pod is ready, so that the client service forwards connections to it.
    pub ready: bool,
    /// Number of the pod among all pods that the StatefulSet has created. `None` if the pod does not exist.
    pub uid: Option<u64>,
    /// Current address. A recreated pod gets a new one.
    pub address: Option<Ipv4Addr>,
    /// Address for clients, which stays the same when the pod is recreated.
    pub client_address: Option<SocketAddr>,
    /// Number of restarts of the container.
    pub restarts: u32,
    /// Process id of the container.
    pub pid: Option<u32>,
    /// How the last container ended, as text.
    pub last_exit: Option<String>,
}

impl Status {
    /// Returns whether exactly the desired pods exist, and all are ready.
    pub fn is_ready(&self) -> bool {
        self.pods.len() == usize::from(self.replicas) && self.pods.iter().all(|pod| pod.ready)
    }

    /// Returns the pod with this ordinal.
    pub fn pod(&self, ordinal: Ordinal) -> Option<&PodStatus> {
        self.pods.iter().find(|pod| pod.ordinal == ordinal)
    }

    /// Returns the URL of the pods page. It does not change while the playground runs.
    pub fn pods_page(&self) -> String {
        format!("http://{}/", SocketAddr::new(self.service.ip(), ADMIN_PORT))
    }

    /// Returns the addresses for clients.
    pub fn endpoints(&self) -> Endpoints {
        Endpoints {
            service: format!("http://{}", self.service),
            pods: self
                .pods
                .iter()
                .filter_map(|pod| pod.client_address)
                .map(|at| format!("http://{at}"))
                .collect(),
        }
    }
}

/// URLs for clients. They do not change while the playground runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoints {
    /// Client service, which forwards to any ready pod.
    pub service: String,
    /// Each pod, by ordinal.
    pub pods: Vec<String>,
}

/// Behavior of the name server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[derive(clap::ValueEnum)]
pub enum DnsMode {
    /// Returns correct responses.
    #[default]
    Up,
    /// Returns SERVFAIL for every query.
    Down,
    /// Returns no response.
    Silent,
}

/// Behavior of the API server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[derive(clap::ValueEnum)]
pub enum ApiMode {
    /// Returns correct responses.
    #[default]
    Up,
    /// Returns 503 for every request.
    Down,
    /// Returns 403 for every request, as if the role or its binding were missing.
    Forbidden,
    /// Returns no response.
    Silent,
}

/// Request to a playground.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Return the status.
    Status,
    /// Kill the container of a pod with SIGKILL. The response follows when the process has ended.
    Kill {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Delete a pod: send SIGTERM, and create a new pod with another address. The response follows when the
    /// pod is terminating.
    DeletePod {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Delete a pod by force: create the next pod at once. The response follows when the pod object is gone.
    ForceDeletePod {
        /// Ordinal of the pod.
        ordinal: Ordinal,
        /// Time until the old process gets SIGTERM, in milliseconds, as if its node were cut off.
        linger_ms: u64,
    },
    /// Delete all pods at once. The StatefulSet creates them again. The response follows when they are
    /// terminating.
    DeleteAllPods,
    /// Replace all pods one after the other, from the highest ordinal. The response follows when the restart
    /// has begun.
    RolloutRestart,
    /// Change `spec.replicas`. The response follows when the new number is set.
    Scale {
        /// Desired number of pods.
        replicas: Ordinal,
    },
    /// Change the behavior of the API server.
    ApiServer {
        /// New behavior.
        mode: ApiMode,
    },
    /// Delete a volume. As in Kubernetes, it is kept until its pod is gone.
    DeleteVolume {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Copy a volume while its process is paused. The response follows when the copy is complete.
    SaveVolume {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Delete a pod, and replace its volume with the saved copy when the pod is gone. The response follows
    /// when the pod is terminating.
    RollbackVolume {
        /// Ordinal of the pod.
        ordinal: Ordinal,
    },
    /// Delete two pods, and swap their volumes when both pods are gone. The response follows when both are
    /// terminating.
    SwapVolumes {
        /// Ordinal of the first pod.
        one: Ordinal,
        /// Ordinal of the second pod.
        other: Ordinal,
    },
    /// Change the behavior of the name server. [`DnsMode::Up`] also reverts every [`Request::DnsStale`].
    Dns {
        /// New behavior.
        mode: DnsMode,
    },
    /// Resolve the name of a pod to the address of another pod.
    DnsStale {
        /// Ordinal of the pod whose name is affected.
        ordinal: Ordinal,
        /// Ordinal of the pod whose address is returned.
        to: Ordinal,
    },
}

/// Response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    /// The request succeeded. Contains the status after it.
    Status(Box<Status>),
    /// The request was refused, or failed.
    Error(CommandError),
}

/// Reason why a request was refused, or failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum CommandError {
    /// No pod has this ordinal.
    #[error("there is no pod with ordinal {ordinal} (replicas: {replicas})")]
    NoSuchPod {
        /// Requested ordinal.
        ordinal: Ordinal,
        /// Desired number of pods.
        replicas: Ordinal,
    },
    /// The container of the pod does not run, so it cannot be killed.
    #[error("the container of the pod with ordinal {ordinal} does not run: {phase}")]
    NotRunning {
        /// Requested ordinal.
        ordinal: Ordinal,
        /// Phase of the pod.
        phase: Phase,
    },
    /// The pod is already being deleted.
    #[error("the pod with ordinal {ordinal} is already terminating")]
    Terminating {
        /// Requested ordinal.
        ordinal: Ordinal,
    },
    /// The requested number of pods is too large.
    #[error("cannot run {replicas} pods; the maximum is {most}")]
    TooMany {
        /// Requested number.
        replicas: Ordinal,
        /// Maximum number.
        most: Ordinal,
    },
    /// No volume has this ordinal.
    #[error("there is no volume for ordinal {ordinal}")]
    NoSuchVolume {
        /// Requested ordinal.
        ordinal: Ordinal,
    },
    /// There is no saved copy of the volume.
    #[error("the volume for ordinal {ordinal} has no saved copy; make one with save-volume")]
    NotSaved {
        /// Requested ordinal.
        ordinal: Ordinal,
    },
    /// The volume is being copied, or has a pending change.
    #[error("the volume for ordinal {ordinal} is being copied, or waits for another change")]
    VolumeBusy {
        /// Ordinal of the volume.
        ordinal: Ordinal,
    },
    /// The two volumes to swap are the same.
    #[error("the volume for ordinal {ordinal} cannot be swapped with itself")]
    SameVolume {
        /// Requested ordinal.
        ordinal: Ordinal,
    },
    /// A file operation failed.
    #[error("the volume for ordinal {ordinal}: {reason}")]
    Volume {
        /// Ordinal of the volume.
        ordinal: Ordinal,
        /// Cause of the error.
        reason: String,
    },
    /// The playground is stopping, or has stopped.
    #[error("the playground is stopping")]
    Stopping,
    /// The request is invalid.
    #[error("invalid request: {reason}")]
    BadRequest {
        /// Reason why it is invalid.
        reason: String,
    },
}

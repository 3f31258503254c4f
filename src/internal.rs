//! What the program, the tests and the benchmarks need of the private parts. It is not a public API.

#[cfg(feature = "cli")]
pub mod embedded {
    pub use crate::embedded::cluster_calls;
}

pub mod env {
    pub use crate::env::{kubernetes, owner};
}

pub mod error {
    pub use crate::error::{Error, Reason, StartError, shortened, urls_without_passwords, without_passwords};
}

#[cfg(feature = "simulation")]
pub mod fuzzing {
    pub use crate::fuzzing::{TARGETS, Target};
}

pub mod identity {
    pub use crate::identity::*;
}

pub mod json {
    pub use crate::json::{is_printable_ascii, is_unprintable, write_json};
}

pub mod membership {
    pub use crate::membership::{
        Action, Answer, Answers, Applicant, Asked, Change, ConsensusView, Described, Desired, Disk, Facts,
        Held, Leading, LogId, Look, Needed, Service, Verdict, Vote, What, below_mark, decide, may_join,
        needed, peers_to_ask, readiness, verdict,
    };
    #[cfg(feature = "simulation")]
    pub use crate::membership::{Observed, next_step};
}

pub mod metrics {
    pub use crate::metrics::{ClusterView, Metrics, PeerLabel, RequestKind, certificates};
}

pub mod node {
    pub use crate::node::{ETCD_VERSION, data_dir};
}

pub mod problems {
    pub use crate::problems::{Code, added_to, date, expiry, merged, survives};
}

pub mod raft {
    pub use crate::raft::{HANDLED_ERRORS, backup_offline, machine, recovery_entries};
}

pub mod settings {
    pub use crate::settings::{
        ADMIN_PORT, Draft, GRACE_PERIOD, GROUPS, Given, InEtcd, Process, Resolved, Setting, Surroundings,
        all, apply, find, protection, resolve, shown, values, variables,
    };
}

#[cfg(feature = "cli")]
pub mod standby {
    pub use crate::standby::{actions, etcd, request, sides};
}

pub mod status {
    pub use crate::status::*;
}

pub mod transport {
    pub use crate::transport::{http1, server, tls};
}

/// Starts a member in the given environment. Does not validate the configuration.
pub async fn start_in(config: crate::Config, env: crate::env::Env) -> Result<crate::Node, crate::Error> {
    crate::Node::start_as_pod(config, env, None).await
}

/// Returns each path of the JSON gateway, with the path of its gRPC method.
pub fn json_paths() -> impl Iterator<Item = (String, String)> {
    crate::api::gateway::paths()
}

//! The private calls of the library that the simulator makes.

use std::sync::{Arc, Weak};

use crate::client::Remote;
use crate::env::Env;
use crate::env::kubernetes::Kubernetes;
use crate::proto::standby::Portion;
use crate::raft::machine::Machine;
use crate::standby::sides::roles;
use crate::{Config, Error, Node};

/// Starts a member in the given environment, as a pod of a `StatefulSet`.
pub async fn start_pod(config: Config, env: Env, kubernetes: Arc<dyn Kubernetes>) -> Result<Node, Error> {
    Node::start_as_pod(config, env, Some(kubernetes)).await
}

/// The applied state of a member. This handle does not keep it alive.
#[derive(Debug)]
pub struct AppliedState(Weak<dyn std::any::Any + Send + Sync>);

impl AppliedState {
    /// Returns the state that a member has now.
    pub fn of(node: &Node) -> Self {
        Self(node.state())
    }

    /// Returns the number of references that keep the state alive.
    pub fn holders(&self) -> usize {
        self.0.strong_count()
    }

    /// Returns the size of the history in bytes, while there is a state.
    pub fn history_bytes(&self) -> Option<u64> {
        Some(self.0.upgrade()?.downcast::<Machine>().ok()?.figures().history_bytes)
    }
}

/// Returns the cursor that the next portion for a standby must continue.
pub async fn cursor(standby: &Remote) -> Result<u64, Error> {
    Ok(roles::read(standby).await?.cursor)
}

/// Sends a portion of changes to a standby.
pub async fn apply(standby: &Remote, portion: Portion) -> Result<(), Error> {
    roles::apply(standby, portion).await.map(drop)
}

/// Returns the fingerprint of a cluster's keys at a revision, if it has one.
pub async fn fingerprint(cluster: &Remote, revision: i64) -> Result<Option<u64>, Error> {
    Ok(roles::feed(cluster, revision, None).await?.fingerprint)
}

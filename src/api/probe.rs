//! Readiness of a member as the API reports it. `node` implements the trait with the readiness function
//! (docs/design/ready.md).

use futures::future::BoxFuture;
use tokio::sync::watch;

/// Reports the state of a member. Called for each probe, so it must be cheap.
pub trait Probe: Send + Sync + 'static {
    /// Returns the current state.
    fn report(&self) -> Report;
    /// Returns whether the member serves clients. A change wakes the watchers of gRPC health.
    fn serving(&self) -> watch::Receiver<bool>;
    /// Returns the status of every pod, for people: a JSON object with the list `pods`. Asks the other pods,
    /// which takes at most `REPORT_TIMEOUT`.
    fn pods(&self) -> BoxFuture<'_, serde_json::Value> {
        Box::pin(std::future::ready(serde_json::json!({ "pods": [] })))
    }
}

/// State of a member.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The process answers, and its storage makes progress or is idle. Peers do not matter.
    pub live: bool,
    /// Kubernetes may continue with the next pod. That includes members that do not serve yet but must count
    /// as ready, so that Kubernetes creates the pods after them.
    pub ready: bool,
    /// The member serves clients. A member can be ready and not serving.
    pub serving: bool,
    /// The conditions of readiness, in the order in which people should read them.
    pub clauses: Vec<Clause>,
    /// The output of `setstone status`.
    pub status: serde_json::Value,
}

/// One condition of readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clause {
    /// Name, such as `leader_known`.
    pub name: &'static str,
    /// Whether it holds.
    pub holds: bool,
    /// Explanation for people; may be empty.
    pub detail: String,
}

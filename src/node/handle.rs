//! [`Node`]: a member, as the program that runs it sees it.

use std::sync::Arc;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::life::{Life, Plan};
use super::service::AdminService;
use super::threads::Home;
use super::{Addresses, auth};
use crate::api::{Probe, Report};
use crate::config::Config;
use crate::embedded::{Embedded, Executor};
use crate::env::Env;
use crate::env::kubernetes::Kubernetes;
use crate::error::{Error, StartError};
use crate::metrics::Metrics;

/// A running member. [`Node::builder`] and [`Node::start`] start one.
///
/// Call [`Node::shutdown`] to stop it. Dropping it stops its tasks without handing over leadership, and releases its
/// directory. Outside a runtime, the drop waits for that; inside one, the next start in this process does.
pub struct Node {
    life: Arc<Life>,
    client: Embedded,
    executor: Executor,
    /// `None` in an environment that may be simulated, which must start no threads.
    home: Option<Home>,
}

impl Node {
    pub(super) fn new(life: Arc<Life>, home: Option<Home>) -> Self {
        let executor = Executor::new(home.as_ref().and_then(Home::own_runtime));
        let client = Embedded::linked(life.link.subscribe(), executor.clone(), life.single_tasks.clone());
        Self { life, client, executor, home }
    }

    /// Starts a member in the given environment. Does not validate the configuration, because a simulated disk has
    /// smaller segments than that allows.
    pub(crate) async fn start_within(config: Config, env: Env) -> Result<Self, Error> {
        Self::start_as_pod(config, env, None).await
    }

    /// The same, with the source of the member's `StatefulSet`.
    pub(crate) async fn start_as_pod(
        config: Config,
        env: Env,
        kubernetes: Option<Arc<dyn Kubernetes>>,
    ) -> Result<Self, Error> {
        let life = Life::begin(Plan { config, env, kubernetes, restarts: false })
            .await
            .map_err(StartError::into_public)?;
        Ok(Self::new(life, None))
    }

    /// Returns the store for use in the same process. Cheap to clone, and usable as long as the node runs, also
    /// across restarts of the member.
    ///
    /// Before the first quorum, watches, `Leadership::observe`, single tasks, a queue's `claim` and a view's `changed`
    /// wait without a time limit. A view's reads and `mirror` report a retryable error, and keep trying. All other
    /// calls fail with a retryable error. A remote client differs in one way: a new watch fails if no member accepts a
    /// connection within its timeout.
    pub fn client(&self) -> Embedded {
        self.client.clone()
    }

    /// Returns readiness, metrics and the page of pods as a service for the program's own HTTP server.
    ///
    /// It has no authentication, but it shows no keys and changes nothing.
    pub fn admin_service(&self) -> AdminService {
        AdminService::new(&self.life, self.executor.clone())
    }

    #[cfg(test)]
    pub(crate) fn supervisor(&self) -> crate::supervisor::Supervisor {
        self.life.instance().supervisor.clone()
    }

    #[cfg(test)]
    pub(crate) fn gate(&self) -> crate::raft::Gate {
        self.life.instance().gate.clone()
    }

    #[cfg(test)]
    pub(crate) fn budget(&self) -> crate::budget::Budget {
        self.life.instance().hub.budget().clone()
    }

    /// Returns the bound ports.
    pub fn addresses(&self) -> Addresses {
        self.life.instance().addresses
    }

    /// Returns the metrics of this member.
    pub fn metrics(&self) -> &Metrics {
        &self.life.lasting.metrics
    }

    /// Returns whether callers must authenticate.
    ///
    /// # Errors
    /// Returns [`Error::NotServing`] while the member cannot know, because it has not caught up since its start.
    pub async fn requires_authentication(&self) -> Result<bool, Error> {
        let gate = self.life.instance().gate.clone();
        self.executor.run(async move { auth::is_required(&gate).await }).await.unwrap_or(Err(Error::Stopped))
    }

    /// Returns readiness and liveness, with reasons.
    pub fn health(&self) -> Report {
        self.life.instance().health.report()
    }

    /// Returns a weak reference to the applied state, for leak tests.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn state(&self) -> std::sync::Weak<dyn std::any::Any + Send + Sync> {
        let instance = self.life.instance();
        let machine = instance.gate.consensus().map(|consensus| Arc::downgrade(consensus.core.machine()));
        machine.unwrap_or_default()
    }

    /// Waits until the member serves, and the watches that were called during the start have begun.
    ///
    /// # Errors
    /// Returns [`Error::NotServing`] with the reasons at the deadline, or the error that ended the member.
    pub async fn ready(&self, deadline: Instant) -> Result<(), Error> {
        let result = self.life.ready(deadline).await;
        if result.is_err() {
            // The error of a member that has ended comes at once. A loop that retries it can still be cancelled.
            tokio::task::yield_now().await;
        }
        result
    }

    /// Waits until the member has failed, and returns the error. Restart the process to recover.
    ///
    /// A member of [`Node::builder`] restarts by itself. It has failed when five restarts in a row have not helped.
    pub async fn failed(&self) -> Error {
        self.failure().await.into_public()
    }

    /// As [`Node::failed`], with the error that decides the exit code.
    #[doc(hidden)]
    pub async fn failure(&self) -> StartError {
        self.life.failed().await
    }

    /// Returns whether the member has failed because its state is damaged, which its next start repairs.
    #[cfg(feature = "cli")]
    #[doc(hidden)]
    pub fn needs_repair(&self) -> bool {
        self.life.instance().gate.consensus().is_some_and(|consensus| consensus.core.machine().is_lost())
    }

    /// Stops the member in order: it ends its single tasks and frees their places, becomes unready, drains, hands over
    /// leadership, finishes the requests in flight, and closes the log and the state.
    ///
    /// Every call returns only when the member has stopped. Dropping a call does not end the stop.
    ///
    /// A stop does not change the membership, unless the desired size shows that this pod does not come back.
    /// It ends within the configured grace period, or soon after `hurry` is cancelled; a late step then still
    /// gets one second. The next start completes what a stuck disk leaves undone.
    /// A restart that is under way ends first.
    pub async fn stop(&self, hurry: &CancellationToken) {
        let (life, hurry) = (self.life.clone(), hurry.clone());
        self.executor.run(life.stop(hurry)).await;
    }

    /// Stops the member like [`Node::stop`], with the full grace period.
    pub async fn shutdown(&self) {
        self.stop(&CancellationToken::new()).await;
    }

    /// Ends the member without a word to its peers or clients, and waits until its directory is free.
    pub(crate) async fn kill(self) {
        // First, so that single tasks and workers can no longer give up what they hold.
        self.life.instance().cancel();
        self.life.close().await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.life.cancel();
        if let Some(home) = self.home.take() {
            home.close(self.life.clone());
        }
    }
}

#[cfg(test)]
#[path = "sharing_tests.rs"]
mod sharing_tests;

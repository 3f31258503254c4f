//! The life of a member in a process: one instance, or several if it restarts after a failure.
//!
//! Some repairs end an instance on purpose: a disk that is lost, or a cluster that was recovered, takes effect at the
//! next start. `setstone serve` makes that start itself, or leaves it to the kubelet. For an embedded member it happens here.
//!
//! `setstone etcd` exits when its disk is lost, because the member may have been removed.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Addresses, Instance, Lasting};
use crate::config::{Cluster, Config};
use crate::embedded::{Link, SingleTasks, Starting};
use crate::env::Env;
use crate::env::kubernetes::Kubernetes;
use crate::error::{Error, StartError};
use crate::limits;
use crate::metrics::Metrics;
use crate::supervisor::catch_panic;

/// Pause before the second restart in a row. It doubles with each further one, 15 s in all.
const RESTART_PAUSE: Duration = Duration::from_secs(1);

/// What an instance starts from.
pub(super) struct Plan {
    pub(super) config: Config,
    pub(super) env: Env,
    /// `None` if the member cannot or need not read a `StatefulSet`.
    pub(super) kubernetes: Option<Arc<dyn Kubernetes>>,
    pub(super) restarts: bool,
}

/// The instances of one member.
pub(super) struct Life {
    /// The newest instance. It has stopped while the next one starts.
    pub(super) current: watch::Sender<Arc<Instance>>,
    /// The same for embedded clients, which must not keep an instance alive.
    pub(super) link: watch::Sender<Link>,
    pub(super) lasting: Lasting,
    pub(super) single_tasks: SingleTasks,
    restarts: bool,
    /// Whether the newest instance has yet to be stopped. Locked during a stop and a restart.
    is_running: Mutex<bool>,
    /// Cancelled when no further instance may start.
    ending: CancellationToken,
    /// Cancelled when any caller of a stop hurries.
    hurry: CancellationToken,
    /// Cancelled when the node is dropped. Its last instance closes after that.
    pub(super) dropped: CancellationToken,
    /// The failure that no restart has mended.
    failure: watch::Sender<Option<StartError>>,
}

impl Life {
    /// Starts the first instance. All instances run on the caller's runtime.
    pub(super) async fn begin(plan: Plan) -> Result<Arc<Self>, StartError> {
        let lasting = Lasting { metrics: Metrics::new(), watches: Starting::default() };
        let first = start(&plan, &lasting).await?;
        let life = Arc::new(Self {
            link: watch::Sender::new(Link::new(first.local(), plan.restarts)),
            current: watch::Sender::new(first.clone()),
            lasting,
            single_tasks: SingleTasks::of_member(&plan.config.name),
            restarts: plan.restarts,
            is_running: Mutex::new(true),
            ending: CancellationToken::new(),
            hurry: CancellationToken::new(),
            dropped: CancellationToken::new(),
            failure: watch::Sender::default(),
        });
        if plan.restarts {
            let config = for_restarts(plan.config, first.addresses);
            let (life, restarts) = (life.clone(), Box::pin(life.clone().supervise(Plan { config, ..plan })));
            tokio::spawn(async move {
                if let Err(panic) = catch_panic(restarts).await {
                    life.fail(Error::Start(format!("a restart has panicked: {panic}")).into());
                }
            });
        }
        Ok(life)
    }

    pub(super) fn instance(&self) -> Arc<Instance> {
        self.current.borrow().clone()
    }

    /// Restarts the member after each failure, until the life ends or restarts do not help.
    async fn supervise(self: Arc<Self>, plan: Plan) {
        let (mut in_a_row, mut began) = (0, Instant::now());
        loop {
            let instance = self.instance();
            let Some(mut error) = self.ending.run_until_cancelled(instance.failed()).await else { return };
            let mut is_running = self.is_running.lock().await;
            if !std::mem::take(&mut *is_running) {
                return;
            }
            let hurry = CancellationToken::new();
            hurry.cancel();
            instance.stop(&hurry, async {}).await;
            drop(instance);
            if began.elapsed() > limits::RESTARTS_FORGOTTEN {
                in_a_row = 0;
            }
            let next = loop {
                let Some(pause) = pause_before_restart(in_a_row) else { return self.fail(error) };
                in_a_row += 1;
                tracing::warn!(%error, ?pause, "restarting the member");
                if self.ending.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                    return;
                }
                match start(&plan, &self.lasting).await {
                    Ok(next) => break next,
                    Err(failure) => error = failure,
                }
            };
            (*is_running, began) = (true, Instant::now());
            self.link.send_modify(|link| link.local = Arc::new(next.local()));
            self.current.send_replace(next);
        }
    }

    fn fail(&self, error: StartError) {
        tracing::error!(%error, "restarts have not helped; the member stays down until its process restarts");
        self.end();
        self.failure.send_replace(Some(error));
    }

    /// Prevents further restarts, and ends the single tasks.
    fn end(&self) {
        self.single_tasks.end();
        self.ending.cancel();
        self.link.send_if_modified(|link| std::mem::take(&mut link.may_restart));
    }

    /// Stops the member in order, in a task that outlasts the call, but not the node.
    pub(super) async fn stop(self: Arc<Self>, hurry: CancellationToken) {
        self.end();
        let stopping = tokio::spawn(async move {
            let pass_on_hurry = async {
                hurry.cancelled().await;
                self.hurry.cancel();
                std::future::pending::<()>().await;
            };
            let stop_once = async {
                let mut is_running = self.is_running.lock().await;
                if *is_running {
                    self.instance().stop(&self.hurry, self.single_tasks.ended()).await;
                    *is_running = false;
                }
            };
            tokio::select! {
                biased;
                () = self.dropped.cancelled() => {}
                () = pass_on_hurry => {}
                () = stop_once => {}
            }
        });
        if let Err(error) = stopping.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }

    /// Tells all tasks to end, without handing over leadership. [`Life::close`] must follow.
    pub(super) fn cancel(&self) {
        self.dropped.cancel();
        self.end();
        self.instance().cancel();
    }

    /// Closes the disk, and releases the directory.
    pub(super) async fn close(&self) {
        let _restart_is_over = self.is_running.lock().await;
        self.cancel();
        self.instance().close().await;
    }

    /// Waits until an instance serves.
    pub(super) async fn ready(&self, deadline: Instant) -> Result<(), Error> {
        let mut instances = self.current.subscribe();
        loop {
            let instance = instances.borrow_and_update().clone();
            let error = match instance.ready(deadline).await {
                Err(error) if self.restarts && Instant::now() < deadline => error,
                result => return result,
            };
            tokio::select! {
                _ = instances.changed() => {}
                error = self.failed() => return Err(error.into_public()),
                () = tokio::time::sleep_until(deadline) => {
                    return Err(Error::NotServing(format!("the member is restarting: {error}")));
                }
            }
        }
    }

    /// Waits until the member has failed for good.
    pub(super) async fn failed(&self) -> StartError {
        if !self.restarts {
            return self.instance().failed().await;
        }
        let mut failure = self.failure.subscribe();
        tokio::select! {
            biased;
            Ok(error) = failure.wait_for(Option::is_some) => error.clone().unwrap_or(Error::Stopped.into()),
            () = self.stopped() => Error::Stopped.into(),
        }
    }

    /// Waits until a stop has ended the last instance.
    async fn stopped(&self) {
        self.ending.cancelled().await;
        drop(self.is_running.lock().await);
    }
}

async fn start(plan: &Plan, lasting: &Lasting) -> Result<Arc<Instance>, StartError> {
    let starting =
        Instance::start(plan.config.clone(), plan.env.clone(), plan.kubernetes.clone(), lasting.clone());
    // Boxed, so that the callers' futures stay small.
    Box::pin(starting).await.map(Arc::new)
}

/// Returns the pause after `in_a_row` restarts, or `None` if there have been too many.
fn pause_before_restart(in_a_row: u32) -> Option<std::time::Duration> {
    (in_a_row < limits::RESTARTS).then(|| RESTART_PAUSE * ((1 << in_a_row) / 2))
}

/// Returns the configuration of later instances. They keep the ports that the system chose for the first one.
fn for_restarts(mut config: Config, bound: Addresses) -> Config {
    if config.serve_clients && config.unix_sockets.client.is_empty() {
        config.listen_client = bound.client;
    }
    if let Some(peer) = bound.peer.filter(|_| config.unix_sockets.peer.is_empty()) {
        config.listen_peer = peer;
    }
    config.listen_admin = config.listen_admin.and(bound.admin);
    if let Cluster::Initial(initial) = &mut config.cluster {
        initial.force_new = false;
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_restart_is_at_once_and_the_sixth_never() {
        let pauses = [0, 1, 2, 3, 4, 5].map(|count| pause_before_restart(count).map(|pause| pause.as_secs()));
        assert_eq!(pauses, [Some(0), Some(1), Some(2), Some(4), Some(8), None]);
    }
}

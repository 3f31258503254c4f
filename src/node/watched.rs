//! Connects the applied state with the hub of the watchers.

use std::sync::Arc;

use crate::api::WATCH_ENCODE;
use crate::budget::Budget;
use crate::config::Tuning;
use crate::env::Random;
use crate::error::Error;
use crate::identity::NodeId;
use crate::metrics::Metrics;
use crate::mvcc::command::Refusal;
use crate::mvcc::{EventsRead, KeyValue, WatchedKeys};
use crate::raft::machine::{Machine, Published, View};
use crate::watch::{Earlier, Hub, ReadFailure, Settings, Source};

/// Creates a hub. It serves watchers only after [`bind`].
pub(super) fn hub(budget: Budget, tuning: &Tuning, random: Arc<dyn Random>, metrics: Metrics) -> Hub {
    let settings =
        Settings { progress_interval: tuning.watch_progress_interval, queue_bytes: tuning.watch_queue_bytes };
    Hub::within(budget, WATCH_ENCODE, settings, random, metrics)
}

/// Lets the hub receive applied events, and lets its sessions read the history. Must be called before
/// consensus runs.
pub(super) fn bind(hub: &Hub, machine: &Arc<Machine>, mine: NodeId) {
    machine.bind_budget(hub.budget());
    hub.bind(Arc::new(Watched(machine.clone())));
    let weak = hub.downgrade();
    machine.bind_closure(move |members, is_demoted| {
        if members.contains(&mine) {
            tracing::error!(
                "this member's store differs from that of the majority; it serves no client and sends no snapshot. Replace its volume"
            );
        }
        if let Some(hub) = weak.get() {
            hub.set_paused(is_demoted || members.contains(&mine));
        }
    });
    let hub = hub.downgrade();
    machine.bind_events(Arc::new(move |published| {
        let Some(hub) = hub.get() else { return };
        match published {
            Published::Events(events, revision) => hub.publish(events, revision),
            Published::Jumped(revision) => hub.jump(revision),
        }
    }));
}

struct Watched(Arc<Machine>);

fn failure(error: Error) -> ReadFailure {
    match error {
        Error::Refused(Refusal::Compacted) => ReadFailure::Compacted,
        Error::NotServing(_) => ReadFailure::Busy,
        lost => ReadFailure::Lost(lost.to_string()),
    }
}

impl Source for Watched {
    fn revision(&self) -> i64 {
        self.0.figures().revision
    }

    fn compacted(&self) -> i64 {
        self.0.figures().compacted
    }

    fn events(
        &self,
        from: i64,
        to: i64,
        wanted: &mut dyn FnMut(&[u8]) -> bool,
    ) -> Result<EventsRead, ReadFailure> {
        self.0.events(from, to, wanted).map_err(failure)
    }

    fn events_of(
        &self,
        from: i64,
        to: i64,
        keys: &[&WatchedKeys],
    ) -> Option<Result<EventsRead, ReadFailure>> {
        Some(self.0.events_of(from, to, keys)?.map_err(failure))
    }

    fn hold(&self, revision: i64) -> Option<Arc<dyn Earlier>> {
        Some(Arc::new(HeldView(self.0.clone(), self.0.view_at(revision)?)))
    }

    fn previous(&self, key: &[u8], revision: i64) -> Result<Option<KeyValue>, ReadFailure> {
        self.0.previous(key, revision).map_err(failure)
    }
}

/// A view with its state.
struct HeldView(Arc<Machine>, View);

impl Earlier for HeldView {
    fn pair(&self, key: &[u8]) -> Result<Option<KeyValue>, ReadFailure> {
        let Self(machine, view) = self;
        machine.pair_in(view, key).map_err(failure)
    }
}

impl std::fmt::Debug for HeldView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.1.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::time::Duration;

    use tokio::time::Instant;

    use crate::client::Kv;
    use crate::config::Config;
    use crate::node::Node;

    #[tokio::test]
    async fn a_member_that_is_gone_leaves_no_state_in_memory() {
        let deadline = Instant::now() + Duration::from_secs(30);
        let node = Node::start(Config::in_memory("gone")).await.unwrap();
        node.ready(deadline).await.unwrap();
        let store = node.client();
        store.put("k", "v").await.unwrap();
        let watching = store.watch("k");
        let state = node.state();
        assert!(state.strong_count() > 0);
        drop((store, watching));
        node.shutdown().await;
        drop(node);
        // The last connections may close a moment later.
        while state.strong_count() > 0 {
            assert!(Instant::now() < deadline, "{} hold it", state.strong_count());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
}

//! The floor: below [`FLOOR_LEVEL`] a member serves no client and proposes nothing (`docs/design/levels.md`). The leader
//! of an old store raises the level with its first entry.
//!
//! Until a member has cut the old writes off its log, a peer that needs a snapshot or a repair waits. A member that
//! must rebuild its own state replays the writes after its newest snapshot, which is why the upgrade begins with one.

use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::identity::FLOOR_LEVEL;
use crate::limits;
use crate::raft::core::{Core, wait_for_leader};
use crate::raft::migrations;
use crate::raft::types::Callback;

/// Raises the level whenever this member leads. Ends at the floor.
pub(super) async fn run(core: Arc<Core>) {
    tokio::select! {
        biased;
        () = core.floor_reached() => {}
        () = raise_while_leading(&core) => {}
    }
}

async fn raise_while_leading(core: &Core) {
    while wait_for_leader(core.raft(), |leader| leader == Some(core.id())).await {
        // The log may have the level already, as that of a new cluster does. An entry of this term follows all of it.
        let (mut applied, (_, term)) = (core.machine().watch_applied(), core.leader_and_term());
        let current = applied.wait_for(|last| last.is_some_and(|id| id.leader_id.term >= term));
        let is_current = timeout(limits::REQUEST_TIMEOUT, current).await.is_ok();
        if is_current && !core.is_at_floor() {
            raise(core).await;
        }
        // A refusal comes at once. The pause prevents a busy loop.
        sleep(limits::HEARTBEAT).await;
    }
}

/// Proposes the entry that raises the level, and waits for its outcome. It bypasses the writes, which wait for it.
async fn raise(core: &Core) {
    let text = format!(
        "the leader has raised the cluster to {FLOOR_LEVEL}, and older versions cannot join any more"
    );
    tracing::info!(from = core.level().0, "raising the cluster to {FLOOR_LEVEL}");
    let entry = migrations::raise_to_floor(core.content_event(&text));
    let (done, ended) = oneshot::channel();
    let callback = Callback::new(move |outcome| drop(done.send(outcome)));
    if core.raft().client_write_ff(entry, Some(callback)).await.is_ok() {
        // The caller looks at the level.
        drop(ended.await);
    }
}

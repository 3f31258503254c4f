//! The steps of a stop (docs/design/stop.md): become unready, drain, decide, hand over leadership, finish the
//! requests in flight, upload the last changes, retire if the pod does not come back, stop consensus, close the log and the state.
//! Each step has its own time limit, and all end within the grace period.
//!
//! The member retires only when no request is in flight. A removed member would never receive the results of
//! its proposals, and their callers would wait.

use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::drain::Drain;
use super::{Instance, lead};
use crate::limits;
use crate::membership::{self, Local as _, Verdict, verdict};

/// Time for the other members to receive the answers to forwarded requests when a member stops.
const FORWARDING_AT_STOP: Duration = Duration::from_secs(1);
/// Maximum time for which a member that stops waits for the upload of the last changes.
const UPLOAD_AT_STOP: Duration = Duration::from_secs(5);

impl Instance {
    /// Stops the member in order, within the grace period or soon after `hurry` is cancelled. `last_writes` needs a
    /// member that still serves.
    pub(super) async fn stop(&self, hurry: &CancellationToken, last_writes: impl Future<Output = ()>) {
        let deadline = Instant::now() + self.config.grace_period;
        self.health.drain();
        self.disk.reserve().end_waits();
        self.uploads.get().inspect(|uploads| uploads.begin_stop());
        let written =
            tokio::time::timeout(limits::HANDOVER_TIMEOUT.min(self.config.grace_period / 4), last_writes);
        tokio::select! {
            _ = futures::future::join(tokio::time::sleep(self.config.drain_delay), written) => {}
            () = hurry.cancelled() => {}
        }
        let leaves = tokio::select! {
            verdict = self.hand_over(deadline) => verdict == Some(Verdict::Retire),
            () = hurry.cancelled() => false,
        };
        let (drain, until) = (Drain::of(self), deadline.min(Instant::now() + limits::REQUEST_TIMEOUT));
        drain.refuse();
        hurry.run_until_cancelled(tokio::time::timeout_at(until, drain.finish_requests())).await;
        self.end_forwarding(deadline, hurry).await;
        self.finish_uploads(deadline, hurry).await;
        let left = leaves
            && tokio::select! {
                left = self.leave(deadline) => left,
                () = hurry.cancelled() => false,
            };
        self.closing.cancel();
        let ended = match self.gate.consensus() {
            Some(consensus) => step("consensus", deadline, hurry, consensus.shutdown()).await,
            None => true,
        };
        self.tasks.close();
        step("the tasks", deadline, hurry, self.tasks.wait()).await;
        if left
            && let Err(error) = self.disk.lose("the StatefulSet was scaled down, and this member was removed")
        {
            tracing::warn!(%error, "cannot record on disk that this member was removed");
        }
        // A state that may still change must not be marked as closed cleanly.
        if ended {
            step("the disk", deadline, hurry, self.disk.close()).await;
        }
        tracing::info!("stopped");
    }

    /// Decides whether the pod comes back, and hands over leadership.
    async fn hand_over(&self, deadline: Instant) -> Option<Verdict> {
        let consensus = self.gate.consensus()?;
        let limit = time_to_look(deadline.saturating_duration_since(Instant::now()));
        let seen = self.source.look_within(self.disk.recorded(), limit).await;
        let verdict = verdict(&seen, self.ordinal);
        tracing::info!(%seen, decided = %verdict, "stopping");
        self.record_stop(&verdict.to_string()).await;
        let desired = membership::Size::from(seen).desired;
        let until = deadline.min(Instant::now() + limits::HANDOVER_TIMEOUT);
        if !consensus.leadership.hand_over_at_stop(until, |id| !desired.excludes(id.ordinal())).await {
            tracing::info!("no other member can take over leadership");
        }
        Some(verdict)
    }

    /// Asks the leader to remove this member. Returns whether it was removed.
    async fn leave(&self, deadline: Instant) -> bool {
        let Some(channels) = &self.channels else { return false };
        match membership::leave(
            self.disk.clone(),
            channels,
            deadline - limits::STOP_CLOSING.min(deadline - Instant::now()),
        )
        .await
        {
            Ok(()) => {
                tracing::info!("this member was removed");
                true
            }
            Err(reason) => {
                tracing::warn!(reason, "this member was not removed in time; the leader removes it later");
                false
            }
        }
    }

    /// Records the decision: on disk for the next start, and in the cluster's event log if there is a leader.
    async fn record_stop(&self, decided: &str) {
        if let Err(error) = self.disk.note_stop(decided) {
            tracing::warn!(%error, "cannot record the decision of this stop on disk");
        }
        self.journal.tell_now(&format!("stopping: {decided}"), &lead::Leader(self.gate.clone())).await;
    }

    /// Waits for the upload of the writes that this member has acknowledged.
    async fn finish_uploads(&self, deadline: Instant, hurry: &CancellationToken) {
        let Some(uploads) = self.uploads.get() else { return };
        let left = deadline.saturating_duration_since(Instant::now()).saturating_sub(limits::STOP_CLOSING);
        let finished = tokio::time::timeout(left.clamp(limits::STOP_STEP, UPLOAD_AT_STOP), uploads.finish());
        if !matches!(hurry.run_until_cancelled(finished).await, Some(Ok(()))) {
            tracing::warn!("the last changes may not be uploaded; the next leader uploads them");
        }
    }

    /// Completes the requests that followers have forwarded. The followers then use another leader.
    /// Unreachable followers are not waited for.
    async fn end_forwarding(&self, deadline: Instant, hurry: &CancellationToken) {
        let Some(consensus) = self.gate.consensus() else { return };
        let until = deadline.min(Instant::now() + FORWARDING_AT_STOP);
        tokio::select! {
            _ = tokio::time::timeout_at(until, consensus.writes.end_forwarding()) => {}
            () = hurry.cancelled() => {}
        }
    }
}

/// Returns the time that a stop with `left` of its grace period gives the API server: half of what the later steps
/// do not need. The other half is for leaving the cluster.
fn time_to_look(left: Duration) -> Duration {
    let later = limits::EVENT_AT_STOP + limits::HANDOVER_TIMEOUT + limits::STOP_CLOSING;
    (left.saturating_sub(later) / 2).clamp(limits::OWNER_TIMEOUT, limits::OWNER_PATIENCE)
}

/// Waits for one step of a stop, until the deadline, or only briefly after `hurry` is cancelled. Returns
/// whether the step has ended.
async fn step(
    what: &str,
    deadline: Instant,
    hurry: &CancellationToken,
    work: impl Future<Output = ()>,
) -> bool {
    let last = deadline.max(Instant::now() + limits::STOP_STEP);
    let hurried = async {
        hurry.cancelled().await;
        tokio::time::sleep(limits::STOP_STEP).await;
    };
    tokio::select! {
        () = work => return true,
        () = tokio::time::sleep_until(last) => {}
        () = hurried => {}
    }
    tracing::warn!(what, "this step of the stop did not end in time; continuing without it");
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_waits_for_a_slow_api_server_as_long_as_its_grace_period_allows() {
        let seconds = |left| time_to_look(Duration::from_secs(left)).as_secs();
        assert_eq!([0, 8, 22, 600].map(seconds), [1, 1, 7, 10]);
    }
}

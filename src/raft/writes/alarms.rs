//! The writes by which a member raises alarms, and records events and conditions.

use std::sync::Arc;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Writes;
use crate::error::Error;
use crate::limits;
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, Outcome, Request};
use crate::mvcc::conditions::ConditionChange;
use crate::raft::machine::quota_alarm;
use crate::supervisor::Task;

impl Writes {
    /// Raises or disarms the guard of a client's alarm, before the alarm itself ([`quota_alarm`]).
    pub(super) async fn guard_alarm(&self, command: AlarmCommand) -> Result<(), Error> {
        let Some(guard) = quota_alarm::guard_of(command.alarm) else { return Ok(()) };
        let is_left = !command.raised && self.core.machine().cluster().alarms.list().contains(&guard);
        if self.quota.room().headroom.is_enabled() || is_left {
            self.set_alarm(AlarmCommand { alarm: guard, ..command }).await?;
        }
        Ok(())
    }

    /// Raises the alarm NOSPACE. Returns at once if another caller is doing it.
    pub(crate) async fn raise_for_quota(self: &Arc<Self>) {
        let Ok(_raising) = self.raising.try_lock() else { return };
        let alarm = Alarm { kind: AlarmKind::NoSpace, member: self.core.id() };
        let until = if self.quota.room().headroom.is_enabled() {
            "keys are deleted or the quota is raised"
        } else {
            "a client disarms it; with --compact-near-quota, history would not fill the store"
        };
        let text = format!("the store has reached its quota; the alarm NOSPACE is raised until {until}");
        tracing::warn!("{text}");
        let command = AlarmCommand { alarm, cause: Cause::Held, raised: true };
        let was_full = self.core.machine().is_full();
        match self.set_alarm(command).await {
            Ok(_) if was_full => {}
            Ok(_) => self.tell_no_space(text),
            Err(error) => tracing::debug!(%error, "the alarm was not raised; the next write raises it"),
        }
    }

    /// Logs an event about a new NOSPACE alarm, and names the largest prefixes in it.
    pub(crate) fn tell_no_space(self: &Arc<Self>, text: String) {
        let writes = self.clone();
        self.core.spawn(Task::Job, async move {
            let largest = writes.core.machine().largest_prefixes().await;
            if !largest.is_empty() {
                tracing::warn!("the alarm NOSPACE is raised{largest}");
            }
            drop(writes.tell(&(text + &largest)));
        });
    }

    /// Raises or disarms an alarm. Returns it, unless there was none to disarm.
    pub(crate) async fn set_alarm(&self, command: AlarmCommand) -> Result<Vec<Alarm>, Error> {
        let deadline = Instant::now() + limits::REQUEST_TIMEOUT;
        let request = Request::anonymous(Command::Cluster(ClusterCommand::Alarm(command)));
        match self.propose_until(request, deadline).await?.reply?.outcome {
            Outcome::Alarms(alarms) => Ok(alarms),
            _ => Err(Error::OutcomeUnknown(
                "the leader answered a change of an alarm with another result".into(),
            )),
        }
    }

    /// Adds an event to the cluster's log as soon as there is a leader. The result completes when the event is there.
    pub(crate) fn tell(self: &Arc<Self>, text: &str) -> oneshot::Receiver<()> {
        let (writes, event) = (self.clone(), self.core.content_event(text));
        let (stored, waiting) = oneshot::channel();
        self.core.spawn(Task::Job, async move {
            let note = || Request::anonymous(Command::Cluster(ClusterCommand::Note(event.clone())));
            // An event that is proposed twice is stored once.
            while writes.propose_until(note(), Instant::now() + limits::REQUEST_TIMEOUT).await.is_err() {
                tokio::time::sleep(limits::EVENT_RETRY).await;
            }
            let _ = stored.send(());
        });
        waiting
    }

    /// Proposes a member's change of a condition once. `is_news` adds an event. The caller tries again while the
    /// conditions differ from what it knows.
    pub(crate) async fn change_condition(&self, change: ConditionChange, is_news: bool) {
        let event = change.text().filter(|_| is_news).map(|text| self.core.content_event(&text));
        let command = ClusterCommand::Condition(change.into(), event);
        let request = Request::anonymous(Command::Cluster(command));
        if let Err(error) = self.propose_until(request, Instant::now() + limits::REQUEST_TIMEOUT).await {
            tracing::debug!(%error, "a condition of the cluster was not recorded");
        }
    }
}

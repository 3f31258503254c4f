//! Volumes of the pods. This part of the driver does the work of a volume plugin.
//!
//! Invariants: a volume changes only while no pod has it. A new pod starts only after the pending change of
//! its volume. Copies run on their own threads, one at a time per volume. Called by `driver` and `commands`.

use std::time::Duration;

use super::commands::{Message, Reply};
use super::controller::Event;
use super::driver::Driver;
use super::pending::Change;
use super::pod::ContainerId;
use super::process::Process;
use super::status::CommandError;
use super::volumes::{Copying, VolumeError};
use crate::identity::Ordinal;

/// Result of copying a volume.
#[derive(Debug)]
pub(super) struct Copied {
    ordinal: Ordinal,
    result: Result<(), CommandError>,
    /// Whether to restore the volume from the copy.
    restore: bool,
    reply: Reply,
}

/// Results of pending changes.
#[derive(Debug, Default)]
pub(super) struct AppliedChanges {
    /// Events of containers that waited for a change, and could not be started.
    pub(super) events: Vec<Event>,
    failed: Vec<CommandError>,
}

impl Driver {
    /// Starts a container. If its volume has a pending change, the container starts after that.
    pub(super) fn start_on_volume(&mut self, container: ContainerId) -> Option<Event> {
        let changes = self.pending.holds(container.pod.ordinal);
        let edges = self.pods.0.entry(container.pod).or_default();
        if changes && !edges.attached {
            edges.held = Some(container);
            return None;
        }
        edges.attached = true;
        edges.held = None;
        let why = self.start(container).err()?;
        Some(Event::ContainerExited {
            container,
            ran_for: Duration::ZERO,
            how: format!("cannot start: {why}"),
        })
    }

    /// Cancels the start of a container that waits for its volume. For the controller, the container has
    /// ended.
    pub(super) fn cancel_start(&mut self, container: ContainerId) -> Option<Event> {
        let edges = self.pods.0.get_mut(&container.pod)?;
        edges.held.take_if(|held| *held == container)?;
        let how = "never started, because its volume had a pending change".to_owned();
        Some(Event::ContainerExited { container, ran_for: Duration::ZERO, how })
    }

    /// Applies all changes whose volumes are not in use, and starts the containers that waited for them.
    pub(super) fn apply_volume_changes(&mut self) -> AppliedChanges {
        let pods = &self.pods.0;
        let in_use = |ordinal| pods.iter().any(|(pod, edges)| pod.ordinal == ordinal && edges.attached);
        let mut applied = AppliedChanges::default();
        for change in self.pending.due(in_use) {
            if let Err(error) = self.change(change) {
                let error = CommandError::Volume { ordinal: change.first(), reason: error.to_string() };
                tracing::error!(%error, ?change, "cannot change a volume");
                applied.failed.push(error);
            }
        }
        let held: Vec<ContainerId> = self.pods.0.values().filter_map(|edges| edges.held).collect();
        applied.events = held.into_iter().filter_map(|container| self.start_on_volume(container)).collect();
        applied
    }

    fn change(&self, change: Change) -> Result<(), VolumeError> {
        let name = |ordinal| self.naming.pod(ordinal);
        match change {
            Change::Delete(ordinal) => self.volumes.remove(&name(ordinal)),
            Change::Restore(ordinal) => self.volumes.restore(&name(ordinal)),
            Change::Swap(one, other) => self.volumes.swap(&name(one), &name(other)),
        }
    }

    /// Deletes the volume of a pod that was removed by scaling down, as the retention policy requires.
    pub(super) fn delete_condemned_volume(&mut self, ordinal: Ordinal) -> Vec<Event> {
        if self.volumes.exists(&self.naming.pod(ordinal))
            && let Err(ordinal) = self.pending.add(Change::Delete(ordinal))
        {
            tracing::warn!(ordinal, "the volume is kept, because it waits for another change");
        }
        self.apply_volume_changes().events
    }

    pub(super) fn delete_volume(&mut self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.changeable(ordinal)?;
        self.add_change(Change::Delete(ordinal))?;
        self.apply_requested_change()
    }

    pub(super) fn swap_volumes(&mut self, one: Ordinal, other: Ordinal) -> Result<(), CommandError> {
        self.check_running()?;
        if one == other {
            return Err(CommandError::SameVolume { ordinal: one });
        }
        self.changeable(one)?;
        self.changeable(other)?;
        self.add_change(Change::Swap(one, other))?;
        for ordinal in [one, other] {
            self.step(Event::DeletePod { ordinal });
        }
        self.apply_requested_change()
    }

    pub(super) fn save_volume(&mut self, ordinal: Ordinal, reply: Reply) {
        let name = self.naming.pod(ordinal);
        match self.changeable(ordinal) {
            Ok(()) => self.copy(ordinal, self.volumes.saving(&name), false, reply),
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    pub(super) fn rollback_volume(&mut self, ordinal: Ordinal, reply: Reply) {
        let name = self.naming.pod(ordinal);
        let checked = self.check_running().and_then(|()| self.idle(ordinal));
        match checked {
            Ok(()) if !self.volumes.is_saved(&name) => {
                drop(reply.send(Err(CommandError::NotSaved { ordinal })));
            }
            Ok(()) => self.copy(ordinal, self.volumes.restoring(&name), true, reply),
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    /// Copies a volume, and notifies the driver at the end. Pauses a process that uses the volume, so that
    /// the copy is consistent, like a volume snapshot.
    fn copy(&mut self, ordinal: Ordinal, copying: Copying, restore: bool, reply: Reply) {
        self.copying.insert(ordinal);
        let of_ordinal = self.pods.0.iter().filter(|(pod, _)| !restore && pod.ordinal == ordinal);
        let pausers: Vec<_> =
            of_ordinal.filter_map(|(_, edges)| edges.process.as_ref().map(Process::pauser)).collect();
        let messages = self.messages.clone();
        tokio::spawn(async move {
            let copied = async {
                let paused =
                    futures::future::try_join_all(pausers.into_iter().map(super::process::Pauser::pause));
                let paused = paused.await.map_err(|error| format!("cannot pause its process: {error}"))?;
                let copied = tokio::task::spawn_blocking(move || copying.run()).await;
                drop(paused);
                copied.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
            };
            let result = copied.await.map_err(|reason| CommandError::Volume { ordinal, reason });
            // This fails only if the playground has ended.
            drop(messages.send(Message::Copied(Copied { ordinal, result, restore, reply })).await);
        });
    }

    pub(super) fn copied(&mut self, copied: Copied) {
        let Copied { ordinal, result, restore, reply } = copied;
        self.copying.remove(&ordinal);
        let done = result.and_then(|()| if restore { self.restore(ordinal) } else { Ok(()) });
        drop(reply.send(done));
    }

    fn restore(&mut self, ordinal: Ordinal) -> Result<(), CommandError> {
        self.check_running()?;
        self.add_change(Change::Restore(ordinal))?;
        self.step(Event::DeletePod { ordinal });
        self.apply_requested_change()
    }

    /// Applies the change that was just requested, if its volumes are not in use.
    fn apply_requested_change(&mut self) -> Result<(), CommandError> {
        let AppliedChanges { events, failed } = self.apply_volume_changes();
        for event in events {
            self.step(event);
        }
        failed.into_iter().next().map_or(Ok(()), Err)
    }

    fn add_change(&mut self, change: Change) -> Result<(), CommandError> {
        self.pending.add(change).map_err(|ordinal| CommandError::VolumeBusy { ordinal })
    }

    fn changeable(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        if !self.volumes.exists(&self.naming.pod(ordinal)) {
            return Err(CommandError::NoSuchVolume { ordinal });
        }
        self.idle(ordinal)
    }

    fn idle(&self, ordinal: Ordinal) -> Result<(), CommandError> {
        if self.copying.contains(&ordinal) {
            return Err(CommandError::VolumeBusy { ordinal });
        }
        Ok(())
    }
}

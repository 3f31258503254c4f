//! The loss of a zone. Its processes are suspended, so that they stay listed and answer nothing, as on dead nodes.

use rustix::process::{Pid, Signal, kill_process};
use setstone_playground::Status;
use setstone_playground::naming::zone_of;

use super::Failure;

/// Whether a zone works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ZoneState {
    /// Its pods stay listed, and answer nothing.
    Down,
    /// Its pods continue.
    Up,
}

/// Suspends or resumes the processes in a zone. Returns a line that names their pods.
pub(super) fn set(status: &Status, zone: &str, state: ZoneState) -> Result<String, Failure> {
    let (signal, word) = match state {
        ZoneState::Down => (Signal::STOP, "down"),
        ZoneState::Up => (Signal::CONT, "up"),
    };
    let mut names = Vec::new();
    for pod in status.pods.iter().filter(|pod| zone_of(pod.ordinal) == zone) {
        let Some(pid) = pod.pid.and_then(|pid| Pid::from_raw(pid.cast_signed())) else { continue };
        kill_process(pid, signal).map_err(|error| format!("cannot signal {}: {error}", pod.name))?;
        names.push(pod.name.as_str());
    }
    if names.is_empty() {
        return Err(format!("no pod runs in zone {zone}").into());
    }
    Ok(format!("zone {zone} is {word}: {}", names.join(", ")))
}

//! [`Members`]: the changes of the cluster that the leader makes. The folder `src/membership` decides who should be a member.
//!
//! * `change`: adds, promotes and removes members
//! * `floor`: raises the level of an old store to the floor
//! * `levels`: raises the level above the floor, after an upgrade
//! * `marks`: log entries that expose a disk that was rolled back
//! * `mark_writer`: the leader's duty that writes the marks

pub(super) mod change;
mod floor;
mod levels;
mod mark_writer;
pub(super) mod marks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::TaskTracker;

use super::core::Core;
use super::peers::Peers;
use super::writes::Writes;
use crate::identity::{NodeId, Ordinal};
use crate::mvcc::cluster::{Admission, ByHand, Mark};
use crate::supervisor::{ShortDuty, Task};

/// The members of the cluster, their marks, and the level that they share.
pub(crate) struct Members {
    core: Arc<Core>,
    peers: Arc<Peers>,
    writes: Arc<Writes>,
    /// Held while a member is admitted, and while the level is raised.
    admitting: tokio::sync::Mutex<()>,
    /// Each change of the membership that this member is carrying out holds a token.
    changing: TaskTracker,
}

impl Members {
    /// Starts the leader's duties for the level and the marks.
    pub(super) fn start(
        core: &Arc<Core>,
        peers: &Arc<Peers>,
        writes: &Arc<Writes>,
        level_delay: Duration,
    ) -> Arc<Self> {
        let members = Arc::new(Self {
            core: core.clone(),
            peers: peers.clone(),
            writes: writes.clone(),
            admitting: tokio::sync::Mutex::default(),
            changing: TaskTracker::new(),
        });
        core.spawn(Task::Job, floor::run(core.clone()));
        core.ticker()
            .add(ShortDuty::Marks, mark_writer::INTERVAL, |rounds| mark_writer::run(members.clone(), rounds));
        core.ticker().add(ShortDuty::Level, levels::INTERVAL, |rounds| {
            levels::run(members.clone(), level_delay, rounds)
        });
        members
    }

    /// The marks in the applied state.
    pub(crate) fn marks(&self) -> BTreeMap<NodeId, Mark> {
        self.core.machine().cluster().marks.clone()
    }

    /// The last admission of each ordinal in the applied state.
    pub(crate) fn admissions(&self) -> BTreeMap<Ordinal, Admission> {
        self.core.machine().cluster().admissions.clone()
    }

    /// Ordinals that a person has added or dismissed, in the applied state.
    pub(crate) fn by_hand(&self) -> BTreeMap<Ordinal, ByHand> {
        self.core.machine().cluster().by_hand.clone()
    }
}

//! What full backups and the uploads of changes share.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::config::Keeping;
use crate::core::backups::folder::Uploads;
use crate::core::backups::folder::names::Chain;
use crate::core::backups::place::Places;
use crate::core::env::{Clock, Random, Tasks};
use crate::core::identity::ClusterId;
use crate::core::limits;
use crate::core::mvcc::State;
use crate::core::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::core::mvcc::command::{Command, Request};
use crate::core::raft::Consensus;
use crate::core::raft::store::Store;

/// The world of the uploads.
#[derive(Clone)]
pub(crate) struct Surroundings {
    /// Access to the folder.
    pub(crate) places: Places,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) tasks: Arc<dyn Tasks>,
    pub(crate) keeping: Keeping,
    /// The clusters that this one has replaced by a recovery.
    pub(crate) supersedes: Vec<ClusterId>,
}

/// A chain that lacks its first full backup, and since when writes wait for it.
#[derive(Clone, Debug, Default)]
pub(super) struct Unbased {
    chain: Arc<Mutex<Option<(Chain, Instant)>>>,
    was_set: Arc<Notify>,
}

impl Unbased {
    pub(super) fn get(&self) -> Option<(Chain, Instant)> {
        *self.chain.lock()
    }

    pub(super) fn set(&self, chain: Chain, since: Instant) {
        let mut waiting = self.chain.lock();
        *waiting = Some((chain, waiting.map_or(since, |(_, earlier)| earlier)));
        self.was_set.notify_one();
    }

    /// Ends the wait, if `is_over` says so of its chain.
    pub(super) fn end_if(&self, is_over: impl FnOnce(&Chain) -> bool) {
        self.chain.lock().take_if(|(chain, _)| is_over(chain));
    }

    /// Waits for a call of [`Unbased::set`] since the last such wait.
    pub(super) async fn was_set(&self) {
        self.was_set.notified().await;
    }
}

/// A member that uploads.
#[derive(Clone)]
pub(super) struct Uploading {
    pub(super) consensus: Consensus,
    pub(super) world: Surroundings,
}

impl Uploading {
    pub(super) fn now(&self) -> u64 {
        self.world.clock.unix_millis()
    }

    /// Returns the clusters from which this one may have its content.
    pub(super) fn parents(&self) -> Vec<ClusterId> {
        let seed = ClusterId(self.consensus.machine().with_state(State::restored));
        self.world.supersedes.iter().copied().chain([seed]).collect()
    }

    /// Tells the cluster that uploads fail, or that they work, unless its events say so already.
    pub(super) async fn report(&self, uploads: Uploads, failure: Option<&str>) {
        let cluster = self.consensus.machine().cluster();
        let known = uploads.failure(cluster.events.iter(), |(_, event)| &event.text);
        let age = known.map(|(_, event)| u128::from(self.now().saturating_sub(event.at_millis)));
        match (failure, age) {
            (Some(why), _) if age.is_none_or(|age| age >= limits::UPLOAD_FAILURE_REMINDER.as_millis()) => {
                self.note(&uploads.fails(why)).await;
            }
            (None, Some(_)) => self.note(uploads.works()).await,
            _ => {}
        }
    }

    /// Adds an event.
    pub(super) async fn note(&self, text: &str) {
        let own = self.consensus.members().into_iter().find(|member| member.id == self.consensus.id());
        let name = own.map(|member| member.name).unwrap_or_default();
        let event = ClusterEvent::new(self.world.random.next_u64(), self.now(), &name, text);
        let note = Request::anonymous(Command::Cluster(ClusterCommand::Note(event)));
        if let Err(error) = self.consensus.propose(note).await {
            tracing::debug!(%error, text, "an event about backups was not recorded");
        }
    }
}

//! The first state of a cluster, which the founder writes to its own disk before consensus runs
//! (docs/design/start.md). It always has the founders and their level, so no client meets a lower level.
//!
//! Without a backup these are two entries of the log. With one, the founder builds the state and keeps it as a snapshot. The other
//! members get it like any other snapshot. It has its name only when it is complete, so no member ever holds a
//! part of a backup: after a crash the founder has all of it or nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;

use super::open::Opened;
use crate::core::compression::COMPRESSION_LEVEL;
use crate::core::env::Env;
use crate::core::identity::{ClusterId, Level, NodeId};
use crate::core::limits;
use crate::core::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::core::mvcc::command::{Command, Refusal, Rejection, Request};
use crate::core::mvcc::restore::{RestoreCommand, RestoreMode, digest};
use crate::core::proto::content::{Head, Item};
use crate::core::raft::adapters::log_store::{LogStore, durable};
use crate::core::raft::backups::restore::piece_items;
use crate::core::raft::codec;
use crate::core::raft::machine::{Machine, MachineError};
use crate::core::raft::snapshot;
use crate::core::raft::types::{self, EntryPayload, Membership, PeerNode};
use crate::core::storage::engine::state::{self, EngineKind};
use crate::core::storage::{self, DataDirectory};

/// Directory in which the state is built. A data directory that holds only this counts as blank.
const SCRATCH: &str = "seed.tmp";
/// Number of the restore, which has no rival.
const ID: u64 = 1;

/// Why a cluster cannot start from a backup.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// The backup contradicts itself.
    #[error("the backup cannot be loaded: {0}")]
    Refused(Refusal),
    /// The backup cannot be read.
    #[error("{0}")]
    Content(String),
    /// The disk failed, or is full.
    #[error("the first state of the cluster could not be stored: {0}")]
    Disk(String),
}

impl From<MachineError> for SeedError {
    fn from(error: MachineError) -> Self {
        Self::Disk(error.to_string())
    }
}

/// The first members of a cluster.
pub struct Founders {
    /// The members, which all vote.
    pub members: BTreeMap<NodeId, PeerNode>,
    /// The highest level that all of them read.
    pub level: Level,
    /// Event to log if that is not the first level.
    pub event: ClusterEvent,
}

impl Founders {
    /// Returns the payloads of the first entries.
    fn payloads(self) -> Result<[EntryPayload; 2], SeedError> {
        let Self { members, level, event } = self;
        let membership = Membership::new(vec![members.keys().copied().collect()], members)
            .map_err(|error| SeedError::Content(format!("the founders are no membership: {error}")))?;
        let raise = Command::Cluster(ClusterCommand::RaiseLevel { level, event });
        Ok([EntryPayload::Membership(membership), batch_of(raise, false)])
    }
}

fn batch_of(command: Command, compresses: bool) -> EntryPayload {
    let (request, _) = codec::Outbound::new(Request::anonymous(command)).encode(compresses);
    EntryPayload::Normal(codec::encode_batch(&[request]))
}

/// Returns an entry from before the first election, which has term 1.
fn first_entry(index: u64, payload: EntryPayload) -> types::Entry {
    types::Entry { log_id: types::log_id(storage::LogId { term: 0, index }), payload }
}

/// Gives an opened disk that holds nothing the first entries of an empty cluster. They are one write, so after a
/// crash the log has both or none.
///
/// # Errors
/// If the log cannot be written.
pub async fn begin_empty(opened: &Opened, founders: Founders) -> Result<(), SeedError> {
    let entries = (0..).zip(founders.payloads()?).map(|(index, payload)| first_entry(index, payload));
    let store = LogStore::new(opened.log.clone(), None);
    durable(|done| store.write(entries, done)).await.map_err(|error| SeedError::Disk(error.to_string()))
}

/// A backup that is to be loaded.
pub struct Seed<'a> {
    /// What precedes the items.
    pub head: Head,
    /// Whether the keys keep their revisions.
    pub mode: RestoreMode,
    /// The cluster that the new one replaces. The state keeps it as the number of its restore.
    pub parent: Option<ClusterId>,
    /// The items, in the order that `content.proto` states.
    pub items: &'a mut dyn Iterator<Item = Result<Item, String>>,
    /// Event to log.
    pub event: ClusterEvent,
    /// Whether values are compressed, if the founders can read that.
    pub may_compress: bool,
}

/// Gives an opened disk that holds nothing the content of a backup, in a cluster of these members. Blocks.
///
/// # Errors
/// After an error the disk holds nothing.
pub fn load(
    env: &Env,
    directory: &DataDirectory,
    kind: EngineKind,
    opened: &Opened,
    founders: Founders,
    seed: Seed<'_>,
) -> Result<(), SeedError> {
    let disk = |error: &dyn std::fmt::Display| SeedError::Disk(error.to_string());
    let scratch = directory.root().join(SCRATCH);
    state::reset_state(&*env.files, &scratch).map_err(|error| disk(&error))?;
    let engine =
        state::open_state(&env.files, &*env.tasks, &scratch, kind).map_err(|error| disk(&error))?.engine;
    let parent = seed.parent;
    let built = build(engine.clone(), founders, seed)
        .and_then(|machine| Ok(snapshot::save_content(&opened.snapshots, &machine, parent)?));
    let closed = engine.close().map_err(|error| disk(&error));
    let removed = state::reset_state(&*env.files, &scratch).map_err(|error| disk(&error));
    let saved = built?;
    closed.and(removed)?;
    Ok(snapshot::adopt_content(&opened.snapshots, &opened.machine, &saved)?)
}

/// Applies the entries that would restore the backup into an empty cluster.
fn build(
    engine: Arc<dyn storage::Engine>,
    founders: Founders,
    seed: Seed<'_>,
) -> Result<Arc<Machine>, SeedError> {
    let compresses = seed.may_compress && founders.level >= COMPRESSION_LEVEL;
    let mut build = Build { machine: Arc::new(Machine::load(engine)?), index: 0, compresses };
    for payload in founders.payloads()? {
        build.apply(payload)?;
    }
    let head = codec::head_from_content(&seed.head);
    build.restore(RestoreCommand::Begin { id: ID, mode: seed.mode, head })?;
    let (mut items, mut bytes, mut pieces, mut sum) = (Vec::new(), 0, 0, 0);
    for item in seed.items {
        let item = item.map_err(SeedError::Content)?;
        bytes += item.encoded_len();
        let item = codec::item_from_content(item).map_err(|error| SeedError::Content(error.to_string()))?;
        sum = digest(sum, &item);
        items.push(item);
        if bytes >= limits::RESTORE_PIECE_BYTES || items.len() >= piece_items() {
            let items = std::mem::take(&mut items);
            build.restore(RestoreCommand::Piece { id: ID, number: pieces, items })?;
            (bytes, pieces) = (0, pieces + 1);
        }
    }
    if !items.is_empty() {
        build.restore(RestoreCommand::Piece { id: ID, number: pieces, items })?;
        pieces += 1;
    }
    build.restore(RestoreCommand::End { id: ID, pieces, digest: sum, event: seed.event })?;
    Ok(build.machine)
}

struct Build {
    machine: Arc<Machine>,
    /// Index of the last entry.
    index: u64,
    compresses: bool,
}

impl Build {
    fn apply(&mut self, payload: EntryPayload) -> Result<types::Replies, SeedError> {
        self.index += 1;
        Ok(self.machine.apply_whole(&first_entry(self.index, payload))?)
    }

    fn restore(&mut self, command: RestoreCommand) -> Result<(), SeedError> {
        let command = Command::Restore(command);
        if codec::level_of(&command) > self.machine.level().max(Level::RESTORE) {
            let why = "the backup has limits of prefixes, which a founder cannot read; run this version on all of them";
            return Err(SeedError::Content(why.into()));
        }
        let replies = self.apply(batch_of(command, self.compresses))?;
        replies.into_iter().try_for_each(|reply| reply.map(drop)).map_err(|rejection| match rejection {
            Rejection::Refused(refusal) => SeedError::Refused(refusal),
            other @ (Rejection::OverLimit(_) | Rejection::Invalid(_) | Rejection::Unanswered) => {
                SeedError::Content(crate::core::error::Error::from(other).to_string())
            }
        })
    }
}

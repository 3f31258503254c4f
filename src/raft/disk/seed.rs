//! The first state of a cluster, which the founder writes to its own disk before consensus runs
//! (docs/design/start.md). It always has the founders and their level, so no client meets a lower level.
//!
//! Without a backup these are two entries of the log. With one, the founder builds the state and keeps it as a snapshot. The other
//! members get it like any other snapshot. It has its name only when it is complete and matches its digest, so no member
//! ever holds a part of a backup: after a crash the founder has all of it or nothing.
//!
//! The history is written once, by an engine in a scratch directory. The snapshot links its files, and then the state does.
//! A large state also gets a copy of the key index, so it need not read the history.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use futures::{Stream, TryStreamExt as _};
use prost::Message as _;

use super::open::{Opened, SCRATCH};
use crate::compression::{self, Codec};
use crate::env::tasks::start_blocking;
use crate::env::{Env, Tasks};
use crate::identity::{ClusterId, FLOOR_LEVEL, Level, MemberIds, NodeId};
use crate::limits::{self, Threshold};
use crate::mvcc::Frames;
use crate::mvcc::auth::Principal;
use crate::mvcc::cluster::{ClusterCommand, ClusterEvent};
use crate::mvcc::command::{Command, Refusal, Rejection, Request};
use crate::mvcc::conditions::ConditionChange;
use crate::mvcc::restore::{RestoreCommand, RestoreItem, RestoreMode, digest};
use crate::mvcc::role::RoleChange;
use crate::proto::content::{Head, Item};
use crate::raft::adapters::log_store::{LogStore, durable};
use crate::raft::codec;
use crate::raft::machine::{Machine, MachineError};
use crate::raft::snapshot;
use crate::raft::types::{self, EntryPayload, Membership, PeerNode};
use crate::storage;
use crate::storage::engine::state::{self, EngineKind};

/// Number of the restore, which has no rival.
const ID: u64 = 1;
/// Number of pieces that are compressed at a time. Compression is most of the work, so it gets more threads than reading
/// and applying, which have one each.
const PACKED_AT_ONCE: usize = 4;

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
    /// Event to log.
    pub event: ClusterEvent,
    /// The ids under which clients know the members.
    pub(crate) member_ids: MemberIds,
}

impl Founders {
    /// Returns the payloads of the first entries.
    fn payloads(self) -> Result<[EntryPayload; 2], SeedError> {
        let Self { members, level, event, member_ids } = self;
        let membership = Membership::new(vec![members.keys().copied().collect()], types::nodes(members))
            .map_err(|error| {
                SeedError::Content(format!("the initial members are no valid membership: {error}"))
            })?;
        let mut commands = vec![ClusterCommand::RaiseLevel { level, event }];
        // Only the simulator founds a cluster below the floor, as an old release did.
        if level >= FLOOR_LEVEL {
            commands.push(ClusterCommand::Condition(ConditionChange::Adopt.into(), None));
            commands.extend(member_ids.are_own().then_some(ClusterCommand::SetMemberIds(member_ids)));
        }
        let encode = |command| codec::encode_request(Request::anonymous(Command::Cluster(command)));
        let requests: Vec<_> = commands.into_iter().map(encode).collect();
        Ok([EntryPayload::Membership(membership), EntryPayload::Normal(codec::encode_batch(&requests))])
    }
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

/// Returns the member ids of a disk's cluster. After a crash they may be only in the log, until there is a quorum.
pub(crate) fn member_ids(opened: &Opened) -> MemberIds {
    let logged = || {
        let entry = opened.log.read(1..2, limits::APPEND_BYTES).ok()?.into_iter().next()?;
        let EntryPayload::Normal(batch) = codec::decode_payload(entry.payload).ok()? else { return None };
        codec::decode_batch(&batch).ok()?.requests.into_iter().find_map(|request| match request.command {
            Command::Cluster(ClusterCommand::SetMemberIds(ids)) => Some(ids),
            _ => None,
        })
    };
    if opened.machine.applied().is_some_and(|id| id.index > 0) {
        opened.machine.member_ids()
    } else {
        logged().unwrap_or_default()
    }
}

/// The items of a backup. Reading them blocks.
pub type Items = Box<dyn Iterator<Item = Result<Item, String>> + Send>;

/// A backup that is to be loaded.
pub struct Seed {
    /// What precedes the items.
    pub head: Head,
    /// Whether the keys keep their revisions.
    pub mode: RestoreMode,
    /// The cluster that the new one replaces. The state keeps it as the number of its restore.
    pub parent: Option<ClusterId>,
    /// What gives the cluster its role, beside the mode.
    pub(crate) role: Option<RoleChange>,
    /// The items, in the order that `content.proto` states.
    pub items: Items,
    /// Event to log.
    pub event: ClusterEvent,
    /// How values are compressed.
    pub codec: Option<Codec>,
}

fn disk(error: impl std::fmt::Display) -> SeedError {
    SeedError::Disk(error.to_string())
}

/// Starts a job that may block.
fn start<T: Send + 'static, J: FnOnce() -> Result<T, SeedError> + Send + 'static>(
    tasks: &dyn Tasks,
    job: J,
) -> impl Future<Output = Result<T, SeedError>> + use<T, J> {
    let done = start_blocking(tasks, job);
    async { done.await.map_err(disk)? }
}

/// Gives the opened disk in `root`, which holds nothing, the content of a backup, in a cluster of these members.
///
/// # Errors
/// After an error the disk holds nothing.
pub async fn load(
    env: &Env,
    root: &Path,
    kind: EngineKind,
    opened: &Opened,
    founders: Founders,
    seed: Seed,
) -> Result<(), SeedError> {
    let (Env { files, tasks, .. }, scratch) = (env.clone(), root.join(SCRATCH));
    let open = move || {
        state::reset_state(&*files, &scratch).map_err(disk)?;
        Ok(state::open_state(&files, &*tasks, &scratch, kind).map_err(disk)?.engine)
    };
    let engine = start(&*env.tasks, open).await?;
    let parent = seed.parent;
    let built = build(&env.tasks, engine.clone(), founders, seed).await;
    let (files, scratch) = (env.files.clone(), root.join(SCRATCH));
    let (snapshots, machine) = (opened.snapshots.clone(), opened.machine.clone());
    let adopt = move || {
        let saved = built.and_then(|built| {
            let saved = snapshot::save_content(&snapshots, &built, parent)?;
            if let Err(error) = machine.copy_index_of(&built) {
                tracing::info!(%error, "the key index was not copied; the whole history is read");
            }
            Ok(saved)
        });
        let closed = engine.close().map_err(disk);
        let removed = state::reset_state(&*files, &scratch).map_err(disk);
        let saved = saved?;
        closed.and(removed)?;
        Ok(snapshot::adopt_content(&snapshots, &machine, &saved)?)
    };
    start(&*env.tasks, adopt).await
}

/// Applies the entries that would restore the backup into an empty cluster.
async fn build(
    tasks: &Arc<dyn Tasks>,
    engine: Arc<dyn storage::Engine>,
    founders: Founders,
    seed: Seed,
) -> Result<Arc<Machine>, SeedError> {
    let codec = seed.codec.map(|codec| codec.at(founders.level));
    let begin = RestoreCommand::Begin { id: ID, mode: seed.mode, head: codec::head_from_content(&seed.head) };
    let mut build = start(&**tasks, move || Build::begin(engine, founders, begin)).await?;
    let packing = tasks.clone();
    let pack = move |piece: Piece| start(&*packing, move || Ok(piece.packed(codec)));
    let mut packed = Box::pin(pieces(tasks.clone(), seed.items).map_ok(pack).try_buffered(PACKED_AT_ONCE));
    let (mut pieces, mut sum) = (0, 0);
    while let Some(Piece { items, frames, digest }) = packed.try_next().await? {
        let piece = RestoreCommand::Piece { id: ID, number: pieces, items };
        build = start(&**tasks, move || build.next(piece, frames)).await?;
        (pieces, sum) = (pieces + 1, digest);
    }
    let end = RestoreCommand::End { id: ID, pieces, digest: sum, event: seed.event };
    build = start(&**tasks, move || build.next(end, Frames::default())).await?;
    let turn = build.machine.with_state(|state| Some(state.succession()?.turn));
    if let Some((turn, change)) = turn.zip(seed.role) {
        let role = RestoreCommand::Role { turn, change: change.into(), event: None };
        build = start(&**tasks, move || build.next(role, Frames::default())).await?;
    }
    Ok(build.machine)
}

/// The items of one entry.
#[derive(Default)]
struct Piece {
    items: Vec<RestoreItem>,
    frames: Frames,
    /// Digest of all items up to the end of this piece.
    digest: u32,
}

impl Piece {
    /// Reads the piece after the one with this digest. It is empty at the end. Blocks.
    fn read(items: &mut Items, before: u32) -> Result<Self, SeedError> {
        let (mut piece, mut bytes) = (Self { digest: before, ..Self::default() }, 0);
        while bytes < limits::RESTORE_PIECE_BYTES
            && !Threshold::RestorePieceItems.is_reached_by(piece.items.len())
        {
            let Some(item) = items.next().transpose().map_err(SeedError::Content)? else { break };
            bytes += item.encoded_len();
            let item =
                codec::item_from_content(item).map_err(|error| SeedError::Content(error.to_string()))?;
            piece.digest = digest(piece.digest, &item);
            piece.items.push(item);
        }
        Ok(piece)
    }

    /// Adds the frames of the values that shrink.
    fn packed(mut self, codec: Option<Codec>) -> Self {
        for item in &self.items {
            if let RestoreItem::Change(change) = item
                && let Some(frame) = codec.and_then(|codec| compression::compress(codec, &change.value))
            {
                self.frames.add(change.value.clone(), frame);
            }
        }
        self
    }
}

/// Returns the items in pieces.
fn pieces(tasks: Arc<dyn Tasks>, items: Items) -> impl Stream<Item = Result<Piece, SeedError>> {
    let items: Items = Box::new(items.fuse());
    futures::stream::try_unfold((items, 0), move |(mut items, digest)| {
        start(&*tasks, move || {
            let piece = Piece::read(&mut items, digest)?;
            let next = (items, piece.digest);
            Ok((!piece.items.is_empty()).then_some((piece, next)))
        })
    })
}

/// The state that is being built. Its calls block.
struct Build {
    machine: Arc<Machine>,
    /// Index of the last entry.
    index: u64,
}

impl Build {
    fn begin(
        engine: Arc<dyn storage::Engine>,
        founders: Founders,
        begin: RestoreCommand,
    ) -> Result<Self, SeedError> {
        let mut build = Self { machine: Arc::new(Machine::load(engine)?), index: 0 };
        for payload in founders.payloads()? {
            build.index += 1;
            build.machine.apply_whole(&first_entry(build.index, payload))?;
        }
        // The area of a restore has the number of its first entry. Area 0 is that of a store whose content was never
        // replaced, so the snapshot can take the records as they are.
        build.apply(0, begin, Frames::default())?;
        Ok(build)
    }

    fn next(mut self, command: RestoreCommand, frames: Frames) -> Result<Self, SeedError> {
        self.index += 1;
        self.apply(self.index, command, frames)?;
        Ok(self)
    }

    fn apply(&self, index: u64, command: RestoreCommand, frames: Frames) -> Result<(), SeedError> {
        let command = Command::Restore(command);
        let id = types::log_id(storage::LogId { term: 0, index });
        // The content may have enabled authentication by now.
        let replies = self.machine.apply_decoded(id, Request::of(Principal::member(), command), frames)?;
        replies.into_iter().try_for_each(|reply| reply.map(drop)).map_err(|rejection| match rejection {
            Rejection::Refused(refusal) => SeedError::Refused(refusal),
            other @ (Rejection::OverLimit(_) | Rejection::Invalid(_) | Rejection::Unanswered) => {
                SeedError::Content(crate::error::Error::from(other).to_string())
            }
        })
    }
}

//! Restore of a backup into the running cluster, and into a new one (docs/design/restore.md). The member that
//! has the backup proposes it in pieces. All members build the new content from them, and change to it at the
//! last entry.
//!
//! If the end is repeated at the next leader, the answer has the store's revision at that time, which may be
//! above that of the restore.
//!
//! Compressed sizes are not known in advance, so a member that compresses abandons the restore when it outgrows its
//! room, and any other refuses it at the start.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use prost::Message as _;
use tokio::time::Instant;

use super::Backups;
use super::root_keeper::{RootKeeper, present_root};
use crate::backups;
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::auth::Principal;
use crate::mvcc::command::{Command, Refusal, Reply, Request};
use crate::mvcc::restore::{RestoreCommand, RestoreItem, RestoreMode, digest};
use crate::mvcc::role::RoleChange;
use crate::mvcc::{Area, State};
use crate::proto::content::{Head, Item};
use crate::raft::codec;
use crate::raft::store::Items;
use crate::supervisor::{Rounds, Task};

/// Time for which a member retries one step of a restore, for example while there is no leader.
const RESTORE_PATIENCE: Duration = Duration::from_mins(1);

impl Backups {
    /// Replaces the content, as `Gate::restore` describes.
    pub(in crate::raft) async fn restore(
        self: &Arc<Self>,
        by: Principal,
        mode: RestoreMode,
        head: Head,
        mut items: Items<'_>,
    ) -> Result<(Reply, u64), Error> {
        self.core.wait_for_floor(Instant::now() + limits::REQUEST_TIMEOUT).await?;
        // In the other modes the size is that of a file, which may be mostly empty.
        if mode == RestoreMode::Rewrite {
            self.quota.room().check_quota(head.bytes)?;
        }
        // How far values shrink shows only with the pieces.
        self.check_restore(if self.writes.compresses() { 0 } else { head.bytes }).await?;
        let root = RootKeeper::new(mode, &head, self.core.machine().with_state(present_root));
        let head = Head { auth_enabled: head.auth_enabled || root.keeps(), ..head };
        let mut restore = Restore::begin(self, by, mode, &head, root).await?;
        loop {
            let next = tokio::time::timeout(limits::RESTORE_IDLE, items.next()).await;
            match next
                .map_err(|_| Error::Invalid("the next part of the backup did not come in time".into()))?
            {
                Some(item) => restore.add(item?).await?,
                None => return restore.end(&head).await,
            }
        }
    }

    /// Refuses a content of `bytes` that is too large for this member's volume. No content exceeds the quota.
    async fn check_restore(&self, bytes: u64) -> Result<(), Error> {
        self.free_space.check_restore(bytes.min(self.quota.room().quota.unwrap_or(u64::MAX))).await
    }

    /// Ends the following of another store, as `Gate::open_for_writes` describes.
    pub(in crate::raft) async fn open_for_writes(
        &self,
        by: Principal,
        revision: i64,
    ) -> Result<(Reply, u64), Error> {
        let event = self
            .core
            .content_event("clients may write again: the store does not follow another one any more");
        self.propose_restore(&by, &RestoreCommand::Open { revision, event }).await
    }

    /// Changes the role, as `Gate::change_role` describes.
    pub(in crate::raft) async fn change_role(
        &self,
        by: Principal,
        turn: u64,
        change: RoleChange,
    ) -> Result<(), Error> {
        let event = change.text().map(|text| self.core.content_event(&text));
        self.propose_restore(&by, &RestoreCommand::Role { turn, change: change.into(), event })
            .await
            .map(drop)
    }

    /// Abandons a restore that is too large for this member's volume.
    pub(crate) fn abandon_for_room(self: &Arc<Self>, id: u64) {
        let text = "a restore is abandoned, because the volume of this member has no room for it";
        tracing::warn!("{text}");
        self.abandon_restore(id);
        drop(self.writes.tell(text));
    }

    /// Abandons a restore in the background. If this fails, the leader does so when the restore is idle.
    fn abandon_restore(self: &Arc<Self>, id: u64) {
        let backups = self.clone();
        self.core.spawn(Task::Job, async move {
            let abandon = RestoreCommand::Abandon { id, pieces: u64::MAX };
            if let Err(error) = backups.propose_restore(&Principal::member(), &abandon).await {
                tracing::debug!(%error, "an interrupted restore is still open");
            }
        });
    }

    /// Proposes a step of a restore until its outcome is known.
    async fn propose_restore(&self, by: &Principal, command: &RestoreCommand) -> Result<(Reply, u64), Error> {
        let deadline = Instant::now() + RESTORE_PATIENCE;
        loop {
            let request = Request::of(by.clone(), Command::Restore(command.clone()));
            match self.writes.propose(request).await {
                // A repeated step changes nothing.
                Err(error) if may_pass(&error) && Instant::now() < deadline => {
                    tracing::debug!(%error, "a step of a restore is repeated");
                    tokio::time::sleep(limits::HEARTBEAT).await;
                }
                result => return result,
            }
        }
    }
}

/// Whether the same step may succeed later.
fn may_pass(error: &Error) -> bool {
    let waits =
        matches!(error, Error::NoLeader | Error::NotServing(_) | Error::TooManyRequests | Error::TimedOut);
    waits || error.is_outcome_unknown()
}

/// A restore that this member carries out. Dropping it abandons the restore.
struct Restore<'a> {
    backups: &'a Arc<Backups>,
    by: Principal,
    id: u64,
    /// Area of the content that it replaces.
    replaces: Area,
    /// Items of the next piece, and their size in bytes.
    items: Vec<RestoreItem>,
    bytes: usize,
    /// Size of all items in bytes, as the quota counts it.
    total: u64,
    /// The most stored bytes for which a check of the volume has found room. Later checks count the earlier pieces as used.
    room: u64,
    /// Number of pieces that were applied.
    pieces: u64,
    digest: u32,
    root: RootKeeper,
    /// Whether the store follows another one afterwards.
    follows: bool,
    has_ended: bool,
}

impl<'a> Restore<'a> {
    async fn begin(
        backups: &'a Arc<Backups>,
        by: Principal,
        mode: RestoreMode,
        head: &Head,
        root: RootKeeper,
    ) -> Result<Self, Error> {
        // 0 stands for none.
        let id = backups.core.random().next_u64().max(1);
        let mut restore = Self {
            backups,
            by,
            id,
            replaces: Area::default(),
            items: Vec::new(),
            bytes: 0,
            total: 0,
            room: backups.free_space.plan().restorable,
            pieces: 0,
            digest: 0,
            root,
            follows: matches!(mode, RestoreMode::Follow(_)),
            has_ended: false,
        };
        let command = RestoreCommand::Begin { id, mode, head: codec::head_from_content(head) };
        backups.propose_restore(&restore.by, &command).await?;
        restore.replaces = backups.core.machine().with_state(State::area);
        tracing::info!(revision = head.revision, bytes = head.bytes, "restoring a backup");
        Ok(restore)
    }

    async fn add(&mut self, item: Item) -> Result<(), Error> {
        let bytes = item.encoded_len();
        let is_full = self.bytes + bytes > limits::RESTORE_PIECE_BYTES
            || Threshold::RestorePieceItems.is_reached_by(self.items.len());
        if is_full && !self.items.is_empty() {
            self.send().await?;
        }
        self.total += backups::counted_bytes(&item);
        self.backups.quota.room().check_quota(self.total)?;
        let item = codec::item_from_content(item)
            .map_err(|error| Error::Invalid(format!("the backup cannot be restored: {error}")))?;
        if self.root.admits(&item) {
            self.bytes += bytes;
            self.push(item);
        }
        Ok(())
    }

    fn push(&mut self, item: RestoreItem) {
        self.digest = digest(self.digest, &item);
        self.items.push(item);
    }

    async fn send(&mut self) -> Result<(), Error> {
        let space = &self.backups.free_space;
        self.room = self.room.max(space.plan().restorable);
        let staged = self.backups.core.machine().with_state(State::staged_stored_bytes);
        let stored = staged + self.bytes as u64;
        if stored > self.room && self.backups.writes.compresses() {
            self.backups.check_restore(stored).await?;
        }
        let items = std::mem::take(&mut self.items);
        let command = RestoreCommand::Piece { id: self.id, number: self.pieces, items };
        let mut first_refusal = None;
        loop {
            space.check_piece(self.bytes as u64, staged).await?;
            // The user was checked, and is checked again at the end.
            let Err(error) = self.backups.propose_restore(&Principal::member(), &command).await else {
                break;
            };
            // A member that is short of space may be about to reclaim some.
            let since = first_refusal.get_or_insert_with(Instant::now);
            if error != Refusal::NoSpace.into() || since.elapsed() >= limits::RESTORE_RECLAIM_PATIENCE {
                return Err(self.explained(error).await);
            }
            // The refusal comes at once. The pause prevents a busy loop.
            tokio::time::sleep(limits::HEARTBEAT).await;
        }
        self.pieces += 1;
        self.bytes = 0;
        Ok(())
    }

    /// Tells a restore that a member has abandoned from one that another restore has replaced, after which callers carry on.
    async fn explained(&self, error: Error) -> Error {
        let is_abandoned = |state: &State| state.restoring().is_none() && state.area() == self.replaces;
        if error != Refusal::RestoreUnknown.into()
            || self.backups.reads.barrier().await.is_err()
            || !self.backups.core.machine().with_state(is_abandoned)
        {
            return error;
        }
        Error::Invalid(
            "the restore was abandoned. A member does that if its volume has no room for the backup beside the present \
             content; `setstone events` then names it"
                .into(),
        )
    }

    async fn end(mut self, head: &Head) -> Result<(Reply, u64), Error> {
        for item in self.root.items() {
            self.push(item);
        }
        if !self.items.is_empty() {
            self.send().await?;
        }
        if self.root.is_outdated(self.backups.core.machine().with_state(present_root).as_ref()) {
            let text = "authentication or the password of root has changed during the restore; run it again";
            return Err(Error::Invalid(text.into()));
        }
        let follows = if self.follows { ", and the store follows its origin" } else { "" };
        let text = format!("the content was replaced by a backup of revision {}{follows}", head.revision);
        let event = self.backups.core.content_event(&text);
        let command = RestoreCommand::End { id: self.id, pieces: self.pieces, digest: self.digest, event };
        let ended = match self.backups.propose_restore(&self.by, &command).await {
            Ok(ended) => ended,
            Err(error) => return Err(self.explained(error).await),
        };
        self.has_ended = true;
        tracing::info!(revision = ended.0.revision, pieces = self.pieces, "the backup was restored");
        Ok(ended)
    }
}

impl Drop for Restore<'_> {
    fn drop(&mut self) {
        if !self.has_ended {
            self.backups.abandon_restore(self.id);
        }
    }
}

/// Abandons a restore that gets no more pieces, because its member or its client is gone. Acts while this
/// member leads.
pub(super) async fn abandon_idle(backups: Arc<Backups>, rounds: Rounds) {
    let mut seen: Option<((u64, u64), Instant)> = None;
    let duty = &rounds.duty;
    loop {
        rounds.wait().await;
        // This check needs no lock of the state, which a long entry holds.
        let may_be_open = backups.core.is_leader() && !backups.core.machine().is_settled();
        let open = may_be_open.then(|| backups.core.machine().with_state(State::restoring)).flatten();
        let Some(open) = open else {
            seen = None;
            duty.rests(limits::RESTORE_LOOK_INTERVAL);
            continue;
        };
        let since = seen.filter(|(before, _)| *before == open).map_or_else(Instant::now, |(_, since)| since);
        seen = Some((open, since));
        if since.elapsed() > idle_limit() {
            let (id, pieces) = open;
            tracing::warn!("a restore got no more pieces and is abandoned; the content stays as it was");
            let abandon = RestoreCommand::Abandon { id, pieces };
            if let Err(error) = backups.propose_restore(&Principal::member(), &abandon).await {
                tracing::debug!(%error, "the restore is still open; trying again");
                duty.failed(&error);
                continue;
            }
        }
        duty.succeeded(limits::RESTORE_LOOK_INTERVAL);
    }
}

/// Time without a new piece after which the leader abandons a restore. The member that restores gives up
/// first.
fn idle_limit() -> Duration {
    limits::RESTORE_IDLE + RESTORE_PATIENCE
}

//! The leader uploads the changes between full backups (docs/design/changes.md). It reads them from the history, so no
//! write waits for it.
//!
//! A piece ends at a change of users. A new leader that cannot reach the folder takes the last uploaded
//! revision from its predecessor's report.
//!
//! If `--backup-changes` is turned off, a restore needs the last uploaded changes until the next write. Until then they
//! stay, also if they are plain or have a key that was rotated out.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::leader::{Failure, LeaderUploads};
use crate::backups::folder::names::{PieceName, time};
use crate::backups::folder::notes::Branch;
use crate::backups::folder::piece::{self, Piece};
use crate::backups::folder::uploader::{BatchStep, Event, FoundChain, UploadedPiece};
use crate::backups::folder::{Batch, Catalog, History, Lineage, Tip};
use crate::backups::place::{PlaceError, ReadError, Remedy};
use crate::env::run_blocking;
use crate::error::Error;
use crate::limits::{self, Threshold};
use crate::mvcc::State;
use crate::mvcc::command::Refusal;
use crate::raft::machine::Machine;

/// The changes of some revisions, which become a piece.
struct Read {
    encoder: piece::Encoder,
    to: i64,
    mark: Option<u32>,
    leases: BTreeSet<i64>,
}

/// Reads the changes after `tip` up to `to`, or as many as fill a piece. Returns `None` if some are gone. Blocks.
fn read(machine: &Machine, tip: Tip, to: i64, compresses: bool) -> Result<Option<Read>, Error> {
    let mut read =
        Read { encoder: piece::Encoder::new(), to: tip.revision, mark: tip.mark, leases: BTreeSet::new() };
    while read.to < to && !Threshold::PieceBytes.is_reached_by(read.encoder.bytes()) {
        let step = match machine.changes_after(tip.content, read.to, to) {
            Err(Error::Refused(Refusal::Compacted)) => return Ok(None),
            step => step?,
        };
        let changes = piece::changes(step.events);
        if !piece::covers(&changes, read.to, step.up_to) {
            return Ok(None);
        }
        (read.to, read.mark) = (step.up_to, piece::mark(&changes, step.up_to));
        read.leases.extend(changes.iter().map(|change| change.lease).filter(|id| *id != 0));
        if compresses {
            read.encoder.add_compressed(changes);
        } else {
            read.encoder.add(&Piece { changes, ..Piece::default() });
        }
    }
    Ok(Some(read))
}

/// Returns the mark of a revision; `None` if it is compacted. Blocks.
fn mark_at(machine: &Machine, revision: i64) -> Result<Option<u32>, Error> {
    if revision <= machine.figures().compacted {
        // A restore writes every key at such a revision.
        return Ok(None);
    }
    match machine.events(revision, revision, &mut |_| true) {
        Err(Error::Refused(Refusal::Compacted)) => Ok(None),
        read => Ok(piece::mark(&piece::changes(read?.events), revision)),
    }
}

impl LeaderUploads<'_> {
    /// Keeps the changes after `revision` for some seconds after `since`.
    pub(super) async fn hold(&self, revision: i64, since: Instant) {
        let machine = self.member.core.machine();
        machine.wait_idle().await;
        *self.hold.lock() = Some(machine.hold_after(revision, since + limits::PIECE_HOLD));
    }

    async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Machine) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Failure> {
        let machine = self.member.core.machine().clone();
        let done = run_blocking(&*self.member.world.tasks, move || job(&machine)).await;
        Ok(done.map_err(|_| Error::Stopped)??)
    }

    /// Finds the last piece in the history of this store.
    pub(super) async fn find_chain(
        &self,
        catalog: &mut Catalog,
        branch: Branch,
    ) -> Result<FoundChain, Failure> {
        let (member, machine) = (self.member, self.member.core.machine());
        let revision = machine.figures().revision;
        let end = branch.at(revision);
        let find = |catalog: &Catalog| {
            let history = History::new(&Lineage::new(catalog), end)?;
            Ok(history
                .last_piece()
                .map(|last| (last, history.has_backup_for(&last.part.chain), history.newest_backup())))
        };
        let Some((last, is_based, backup)) = member.folder.decide(catalog, find).await? else {
            return Ok(FoundChain::None);
        };
        let unread = Piece { content: machine.with_state(State::restored), ..Piece::default() };
        let closed = Tip::after(&last, &unread, self.term);
        let read = match member.folder.read(last).await {
            Err(ReadError::Damaged(_)) => return Ok(FoundChain::Closed(closed)),
            // No chain begins until the folder has accepted the record of a timeline, which shows that uploads work.
            Err(ReadError::NoKey(error) | ReadError::Place(error)) if error.remedy == Remedy::Change => {
                self.tell(Event::LastPieceRefused).await;
                if self.uploader.lock().retries_refused_piece() {
                    return Err(error.into());
                }
                tracing::warn!(%error, "the last uploaded changes cannot be read; trying to begin a new chain");
                member.progress.unbased.distrust(backup);
                return Ok(FoundChain::Closed(closed));
            }
            read => read.map_err(PlaceError::from)?,
        };
        let Ok(fields) = piece::decode(&last, &read) else {
            return Ok(FoundChain::Closed(closed));
        };
        // Revisions go back, or name other writes, after all volumes were rolled back.
        if revision < last.to {
            return Ok(FoundChain::Closed(closed));
        }
        if piece::differ(fields.after, self.blocking(move |machine| mark_at(machine, last.to)).await?) {
            return Ok(FoundChain::Forked(closed));
        }
        // The writes have waited for their backup under earlier leaders too.
        let age = Duration::from_millis(member.now().saturating_sub(last.part.chain.millis));
        let since = Instant::now().checked_sub(age).unwrap_or(self.began);
        if !is_based {
            member.progress.unbased.set(last.part.chain, since);
        } else if let Some(older) = backup.filter(|backup| !last.part.chain.precedes(backup))
            && member.folder.refuses(&older).await?
        {
            // The leader that began this chain has not completed its backup.
            member.progress.unbased.distrust(backup);
            member.progress.unbased.set(last.part.chain, since);
        }
        Ok(FoundChain::Open(Tip::after(&last, &fields, self.term)))
    }

    /// Uploads the changes, chain after chain.
    pub(super) async fn upload(&self, own: Branch, found: FoundChain) {
        let term = own.timeline.max(self.term);
        let mut ended = match found {
            FoundChain::None => None,
            FoundChain::Closed(tip) | FoundChain::Forked(tip) => Some(tip),
            FoundChain::Open(mut tip) => {
                let age = Duration::from_millis(self.member.now().saturating_sub(tip.millis));
                self.member.progress.backlog.lock().resume(tip.revision, age, Instant::now());
                tip.term = term;
                self.tell(Event::ChainResumed(tip.revision)).await;
                self.member.look().await;
                Some(self.follow(tip).await)
            }
        };
        loop {
            let tip = self.retry(|| self.begin(term, ended)).await;
            ended = Some(self.follow(tip).await);
        }
    }

    /// Begins a chain at the present revision, after the one that ends at `ended`.
    async fn begin(&self, term: u64, ended: Option<Tip>) -> Result<Tip, Failure> {
        let member = self.member;
        // The chain of a deposed leader must not hide that of its successor.
        member.reads.barrier().await?;
        if !member.leads(self.term) {
            return Err(Error::NoLeader.into());
        }
        let facts = self.facts();
        let waiting = self.uploader.lock().waiting_for(&facts, Instant::now());
        let since = Instant::now().checked_sub(waiting).unwrap_or(self.began);
        self.hold(0, Instant::now()).await;
        let first = member.core.machine().with_state(|state| {
            let mut backlog = member.progress.backlog.lock();
            backlog.clear();
            backlog.look(state, Instant::now(), member.now());
            backlog.batch()
        });
        let observed = first.ok_or(Error::Stopped)?.observed;
        let mut tip = Tip::first(member.core.mine().cluster, &observed, ended.map(|tip| tip.chain), term);
        tip.mark = self.blocking(move |machine| mark_at(machine, observed.revision)).await?;
        member.progress.unbased.set(tip.chain, since);
        self.tell(Event::ChainBegan(tip.revision)).await;
        if let Some(ended) = ended.filter(|ended| ended.content == observed.content) {
            let (last, from, revision) = (time(ended.millis), ended.revision, observed.revision);
            member.core.metrics().changes.gaps.inc();
            member.warn(&format!(
                "the uploaded changes have a gap after {last}, revision {from}; a new chain begins at revision {revision}"
            ));
        }
        Ok(tip)
    }

    /// Continues a chain as long as the store has its next changes, and the folder its earlier ones. Returns its end.
    async fn follow(&self, mut tip: Tip) -> Tip {
        let progress = &self.member.progress;
        while !self.uploader.lock().must_end_chain() {
            let batch = progress.backlog.lock().batch();
            // In this order, no look is from the time of another timeline.
            let Some(batch) = batch.filter(|_| self.member.uploads()) else {
                self.hold(tip.revision, Instant::now()).await;
                progress.looked.notified().await;
                continue;
            };
            let continues = match BatchStep::of(&tip, &batch) {
                BatchStep::Upload => self.upload_batch(&mut tip, batch.clone()).await,
                BatchStep::Forget => true,
                BatchStep::EndChain => false,
            };
            if !continues {
                break;
            }
            progress.backlog.lock().forget(&batch);
        }
        tip
    }

    /// Uploads the pieces of a batch. Returns false if some of its changes are compacted.
    async fn upload_batch(&self, tip: &mut Tip, mut batch: Batch) -> bool {
        let mut opening = tip.open(&batch);
        loop {
            let (from, to, compresses) = (*tip, batch.observed.revision, self.member.writes.compresses());
            // Before the empty piece goes up, so that compaction does not overtake the changes meanwhile.
            let read = self.retry(|| self.blocking(move |machine| read(machine, from, to, compresses))).await;
            if let Some(read) = &read {
                self.hold(read.to, batch.observed.at).await;
            }
            if let Some((name, fields)) = opening.take() {
                self.put(name, piece::Encoder::new(), &fields).await;
            }
            let Some(read) = read else { return false };
            let named = self.member.progress.backlog.lock().named(&read.leases, &mut batch);
            let (name, fields) = tip.advance(&batch, read.to, read.mark);
            self.put(name, read.encoder, &Piece { named, ..fields }).await;
            if read.to == to {
                return true;
            }
        }
    }

    async fn put(&self, name: PieceName, mut encoder: piece::Encoder, fields: &Piece) {
        encoder.add(fields);
        let (folder, content) = (&self.member.folder, encoder.finish());
        let place = folder.at(&name);
        let bytes = self.retry(|| async { Ok(folder.places.seal(&place, content.clone()).await?) }).await;
        drop(content);
        let usual = self.uploader.lock().usual_time(bytes.len());
        let took = self.retry(|| async { Ok(folder.put(&place, bytes.clone(), usual).await?) }).await;
        self.tell(Event::PieceUploaded(UploadedPiece { name, took, bytes: bytes.len() })).await;
    }
}

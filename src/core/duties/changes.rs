//! The leader uploads the changes between full backups (docs/design/changes.md). It reads them from the history, so no
//! write waits for it.

use std::collections::BTreeSet;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, sleep_until};

use super::uploads::{Unbased, Uploading};
use crate::core::backups::folder::names::{Chain, Part, PieceName, time};
use crate::core::backups::folder::piece::{self, Piece, Rest};
use crate::core::backups::folder::{Catalog, Folder, Ledger, Uploads};
use crate::core::backups::place::PlaceError;
use crate::core::env::run_blocking;
use crate::core::error::Error;
use crate::core::limits;
use crate::core::mvcc::State;
use crate::core::mvcc::command::Refusal;
use crate::core::raft::machine::{Machine, View};
use crate::core::raft::store::Store as _;

/// Why uploads do not go on.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[error(transparent)]
    Store(#[from] Error),
}

/// The end of a chain.
#[derive(Clone, Copy, Debug)]
struct Tip {
    chain: Chain,
    /// The subfolder that this leader writes to.
    part: Option<Part>,
    /// Number of the next piece.
    number: u64,
    revision: i64,
    /// Mark of that revision.
    mark: Option<u32>,
    /// Number of the restore that brought the content.
    content: u64,
    /// Time of the last piece.
    millis: u64,
}

/// The changes of some revisions, which become a piece.
struct Read {
    encoder: piece::Encoder,
    to: i64,
    mark: Option<u32>,
    leases: BTreeSet<i64>,
}

/// Reads the changes after `tip` up to `to`, or as many as fill a piece. Returns `None` if some are gone. Blocks.
fn read(machine: &Machine, tip: Tip, to: i64) -> Result<Option<Read>, Error> {
    let mut read =
        Read { encoder: piece::Encoder::new(), to: tip.revision, mark: tip.mark, leases: BTreeSet::new() };
    while read.to < to && read.encoder.bytes() < limits::PIECE_BYTES {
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
        read.encoder.add(&Piece { changes, ..Piece::default() });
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

/// Uploads changes whenever this member leads, until consensus ends.
pub(super) async fn run(member: Uploading, folder: Folder, unbased: Unbased) {
    let consensus = member.consensus.clone();
    loop {
        let (leader, term) = consensus.leader_and_term();
        let uploads = async {
            if leader != Some(consensus.id()) {
                return std::future::pending().await;
            }
            let (waiting, hold) = (Mutex::new(Some(Instant::now())), Mutex::new(None));
            Uploader { member: &member, folder: &folder, unbased: &unbased, term, waiting, hold }.run().await;
        };
        tokio::select! {
            () = uploads => {}
            is_running = consensus.wait_for_leader_change(leader) => if !is_running { return },
        }
        unbased.end_if(|_| true);
        consensus.metrics().changes.lag.set(0);
    }
}

/// The uploads of one leader.
struct Uploader<'a> {
    member: &'a Uploading,
    folder: &'a Folder,
    unbased: &'a Unbased,
    term: u64,
    /// Time up to which all writes are uploaded; `None` if there are no later ones.
    waiting: Mutex<Option<Instant>>,
    /// Keeps compaction from removing the changes that come next.
    hold: Mutex<Option<View>>,
}

impl Uploader<'_> {
    /// Runs until the term ends.
    async fn run(&self) {
        self.hold(0, Instant::now()).await;
        let measure = async {
            while self.leads() {
                let since =
                    self.waiting.lock().iter().copied().chain(self.unbased.get().map(|(_, at)| at)).min();
                let lag = since.map_or(0, |since| since.elapsed().as_secs());
                self.member.consensus.metrics().changes.lag.set(lag as i64);
                sleep(limits::PIECE_INTERVAL).await;
            }
        };
        let upload = async {
            let mut tip = self.retry(|| self.take_over()).await;
            loop {
                let ended = self.follow(tip).await;
                tip = self.retry(|| self.begin(Some(ended))).await;
            }
        };
        tokio::select! {
            () = measure => {}
            () = upload => {}
        }
    }

    fn leads(&self) -> bool {
        let consensus = &self.member.consensus;
        consensus.leader_and_term() == (Some(consensus.id()), self.term) && !consensus.is_quarantined()
    }

    /// Keeps the changes after `revision` for some seconds after `since`.
    async fn hold(&self, revision: i64, since: Instant) {
        self.machine().wait_idle().await;
        *self.hold.lock() = Some(self.machine().hold_after(revision, since + limits::PIECE_HOLD));
    }

    fn waiting_since(&self) -> Instant {
        self.waiting.lock().unwrap_or_else(Instant::now)
    }

    /// Repeats a step until it succeeds.
    async fn retry<T, F: Future<Output = Result<T, Failure>>>(&self, step: impl Fn() -> F) -> T {
        let mut is_logged = false;
        loop {
            let failure = match step().await {
                Ok(done) => return done,
                Err(failure) => failure,
            };
            if self.waiting.lock().is_some_and(|since| since.elapsed() >= limits::PIECE_LATE) {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(%failure, "changes are not uploaded; trying again");
                    self.member.consensus.metrics().backup_failures.inc();
                }
                self.member.report(Uploads::Changes, Some(&failure.to_string())).await;
            }
            sleep(limits::PIECE_INTERVAL).await;
        }
    }

    fn machine(&self) -> &std::sync::Arc<Machine> {
        self.member.consensus.machine()
    }

    async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Machine) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Failure> {
        let machine = self.machine().clone();
        let done = run_blocking(&*self.member.world.tasks, move || job(&machine)).await;
        Ok(done.map_err(|_| Error::Stopped)??)
    }

    /// Finds the end of the newest chain. Begins a new chain if there is none, or if the store does not continue it.
    async fn take_over(&self) -> Result<Tip, Failure> {
        self.member.consensus.barrier().await?;
        let catalog = self.folder.glance().await?;
        let Some(last) = self.last_piece(&catalog).await? else { return self.begin(None).await };
        let (chain, number, revision, millis) = (last.part.chain, last.number + 1, last.to, last.millis);
        let content = self.machine().with_state(State::restored);
        let tip = Tip { chain, part: None, number, revision, mark: None, content, millis };
        let Ok(piece) = piece::decode(&last, &self.folder.read(last).await?) else {
            return self.begin(Some(tip)).await;
        };
        // Terms and revisions go back, or name other writes, after all volumes were rolled back.
        let is_behind = self.term < last.part.term || self.machine().figures().revision < revision;
        if is_behind
            || piece::differ(piece.after, self.blocking(move |machine| mark_at(machine, revision)).await?)
        {
            return self.begin(Some(tip)).await;
        }
        if !catalog.backups.iter().any(|backup| chain.precedes(backup)) {
            self.unbased.set(chain, self.waiting_since());
        }
        Ok(Tip { mark: piece.after, content: piece.content, ..tip })
    }

    async fn last_piece(&self, catalog: &Catalog) -> Result<Option<PieceName>, PlaceError> {
        let cluster = self.member.consensus.mine().cluster;
        for part in catalog.parts.iter().rev().filter(|part| part.chain.cluster == cluster) {
            if let Some(last) = self.folder.pieces(*part).await?.pop() {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    /// Begins a chain at the present revision, after the one that ends at `ended`.
    async fn begin(&self, ended: Option<Tip>) -> Result<Tip, Failure> {
        let cluster = self.member.consensus.mine().cluster;
        let catalog = self.folder.glance().await?;
        self.folder.note_descent(&catalog, cluster, &self.member.parents(), self.member.now()).await?;
        // A clock that was set back must not hide the new chain behind the old one.
        let millis = ended.map_or(0, |tip| tip.millis + 1).max(self.member.now());
        // Nor may the chain of a deposed leader hide that of its successor.
        self.member.consensus.barrier().await?;
        if !self.leads() {
            return Err(Error::NoLeader.into());
        }
        self.hold(0, Instant::now()).await;
        let (revision, content) = self.machine().with_state(|state| (state.revision(), state.restored()));
        let mark = self.blocking(move |machine| mark_at(machine, revision)).await?;
        let chain = Chain { cluster, millis, revision };
        self.unbased.set(chain, self.waiting_since());
        if let Some(ended) = ended.filter(|ended| ended.content == content) {
            let (last, from) = (time(ended.millis), ended.revision);
            let text = format!(
                "the uploaded changes have a gap after {last}, revision {from}; a new chain begins at revision {revision}"
            );
            tracing::warn!("{text}");
            self.member.consensus.metrics().changes.gaps.inc();
            self.member.note(&text).await;
        }
        Ok(Tip { chain, part: None, number: 0, revision, mark, content, millis })
    }

    /// Continues a chain as long as the store has its next changes. Returns its end.
    async fn follow(&self, mut tip: Tip) -> Tip {
        let (mut ledger, mut looked) = (Ledger::default(), self.waiting_since());
        loop {
            self.machine().wait_idle().await;
            let before = std::mem::replace(&mut looked, Instant::now());
            let (content, revision, rest) =
                self.machine().with_state(|state| (state.restored(), state.revision(), ledger.look(state)));
            let has_changed = revision != tip.revision || content != tip.content || rest != Rest::default();
            *self.waiting.lock() = has_changed.then_some(before);
            if content != tip.content {
                return tip;
            }
            let (millis, mut rest) = (self.member.now().max(tip.millis), has_changed.then_some(rest));
            while let Some(mut known) = rest.take() {
                let step = || self.blocking(move |machine| read(machine, tip, revision));
                let Some(read) = self.retry(step).await else { return tip };
                let named = ledger.named(&read.leases, &mut known);
                let mut fields = Piece { named, ..Piece::default() };
                // Leases and users are those of the last revision, so they wait for the end of a backlog.
                if read.to == revision {
                    fields.rest = Some(known);
                } else {
                    rest = Some(known);
                }
                let (name, bytes) = self.seal(&mut tip, read, fields, millis);
                let place = self.folder.at(&name);
                self.hold(tip.revision, looked).await;
                self.retry(|| async { Ok(self.folder.places.put(&place, bytes.clone()).await?) }).await;
            }
            self.hold(tip.revision, Instant::now()).await;
            if has_changed {
                *self.waiting.lock() = Some(looked);
                self.member.report(Uploads::Changes, None).await;
            }
            sleep_until(looked + limits::PIECE_INTERVAL).await;
        }
    }

    /// Completes the next piece, and moves the tip past it.
    fn seal(&self, tip: &mut Tip, mut read: Read, fields: Piece, millis: u64) -> (PieceName, Bytes) {
        let Tip { chain, number, revision, content, .. } = *tip;
        let open = tip.part.filter(|part| number - part.number < limits::PART_PIECES);
        let part = open.unwrap_or(Part { chain, term: self.term, number, revision });
        let name = PieceName { part, number, millis, from: revision, to: read.to };
        read.encoder.add(&Piece {
            name: name.to_string(),
            content,
            before: tip.mark,
            after: read.mark,
            ..fields
        });
        *tip =
            Tip { part: Some(part), number: number + 1, revision: read.to, mark: read.mark, millis, ..*tip };
        (name, read.encoder.finish())
    }
}

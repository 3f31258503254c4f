//! Encodes a state as a file that etcd's tools restore, from its first byte to its last, and stores none of it.
//!
//! The first pages of the file name its last one. So the records are read twice. The first pass decompresses nothing: it
//! lays the file out by their raw lengths, and compares them with the digest of the content. The second one encodes.

use std::sync::Arc;

use bytes::Bytes;

use crate::backups::bolt::{Outline, Pass};
use crate::backups::snapshot::{self, SmallItems};
use crate::backups::{BackupError, etcd};
use crate::identity::ClusterId;
use crate::limits;
use crate::mvcc::layout::HISTORY;
use crate::mvcc::{Area, HistoryReader, SavedStateReader};
use crate::proto::content::Head;
use crate::raft::machine::{MachineError, Pin, content_check};
use crate::raft::types;
use crate::storage::snapshot::{ContentCheck, SnapshotError};
use crate::storage::{Damage, LogId};

type Result<T> = std::result::Result<T, MachineError>;

/// Stored bytes that one step of the first pass reads.
const STEP_BYTES: usize = 4 << 20;

/// The items of a snapshot, in the order of their keys. Reading them blocks.
pub(in crate::raft) type Pairs = Box<dyn Iterator<Item = Result<(Bytes, Bytes)>> + Send>;

/// A state that does not change.
pub(in crate::raft) struct Source {
    pub(in crate::raft) cluster: ClusterId,
    /// The last entry that is applied in it.
    pub(in crate::raft) last: LogId,
    pub(in crate::raft) revision: i64,
    /// Its items that are no records.
    pub(in crate::raft) small: Vec<(Bytes, Bytes)>,
    /// Begins to read all of its items.
    pub(in crate::raft) open: Box<dyn Fn() -> Result<Pairs> + Send>,
}

fn damaged(error: impl std::fmt::Display) -> MachineError {
    SnapshotError::from(Damage::new("the state".as_ref(), 0, error.to_string())).into()
}

fn unencoded(error: BackupError) -> MachineError {
    match error {
        BackupError::Damaged(reason) => damaged(reason),
        error => SnapshotError::Invalid(error.to_string()).into(),
    }
}

/// The file of a backup, without the digest at its end. Its calls block.
pub(in crate::raft) struct BackupFile {
    open: Box<dyn Fn() -> Result<Pairs> + Send>,
    head: Head,
    origin: etcd::Origin,
    small: SmallItems,
    /// Where the records of the present content are.
    area: Area,
    phase: Phase,
}

enum Phase {
    Counting(Reading, Box<dyn ContentCheck>),
    /// The file has this outline, and the flag tells whether its first pages were returned.
    Encoding(Reading, Outline, bool),
    Complete,
    /// Also while a step runs.
    Failed,
}

/// One pass over the items.
struct Reading {
    small: SmallItems,
    pairs: Pairs,
    history: HistoryReader,
    encoder: etcd::Encoder,
    /// Main revision of the last change that was read.
    newest: i64,
}

impl Reading {
    /// Adds the next item to the file, and shows it to `check`. Returns its stored length; `None` after the last item.
    fn advance(&mut self, area: Area, check: impl FnOnce(&Bytes, &Bytes)) -> Result<Option<usize>> {
        let Self { small, pairs, history, encoder, newest } = self;
        if let Some(item) = small.next() {
            return encoder.add(item).map(|()| Some(0)).map_err(unencoded);
        }
        let Some((key, value)) = pairs.next().transpose()? else {
            return history.finish().map(|()| None).map_err(|(_, damage)| damaged(damage));
        };
        check(&key, &value);
        if let Some(key) = area.strip(&key).filter(|key| key.first() == Some(&HISTORY)) {
            let mut added = Ok(());
            let read = history.read_stored(&key, &value, &mut |stored| {
                if added.is_ok() {
                    let (entry, value) = stored.into_parts();
                    *newest = entry.revision.main;
                    added = encoder.change(snapshot::bare_change(entry), value);
                }
                Ok(())
            });
            read.map_err(damaged)?;
            added.map_err(unencoded)?;
        }
        Ok(Some(key.len() + value.len()))
    }

    /// Returns the last pages, and the outline of the file.
    fn finish(self) -> Result<(Vec<u8>, Outline)> {
        self.encoder.finish().map_err(unencoded)?.finish().map_err(unencoded)
    }
}

impl BackupFile {
    /// Makes the whole first pass over a pinned state. Returns the file, and its length in bytes.
    pub(in crate::raft) fn of_pin(cluster: ClusterId, pin: Pin) -> Result<(Self, u64)> {
        let mut file = Self::pinned(cluster, pin)?;
        loop {
            if let Some(length) = file.measure()? {
                return Ok((file, length));
            }
        }
    }

    /// Begins the first pass over a pinned state.
    pub(super) fn pinned(cluster: ClusterId, pin: Pin) -> Result<Self> {
        let last = pin.applied.as_ref().map(types::stored_log_id).ok_or(MachineError::Torn)?;
        let (revision, small, pin) = (pin.revision, pin.small().to_vec(), Arc::new(pin));
        let open = Box::new(move || Ok(Box::new(pin.clone().items()) as Pairs));
        Self::new(Source { cluster, last, revision, small, open })
    }

    /// Begins the first pass.
    pub(in crate::raft) fn new(source: Source) -> Result<Self> {
        let Source { cluster, last, revision, small, open } = source;
        let (saved, area) = SavedStateReader::of_snapshot(&small).map_err(damaged)?;
        let saved = saved.finish().map_err(damaged)?;
        let origin = etcd::Origin {
            cluster: cluster.0,
            term: last.term,
            index: last.index,
            physically_compacted: saved.physically_compacted,
        };
        let head = snapshot::head(&saved, revision, 0);
        let mut file = Self { open, head, origin, small: SmallItems::new(saved), area, phase: Phase::Failed };
        file.phase = Phase::Counting(file.begin(Pass::Count)?, content_check());
        Ok(file)
    }

    fn begin(&self, pass: Pass) -> Result<Reading> {
        let encoder = etcd::Encoder::new(pass, &self.head, self.origin).map_err(unencoded)?;
        Ok(Reading {
            small: self.small.clone(),
            pairs: (self.open)()?,
            history: HistoryReader::default(),
            encoder,
            newest: 0,
        })
    }

    /// Revision of the store in the file.
    pub(in crate::raft) fn revision(&self) -> i64 {
        self.head.revision
    }

    /// Makes a step of the first pass. Returns the length of the file in bytes after the last one.
    pub(in crate::raft) fn measure(&mut self) -> Result<Option<u64>> {
        let Phase::Counting(mut reading, mut check) = std::mem::replace(&mut self.phase, Phase::Failed)
        else {
            return Err(out_of_turn());
        };
        let mut read = 0;
        while let Some(bytes) = reading.advance(self.area, |key, value| check.read(key, value))? {
            read += bytes;
            if read >= STEP_BYTES {
                self.phase = Phase::Counting(reading, check);
                return Ok(None);
            }
        }
        check.finish().map_err(damaged)?;
        // The file has no other place for a revision that a skipped deletion has used up (`backups::migrations`). Such a store
        // is compacted already, so the layout stays the same.
        if self.head.compacted > 0 && reading.newest < self.head.revision {
            self.head.compacted = self.head.revision;
        }
        let (_, outline) = reading.finish()?;
        self.phase = Phase::Encoding(self.begin(Pass::Encode)?, outline, false);
        Ok(Some(outline.bytes()))
    }

    /// Returns the next bytes of the measured file; `None` at its end.
    pub(in crate::raft) fn next_chunk(&mut self) -> Result<Option<Bytes>> {
        let (chunk, phase) = match std::mem::replace(&mut self.phase, Phase::Failed) {
            Phase::Encoding(reading, outline, false) => {
                (Some(outline.first_pages()), Phase::Encoding(reading, outline, true))
            }
            Phase::Encoding(mut reading, outline, true) => loop {
                if let Some(chunk) = reading.encoder.layout.take(limits::BACKUP_WRITE_BYTES) {
                    break (Some(chunk), Phase::Encoding(reading, outline, true));
                }
                if reading.advance(self.area, |_, _| ())?.is_none() {
                    let (rest, found) = reading.finish()?;
                    if found != outline {
                        return Err(damaged("it has changed between two reads"));
                    }
                    break (Some(rest), Phase::Complete);
                }
            },
            Phase::Complete => (None, Phase::Complete),
            Phase::Counting(..) | Phase::Failed => return Err(out_of_turn()),
        };
        self.phase = phase;
        Ok(chunk.map(Bytes::from))
    }
}

fn out_of_turn() -> MachineError {
    SnapshotError::Invalid("a backup is measured once, and then read until it fails".into()).into()
}

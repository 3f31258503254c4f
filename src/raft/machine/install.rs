//! Replacing the applied state with the contents of a snapshot.

use std::ops::ControlFlow;
use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::{APPLIED_KEY, Machine, MachineError, Published, digest, read_applied, read_membership};
use crate::storage;
use crate::storage::engine::SMALL_STATE;
use crate::storage::snapshot::SnapshotError;

/// Number of items in one engine batch.
const INSTALL_BATCH_ITEMS: usize = 256;

/// The items of a snapshot, in the order of their keys.
type Items<'a> = dyn Iterator<Item = Result<(Bytes, Bytes), SnapshotError>> + 'a;

impl Machine {
    /// Replaces the state with the contents of a verified snapshot. Blocks. Call it between two applies, and
    /// while this member makes no snapshot.
    ///
    /// # Errors
    /// After an error, the state cannot be read any more. The engine then looks empty, and the next start
    /// rebuilds it.
    pub fn install(&self, contents: &mut Items<'_>) -> Result<(), MachineError> {
        self.begin_install()?;
        self.complete_install(&[0], contents)
    }

    /// Like [`Machine::install`], for the linked snapshot in `directory`. `linked` are the pairs of its file. The engine
    /// shares its pages if it can; otherwise it gets a copy of `contents`.
    pub(in crate::raft) fn install_linked(
        &self,
        directory: &Path,
        linked: &mut Items<'_>,
        contents: &mut Items<'_>,
    ) -> Result<(), MachineError> {
        self.begin_install()?;
        let mut linked = linked.peekable();
        // An error ends the pages, and is the next item.
        let is_page =
            |item: &Result<(Bytes, Bytes), _>| matches!(item, Ok((key, _)) if &key[..] < SMALL_STATE);
        if self.history.0.adopt(directory, &mut std::iter::from_fn(|| linked.next_if(is_page)?.ok()))? {
            self.complete_install(SMALL_STATE, &mut linked)
        } else {
            self.complete_install(&[0], contents)
        }
    }

    /// Keeps readers out, and removes the applied id, so that an incomplete state does not look complete after a crash.
    fn begin_install(&self) -> Result<(), MachineError> {
        let keys = {
            // The lock waits for a running step of compaction.
            let mut state = self.write_state();
            if self.is_installing() {
                return Err(MachineError::Unreadable);
            }
            self.installs.fetch_add(1, Ordering::AcqRel);
            state.take_keys()
        };
        // The memory has room for one index, not for two.
        drop(keys);
        crate::env::heap::release_free();
        let deletes = vec![Bytes::from_static(APPLIED_KEY)];
        self.history.0.commit(storage::Batch { puts: Vec::new(), deletes })?;
        Ok(self.history.0.flush()?)
    }

    /// Replaces the items from the key `from` on with `contents`, and loads the state.
    fn complete_install(&self, from: &'static [u8], contents: &mut Items<'_>) -> Result<(), MachineError> {
        self.clear(Bytes::from_static(from))?;
        let mut batch = storage::Batch::default();
        let mut applied = None;
        for item in contents {
            let (key, value) = item?;
            if key == APPLIED_KEY {
                // Written last, so that an incomplete state does not look complete after a crash.
                applied = Some((key, value));
                continue;
            }
            batch.puts.push((key, value));
            if batch.puts.len() >= INSTALL_BATCH_ITEMS {
                self.history.0.commit(std::mem::take(&mut batch))?;
            }
        }
        batch.puts.extend(applied);
        self.history.0.commit(batch)?;
        let loaded = self.load_installed()?;
        let membership = read_membership(&self.history.0)?;
        let applied = read_applied(&self.history.0, &loaded)?;
        digest::check_loaded(&*self.history.0, &loaded)?;
        // A quiet cluster may never fill the write buffer, and a start after a kill would find half of a state.
        self.history.0.flush()?;
        let mut state = self.write_state();
        *state = loaded;
        self.summary.update_all(&state);
        self.own_writes.forget();
        self.access.jump(state.auth());
        self.publish_compacted(&state);
        *self.membership.write() = membership;
        self.installs.fetch_add(1, Ordering::AcqRel);
        let revision = state.revision();
        drop(state);
        self.applied.send_replace(applied);
        self.publish(Published::Jumped(revision));
        // The rest of the former state is gone.
        crate::env::heap::release_free();
        if self.is_damaged() {
            // Only the scrub ends the report of damage, and its next round may be hours away.
            self.suspect_damage();
        }
        Ok(())
    }

    /// Removes the items from the key `from` on.
    fn clear(&self, mut from: Bytes) -> Result<(), MachineError> {
        loop {
            let mut batch = storage::Batch::default();
            self.history.0.scan(&from, &[0xff], &mut |key, _| {
                batch.deletes.push(key);
                if batch.deletes.len() < INSTALL_BATCH_ITEMS {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
            let Some(last) = batch.deletes.last() else { return Ok(()) };
            from = last.clone();
            self.history.0.commit(batch)?;
        }
    }
}

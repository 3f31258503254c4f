//! Removes the segments that a purge has made unnecessary. It has a thread of its own, because a file system may take
//! tens of milliseconds to free one segment, and appends must not wait for that.

use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::watch;

use super::LogId;
use super::memory::Core;
use crate::env::files::Files;
use crate::env::tasks::Work;

pub(super) struct Remover {
    pub(super) core: Arc<Core>,
    pub(super) files: Arc<dyn Files>,
    /// The last durable purge. The writer has the sender, so this work ends after the writer's.
    pub(super) purged: watch::Receiver<Option<LogId>>,
}

impl Remover {
    /// Returns the oldest segment if all of its entries are purged. The newest one is being written, and stays.
    fn unnecessary(&self, purged: LogId) -> Option<(u64, PathBuf)> {
        let memory = self.core.memory.lock();
        let (sequence, segment) = memory.segments.first_key_value().filter(|_| memory.segments.len() > 1)?;
        segment.max_index.is_none_or(|index| index <= purged.index).then(|| (*sequence, segment.path.clone()))
    }
}

impl Work for Remover {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.purged.changed().await.is_ok() })
    }

    /// Each removal is durable before the next, so that a crash leaves no gap.
    fn step(&mut self) {
        let Some(purged) = *self.purged.borrow_and_update() else { return };
        while let Some((sequence, path)) = self.unnecessary(purged) {
            let removed =
                self.files.remove_file(&path).and_then(|()| self.files.sync_dir(&self.core.directory));
            if let Err(error) = removed {
                // This costs space, not safety. The next purge tries again.
                tracing::warn!(file = %path.display(), %error, "cannot remove a log segment; will retry");
                return;
            }
            let segment = self.core.memory.lock().segments.remove(&sequence);
            // Closing the file frees its blocks, so that is done without the lock.
            drop(segment);
        }
    }
}

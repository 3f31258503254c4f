//! Joining a cluster: the disk stores a nonce before its first request, and creates a new log before the new
//! identity.

use super::{DiskIdentity, DiskState, LocalDisk, held, start_error};
use crate::error::Error;
use crate::identity::{ClusterId, IdentityFile, Lineage, NodeId};
use crate::membership::Admitted;
use crate::storage::Log;

impl LocalDisk {
    /// Returns the nonce of this disk. A new one is stored before its first use. A lost disk keeps the nonce
    /// next to its old identity.
    pub(super) fn begin_joining_now(&self, cluster: ClusterId) -> Result<u64, Error> {
        let mut inner = self.inner.lock();
        // 0 means that there is no nonce.
        let nonce = self.env.random.next_u64().max(1);
        let identity = match inner.identity.clone() {
            Some(identity) => match identity.state {
                DiskState::Joining { nonce } if identity.cluster == cluster => return Ok(nonce),
                DiskState::Lost { successor: Some(nonce), .. } => return Ok(nonce),
                DiskState::Lost { ref reason, successor: None } => {
                    let state = DiskState::Lost { reason: reason.clone(), successor: Some(nonce) };
                    DiskIdentity { state, ..identity }
                }
                DiskState::Member => {
                    return Err(Error::Disk("the disk cannot join: it already belongs to a member".into()));
                }
                DiskState::Prepared { .. } | DiskState::Joining { .. } => {
                    self.joining(cluster, NodeId::default(), nonce, identity.boot)
                }
            },
            None => self.joining(cluster, NodeId::default(), nonce, 1),
        };
        self.identity_file.store(&identity).map_err(start_error)?;
        inner.boot.number = identity.boot;
        inner.identity = Some(identity);
        Ok(nonce)
    }

    fn joining(&self, cluster: ClusterId, node_id: NodeId, nonce: u64, boot: u64) -> DiskIdentity {
        let state = DiskState::Joining { nonce };
        let (supersedes, ordinal) = (Vec::new(), self.ordinal);
        DiskIdentity { cluster, supersedes, node_id, ordinal, state, boot, last_stop: None }
    }

    /// Deletes retired directories, once this disk serves in their place. Blocks.
    pub(in crate::node) fn remove_retired(&self) {
        let removed = self.directory.retired().and_then(|retired| {
            retired.iter().try_for_each(|aside| {
                self.directory.remove_retired(aside)?;
                tracing::info!(aside = %aside.display(), "removed a retired directory");
                Ok(())
            })
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "cannot remove a retired directory; the next start tries again");
        }
    }

    /// Closes the open log and state, because they are no longer used.
    pub(super) async fn close_opened(&self) {
        self.close_damaged().await;
        let opened = self.inner.lock().opened.take();
        if let Some(opened) = opened {
            // The data is retired or replaced, so it need not be complete.
            opened.close(&*self.env.tasks, |opened| drop(opened.machine.engine().close())).await;
        }
    }

    /// Gives the disk the identity that the leader admitted. Blocks. An interrupted call can be repeated,
    /// because the same nonce gets the same id.
    pub(super) fn join_now(&self, admitted: &Admitted) -> Result<(), Error> {
        let mut inner = self.inner.lock();
        let Some(identity) = inner.identity.clone() else {
            return Err(Error::Disk("the disk cannot join: it has no nonce".into()));
        };
        if let DiskState::Lost { reason, .. } = &identity.state {
            let label = format!("{}-{}", identity.cluster, identity.node_id.to_string().replace('#', "-"));
            let mut aside = self.directory.retire(&label).map_err(start_error)?;
            // An outdated second record names a disk that was retired before, so its label may be taken.
            let retired = IdentityFile::new(self.env.files.clone(), &aside).load().ok().flatten();
            if retired.is_some_and(|retired| retired.state != identity.state) {
                aside =
                    self.directory.retire(&format!("{label}-{:x}", admitted.nonce)).map_err(start_error)?;
            }
            let (node, aside) = (identity.node_id, aside.display());
            tracing::warn!(%node, reason, %aside, "retired the data of the lost disk");
        }
        match Log::create(&self.env, &self.directory.log(), self.options) {
            Ok(()) | Err(crate::storage::log::OpenError::Exists(_)) => {}
            Err(error) => return Err(start_error(error)),
        }
        let lineage = Lineage { cluster: admitted.cluster, supersedes: admitted.supersedes.clone() };
        let opened = self.open_parts(lineage).map_err(start_error)?;
        if !held(&opened).is_nothing() {
            return Err(Error::Disk("the disk cannot join: its log is not empty".into()));
        }
        let joined = DiskIdentity {
            supersedes: admitted.supersedes.clone(),
            last_stop: identity.last_stop,
            ..self.joining(admitted.cluster, admitted.node_id, admitted.nonce, identity.boot)
        };
        self.identity_file.store(&joined).map_err(start_error)?;
        Self::take(&mut inner, admitted.node_id, opened);
        inner.identity = Some(joined);
        Ok(())
    }
}

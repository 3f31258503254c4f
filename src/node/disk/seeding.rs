//! The founder's disk gets the first state of the cluster, before consensus runs.

use std::sync::Arc;

use bytes::Bytes;

use super::{LocalDisk, peer_nodes};
use crate::backups;
use crate::compression::Codec;
use crate::config::Tuning;
use crate::env::observer::{self, Seen};
use crate::env::run_blocking;
use crate::error::Error;
use crate::identity::MemberIds;
use crate::membership::Prepared;
use crate::mvcc::cluster::ClusterEvent;
use crate::node::seed::{self, Seed};
use crate::raft;
use crate::raft::seed::Founders;

impl LocalDisk {
    /// Runs a job that may block.
    pub(in crate::node) async fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        run_blocking(&*self.env.tasks, job).await.map_err(|_| Error::Stopped)?
    }

    /// Returns the founders of the cluster that this process founds.
    pub(in crate::node) fn founders(&self, founding: &Prepared, tuning: &Tuning) -> Result<Founders, Error> {
        let common = self
            .founders_level
            .get()
            .ok_or(Error::Start("the level of the initial members is not known".into()))?;
        let level = raft::founding_level(*common, tuning);
        let event = self.founding_event(founding, &format!("the cluster starts at format {level}"));
        let member_ids =
            if self.replaces_etcd { MemberIds::draw(&*self.env.random) } else { MemberIds::default() };
        Ok(Founders { members: peer_nodes(&founding.voters), level, event, member_ids })
    }

    fn founding_event(&self, founding: &Prepared, text: &str) -> ClusterEvent {
        let own = founding.voters.member(founding.node_id).map_or("", |member| &member.name);
        ClusterEvent::new(self.env.random.next_u64(), self.env.clock.unix_millis(), own, text)
    }

    /// Gives the disk, which must be prepared and hold nothing, the first entries of an empty cluster.
    pub(in crate::node) async fn begin_empty(
        &self,
        founding: &Prepared,
        founders: Founders,
    ) -> Result<(), Error> {
        let opened = self.opened().ok_or_else(|| Error::Start("the disk has no log".into()))?;
        let level = founders.level;
        raft::seed::begin_empty(&opened, founders).await.map_err(|error| Error::Start(error.to_string()))?;
        let last = super::held(&opened).last;
        observer::tell(|| Seen::Durable { node: founding.node_id.0, id: (last.term, last.index) });
        self.store_level(level)
    }

    /// Gives the disk, which must be prepared and hold nothing, the first state of a cluster: the content of the backup,
    /// if there is one, and the user `root`, if there is the hash of its password.
    pub(in crate::node) async fn plant(
        self: Arc<Self>,
        seed: Option<&Seed>,
        root: Option<Bytes>,
        founding: &Prepared,
        founders: Founders,
        codec: Option<Codec>,
        is_standby: bool,
    ) -> Result<(), Error> {
        let failed = |reason: String| match seed {
            Some(seed) => Error::Start(format!("cannot start the cluster from {}: {reason}", seed.place())),
            None if is_standby => Error::Start(format!("cannot start the cluster as a standby: {reason}")),
            None => Error::Start(format!("cannot create the user root: {reason}")),
        };
        let opened = self.opened().ok_or_else(|| failed("the disk has no log".into()))?;
        let seed::Opened { mut content, jumps_from, mode, parent, role, text, .. } = match seed {
            Some(seed) => seed.open().map_err(failed)?,
            None if is_standby => seed::Opened::empty("the cluster started as a standby".into(), true),
            None => seed::Opened::empty("the cluster started with authentication enabled".into(), false),
        };
        if let Some(password) = root {
            content = backups::with_root(content, password);
        }
        let mut head = *content.head();
        head.revision = jumps_from.unwrap_or(head.revision);
        let event = self.founding_event(founding, &text);
        let items = std::iter::from_fn(move || content.next().map_err(|error| error.to_string()).transpose());
        let backup = raft::seed::Seed { head, mode, parent, role, items: Box::new(items), event, codec };
        raft::seed::load(&self.env, self.directory.root(), self.engine, &opened, founders, backup)
            .await
            .map_err(|error| failed(error.to_string()))?;
        let index = opened.snapshots.newest_index().unwrap_or(0);
        observer::tell(|| Seen::Kept { node: founding.node_id.0, index });
        tracing::info!("{text}");
        let (disk, level) = (self.clone(), opened.machine.level());
        self.blocking(move || disk.store_level(level)).await
    }
}

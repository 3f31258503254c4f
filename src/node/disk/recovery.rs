//! Operator requests in the data directory, and the recovery of a disk whose cluster has lost its majority
//! (docs/design/scale.md).

use bytes::Bytes;
use tokio::time::Instant;

use super::{DiskIdentity, DiskState, LocalDisk, held_of, start_error};
use crate::error::Error;
use crate::identity::{ClusterId, LastStop, Member, NodeId, Request};
use crate::limits;
use crate::membership::Held;
use crate::mvcc::cluster::ClusterEvent;
use crate::raft::log_store::durable;
use crate::raft::{self, Opened};
use crate::storage::log::{Entry, Vote};
use crate::storage::{Log, Snapshots};

impl LocalDisk {
    /// Returns the operator's request, if there is one. Discards a request that cannot be decoded.
    pub(super) fn read_request(&self) -> Option<Request> {
        let bytes = match self.directory.request() {
            Ok(bytes) => bytes?,
            Err(error) => {
                if self.note_unfulfilled(format!("ignored, because it cannot be read: {error}")) {
                    tracing::warn!(%error, "cannot read the request to bootstrap or recover");
                }
                return None;
            }
        };
        match Request::decode(&bytes) {
            Ok(request) => {
                self.inner.lock().unfulfilled = None;
                Some(self.with_node_ids(request))
            }
            Err(reason) => {
                self.discard_request(&format!("it cannot be decoded: {reason}"));
                None
            }
        }
    }

    /// Adds the node id of each member that a recovery names by its member id.
    fn with_node_ids(&self, mut request: Request) -> Request {
        if let (Request::Recover(asked), Some(opened)) = (&mut request, self.opened()) {
            let ids = raft::seed::member_ids(&opened);
            let numbers = asked.gone.iter().filter_map(|text| u64::from_str_radix(text, 16).ok());
            // A short number is a name, such as `a`.
            let named = numbers.filter(|id| ids.are_own() && *id > u64::from(u32::MAX));
            let nodes: Vec<_> = named.map(|id| ids.node(id).to_string()).collect();
            asked.gone.extend(nodes);
        }
        request
    }

    /// Removes the operator's request. Logs the reason, unless the request was carried out.
    pub(super) fn end_request(&self, why: &str) {
        let replaced = self.inner.lock().identity.as_ref().map(|identity| identity.supersedes.clone());
        let is_done = match self.read_request() {
            Some(Request::Recover(asked)) => {
                replaced.is_some_and(|replaced| replaced.contains(&asked.cluster))
            }
            Some(Request::Bootstrap {}) => self.founders_level.get().is_some(),
            None => false,
        };
        if !is_done || self.directory.remove_request().is_err() {
            self.discard_request(why);
        }
    }

    /// Says what became of the operator's last request, if it was discarded or cannot be read. The start decision
    /// explains one that is refused for now.
    pub(in crate::node) fn unfulfilled_request(&self) -> Option<String> {
        let inner = self.inner.lock();
        let (at, outcome) = inner.unfulfilled.as_ref()?;
        Some(format!("{} s ago: {outcome}", at.elapsed().as_secs()))
    }

    /// Keeps the outcome of a request for `setstone status`. Returns whether it differs from the last one.
    fn note_unfulfilled(&self, outcome: String) -> bool {
        let mut inner = self.inner.lock();
        let is_new = inner.unfulfilled.as_ref().is_none_or(|(_, before)| *before != outcome);
        inner.unfulfilled = Some((Instant::now(), outcome));
        is_new
    }

    /// Discards the operator's request, and reports the reason.
    pub(super) fn discard_request(&self, why: &str) {
        self.note_unfulfilled(format!("discarded, because {why}"));
        match self.directory.remove_request() {
            Ok(()) => tracing::warn!(why, "discarded the request to bootstrap or recover"),
            Err(error) => {
                tracing::warn!(%error, why, "ignoring the request to bootstrap or recover; cannot remove it");
            }
        }
    }

    /// Returns the vote and the last entry of a lost disk, to find the disk with the newest data. If they cannot be read,
    /// returns the value that [`Disk::holds_unknown`](crate::membership::Disk::holds_unknown) recognises. Blocks.
    pub(super) fn held_by_lost_disk(&self) -> Held {
        let read = || -> Result<Held, Box<dyn std::error::Error>> {
            let log = Log::inspect(&self.env, &self.directory.log())?;
            let (kept, incoming) = (self.directory.snapshots(), self.directory.incoming());
            let newest = Snapshots::open(self.env.files.clone(), &kept, &incoming)?.newest()?;
            Ok(held_of(log.vote, log.last.or(log.purged).max(newest.map(|file| file.id))))
        };
        read().unwrap_or_else(|error| {
            tracing::warn!(%error, "it is not known how much the lost disk holds; a recovery must name it with --gone");
            Held::default()
        })
    }

    /// Makes the disk the only member of a new cluster, with all its data. Uncommitted entries are kept,
    /// because they may have been acknowledged. Log index and term continue.
    ///
    /// The disk is marked as lost before its log changes. So an interrupted recovery leaves a disk that takes part in nothing,
    /// and the same request completes it.
    ///
    /// The new cluster keeps the level of the old one, because the pods that join it may run an older version.
    pub(in crate::node) async fn recover(&self, own: Member) -> Result<(), Error> {
        let identity = self.inner.lock().identity.clone();
        let Some(identity) = identity else { return Err(Error::Disk("the disk has no identity".into())) };
        self.close_damaged().await;
        let opened = match self.opened() {
            Some(opened) => opened,
            None => match self.open_parts(identity.lineage()) {
                Ok(opened) => std::sync::Arc::new(opened),
                Err(raft::OpenError::Lost(reason)) => {
                    // Every further start would fail in the same way.
                    self.discard_request(&reason);
                    let text = format!(
                        "this disk is too damaged for a recovery: {reason}. Stop this member, and recover on another \
                         one with --gone"
                    );
                    self.note_stop(&text)?;
                    return Err(Error::Disk(text));
                }
                Err(error) => return Err(start_error(error)),
            },
        };
        self.lose("a recovery was started but not completed")?;
        let cluster = ClusterId::draw(&*self.env.random);
        let text = format!(
            "recovered with `setstone recover`: cluster {cluster} replaces {}, with the data of this member. Writes that \
             only other members had are lost",
            identity.cluster
        );
        // In the log, the event is as durable as the recovery. The random cluster id serves as its id.
        let event = ClusterEvent::new(cluster.0, self.env.clock.unix_millis(), &own.name, &text);
        let node_id = append(&opened, self.ordinal, own, event).await?;
        raft::cut_old_writes(&opened.log, &opened.machine, &opened.snapshots)
            .await
            .map_err(|error| not_written(&error))?;
        opened.log.close().await;
        let mut supersedes = identity.supersedes.clone();
        supersedes.push(identity.cluster);
        let decided = format!("recovered as requested: cluster {cluster} replaces {}", identity.cluster);
        let last_stop = Some(LastStop { boot: identity.boot, decided });
        let state = DiskState::Member;
        let recovered = DiskIdentity { cluster, supersedes, node_id, state, last_stop, ..identity };
        self.identity_file.store(&recovered).map_err(start_error)?;
        tracing::warn!(%cluster, %node_id, replaces = %identity.cluster, "recovered as a new cluster of one");
        self.inner.lock().identity = Some(recovered);
        match self.read_request() {
            // It tells the next start which members not to wait for, and goes when there is a leader.
            Some(Request::Recover(asked)) if !asked.gone.is_empty() => Ok(()),
            _ => self.directory.remove_request().map_err(start_error),
        }
    }
}

/// Returns the error of a write to the log.
fn not_written(error: &std::io::Error) -> Error {
    Error::Storage(error.to_string())
}

/// Appends, in a new term, a membership that consists of this disk alone, and the commands that raise the
/// revision and record the `event`.
async fn append(opened: &Opened, ordinal: u16, own: Member, event: ClusterEvent) -> Result<NodeId, Error> {
    let last = opened.on_disk().1.ok_or_else(|| Error::Disk("the log holds nothing to go on with".into()))?;
    let term = opened.log.vote().map_or(0, |vote| vote.term).max(last.term) + 1;
    let node_id = NodeId::new(ordinal, last.index + 1);
    let payloads =
        raft::recovery_entries(node_id, own, limits::RECOVERY_REVISIONS, event).map_err(start_error)?;
    if opened.log.last().or(opened.log.purged()).is_none_or(|logged| logged.index < last.index) {
        // The snapshot is ahead of the log: the log begins after it.
        durable(|done| opened.log.purge(last, done)).await.map_err(|error| not_written(&error))?;
    }
    let entry = |(index, payload): (u64, Bytes)| Entry { id: crate::storage::LogId { term, index }, payload };
    let entries: Vec<Entry> = (last.index + 1..).zip(payloads).map(entry).collect();
    let vote = Vote { term, node: Some(node_id.0), committed: false };
    durable(|done| opened.log.save_vote(vote, done)).await.map_err(|error| not_written(&error))?;
    durable(|done| opened.log.append(entries, done)).await.map_err(|error| not_written(&error))?;
    Ok(node_id)
}

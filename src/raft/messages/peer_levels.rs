//! The highest level that each peer reads, checked before the peer gets entries or a snapshot.
//!
//! A member names its level when a stream to it begins: in the header [`HEADER`] of its answer to `Append`,
//! and in its answer to `SnapshotOffset`. A member that reads less than the level of the cluster, or less than the
//! floor, gets nothing, so it never sees an entry that it cannot apply. `levels` raises the level of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::identity::{FLOOR_LEVEL, Level, NodeId};

/// Header of an answer to `Append`, with the highest level that its sender reads.
const HEADER: &str = "setstone-level";

/// A member runs a version that is too old for its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the member reads up to {reads}, and the cluster needs {needed}: start a newer version of Setstone there"
)]
pub(crate) struct TooOld {
    pub(crate) reads: Level,
    pub(crate) needed: Level,
}

impl TooOld {
    /// Refuses a member that `reads` too little for a cluster at this level.
    pub(crate) fn check(reads: Level, cluster: Level) -> Result<(), Self> {
        let needed = cluster.max(FLOOR_LEVEL);
        if reads < needed { Err(Self { reads, needed }) } else { Ok(()) }
    }
}

/// The level that each peer named when the last stream to it began. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerLevels(Arc<Mutex<BTreeMap<NodeId, Named>>>);

/// The level that a peer has named.
#[derive(Clone, Copy, Debug)]
struct Named {
    reads: Level,
    /// Boot of the last process that is known to read it. Heartbeats name no level, so a later one may be of any version.
    boot: Option<u64>,
}

impl PeerLevels {
    /// Notes the level that a peer reads.
    ///
    /// # Errors
    /// [`TooOld`] if it is below the level of the cluster, or below the floor.
    pub(crate) fn check(&self, peer: NodeId, reads: Level, cluster: Level) -> Result<(), TooOld> {
        let is_new = {
            let mut peers = self.0.lock();
            let known = peers.get(&peer).copied().filter(|named| named.reads == reads);
            peers.insert(peer, known.unwrap_or(Named { reads, boot: None }));
            known.is_none()
        };
        let checked = TooOld::check(reads, cluster);
        if is_new && let Err(error) = checked {
            tracing::warn!(%peer, %error, "a member gets no entries");
        }
        checked
    }

    /// Notes the boot in an answer on a stream whose header named the level `reads`.
    pub(in crate::raft) fn confirm(&self, peer: NodeId, reads: Level, boot: u64) {
        self.0.lock().insert(peer, Named { reads, boot: Some(boot) });
    }

    /// The highest level that a peer reads in its newest `boot`; `None` before the first stream to that process.
    pub(in crate::raft) fn of(&self, peer: NodeId, boot: Option<u64>, cluster: Level) -> Option<Level> {
        let named = self.0.lock().get(&peer).copied()?;
        // A peer that is too old answers no entry, and so names no boot. But each retry asks it again.
        (named.reads < cluster || named.boot.is_some() && named.boot == boot).then_some(named.reads)
    }
}

/// Puts a level into the headers of a message.
pub(crate) fn set_level(headers: &mut MetadataMap, reads: Level) {
    headers.insert(HEADER, MetadataValue::from(reads.0));
}

/// The level in the headers of a message; the first level if they name none.
pub(crate) fn level_in(headers: &MetadataMap) -> Level {
    let named = headers.get(HEADER).and_then(|value| value.to_str().ok()).and_then(|text| text.parse().ok());
    Level::from_wire(named.unwrap_or(0))
}

/// Holds `outgoing` back until `checked` completes. If `checked` is dropped, the stream ends without a
/// message.
pub(crate) fn hold_until<S: Stream + Send + 'static>(
    checked: oneshot::Receiver<()>,
    outgoing: S,
) -> impl Stream<Item = S::Item> + Send + 'static {
    let begin = async move { checked.await.is_ok().then_some(outgoing) };
    begin.into_stream().filter_map(std::future::ready).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_name_a_level_and_without_one_it_is_the_first() {
        let mut headers = MetadataMap::new();
        assert_eq!(level_in(&headers), Level::FIRST);
        set_level(&mut headers, Level(7));
        assert_eq!(level_in(&headers), Level(7));
        headers.insert(HEADER, MetadataValue::from_static("many"));
        assert_eq!(level_in(&headers), Level::FIRST);
    }

    #[test]
    fn a_level_counts_only_for_the_process_that_named_it() {
        let (levels, peer) = (PeerLevels::default(), NodeId::new(1, 1));
        let check = |reads| levels.check(peer, reads, FLOOR_LEVEL).unwrap();
        let of = |boot| levels.of(peer, boot, FLOOR_LEVEL);
        for reads in [FLOOR_LEVEL, Level(7), Level(6)] {
            check(reads);
            assert_eq!([of(None), of(Some(4))], [None, None]);
            levels.confirm(peer, reads, 4);
            check(reads);
            assert_eq!([of(Some(4)), of(Some(5))], [Some(reads), None]);
        }
    }

    #[test]
    fn the_level_of_a_refused_peer_is_known_without_its_boot() {
        let (levels, peer) = (PeerLevels::default(), NodeId::new(1, 1));
        levels.check(peer, Level(2), Level(3)).unwrap_err();
        assert_eq!(levels.of(peer, Some(4), Level(3)), Some(Level(2)));
    }

    #[tokio::test]
    async fn nothing_is_sent_before_the_peer_is_checked() {
        let (admit, checked) = oneshot::channel();
        let mut sent = std::pin::pin!(hold_until(checked, futures::stream::iter([1, 2])));
        assert_eq!(sent.next().now_or_never(), None);
        admit.send(()).unwrap();
        assert_eq!(sent.collect::<Vec<_>>().await, [1, 2]);
        let (refuse, checked) = oneshot::channel::<()>();
        drop(refuse);
        assert_eq!(hold_until(checked, futures::stream::iter([1, 2])).count().await, 0);
    }
}

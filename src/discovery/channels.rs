//! gRPC channels to peers. A channel connects on first use, detects a dead peer by HTTP/2 keep-alive, and
//! resolves the peer's address again at each connect. So a channel can be kept for the life of the process.
//!
//! Heartbeats have a connection of their own, and so have snapshots, so that neither waits behind data.
//!
//! HTTP/2 pings only after a silence, and updates a window only when half is used, so a write needs few
//! packets.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint, Uri};

use super::{AddressBook, Peer};
use crate::limits;

/// Purpose of a channel. Each purpose has its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Path {
    /// Entries, forwarded writes, hellos.
    Data,
    /// Heartbeats, votes, read indexes, renewals: they must not queue behind data.
    Heartbeat,
    /// Snapshots: megabytes without a deadline.
    Snapshot,
}

/// Channels to peers, created on demand and kept. Cheap to clone.
#[derive(Clone)]
pub struct PeerChannels {
    book: Arc<AddressBook>,
    made: Arc<Mutex<Made>>,
}

#[derive(Default)]
struct Made {
    channels: BTreeMap<(Peer, Path), (Channel, u64)>,
    uses: u64,
}

impl fmt::Debug for PeerChannels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerChannels").field("book", &self.book).finish_non_exhaustive()
    }
}

impl PeerChannels {
    /// Creates channels that find their peers in this address book.
    pub fn new(book: Arc<AddressBook>) -> Self {
        Self { book, made: Arc::default() }
    }

    /// Returns the address book.
    pub fn book(&self) -> &Arc<AddressBook> {
        &self.book
    }

    /// Returns the channel to a peer. A new channel is not connected yet. Must be called inside a tokio
    /// runtime. Calls on the channel fail at once while the peer is known to be unreachable.
    pub fn channel(&self, peer: &Peer, path: Path) -> Channel {
        let mut made = self.made.lock();
        made.uses += 1;
        let uses = made.uses;
        if let Some((channel, used)) = made.channels.get_mut(&(peer.clone(), path)) {
            *used = uses;
            return channel.clone();
        }
        if made.channels.len() >= limits::PEERS {
            let oldest = made.channels.iter().min_by_key(|(_, (_, used))| *used).map(|(key, _)| key.clone());
            if let Some(oldest) = oldest {
                made.channels.remove(&oldest);
            }
        }
        let channel = self.connect(peer);
        made.channels.insert((peer.clone(), path), (channel.clone(), uses));
        channel
    }

    /// Closes the connections to a peer, because another pod, cluster or node id answered there. The address
    /// is not dialled again until the peer's name or a hello gives it anew.
    pub fn misdirected(&self, peer: &Peer) {
        self.book.misdirected(peer);
    }

    /// Removes the channels to a peer. Clones in use continue until they are dropped.
    pub fn forget(&self, peer: &Peer) {
        self.made.lock().channels.retain(|(of, _), _| of != peer);
    }

    /// Returns a new channel to a peer address of this member. It is not kept, because the address may lead to another
    /// process the next time.
    pub(crate) fn to_own_address(&self, own: &Peer) -> Channel {
        let (book, own) = (Arc::clone(&self.book), own.clone());
        self.endpoint(&own).connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let (book, own) = (Arc::clone(&book), own.clone());
            async move { book.dial_own(&own).await.map(TokioIo::new) }
        }))
    }

    fn endpoint(&self, peer: &Peer) -> Endpoint {
        // The peer sees this address only as the host of requests. The address book decides where to connect.
        let scheme = if self.book.is_secure() { "https" } else { "http" };
        Endpoint::from_shared(format!("{scheme}://{peer}"))
            .unwrap_or_else(|_| Endpoint::from_static("http://peer.invalid"))
            .http2_keep_alive_interval(limits::PEER_KEEPALIVE)
            .keep_alive_timeout(limits::PEER_PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(limits::PEER_STREAM_WINDOW)
            .initial_connection_window_size(limits::PEER_CONNECTION_WINDOW)
    }

    fn connect(&self, peer: &Peer) -> Channel {
        let endpoint = self.endpoint(peer);
        let (book, peer) = (Arc::clone(&self.book), peer.clone());
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let (book, peer) = (Arc::clone(&book), peer.clone());
            async move { book.dial(&peer).await.map(TokioIo::new) }
        }))
    }
}

#[cfg(test)]
#[path = "channels_tests.rs"]
mod tests;

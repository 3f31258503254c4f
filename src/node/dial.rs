//! Connections to peers, for consensus. Consensus addresses members by node id, discovery addresses pods by
//! ordinal.

use tonic::transport::Channel;

use crate::discovery::{Path, Peer, PeerChannels};
use crate::identity::NodeId;
use crate::raft::{Dial, Lane};

/// Connects consensus to peers through the channels of discovery.
pub(super) struct DialPods(pub(super) PeerChannels);

impl DialPods {
    fn peer(&self, member: NodeId, address: &str) -> Option<Peer> {
        // The directory does not know members that were added by URL. The membership holds their address.
        self.0.book().directory().peer_at(member.ordinal(), Some(address))
    }
}

impl Dial for DialPods {
    fn channel(&self, member: NodeId, address: &str, lane: Lane) -> Channel {
        let path = match lane {
            Lane::Data => Path::Data,
            Lane::Heartbeat => Path::Heartbeat,
            Lane::Snapshot => Path::Snapshot,
        };
        match self.peer(member, address) {
            Some(peer) => self.0.channel(&peer, path),
            None => unreachable_peer(),
        }
    }

    fn is_secure(&self) -> bool {
        self.0.book().is_secure()
    }

    fn refused(&self, member: NodeId, address: &str, by: NodeId) {
        // The same pod with another disk is at the right address. A different member with the same ordinal is
        // detected by its name, when it answers *describe*.
        if by.ordinal() == member.ordinal() {
            return;
        }
        if let Some(peer) = self.peer(member, address) {
            tracing::debug!(%member, %by, %peer, "dropping an address where another member answers");
            self.0.misdirected(&peer);
        }
    }
}

/// For a single node, which has no peers.
pub(super) struct NoPeers;

impl Dial for NoPeers {
    fn channel(&self, _: NodeId, _: &str, _: Lane) -> Channel {
        unreachable_peer()
    }
}

/// Returns a channel on which every call fails at once.
fn unreachable_peer() -> Channel {
    tonic::transport::Endpoint::from_static("http://peer.invalid").connect_with_connector_lazy(
        tower::service_fn(|_: http::Uri| async {
            Err::<hyper_util::rt::TokioIo<tokio::io::DuplexStream>, _>(std::io::Error::other(
                "the membership contains no address for this member",
            ))
        }),
    )
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;
    use crate::config::{Cluster, Config};
    use crate::discovery::{AddressBook, Directory};

    #[tokio::test]
    #[allow(clippy::disallowed_methods)] // A peer of the test's own.
    async fn a_connection_to_somebody_else_is_cut_and_one_to_another_disk_of_the_pod_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peers = vec!["127.0.0.1:1".to_owned(), listener.local_addr().unwrap().to_string()];
        let directory = Directory::fixed(0, &peers).unwrap();
        let config = Config { cluster: Cluster::Fixed { ordinal: 0, peers }, ..Config::in_memory("m") };
        let env = crate::node::real_world(&config.clone()).unwrap();
        let dial = DialPods(PeerChannels::new(AddressBook::over(&env, directory, None)));
        let member = NodeId::new(1, 1);
        let mut client =
            crate::proto::peer::raft_client::RaftClient::new(dial.channel(member, "", Lane::Data));
        let call = tokio::spawn(async move { client.vote(crate::proto::peer::VoteRequest::default()).await });
        let (mut stream, _) = listener.accept().await.unwrap();
        // The first bytes that an HTTP/2 client sends.
        stream.read_exact(&mut [0; 24]).await.unwrap();

        dial.refused(member, "", NodeId::new(1, 7));
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        tokio::io::AsyncWriteExt::write_all(&mut stream, &settings).await.unwrap();
        assert!(stream.read(&mut [0; 9]).await.unwrap() > 0, "the connection is still used");
        assert!(!call.is_finished());

        dial.refused(member, "", NodeId::new(0, 1));
        call.await.unwrap().unwrap_err();
        let mut rest = Vec::new();
        // The connection may end with or without an error; remaining data does not matter.
        let _ = stream.read_to_end(&mut rest).await;
    }
}

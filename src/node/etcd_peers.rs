//! Tells the operator when the peers of a new member are etcd's, as after the first step of a rolling replacement.
//!
//! The member goes on waiting, because the operator may be replacing all members at once.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::config::{Cluster, Config};
use crate::discovery::Peer;
use crate::env::{Env, Lookup, Stream, run_blocking};
use crate::limits;
use crate::transport::http1::Requests;
use crate::transport::tls::Connector;

/// Interval at which a member without data asks whether its peers run etcd. One may have been down at first.
const ETCD_PEERS_INTERVAL: Duration = Duration::from_secs(3);
/// Interval at which it repeats that they do, so that the end of its log says so.
const ETCD_PEERS_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Asks the peers in the initial cluster for their version, until this member has the file `identity`.
pub(super) fn watch(
    config: &Config,
    env: &Env,
    tls: Option<Connector>,
    identity: PathBuf,
) -> Option<AbortOnDropHandle<()>> {
    let (Cluster::Initial(initial), true) = (&config.cluster, config.internal.replaces_etcd) else {
        return None;
    };
    let others = initial.members.iter().filter(|(_, address)| *address != initial.own);
    let peers: Vec<Peer> = others.filter_map(|(_, address)| Peer::parse(0, address).ok()).collect();
    let env = env.clone();
    Some(AbortOnDropHandle::new(tokio::spawn(async move {
        while is_missing(&env, identity.clone()).await {
            let found = join_all(peers.iter().map(|peer| describe(&env, tls.as_ref(), peer))).await;
            let peers = found.into_iter().flatten().collect::<Vec<_>>().join(", ");
            if !peers.is_empty() {
                tracing::error!(
                    peers,
                    "the peers of this member run etcd, and etcd and Setstone cannot mix in one cluster. Do not \
                     replace another member: etcd may lose its quorum. Stop this process, put etcd's binary back, \
                     and start it with the same flags; its files are unchanged. Then move the data with `setstone migrate`"
                );
                sleep(ETCD_PEERS_LOG_INTERVAL).await;
            }
            sleep(ETCD_PEERS_INTERVAL).await;
        }
    })))
}

async fn is_missing(env: &Env, path: PathBuf) -> bool {
    let files = env.files.clone();
    !matches!(run_blocking(&*env.tasks, move || files.exists(&path)).await, Ok(Ok(true)))
}

/// Returns the address and version of a peer, if it is an etcd. The peer port of Setstone does not speak HTTP/1.
async fn describe(env: &Env, tls: Option<&Connector>, peer: &Peer) -> Option<String> {
    let mut stream = connect(env, peer).await?;
    let asked = async {
        if let Some(tls) = tls {
            stream = tls.connect_http1(stream, peer.certified_name()).await.ok()?;
        }
        let request = http::Request::get("/version").header(http::header::HOST, peer.certified_name());
        Requests::on(stream).await.ok()?.get(request, limits::HELLO_BYTES).await.ok()
    };
    let (_, body) = timeout(limits::TLS_HANDSHAKE_TIMEOUT, asked).await.ok()??;
    let versions: serde_json::Value = serde_json::from_slice(&body).ok()?;
    // A wrong URL may lead to a client port of Setstone.
    let version = versions.get("etcdserver").filter(|_| versions.get("setstone").is_none())?.as_str()?;
    Some(format!("{peer} (etcd {version:.32})"))
}

async fn connect(env: &Env, peer: &Peer) -> Option<Box<dyn Stream>> {
    let found = match peer.ip() {
        Some(address) => Lookup::At(vec![address]),
        None => env.names.lookup(&peer.fqdn).await,
    };
    let Lookup::At(addresses) = found else { return None };
    for address in addresses.into_iter().take(limits::ADDRESSES_PER_NAME) {
        let connecting = match peer.socket() {
            Some(path) => env.network.connect_socket(path),
            None => env.network.connect(SocketAddr::new(address, peer.port)),
        };
        if let Ok(Ok(stream)) = timeout(limits::PEER_CONNECT_TIMEOUT, connecting).await {
            return Some(stream);
        }
    }
    None
}

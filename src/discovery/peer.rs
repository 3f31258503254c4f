//! The pods that can exist, by name, and the pods that the sender of a request may speak for.
//!
//! Every message between members is checked against its connection's `Speaker`, so that pod 1 cannot use its valid
//! certificate to act as pod 2. An outgoing connection requires the server's certificate to name the intended pod.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::identity::{Ordinal, PodFacts};
use crate::transport::tls::Certificate;

/// Time between the refusal of a peer that claims the identity of another one, and the end of its connection.
/// The peer can read the reason in that time.
const PEER_HANG_UP: Duration = Duration::from_secs(1);

/// Address of a peer service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    /// Ordinal of the pod.
    pub ordinal: Ordinal,
    /// DNS name of the pod, without a trailing dot. A fixed list may contain IP addresses, and the URL of a
    /// Unix socket.
    pub fqdn: String,
    /// Port of its peer service.
    pub port: u16,
}

/// Host and port, as in a membership.
impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.socket().is_some() {
            f.write_str(&self.fqdn)
        } else if self.fqdn.contains(':') {
            write!(f, "[{}]:{}", self.fqdn, self.port)
        } else {
            write!(f, "{}:{}", self.fqdn, self.port)
        }
    }
}

/// Why a text is not a valid peer address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("peer address {address:?} of ordinal {ordinal}: {reason}")]
pub struct PeerError {
    /// Ordinal that the address was given for.
    pub ordinal: Ordinal,
    /// The invalid text.
    pub address: String,
    /// What is wrong with it.
    pub reason: &'static str,
}

impl Peer {
    /// Parses `host:port`, as in a membership or a fixed list. An IPv6 address is in brackets. The URL of a
    /// Unix socket has no port.
    pub fn parse(ordinal: Ordinal, address: &str) -> Result<Self, PeerError> {
        let wrong = |reason| PeerError { ordinal, address: address.to_owned(), reason };
        if socket_path(address).is_some() {
            return Ok(Self { ordinal, fqdn: address.to_owned(), port: 0 });
        }
        let (host, port) = address.rsplit_once(':').ok_or_else(|| wrong("not host:port"))?;
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(|| wrong("not a port"))?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest
                .strip_suffix(']')
                .filter(|host| host.parse::<IpAddr>().is_ok())
                .ok_or_else(|| wrong("not an IP address in brackets"))?,
            None if is_name(host) => host,
            None => return Err(wrong("not a host name")),
        };
        Ok(Self { ordinal, fqdn: host.to_owned(), port })
    }

    /// Returns the path of the peer's Unix socket, if it has one.
    pub fn socket(&self) -> Option<&Path> {
        socket_path(&self.fqdn)
    }

    /// Returns the name that the peer's certificate must contain. For a Unix socket, that is the name of its
    /// file up to a colon, as in etcd.
    pub fn certified_name(&self) -> &str {
        let Some(file) = self.socket().and_then(Path::file_name).and_then(OsStr::to_str) else {
            return &self.fqdn;
        };
        file.split_once(':').map_or(file, |(name, _)| name)
    }

    /// Returns the IP address, if the peer is known by one. `localhost` counts as one, because it needs no
    /// name server, and so does a Unix socket.
    pub fn ip(&self) -> Option<IpAddr> {
        if self.fqdn == "localhost" || self.socket().is_some() {
            return Some(Ipv4Addr::LOCALHOST.into());
        }
        self.fqdn.parse().ok()
    }
}

/// The pods that can exist, and this node among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Directory {
    /// The pods of a `StatefulSet`, published by a headless service.
    Pods(PodFacts),
    /// A fixed list by ordinal, for machines without DNS.
    Fixed {
        /// This node.
        own: Peer,
        /// All nodes, this one included.
        peers: Vec<Peer>,
    },
    /// Members by ordinal, which may move and be joined by new ones. The membership has their current
    /// addresses.
    Members {
        /// This node.
        own: Peer,
        /// Members that the configuration names, this node included.
        peers: Vec<Peer>,
    },
}

impl Directory {
    /// Creates a directory from the fixed list `peers` (`host:port` by ordinal), in which this node has
    /// `ordinal`.
    pub fn fixed(ordinal: Ordinal, peers: &[String]) -> Result<Self, PeerError> {
        let peers = peers
            .iter()
            .zip(0..)
            .map(|(address, ordinal)| Peer::parse(ordinal, address))
            .collect::<Result<Vec<_>, _>>()?;
        let own = peers.get(usize::from(ordinal)).cloned().ok_or_else(|| PeerError {
            ordinal,
            address: String::new(),
            reason: "the list of peers has no such ordinal",
        })?;
        Ok(Self::Fixed { own, peers })
    }

    /// Returns this node.
    pub fn own(&self) -> Peer {
        match self {
            Self::Pods(facts) => pod(facts, facts.ordinal),
            Self::Fixed { own, .. } | Self::Members { own, .. } => own.clone(),
        }
    }

    /// Returns the pod with this ordinal; `None` if it is not in the list.
    pub fn peer(&self, ordinal: Ordinal) -> Option<Peer> {
        match self {
            Self::Pods(facts) => Some(pod(facts, ordinal)),
            Self::Fixed { peers, .. } => peers.get(usize::from(ordinal)).cloned(),
            Self::Members { peers, .. } => peers.iter().find(|peer| peer.ordinal == ordinal).cloned(),
        }
    }

    /// Returns the pod with this ordinal, whose address in a membership is `address`. For pods and fixed
    /// lists, the directory's own address takes precedence. For members that may move, the membership's does.
    pub fn peer_at(&self, ordinal: Ordinal, address: Option<&str>) -> Option<Peer> {
        let by_address = || Peer::parse(ordinal, address?).ok();
        match self {
            Self::Pods(_) | Self::Fixed { .. } => self.peer(ordinal).or_else(by_address),
            Self::Members { .. } => by_address().or_else(|| self.peer(ordinal)),
        }
    }

    /// Returns whether members may move, so that the book must follow the membership.
    pub fn follows_members(&self) -> bool {
        matches!(self, Self::Members { .. })
    }

    /// Returns the pod with this name (see [`Directory::name_of`]); `None` if no pod can have it.
    pub fn find(&self, name: &str) -> Option<Peer> {
        match self {
            Self::Pods(facts) => {
                let (pod_name, _) = name.split_once('.')?;
                let (_, ordinal) = pod_name.rsplit_once('-')?;
                let peer = pod(facts, ordinal.parse().ok()?);
                (peer.fqdn == name).then_some(peer)
            }
            Self::Fixed { peers, .. } => peers.iter().find(|peer| peer.to_string() == name).cloned(),
            Self::Members { .. } => self.peer(name.strip_prefix(MEMBER)?.parse().ok()?),
        }
    }

    /// Returns the DNS name of the headless service, if there is one.
    pub fn service(&self) -> Option<String> {
        match self {
            Self::Pods(facts) => Some(facts.service_fqdn()),
            Self::Fixed { .. } | Self::Members { .. } => None,
        }
    }

    /// Returns this node's name as a member: the pod's name, or host and port.
    pub fn own_name(&self) -> String {
        match self {
            Self::Pods(facts) => facts.pod_name.clone(),
            Self::Fixed { own, .. } | Self::Members { own, .. } => own.to_string(),
        }
    }

    /// Returns the name under which peers ask for a pod, and by which it answers. That is its FQDN in a
    /// `StatefulSet`; host and port in a fixed list, where nodes can share a host; and the ordinal for
    /// members that may move.
    pub fn name_of(&self, peer: &Peer) -> String {
        match self {
            Self::Pods(_) => peer.fqdn.clone(),
            Self::Fixed { .. } => peer.to_string(),
            Self::Members { .. } => format!("{MEMBER}{}", peer.ordinal),
        }
    }
}

/// The pods that a connected peer may speak for. Cheap to clone; all clones belong to one connection.
#[derive(Clone, Debug, Default)]
pub enum Speaker {
    /// All pods: peers need no certificate, or share one.
    #[default]
    Anyone,
    /// The pods that are named in the peer's certificate.
    Pods(Arc<Named>),
}

/// The pods that a certificate names.
#[derive(Debug, Default)]
pub struct Named {
    pods: BTreeSet<Ordinal>,
    /// Closes the connection.
    hung_up: CancellationToken,
}

impl Speaker {
    /// Returns the sender of a request. The peer port adds it to the extensions of each request.
    pub fn of(extensions: &http::Extensions) -> Self {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Returns whether the peer may speak for the pod with this ordinal. If not, closes the connection; the
    /// peer may reconnect with the right certificate.
    pub fn speaks_for(&self, ordinal: Ordinal) -> bool {
        match self {
            Self::Anyone => true,
            Self::Pods(named) if named.pods.contains(&ordinal) => true,
            Self::Pods(named) => {
                named.hung_up.cancel();
                false
            }
        }
    }

    /// Returns a future that completes shortly after the peer spoke for a pod that it may not speak for. The
    /// delay lets the refusal reach the peer before the connection closes. `None` if the peer may speak for
    /// all pods.
    pub fn hung_up(&self) -> Option<BoxFuture<'static, ()>> {
        let Self::Pods(named) = self else { return None };
        let named = Arc::clone(named);
        Some(Box::pin(async move {
            named.hung_up.cancelled().await;
            // The delay is the purpose: the peer must first read why it is refused.
            tokio::time::sleep(PEER_HANG_UP).await;
        }))
    }
}

impl Directory {
    /// Returns the pods that the owner of this certificate may speak for. A name whose first label is an
    /// asterisk stands for every pod.
    ///
    /// # Errors
    /// Returns an error if the certificate names no pod that can exist. That includes every certificate of
    /// members that may move, because their names are not known here.
    pub fn speaker(&self, certificate: &Certificate) -> Result<Speaker, String> {
        let stranger = || {
            let names = certificate.names().join(", ");
            let name = certificate.common_name();
            format!("the certificate of {name:?}, for {names:?}, is that of no member")
        };
        let pods: BTreeSet<Ordinal> = match self {
            Self::Pods(facts) => {
                let all = format!("*.{}", facts.service_fqdn());
                let names = certificate.names();
                if names.iter().any(|name| name.eq_ignore_ascii_case(&all)) {
                    return Ok(Speaker::Anyone);
                }
                names.iter().filter_map(|name| Some(self.find(&name.to_ascii_lowercase())?.ordinal)).collect()
            }
            Self::Fixed { peers, .. } => {
                let named = peers.iter().filter(|peer| certificate.is_for(peer.certified_name()));
                named.map(|peer| peer.ordinal).collect()
            }
            Self::Members { .. } => BTreeSet::new(),
        };
        if pods.is_empty() {
            return Err(stranger());
        }
        Ok(Speaker::Pods(Arc::new(Named { pods, hung_up: CancellationToken::new() })))
    }
}

/// Prefix of the name of a member that may move.
const MEMBER: &str = "member-";

/// Returns the path in the URL of a Unix socket.
fn socket_path(address: &str) -> Option<&Path> {
    let path = address.strip_prefix("unix://").or_else(|| address.strip_prefix("unixs://"))?;
    (!path.is_empty()).then_some(Path::new(path))
}

/// Returns whether this is a DNS name or an IPv4 address. DNS names have at most 253 bytes (RFC 1035).
fn is_name(host: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_');
    !host.is_empty() && host.len() <= 253 && host.bytes().all(plain)
}

fn pod(facts: &PodFacts, ordinal: Ordinal) -> Peer {
    Peer { ordinal, fqdn: facts.fqdn_of(ordinal), port: facts.peer_port }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::transport::tls::tests::certificate_for;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        let peer = Peer::parse(1, "setstone-1.peers.shop.svc.cluster.local:2380").unwrap();
        assert_eq!((peer.fqdn.as_str(), peer.port), ("setstone-1.peers.shop.svc.cluster.local", 2380));
        let six = Peer::parse(0, "[::1]:2380").unwrap();
        assert_eq!(six.ip(), Some("::1".parse().unwrap()));
        assert_eq!(six.to_string(), "[::1]:2380");
        let here = Peer::parse(0, "localhost:2380").unwrap();
        assert_eq!((here.ip(), here.to_string()), ("127.0.0.1".parse().ok(), "localhost:2380".to_owned()));
        let socket = Peer::parse(0, "unixs://peer.sock:1").unwrap();
        assert_eq!((socket.socket(), socket.certified_name()), (Some(Path::new("peer.sock:1")), "peer.sock"));
        assert!(
            socket.ip().is_some_and(|ip| ip.is_loopback()) && socket.to_string() == "unixs://peer.sock:1"
        );
        for wrong in [
            "",
            "unix://",
            "host",
            "host:",
            "host:0",
            "host:65536",
            ":1",
            "[::1:1",
            "[host]:1",
            "a/b:1",
            "::1:1",
        ] {
            let error = Peer::parse(7, wrong).unwrap_err();
            assert!(error.to_string().contains(&format!("{wrong:?} of ordinal 7")), "{error}");
        }
    }

    #[test]
    fn a_fixed_list_has_this_node_in_it() {
        let list: Vec<String> = vec!["127.0.0.1:1001".into(), "127.0.0.1:1002".into()];
        let directory = Directory::fixed(1, &list).unwrap();
        assert_eq!(directory.own().port, 1002);
        assert_eq!(directory.peer(2), None);
        assert_eq!(directory.name_of(&directory.peer(0).unwrap()), "127.0.0.1:1001");
        assert!(Directory::fixed(2, &list).is_err());
    }

    #[test]
    fn members_that_may_move_are_where_the_membership_says() {
        let at = |ordinal, address: &str| Peer::parse(ordinal, address).unwrap();
        let peers = vec![at(0, "a:1"), at(32_768, "b:1")];
        let directory = Directory::Members { own: at(0, "a:1"), peers };
        assert_eq!(directory.peer_at(32_768, Some("c:2")), Some(at(32_768, "c:2")));
        assert_eq!(directory.peer_at(32_768, None), Some(at(32_768, "b:1")));
        assert_eq!(directory.peer_at(32_768, Some("nonsense")), Some(at(32_768, "b:1")));
        assert_eq!(directory.peer_at(1, None), None);
        let name = directory.name_of(&at(32_768, "c:2"));
        assert_eq!(directory.find(&name), Some(at(32_768, "b:1")), "a name says nothing of the address");
        assert_eq!(directory.find("member-7"), None);
    }

    fn pods() -> Directory {
        Directory::Pods(PodFacts {
            pod_name: "s-0".into(),
            namespace: "shop".into(),
            ordinal: 0,
            service: "peers".into(),
            cluster_domain: "cluster.local".into(),
            zone: None,
            pod_ip: None,
            peer_port: 2380,
            client_port: 2379,
        })
    }

    /// Returns the ordinals up to 3 that the owner of a certificate for these names may speak for.
    fn speaks_for(directory: &Directory, names: &[&str]) -> Result<Vec<Ordinal>, String> {
        let certificate = certificate_for(names);
        let may = |ordinal: &Ordinal| {
            // A refusal closes the connection, so each ordinal needs a new one.
            directory.speaker(&certificate).is_ok_and(|speaker| speaker.speaks_for(*ordinal))
        };
        directory.speaker(&certificate).map(|_| (0..4).filter(may).collect())
    }

    #[test]
    fn a_certificate_speaks_for_the_pods_that_are_named_in_it() {
        let directory = pods();
        let one = "s-1.peers.shop.svc.cluster.local";
        let speaks = |names: &[&str]| speaks_for(&directory, names);
        assert_eq!(speaks(&[one, "web.example", "10.0.0.1"]), Ok(vec![1]));
        assert_eq!(speaks(&["S-1.Peers.shop.svc.cluster.local"]), Ok(vec![1]));
        assert_eq!(speaks(&[one, "s-3.peers.shop.svc.cluster.local"]), Ok(vec![1, 3]));
        assert_eq!(speaks(&["*.peers.shop.svc.cluster.local"]), Ok(vec![0, 1, 2, 3]));
        for stranger in [
            "s-1",
            "s-1.peers.shop.svc",
            "s-1.peers.other.svc.cluster.local",
            "s-01.peers.shop.svc.cluster.local",
            "t-1.peers.shop.svc.cluster.local",
            "*.shop.svc.cluster.local",
            "peers.shop.svc.cluster.local",
            "a.s-1.peers.shop.svc.cluster.local",
            "10.0.0.1",
        ] {
            assert!(
                speaks(&[stranger]).is_err_and(|said| said.contains("is that of no member")),
                "{stranger}"
            );
        }
        let list: Vec<String> = vec!["a.example:1".into(), "10.0.0.2:1".into(), "a.example:2".into()];
        let fixed = Directory::fixed(0, &list).unwrap();
        assert_eq!(speaks_for(&fixed, &["a.example"]), Ok(vec![0, 2]), "several on one host");
        assert_eq!(speaks_for(&fixed, &["10.0.0.2"]), Ok(vec![1]));
        assert!(speaks_for(&fixed, &["b.example"]).is_err());
    }

    #[test]
    fn whoever_speaks_for_another_is_hung_up_on() {
        let speaker = pods().speaker(&certificate_for(&["s-1.peers.shop.svc.cluster.local"])).unwrap();
        let Speaker::Pods(named) = &speaker else { panic!("{speaker:?}") };
        assert!(speaker.speaks_for(1) && !named.hung_up.is_cancelled());
        assert!(!speaker.clone().speaks_for(2) && named.hung_up.is_cancelled());
        assert!(Speaker::Anyone.hung_up().is_none());
    }
}

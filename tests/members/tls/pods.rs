//! Three pods of a StatefulSet in this process. They are whole members with real sockets, each on its own
//! loopback address, and find each other by names that the test publishes.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use harness::certificates::{Authority, Wanted};
use setstone::client::{Options, Remote};
use setstone::config::{Cluster, PeerTls, SizeFrom};
use setstone::internal::identity::PodFacts;
use setstone::internal::transport::tls::{Identity, KeyPair, Tls};
use setstone_env::tcp::Tcp;
use setstone_env::{Lookup, Names};

use crate::support::cluster::Members;
use crate::support::shelf::Shelf;

/// DNS records of the pods.
#[derive(Debug)]
struct Zone {
    service: String,
    pods: Vec<(String, IpAddr)>,
}

impl Names for Zone {
    fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup> {
        let fqdn = fqdn.trim_end_matches('.');
        let answer = if fqdn == self.service {
            Lookup::At(self.pods.iter().map(|(_, address)| *address).collect())
        } else {
            let found = self.pods.iter().find(|(name, _)| name == fqdn);
            found.map_or(Lookup::Absent, |(_, address)| Lookup::At(vec![*address]))
        };
        Box::pin(std::future::ready(answer))
    }
}

pub struct Pods {
    pub members: Members,
    pub authority: Authority,
    pub shelf: Shelf,
    facts: Vec<PodFacts>,
}

impl Pods {
    /// Creates three stopped pods with a certificate each.
    pub fn new() -> Self {
        let members = Members::in_memory(3);
        // The pods of all tests have the same addresses. The ports keep the tests apart.
        let facts = |ordinal: u16| PodFacts {
            pod_name: format!("s-{ordinal}"),
            namespace: "shop".into(),
            ordinal,
            service: "peers".into(),
            cluster_domain: "cluster.local".into(),
            zone: None,
            pod_ip: Some(Ipv4Addr::new(127, 90, 0, 10 + ordinal as u8).into()),
            peer_port: members[0].config.listen_peer.port(),
            client_port: members[0].config.listen_client.port(),
        };
        let facts: Vec<PodFacts> = (0..3).map(facts).collect();
        let zone = Arc::new(Zone {
            service: facts[0].service_fqdn(),
            pods: facts.iter().map(|facts| (facts.fqdn(), facts.pod_ip.unwrap())).collect(),
        });
        let authority = Authority::new("the members' authority");
        let mut pods = Self { members, authority, shelf: Shelf::new(), facts };
        pods.shelf.put("ca.crt", &pods.authority.pem);
        for ordinal in 0..3 {
            pods.certify(ordinal, ordinal);
            pods.configure(ordinal, zone.clone());
        }
        pods
    }

    /// Gives a member the name, the address and the TLS files of its pod.
    fn configure(&mut self, ordinal: usize, zone: Arc<Zone>) {
        let pair = KeyPair {
            certificate: self.shelf.path(&format!("pod-{ordinal}.crt")),
            key: self.shelf.path(&format!("pod-{ordinal}.key")),
        };
        let trusted_ca = Some(self.shelf.path("ca.crt"));
        let tls = Tls { trusted_ca, demands_certificates: true, ..Tls::with(Identity::Files(pair)) };
        let pod = &self.facts[ordinal];
        let address = pod.pod_ip.unwrap();
        let member = &mut self.members[ordinal];
        member.config.name = pod.pod_name.clone();
        member.config.cluster = Cluster::StatefulSet { pod: pod.clone(), expected: 3 };
        member.config.listen_client = SocketAddr::new(address, pod.client_port);
        member.config.listen_peer = SocketAddr::new(address, pod.peer_port);
        member.config.peer_tls = Some(PeerTls { tls, any_name: false });
        member.config.size_from = SizeFrom::Setting;
        member.config.grace_period = Duration::from_secs(20);
        member.env.network = Arc::new(Tcp { source: Some(address) });
        member.env.names = zone;
    }

    /// Starts all pods, and waits until they serve.
    pub async fn running() -> Self {
        let pods = Self::new();
        Self { members: pods.members.started().await, ..pods }
    }

    /// Returns the DNS name of a pod.
    pub fn name(&self, ordinal: usize) -> String {
        self.facts[ordinal].fqdn()
    }

    /// Gives the pod `ordinal` a certificate for the pod `named`.
    pub fn certify(&self, ordinal: usize, named: usize) {
        let name = self.name(named);
        let signed = self.authority.sign(&Wanted {
            common_name: &self.facts[named].pod_name,
            hosts: &[&name],
            serial: 100 + named as u64,
            ..Wanted::default()
        });
        self.shelf.keep(&format!("pod-{ordinal}"), &signed);
    }

    /// Returns a client of some of the pods.
    pub fn client(&self, of: &[usize]) -> Remote {
        let addresses: Vec<_> = of.iter().map(|at| self.members[*at].address().to_string()).collect();
        Remote::new(&addresses.join(","), &Options::default()).unwrap()
    }

    pub fn peer_port(&self, ordinal: usize) -> SocketAddr {
        self.members[ordinal].config.listen_peer
    }
}

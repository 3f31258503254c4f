//! Names as the system's own programs find them: `/etc/hosts` first, then the name servers in their order, with
//! the search list. For processes outside a `StatefulSet`; a pod asks for its peers' full names (`real_names`).
//!
//! Both files are read for each lookup, so that changes take effect. Lookups are rare.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use futures::future::BoxFuture;
use hickory_resolver::Hosts;
use hickory_resolver::config::{NameServerConfig, ResolverOpts};
use hickory_resolver::proto::op::Query;
use hickory_resolver::proto::rr::{Name, RecordType};

use super::files::read_small;
use super::late_answers::LateAnswers;
use super::names::{Lookup, Names};
use super::real_files::RealFiles;
use super::real_names::{Denial, Dns, addresses, in_time, parsed, system_conf};

/// Maximum size of `/etc/hosts`, in bytes. A list of blocked hosts has a few MB.
const HOSTS_FILE_BYTES: u64 = 16 << 20;

/// The system's names.
#[derive(Clone, Debug)]
pub struct SystemNames {
    hosts: PathBuf,
    late: LateAnswers,
}

impl Default for SystemNames {
    fn default() -> Self {
        Self { hosts: "/etc/hosts".into(), late: LateAnswers::default() }
    }
}

/// Makes the C library of a static binary look hosts up in `/etc/hosts` and DNS only, which it has built in. It would
/// otherwise load the modules that `/etc/nsswitch.conf` names. They need the shared C library, and some, such as
/// `myhostname`, crash without it. The program calls this before it starts a thread.
pub fn use_built_in_lookups() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[allow(unsafe_code)] // No crate wraps this function of `nss.h`.
    if cfg!(target_feature = "crt-static") {
        use std::ffi::{c_char, c_int};
        unsafe extern "C" {
            fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
        }
        // SAFETY: both arguments are constant C strings, and no other thread runs a lookup. The call fails only
        // without memory, and then changes nothing.
        unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    }
}

/// What `/etc/resolv.conf` says.
#[derive(Debug)]
struct Settings {
    servers: Vec<NameServerConfig>,
    search: Vec<Name>,
    options: ResolverOpts,
}

impl Settings {
    /// Reads the file. As in libc, the name server is on this machine if none is named.
    fn of_system() -> Self {
        if let Ok((config, options)) = system_conf() {
            let (_, search, servers) = config.into_parts();
            return Self { servers, search, options };
        }
        let here = NameServerConfig::udp_and_tcp(IpAddr::V4(Ipv4Addr::LOCALHOST));
        Self { servers: vec![here], search: Vec::new(), options: ResolverOpts::default() }
    }

    /// Returns the full names to ask for, in order. A name with fewer dots than `ndots` is first looked up in
    /// the domains of the search list.
    fn candidates(&self, name: &Name) -> Vec<Name> {
        let mut whole = name.clone();
        whole.set_fqdn(true);
        if name.is_fqdn() {
            return vec![whole];
        }
        let dots = usize::from(name.num_labels()).saturating_sub(1);
        let mut candidates: Vec<Name> =
            self.search.iter().filter_map(|domain| name.clone().append_domain(domain).ok()).collect();
        for candidate in &mut candidates {
            candidate.set_fqdn(true);
        }
        let at = if dots >= self.options.ndots { 0 } else { candidates.len() };
        candidates.insert(at, whole);
        candidates
    }

    async fn find(self, name: &Name) -> Lookup {
        let candidates = self.candidates(name);
        let has_several = self.servers.len() > 1;
        let dns = match Dns::build(self.servers, self.options) {
            Ok(dns) => dns,
            Err(error) => return Lookup::Unknown(error.to_string()),
        };
        // A dead server would cost its timeout for each domain, so it is awaited only if the others know no address.
        if has_several && let found @ Lookup::At(_) = search(&dns, &candidates, Denial::OfAny).await {
            return found;
        }
        search(&dns, &candidates, Denial::OfInformed).await
    }
}

/// Returns the addresses of the first candidate that has some.
async fn search(dns: &Dns, candidates: &[Name], denial: Denial) -> Lookup {
    let mut found = Lookup::Absent;
    for candidate in candidates {
        match dns.find(candidate, denial).await {
            Lookup::At(addresses) => return Lookup::At(addresses),
            Lookup::Absent => {}
            unknown @ Lookup::Unknown(_) => found = unknown,
        }
    }
    found
}

impl SystemNames {
    /// Returns the addresses in the hosts file.
    fn in_hosts(&self, name: &Name) -> Vec<IpAddr> {
        let mut hosts = Hosts::default();
        let read = read_small(&RealFiles, &self.hosts, HOSTS_FILE_BYTES);
        // Without the file, the name servers decide. hickory would stop at a line that is not UTF-8.
        if !read.is_ok_and(|text| hosts.read_hosts_conf(String::from_utf8_lossy(&text).as_bytes()).is_ok()) {
            return Vec::new();
        }
        let kinds = [RecordType::A, RecordType::AAAA].into_iter();
        let found = kinds.filter_map(|kind| hosts.lookup_static_host(&Query::query(name.clone(), kind)));
        found.flat_map(|answer| addresses(&answer)).collect()
    }

    /// Looks a name up, and waits for slow servers. For callers that ask only once.
    pub fn resolve(&self, name: &str) -> impl Future<Output = Lookup> + Send + use<> {
        let name = parsed(name).map(|name| (self.in_hosts(&name), name));
        in_time(async move {
            match name {
                Ok((known, name)) if known.is_empty() => Settings::of_system().find(&name).await,
                Ok((known, _)) => Lookup::At(known),
                Err(wrong) => wrong,
            }
        })
    }
}

impl Names for SystemNames {
    fn lookup<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Lookup> {
        Box::pin(self.late.ask(name, self.resolve(name)))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use hickory_resolver::config::ConnectionConfig;
    use parking_lot::Mutex;

    use super::super::real_names::tests::{Say, Zone, behind_a_dead_one, name_server};
    use super::*;

    /// `search a.example b.example` and `options ndots:2`, with these name servers.
    fn servers(servers: Vec<NameServerConfig>) -> Settings {
        let search = ["a.example.", "b.example."].map(|domain| parsed(domain).unwrap());
        let mut options = ResolverOpts::default();
        options.ndots = 2;
        Settings { servers, search: search.into(), options }
    }

    #[test]
    fn short_names_are_searched_first_and_long_ones_last() {
        let asked = |name| {
            let names = servers(Vec::new()).candidates(&parsed(name).unwrap());
            names.iter().map(Name::to_ascii).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(asked("one"), "one.a.example. one.b.example. one.");
        assert_eq!(asked("one.x"), "one.x.a.example. one.x.b.example. one.x.");
        assert_eq!(asked("one.x.y"), "one.x.y. one.x.y.a.example. one.x.y.b.example.");
        assert_eq!(asked("one."), "one.");
    }

    #[tokio::test]
    async fn the_hosts_file_comes_first_and_may_change() {
        let directory = tempfile::tempdir().unwrap();
        let names = SystemNames { hosts: directory.path().join("hosts"), ..SystemNames::default() };
        for address in ["10.0.0.7", "fd00::7"] {
            let line = format!("{address} a..b Etcd-1 other\n");
            std::fs::write(&names.hosts, [b"# caf\xe9\nno-address x\n\xff\n", line.as_bytes()].concat())
                .unwrap();
            assert_eq!(names.in_hosts(&parsed("other").unwrap()).len(), 1, "a bad line hides no other");
            assert_eq!(names.lookup("etcd-1").await, Lookup::At(vec![address.parse().unwrap()]));
        }
    }

    #[tokio::test]
    async fn the_search_list_leads_to_the_address() {
        const FOUND: &str = "one.b.example.";
        let address: IpAddr = "10.0.0.9".parse().unwrap();
        let zone = Zone::new(Mutex::new([((FOUND, RecordType::A), Say::Address(address))].into()));
        let at = name_server(zone).await;
        let mut connection = ConnectionConfig::udp();
        connection.port = at.port();
        let servers = servers(vec![NameServerConfig::new(at.ip(), true, vec![connection])]);
        assert_eq!(servers.find(&parsed("one").unwrap()).await, Lookup::At(vec![address]));
    }

    #[tokio::test]
    async fn a_dead_server_does_not_hold_up_the_search_list() {
        let address: IpAddr = "10.0.0.9".parse().unwrap();
        let zone = Zone::new(Mutex::new([(("one.b.example.", RecordType::A), Say::Address(address))].into()));
        let (_dead, both, options) = behind_a_dead_one(zone).await;
        let (settings, name) = (Settings { options, ..servers(both) }, parsed("one").unwrap());
        assert_eq!(in_time(settings.find(&name)).await, Lookup::At(vec![address]));
    }
}

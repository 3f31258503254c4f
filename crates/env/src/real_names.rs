//! DNS through hickory, which distinguishes NXDOMAIN from a failed query; the system's resolver does not.
//!
//! Each lookup asks anew. `/etc/hosts` is not read: it contains the pod's own name, which would resolve long
//! before the name is published. Names are queried as given, without a search list. `system_names` adds both
//! for processes that are no pods.
//!
//! The servers are asked in their order, because the later ones may not know every name: hickory would ask
//! several at once, and return the fastest answer.

use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{
    ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ResolverOpts,
};
use hickory_resolver::lookup::Lookup as Answer;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError};
use hickory_resolver::proto::op::ResponseCode;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use tokio::time::timeout;

use super::files::read_small;
use super::late_answers::LateAnswers;
use super::names::{Lookup, Names};
use super::real_files::RealFiles;

/// Minimum time for a name server to answer: the default of resolv.conf(5), whose option `timeout` can raise it.
const DNS_SERVER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a whole lookup: slow answers for each domain of a search list.
const DNS_LOOKUP_TIMEOUT: Duration = Duration::from_mins(1);
/// Time for the addresses of the second family, once those of the first have come. Some firewalls drop queries for AAAA.
const DNS_OTHER_FAMILY: Duration = Duration::from_secs(1);
/// Time after which the next name server is asked too. A server answers from its cache within milliseconds.
const DNS_NEXT_SERVER: Duration = Duration::from_millis(250);
/// Maximum size of `/etc/resolv.conf`, in bytes. It has a few lines.
const RESOLV_CONF_BYTES: u64 = 1 << 20;

/// Returns the text of `/etc/resolv.conf`. Its comments may be in any encoding.
pub fn resolv_conf() -> std::io::Result<String> {
    let bytes = read_small(&RealFiles, "/etc/resolv.conf".as_ref(), RESOLV_CONF_BYTES)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the system's settings for resolvers. hickory would read their file without a limit.
pub(super) fn system_conf() -> Result<(ResolverConfig, ResolverOpts), String> {
    #[cfg(target_os = "linux")]
    let found = hickory_resolver::system_conf::parse_resolv_conf(without_invalid_domains(
        &resolv_conf().map_err(|error| error.to_string())?,
    ));
    #[cfg(not(target_os = "linux"))]
    let found = hickory_resolver::system_conf::read_system_conf();
    found.map_err(|error| error.to_string())
}

/// Removes the invalid domains from the text of `/etc/resolv.conf`. hickory skips other mistakes, but refuses the whole
/// file for this one.
#[cfg(target_os = "linux")]
fn without_invalid_domains(text: &str) -> String {
    let mended = text.lines().map(|line| {
        let words = line.split(['#', ';']).next().unwrap_or_default().split_whitespace();
        let has_domains = matches!(words.clone().next(), Some("search" | "domain"));
        words
            .filter(|word| !has_domains || Name::from_str_relaxed(word).is_ok())
            .collect::<Vec<_>>()
            .join(" ")
    });
    mended.collect::<Vec<_>>().join("\n")
}

/// A resolver that queries name servers.
pub struct Dns {
    /// One resolver for each server, in the order of preference.
    servers: Vec<TokioResolver>,
    /// The place of the server that gave the last address.
    informed: Arc<AtomicUsize>,
    late: LateAnswers,
}

/// Whose answer that a name is absent ends a lookup, while an earlier server is still silent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Denial {
    OfAny,
    /// That of the server that gave the last address. Another may be a public one, which knows no peer.
    OfInformed,
}

impl std::fmt::Debug for Dns {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dns").finish_non_exhaustive()
    }
}

/// Error from creating the resolver.
#[derive(Debug, thiserror::Error)]
pub enum DnsSetupError {
    /// The system's resolver configuration cannot be read.
    #[error("cannot read the name servers from /etc/resolv.conf: {0}")]
    System(String),
    /// The resolver cannot be created.
    #[error("cannot create a DNS resolver: {0}")]
    Resolver(String),
}

impl Dns {
    /// Creates a resolver for the name servers in `/etc/resolv.conf`.
    pub fn system() -> Result<Self, DnsSetupError> {
        let (config, options) = system_conf().map_err(DnsSetupError::System)?;
        let (_, _, servers) = config.into_parts();
        Self::build(servers, options)
    }

    /// Creates a resolver for these name servers.
    pub fn at(servers: &[SocketAddr]) -> Result<Self, DnsSetupError> {
        let connection = |mut connection: ConnectionConfig, port| {
            connection.port = port;
            connection
        };
        let servers = servers
            .iter()
            .map(|server| {
                let connections = vec![
                    connection(ConnectionConfig::udp(), server.port()),
                    connection(ConnectionConfig::tcp(), server.port()),
                ];
                NameServerConfig::new(server.ip(), true, connections)
            })
            .collect();
        Self::build(servers, ResolverOpts::default())
    }

    /// Creates a resolver for these name servers, with the system's options.
    pub(super) fn build(
        servers: Vec<NameServerConfig>,
        mut options: ResolverOpts,
    ) -> Result<Self, DnsSetupError> {
        options.cache_size = 0;
        options.use_hosts_file = ResolveHosts::Never;
        // Within this time, hickory sends a query up to three times.
        options.timeout = options.timeout.max(DNS_SERVER_TIMEOUT);
        options.attempts = 0;
        options.ndots = 0;
        let resolver = |server| {
            let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
                .with_options(options.clone())
                .build()
                .map_err(|error| DnsSetupError::Resolver(error.to_string()))
        };
        Ok(Self {
            servers: servers.into_iter().map(resolver).collect::<Result<_, _>>()?,
            informed: Arc::default(),
            late: LateAnswers::default(),
        })
    }

    /// Looks a full name up, and waits for slow servers. For callers that ask only once.
    pub fn resolve(&self, fqdn: &str) -> impl Future<Output = Lookup> + Send + use<> {
        // The task of a lookup must not keep its owner alive.
        let dns = Self {
            servers: self.servers.clone(),
            informed: self.informed.clone(),
            late: LateAnswers::default(),
        };
        let name = parsed(fqdn);
        in_time(async move {
            let mut name = match name {
                Ok(name) => name,
                Err(wrong) => return wrong,
            };
            name.set_fqdn(true);
            dns.find(&name, Denial::OfInformed).await
        })
    }

    /// Asks the first server, and the next one when a server fails or takes longer than `DNS_NEXT_SERVER`. The
    /// first address counts. That the name is absent counts as `denial` says, or when the earlier servers have failed.
    pub(super) async fn find(&self, name: &Name, denial: Denial) -> Lookup {
        let mut servers = self.servers.iter().enumerate();
        let mut asked = FuturesUnordered::new();
        let mut answers = vec![None; self.servers.len()];
        loop {
            if !answers.contains(&Some(Lookup::Absent))
                && let Some((place, server)) = servers.next()
            {
                asked.push(ask_both(server, name).map(move |answer| (place, answer)));
            }
            let Ok(next) = timeout(DNS_NEXT_SERVER, asked.next()).await else { continue };
            let Some((place, answer)) = next else {
                return answers.pop().flatten().unwrap_or(Lookup::Unknown("there is no name server".into()));
            };
            if let Lookup::At(_) = answer {
                self.informed.store(place, Ordering::Relaxed);
                return answer;
            }
            let is_believed = denial == Denial::OfAny || self.informed.load(Ordering::Relaxed) == place;
            if answer == Lookup::Absent && is_believed {
                return answer;
            }
            if let Some(kept) = answers.get_mut(place) {
                *kept = Some(answer);
            }
            if let Some(Some(first)) =
                answers.iter().find(|answer| !matches!(answer, Some(Lookup::Unknown(_))))
            {
                return first.clone();
            }
        }
    }
}

/// Gives a whole lookup its deadline.
pub(super) async fn in_time(lookup: impl Future<Output = Lookup>) -> Lookup {
    let found = timeout(DNS_LOOKUP_TIMEOUT, lookup).await;
    found.unwrap_or_else(|_| Lookup::Unknown("no answer in time".into()))
}

impl Dns {
    /// Returns `host:port` of each SRV record of a name, sorted. The list is empty only if a server says so.
    ///
    /// # Errors
    /// No server gives a definite answer.
    pub async fn services(&self, name: &str) -> Result<Vec<String>, String> {
        let mut fqdn =
            Name::from_ascii(name).map_err(|error| format!("{name:?} is not a valid DNS name: {error}"))?;
        fqdn.set_fqdn(true);
        let mut reason = "there is no name server".to_owned();
        for server in &self.servers {
            match timeout(DNS_LOOKUP_TIMEOUT, server.lookup(fqdn.clone(), RecordType::SRV)).await {
                Ok(Ok(answer)) if answer.message().truncation => reason = "the answer was truncated".into(),
                Ok(Ok(answer)) => return Ok(targets(&answer)),
                Ok(Err(error)) if is_absence(&error) => return Ok(Vec::new()),
                Ok(Err(error)) => reason = error.to_string(),
                Err(_) => reason = "no answer in time".into(),
            }
        }
        Err(format!("cannot look up the SRV records of {name}: {reason}"))
    }
}

fn targets(answer: &Answer) -> Vec<String> {
    let targets = answer.answers().iter().filter_map(|record| match &record.data {
        // The root as the target means that there is no such service (RFC 2782).
        RData::SRV(service) if !service.target.is_root() => {
            let host = service.target.to_ascii().to_ascii_lowercase();
            Some(format!("{}:{}", host.trim_end_matches('.'), service.port))
        }
        _ => None,
    });
    targets.collect::<std::collections::BTreeSet<_>>().into_iter().collect()
}

/// Returns whether the server says that the name has no such record.
fn is_absence(error: &NetError) -> bool {
    matches!(error, NetError::Dns(DnsError::NoRecordsFound(none))
        if matches!(none.response_code, ResponseCode::NXDomain | ResponseCode::NoError))
}

async fn ask_both(server: &TokioResolver, name: &Name) -> Lookup {
    let (four, six) = (pin!(ask(server, name, RecordType::A)), pin!(ask(server, name, RecordType::AAAA)));
    let (first, other, is_four) = match select(four, six).await {
        Either::Left((first, other)) => (first, other, true),
        Either::Right((first, other)) => (first, other, false),
    };
    let other = match first {
        Lookup::At(_) => timeout(DNS_OTHER_FAMILY, other).await.unwrap_or(Lookup::Absent),
        Lookup::Absent | Lookup::Unknown(_) => other.await,
    };
    if is_four { merge(first, other) } else { merge(other, first) }
}

async fn ask(server: &TokioResolver, name: &Name, of: RecordType) -> Lookup {
    match server.lookup(name.clone(), of).await {
        Ok(answer) => {
            let addresses = addresses(&answer);
            match (addresses.is_empty(), answer.message().truncation) {
                (false, _) => Lookup::At(addresses),
                (true, true) => Lookup::Unknown("the answer was truncated".into()),
                (true, false) => Lookup::Absent,
            }
        }
        Err(error) if is_absence(&error) => Lookup::Absent,
        Err(error) => Lookup::Unknown(error.to_string()),
    }
}

/// Returns the addresses in an answer.
pub(super) fn addresses(answer: &Answer) -> Vec<IpAddr> {
    let records = answer.answers().iter();
    let addresses = records.filter_map(|record| match &record.data {
        RData::A(address) => Some(IpAddr::V4(address.0)),
        RData::AAAA(address) => Some(IpAddr::V6(address.0)),
        _ => None,
    });
    addresses.collect()
}

/// Parses a name as it is given, without its trailing dot.
pub(super) fn parsed(name: &str) -> Result<Name, Lookup> {
    Name::from_ascii(name)
        .map_err(|error| Lookup::Unknown(format!("{name:?} is not a valid DNS name: {error}")))
}

impl Names for Dns {
    fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup> {
        Box::pin(self.late.ask(fqdn, self.resolve(fqdn)))
    }
}

/// Combines the answers for A and AAAA. A name is absent only if both answers say so.
fn merge(four: Lookup, six: Lookup) -> Lookup {
    match (four, six) {
        (Lookup::At(mut addresses), Lookup::At(more)) => {
            addresses.extend(more);
            Lookup::At(addresses)
        }
        (Lookup::At(addresses), _) | (_, Lookup::At(addresses)) => Lookup::At(addresses),
        (Lookup::Absent, Lookup::Absent) => Lookup::Absent,
        (Lookup::Unknown(reason), _) | (_, Lookup::Unknown(reason)) => Lookup::Unknown(reason),
    }
}

#[cfg(test)]
#[path = "real_names_tests.rs"]
pub(super) mod tests;

//! DNS lookups with three results instead of two: a failed query does not prove that a name is absent
//! (docs/design/README.md).

use std::fmt::Debug;
use std::net::IpAddr;

use futures::future::BoxFuture;

/// Result of a DNS lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// Addresses of the name; never empty.
    At(Vec<IpAddr>),
    /// The name does not exist: NXDOMAIN, or NOERROR with neither an A nor an AAAA record.
    Absent,
    /// Any other result: refused, failed or timed out. The reason is for display.
    Unknown(String),
}

/// A DNS resolver.
pub trait Names: Debug + Send + Sync {
    /// Looks up a fully qualified name, given without its trailing dot. Does not cache, and applies its own
    /// timeout.
    fn lookup<'a>(&'a self, fqdn: &'a str) -> BoxFuture<'a, Lookup>;
}

//! The initial cluster of `setstone etcd`, from its flags and from DNS.
//!
//! A member with data knows its cluster. As in etcd, it starts whatever these flags say, and without them.

use std::net::{IpAddr, Ipv4Addr};

use setstone::config::InitialCluster;

use super::options::Options;
use super::values::{self, Url};
use crate::inputs::services;

/// etcd's default peer port.
const PEER_PORT: u16 = 2380;

/// What the initial cluster depends on, besides the flags.
pub(super) trait World {
    /// Returns whether the data directory belongs to a member already.
    fn has_data(&self) -> bool;
    /// Returns the addresses of a name; none if they cannot be found.
    async fn addresses(&self, name: &str) -> Vec<IpAddr>;
    /// Returns `host:port` of each SRV record of a name.
    async fn services(&self, name: &str) -> Result<Vec<String>, String>;
}

/// Returns the initial cluster. Adds warnings to `warnings`.
///
/// # Errors
/// A member without data is not where the initial cluster has it, or the schemes of the peer URLs differ.
pub(super) async fn initial(
    options: &Options,
    world: &impl World,
    warnings: &mut Vec<String>,
) -> Result<InitialCluster, String> {
    let is_secure = options.listen_peer.iter().any(Url::is_secure);
    let scheme = if is_secure { "https" } else { "http" };
    let listed = options.initial_cluster.iter().find(|(name, _)| *name == options.name).map(|(_, url)| url);
    let default = Url { scheme: scheme.into(), host: "localhost".into(), port: PEER_PORT };
    let advertised = options.advertise_peer.first().or(listed).unwrap_or(&default);
    if let Some(more) = options.advertise_peer.get(1) {
        warnings.push(format!("other members connect to {advertised} only; {more} is ignored"));
    }
    let alone = || (vec![(options.name.clone(), advertised.clone())], advertised.clone());
    let (members, own) = match (&options.discovery, listed) {
        (Some(discovery), _) => match discover(discovery, advertised, world).await {
            Ok(found) => found,
            Err(why) if world.has_data() => {
                warnings.push(format!("--discovery-srv: {why}; the data directory names the members"));
                alone()
            }
            Err(why) => return Err(format!("--discovery-srv: {why}")),
        },
        (None, _) if options.initial_cluster.is_empty() => alone(),
        (None, Some(url))
            if !options.existing && !world.has_data() && !is_same_place(url, advertised, world).await =>
        {
            let name = &options.name;
            return Err(format!(
                "--initial-cluster has {name}={url} but missing from --initial-advertise-peer-urls={advertised}"
            ));
        }
        // The other members know this member by its URL in --initial-cluster.
        (None, _) => (options.initial_cluster.clone(), listed.unwrap_or(advertised).clone()),
    };
    let mut urls =
        members.iter().map(|(_, url)| url).chain(&options.advertise_peer).chain(&options.listen_peer);
    if let Some(other) = urls.find(|url| url.is_secure() != is_secure) {
        return Err(format!(
            "the peer URL {other} is not {scheme}, as --listen-peer-urls is; all members must use the same scheme"
        ));
    }
    Ok(InitialCluster {
        members: members.iter().map(|(name, url)| (name.clone(), url.place())).collect(),
        own: own.place(),
        existing: options.existing,
        token: options.token.clone(),
        force_new: options.force_new_cluster,
        strict: options.strict_reconfig_check,
        max_learners: options.max_learners,
    })
}

/// Returns the members in the SRV records, and this one's URL there. Records have no names, so each member is named by its
/// address: all founders then sort them alike.
async fn discover(
    (domain, suffix): &(String, String),
    advertised: &Url,
    world: &impl World,
) -> Result<(Vec<(String, Url)>, Url), String> {
    let found =
        services::urls(async |name: &str| world.services(name).await, "etcd-server", suffix, domain).await?;
    let mut urls = values::urls(&found.join(","))?;
    // A domain may list its members under both schemes.
    urls.retain(|url| url.is_secure() == advertised.is_secure());
    let mut own = Vec::new();
    for url in &urls {
        if is_same_place(url, advertised, world).await {
            own.push(url.clone());
        }
    }
    match <[Url; 1]>::try_from(own) {
        Ok([own]) => Ok((urls.into_iter().map(|url| (url.place(), url)).collect(), own)),
        Err(own) => Err(format!(
            "{} of the records ({}) lead to --initial-advertise-peer-urls={advertised}; exactly one must",
            own.len(),
            found.join(", ")
        )),
    }
}

/// Returns whether two URLs have the same port, and the same host or a common address.
async fn is_same_place(one: &Url, other: &Url, world: &impl World) -> bool {
    let addresses = async |host: &str| match ip(host) {
        Some(address) => vec![address],
        None => world.addresses(host).await,
    };
    if one.port != other.port || one.host == other.host {
        return one.place() == other.place();
    }
    let (ones, others) = (addresses(&one.host).await, addresses(&other.host).await);
    ones.iter().any(|address| others.contains(address))
}

/// Returns the address that a host stands for without DNS.
pub(super) fn ip(host: &str) -> Option<IpAddr> {
    if host == "localhost" { Some(Ipv4Addr::LOCALHOST.into()) } else { host.parse().ok() }
}

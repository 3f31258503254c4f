//! The configuration of `setstone etcd`: etcd's own flags, with the settings of a member applied to them. Pure.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use setstone::config::{
    AlsoListen, Cluster, Config, InitialCluster, Internal, Maintenance, Seeding, Tuning, UnixSockets,
};
use setstone::internal::settings::GRACE_PERIOD;
use setstone::internal::settings::variables::of_variable;
use setstone::internal::settings::{self, Draft, Given, InEtcd, Resolved, Setting};
use setstone_types::limits;

use super::founders::ip;
use super::options::Options;
use super::parse::Values;
use super::values::Url;

/// Returns the configuration without its cluster. A setting comes from etcd's flag, variable or file, else from our variable,
/// else from etcd's default.
pub(super) fn draft(
    options: &Options,
    values: &Values,
    variables: &dyn Fn(&str) -> Option<String>,
) -> Result<Draft, String> {
    let given = |setting: &Setting| {
        let InEtcd::Flag { name, default } = setting.in_etcd else { return None };
        let given = |text: &str, source| (!text.is_empty()).then(|| Given { text: text.to_owned(), source });
        let of_etcd = values.origin(name).and_then(|origin| given(values.text(name), origin.to_string()));
        of_etcd.or_else(|| of_variable(setting, variables)).or_else(|| given(default, format!("--{name}")))
    };
    settings::apply(defaults(options)?, given)
}

/// Makes etcd's database in the data directory the seed, in place of the one in the settings.
pub(super) fn seed_from(store: &Path, draft: &mut Draft) -> Result<(), String> {
    let place = format!("file://{}", store.display()).parse()?;
    // A time or a cluster selects from a folder.
    draft.config.internal.seeding =
        Seeding { jumps: draft.config.internal.seeding.jumps, is_takeover: true, ..Seeding::default() };
    if draft.config.seed.replace(place).is_some() {
        draft.warnings.push(format!("--seed has no effect: a new cluster starts from {}", store.display()));
    }
    Ok(())
}

/// Completes the configuration.
pub(super) fn finish(
    options: &Options,
    mut draft: Draft,
    initial: InitialCluster,
) -> Result<Resolved, String> {
    draft.config.cluster = Cluster::Initial(initial);
    // The schemes of the URLs decide whether the certificates are used.
    let tls = std::mem::take(&mut draft.tls);
    let Draft { config, warnings, .. } = &mut draft;
    let clients = [&options.listen_client[..], &options.listen_metrics].concat();
    config.client_tls = used(tls.for_clients()?, ("client", ""), &clients, warnings)?;
    config.peer_tls = used(tls.for_peers()?, ("peer", "peer-"), &options.listen_peer, warnings)?;
    config.auth.common_names = tls.client.cert_auth && config.client_tls.is_some();
    let requests = &mut config.requests;
    requests.txn_operations =
        at_most("max-txn-ops", requests.txn_operations, limits::TXN_OPERATIONS_MAX, warnings);
    requests.request_bytes =
        at_most("max-request-bytes", requests.request_bytes, limits::REQUEST_BYTES_MAX, warnings);
    requests.concurrent_streams = at_most(
        "max-concurrent-streams",
        requests.concurrent_streams,
        limits::STREAMS_PER_CONNECTION,
        warnings,
    );
    draft.finish()
}

/// etcd has no upper limits, so a larger value must not keep the member from starting.
fn at_most<T: Copy + Ord + std::fmt::Display>(
    name: &str,
    asked: T,
    most: T,
    warnings: &mut Vec<String>,
) -> T {
    if asked > most {
        warnings.push(format!("--{name}={asked} is too large; using the maximum, {most}"));
    }
    asked.min(most)
}

/// Returns `tls` if one of the URLs has TLS. `prefix` begins the names of its flags.
fn used<T>(
    tls: Option<T>,
    (what, prefix): (&str, &str),
    urls: &[Url],
    warnings: &mut Vec<String>,
) -> Result<Option<T>, String> {
    match (urls.iter().find(|url| url.is_secure()), tls, urls.first()) {
        (Some(secure), None, _) => Err(format!(
            "TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {what} url {secure} with HTTPS scheme"
        )),
        (None, Some(_), Some(plain)) => {
            warnings.push(format!(
                "the scheme of {what} url {plain} is HTTP while key/cert files are presented; they are ignored"
            ));
            Ok(None)
        }
        (_, tls, _) => Ok(tls),
    }
}

fn defaults(options: &Options) -> Result<Draft, String> {
    let (secure_clients, plain_clients) = by_scheme(&options.listen_client)?;
    let (secure_admins, plain_admins) = by_scheme(&options.listen_metrics)?;
    let (listen_client, client) = first([&secure_clients[..], &plain_clients].concat());
    let (listen_peer, peer) = first(addresses(options.listen_peer.iter())?);
    let mut admins = plain_admins.iter().chain(&secure_admins).copied();
    let config = Config {
        name: options.name.clone(),
        listen_client,
        listen_peer,
        listen_admin: admins.next(),
        also_listen: AlsoListen { client, peer, admin: admins.collect() },
        unix_sockets: UnixSockets {
            client: sockets(options.listen_client.iter()),
            peer: sockets(options.listen_peer.iter()),
        },
        advertise_client: options.advertise_client.iter().map(ToString::to_string).collect(),
        tuning: tuning(options),
        traces: options.traces.clone(),
        max_voters: limits::PEERS,
        grace_period: GRACE_PERIOD,
        ..Config::on_disk(&options.data_dir)
    };
    let plain_sockets = sockets(options.listen_client.iter().filter(|url| !url.is_secure()));
    let internal = Internal {
        plain_clients,
        plain_sockets,
        secure_admins,
        client_pings: options.pings,
        replaces_etcd: true,
        ..Internal::default()
    };
    Ok(Draft::new(Config { internal, ..config }))
}

/// Returns the minimum and maximum election timeouts for etcd's `--election-timeout`. With them, a new leader
/// is elected after one to two times `election`, as in etcd.
///
/// A follower waits for the maximum timeout, and for the minimum one more if its leader is only silent
/// (`docs/design/time.md`). The options guarantee that `election` is at least five heartbeats.
fn election_range(election: Duration, heartbeat: Duration) -> (Duration, Duration) {
    ((election / 3).max(3 * heartbeat), election)
}

fn tuning(options: &Options) -> Tuning {
    let default = Tuning::default();
    let heartbeat = options.heartbeat.unwrap_or(default.heartbeat);
    let (election_min, election_max) = match options.election {
        Some(election) => election_range(election, heartbeat),
        // etcd's default election timeout is ten times its default heartbeat.
        None if options.heartbeat.is_some() && default.election_min < 5 * heartbeat => {
            election_range(10 * heartbeat, heartbeat)
        }
        None => (default.election_min, default.election_max),
    };
    Tuning {
        heartbeat,
        election_min,
        election_max,
        lease_checkpoint: options.lease_checkpoint.then_some(limits::LEASE_CHECKPOINT),
        maintenance: Maintenance {
            corrupt_check_at_start: options.initial_corrupt_check,
            ..Maintenance::default()
        },
        ..default
    }
}

/// Returns the Unix sockets to listen on.
fn sockets<'a>(urls: impl Iterator<Item = &'a Url>) -> Vec<PathBuf> {
    urls.filter_map(Url::socket).map(Path::to_owned).collect()
}

/// Returns the first address to listen on, and the others. Port 0 stands for Unix sockets only.
fn first(addresses: Vec<SocketAddr>) -> (SocketAddr, Vec<SocketAddr>) {
    let mut all = addresses.into_iter();
    (all.next().unwrap_or((Ipv4Addr::LOCALHOST, 0).into()), all.collect())
}

/// Returns the addresses with TLS, and those without.
fn by_scheme(urls: &[Url]) -> Result<(Vec<SocketAddr>, Vec<SocketAddr>), String> {
    let of = |is_secure: bool| addresses(urls.iter().filter(|url| url.is_secure() == is_secure));
    let (secure, plain) = (of(true)?, of(false)?);
    match secure.iter().find(|address| plain.contains(address)) {
        Some(both) => Err(format!("{both} cannot be served both with and without TLS; use another port")),
        None => Ok((secure, plain)),
    }
}

/// Returns the addresses to listen on, without duplicates. As in Go, an unspecified address covers both families, and so
/// replaces all others with the same port.
fn addresses<'a>(urls: impl Iterator<Item = &'a Url>) -> Result<Vec<SocketAddr>, String> {
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for url in urls.filter(|url| url.socket().is_none()) {
        let ip = ip(&url.host).ok_or_else(|| format!("expected IP in URL for binding ({url})"))?;
        let address =
            SocketAddr::new(if ip.is_unspecified() { Ipv6Addr::UNSPECIFIED.into() } else { ip }, url.port);
        let covered =
            |by: &SocketAddr| by.port() == address.port() && (by.ip().is_unspecified() || *by == address);
        if address.port() == 0 || !addresses.iter().any(covered) {
            addresses.push(address);
        }
    }
    let everywhere: Vec<u16> =
        addresses.iter().filter(|address| address.ip().is_unspecified()).map(SocketAddr::port).collect();
    addresses.retain(|address| address.ip().is_unspecified() || !everywhere.contains(&address.port()));
    Ok(addresses)
}

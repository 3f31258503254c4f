//! The defaults of `setstone serve` and of an embedded member, which depend on the pod.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use super::draft::{Draft, Resolved, note_if_alone};
use super::setting::Setting;
use super::values::boolean;
use super::{Given, apply};
use crate::config::{Cluster, Config, Data, Internal, SizeFrom};
use crate::identity::PodFacts;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
pub const ADMIN_PORT: u16 = 2381;
/// Default drain delay in a pod. Kubernetes takes about that long to remove an endpoint from its services.
const POD_DRAIN_DELAY: Duration = Duration::from_secs(3);
/// Default grace period. It is shorter than Kubernetes' default of 30 s.
pub const GRACE_PERIOD: Duration = Duration::from_secs(25);

/// What a process knows about the place where it runs.
pub struct Surroundings<'a> {
    /// Returns the value of an environment variable.
    pub variables: &'a dyn Fn(&str) -> Option<String>,
    /// Text of `/etc/resolv.conf`. Empty if there is no such file.
    pub resolv_conf: &'a str,
}

impl Surroundings<'_> {
    pub(super) fn has(&self, variable: &str) -> bool {
        (self.variables)(variable).is_some_and(|value| !value.is_empty())
    }

    /// Returns whether the process runs in a pod, of a StatefulSet or of any other kind.
    pub(crate) fn is_pod(&self) -> bool {
        ["SETSTONE_POD_NAME", "SETSTONE_POD_IP", "KUBERNETES_SERVICE_HOST"].iter().any(|name| self.has(name))
    }
}

/// Applies the settings for which `given` has a value to the defaults. Those that depend on nothing come from `base`.
///
/// # Errors
/// A setting is invalid, and the message has its source and its value; or settings contradict each other.
pub fn resolve(
    given: impl Fn(&'static Setting) -> Option<Given>,
    around: &Surroundings<'_>,
    base: Config,
) -> Result<Resolved, String> {
    // Some defaults depend on other settings.
    let first = apply(Draft::new(Config { name: String::new(), ..base.clone() }), &given)?;
    let pod_ip = pod_ip(around)?;
    let defaults = defaults(&first, pod_ip, around, base)?;
    let mut resolved = apply(Draft::new(defaults), &given)?.finish()?;
    let config = &mut resolved.config;
    if let Cluster::StatefulSet { pod, .. } = &mut config.cluster {
        // All pods of a StatefulSet use the same ports.
        (pod.client_port, pod.peer_port) = (config.listen_client.port(), config.listen_peer.port());
    }
    if config.advertise_client.is_empty() {
        let scheme = if config.client_tls.is_some() { "unixs" } else { "unix" };
        let urls = config.unix_sockets.client.iter().map(|path| format!("{scheme}://{}", path.display()));
        config.advertise_client = urls.collect();
    }
    if pod_ip.is_some_and(|ip| ip.is_ipv6()) || matches!(config.cluster, Cluster::StatefulSet { .. }) {
        listen_on_both_families(config);
    }
    if let (Cluster::Single, Some(asked)) = (&config.cluster, sign_of_peers(first.expected, around)) {
        note_if_alone(config, asked);
    }
    Ok(resolved)
}

/// Makes `0.0.0.0` cover IPv6 too, so that the same manifest serves clusters of either family, and of both.
fn listen_on_both_families(config: &mut Config) {
    let first =
        [&mut config.listen_client, &mut config.listen_peer].into_iter().chain(&mut config.listen_admin);
    let also = &mut config.also_listen;
    let further = [
        &mut also.client,
        &mut also.admin,
        &mut config.internal.plain_clients,
        &mut config.internal.secure_admins,
    ];
    let ports = first.chain(further.into_iter().flatten());
    ports.filter(|at| at.ip().is_unspecified()).for_each(|at| at.set_ip(Ipv6Addr::UNSPECIFIED.into()));
}

/// Says which variable shows that this process is meant to be one of several pods.
fn sign_of_peers(expected: Option<u16>, around: &Surroundings<'_>) -> Option<&'static str> {
    let value = |name| (around.variables)(name).filter(|text| !text.is_empty());
    if value("SETSTONE_POD_INDEX").is_some_and(|index| index != "0") {
        return Some("SETSTONE_POD_INDEX shows that this is not the first pod");
    }
    // Without `expected`, the StatefulSet names the number of founders.
    (expected.is_none() && value("SETSTONE_SERVICE_NAME").is_some())
        .then_some("SETSTONE_SERVICE_NAME asks for peers")
}

/// Returns the defaults for a member with the settings of `given`.
fn defaults(
    given: &Draft,
    pod_ip: Option<IpAddr>,
    around: &Surroundings<'_>,
    base: Config,
) -> Result<Config, String> {
    let cluster = cluster(given, around)?;
    let is_pod = matches!(cluster, Cluster::StatefulSet { .. });
    let has_api =
        given.config.api_server.is_some() || (around.variables)("KUBERNETES_SERVICE_HOST").is_some();
    let name = if given.config.name.is_empty() { default_name(&cluster) } else { given.config.name.clone() };
    let any = pod_ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    let listens_at = |is_reached| if is_reached { any } else { Ipv4Addr::LOCALHOST.into() };
    // The probes and metrics of a member that other machines use come from other machines too.
    let mut client_addresses = given.config.also_listen.client.iter().chain([&given.config.listen_client]);
    let is_exposed = client_addresses.any(|address| !address.ip().is_loopback());
    let (is_for_others, has_password) =
        (serves_other_machines(given, around), given.config.root_password_file.is_some());
    let serves_others = is_for_others || has_password;
    Ok(Config {
        data: Data::Directory(format!("{name}.setstone").into()),
        name,
        listen_client: SocketAddr::new(listens_at(serves_others), CLIENT_PORT),
        listen_peer: cluster.own_peer_address(any).unwrap_or(SocketAddr::new(any, PEER_PORT)),
        listen_admin: Some(SocketAddr::new(listens_at(serves_others || is_exposed), ADMIN_PORT)),
        cluster,
        size_from: match (is_pod, has_api) {
            (true, true) => SizeFrom::StatefulSet,
            (true, false) => SizeFrom::Setting,
            (false, _) => SizeFrom::Fixed,
        },
        drain_delay: if is_pod { POD_DRAIN_DELAY } else { Duration::ZERO },
        grace_period: GRACE_PERIOD,
        internal: Internal {
            remote_needs_login: has_password && !is_for_others && !is_exposed,
            pod_ips: pod_ips(around)?,
            ..base.internal
        },
        ..base
    })
}

/// Returns whether the client port is for other machines by default, whatever users there are.
fn serves_other_machines(given: &Draft, around: &Surroundings<'_>) -> bool {
    // The image sets that variable. A published port does not lead to a container's loopback address.
    let is_container = (around.variables)("SETSTONE_IN_CONTAINER").is_some_and(|it| boolean(&it) == Ok(true));
    around.is_pod() || is_container || given.peers.is_some() || given.tls.client.trusted_ca.is_some()
}

fn pod_ip(around: &Surroundings<'_>) -> Result<Option<IpAddr>, String> {
    let value = (around.variables)("SETSTONE_POD_IP").filter(|text| !text.is_empty());
    value
        .map(|value| value.parse().map_err(|_| format!("SETSTONE_POD_IP={value:?}: not an IP address")))
        .transpose()
}

/// Reads the downward API's `status.podIPs`.
fn pod_ips(around: &Surroundings<'_>) -> Result<Vec<IpAddr>, String> {
    let value = (around.variables)("SETSTONE_POD_IPS").unwrap_or_default();
    let addresses: Result<_, _> = super::values::list(&value).iter().map(|address| address.parse()).collect();
    addresses.map_err(|_| format!("SETSTONE_POD_IPS={value:?}: not a list of IP addresses"))
}

/// Returns the name of a member that was given none.
fn default_name(cluster: &Cluster) -> String {
    match cluster {
        // Only `setstone etcd` has an initial cluster.
        Cluster::Single | Cluster::Initial(_) => "setstone-0".into(),
        Cluster::StatefulSet { pod, .. } => pod.pod_name.clone(),
        Cluster::Fixed { ordinal, .. } => format!("setstone-{ordinal}"),
    }
}

/// Returns the kind of cluster. `SETSTONE_POD_NAME` makes the member a pod of a StatefulSet, `--peers` makes
/// it a member of a fixed list. With neither, it runs alone.
fn cluster(given: &Draft, around: &Surroundings<'_>) -> Result<Cluster, String> {
    if (around.variables)("SETSTONE_POD_NAME").is_none_or(|name| name.is_empty()) {
        return Ok(given.fixed_cluster()?.unwrap_or(Cluster::Single));
    }
    if given.peers.is_some() || given.ordinal.is_some() {
        return Err(
            "SETSTONE_POD_NAME is set, so this is a pod of a StatefulSet; remove --peers and --ordinal, which are for members outside one"
                .into(),
        );
    }
    let pod = PodFacts::from(around.variables, around.resolv_conf).map_err(|error| error.to_string())?;
    let missing =
        "SETSTONE_EXPECTED (or --expected) is not set: a pod needs the number of pods at the first install";
    let from_set = (around.variables)("KUBERNETES_SERVICE_HOST").map(|_| 0);
    Ok(Cluster::StatefulSet { pod, expected: given.expected.or(from_set).ok_or(missing)? })
}

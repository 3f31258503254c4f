//! Who the member is, and where it listens.

use std::net::SocketAddr;

use crate::client::Endpoint;
use crate::config::{Data, SizeFrom, duration};
use crate::settings::draft::Draft;
use crate::settings::setting::Setting;
use crate::settings::values::{
    address, boolean, choice, list, name, number, origins, path, peers, positive, put, some, url,
};

const BY_HAND: &str = "the members are those of --initial-cluster and of `member add`";

pub(super) const PLACE: &[Setting] = &[
    Setting::new("config", "FILE", |_, _| Ok(()))
        .help("TOML file with settings. Each key is the name of a flag without the leading dashes")
        .not_in_etcd("use --config-file")
        .of_process(),
    Setting::new("name", "NAME", |d, text| put(&mut d.config.name, name(text)))
        .help("Name of this member. By default it is the pod's name, and outside a pod setstone-ORDINAL")
        .not_in_etcd("use etcd's --name or ETCD_NAME"),
    Setting::new("data-dir", "DIR", |d, text| put(&mut d.config.data, path(text).map(Data::Directory)))
        .help("Data directory. By default it is NAME.setstone")
        .not_in_etcd("use etcd's --data-dir or ETCD_DATA_DIR"),
    Setting::new("engine", "disk|memory", engine)
        .help("Where to keep the data. With memory, it is lost when the process ends")
        .by_default("disk"),
    Setting::new("memory", "", memory)
        .help("Keep the data only in memory. Same as --engine memory"),
    Setting::new("expected", "N", |d, text| some(&mut d.expected, positive(text)))
        .help("Number of pods at the first install. It may be raised later, but never lowered. Without it, a pod of Kubernetes bootstraps a cluster only if it can read its StatefulSet")
        .not_in_etcd(BY_HAND),
    Setting::new("size-from", "kubernetes|setting|fixed", |d, text| put(&mut d.config.size_from, size_from(text)))
        .help("Source of the desired number of pods: the pod's StatefulSet (kubernetes), the number set by `setstone members resize` (setting), or none (fixed). By default it is kubernetes in a pod of Kubernetes, setting in any other pod, and fixed outside a pod")
        .not_in_etcd(BY_HAND),
    Setting::new("api-server", "URL", |d, text| some(&mut d.config.api_server, url(text)))
        .help("API server that needs no credentials, such as a playground's. By default the member asks the Kubernetes API server, with the pod's service account token")
        .not_in_etcd(BY_HAND),
    Setting::new("max-voters", "N", |d, text| put(&mut d.config.max_voters, number(text)))
        .help("Maximum number of voting members. Further members are spares: they hold all data and serve clients, but do not vote")
        .by_default("5")
        .not_in_etcd(BY_HAND),
    Setting::new("move-vote-after", "TIME", |d, text| put(&mut d.config.internal.move_vote_after, duration::parse(text)))
        .help("Time for which a voter must be silent before a spare takes its vote. With 0, a silent voter keeps its vote")
        .by_default("1m")
        .not_in_etcd(BY_HAND),
    Setting::new("zone", "NAME", |d, text| some(&mut d.config.internal.zone, Ok(text.trim().to_owned())))
        .help("Zone in which this member runs. In Kubernetes, the zone of the pod's node takes precedence"),
    Setting::new("preferred-leader-zones", "LIST", |d, text| put(&mut d.config.internal.preferred_leader_zones, Ok(list(text))))
        .help("Zones in which the leader should run. After ten minutes, a leader in another zone hands over to a healthy voter in one of them. Set it on all members"),
    Setting::new("peers", "LIST", |d, text| some(&mut d.peers, peers(text)))
        .help("Outside a StatefulSet: peer addresses (host:port) of all members, in the order of their ordinals")
        .not_in_etcd(BY_HAND),
    Setting::new("ordinal", "N", |d, text| some(&mut d.ordinal, number(text)))
        .help("With --peers: position of this member in the list, counted from 0")
        .not_in_etcd(BY_HAND),
    Setting::new("dns-server", "ADDRESS", |d, text| some(&mut d.config.dns_server, address(text)))
        .help("Name server (ip:port) to use instead of the system's"),
    Setting::new("drain-delay", "TIME", |d, text| put(&mut d.config.drain_delay, duration::parse(text)))
        .help("Time after SIGTERM during which the member still accepts requests. By default it is 3s in a pod, and otherwise 0s"),
    Setting::new("grace-period", "TIME", |d, text| put(&mut d.config.grace_period, duration::parse(text)))
        .help("Maximum time for an orderly stop")
        .by_default("25s"),
    Setting::new("exit-with-stdin", "", |d, text| put(&mut d.process.exit_with_stdin, boolean(text)))
        .help("Stop when standard input closes, as it does when the parent process dies")
        .of_process(),
];

pub(super) const PORTS: &[Setting] = &[
    Setting::new("listen-client", "ADDRESS", listen_client)
        .help("Address (ip:port or unix://PATH) for connections from clients. By default it is port 2379 of the pod's IP; of 0.0.0.0 in the image, with --peers, --root-password-file or --trusted-ca-file; and otherwise of 127.0.0.1")
        .not_in_etcd("use --listen-client-urls"),
    Setting::new("listen-client-plain", "LIST", listen_client_plain)
        .help("Further addresses (ip:port) for clients, which have no TLS although --listen-client has")
        .not_in_etcd("add http URLs to --listen-client-urls"),
    Setting::new("listen-peer", "ADDRESS", |d, text| put(&mut d.config.listen_peer, address(text)))
        .help("Address (ip:port) for connections from other members. By default it is this member's entry in --peers, or else port 2380 of the pod's IP or of 0.0.0.0. A member without peers opens no peer port")
        .not_in_etcd("use --listen-peer-urls"),
    Setting::new("listen-admin", "ADDRESS", listen_admin)
        .help("Address (ip:port) for probes, metrics and status, or none to disable them. By default it is port 2381 of the pod's IP, or else of 0.0.0.0; but of 127.0.0.1 if only this machine is served")
        .not_in_etcd("use --listen-metrics-urls"),
    Setting::new("listen-admin-tls", "LIST", listen_admin_tls)
        .help("Further addresses (ip:port) for probes, metrics and status, with the TLS of the client port")
        .not_in_etcd("add https URLs to --listen-metrics-urls"),
    Setting::new("advertise-client-url", "LIST", |d, text| put(&mut d.advertised, Endpoint::list(text).map_err(|error| error.to_string())))
        .help("URLs at which clients reach this member. By default they follow from the pod's name, or else from --listen-client")
        .not_in_etcd("use --advertise-client-urls"),
    Setting::new("cors", "LIST", |d, text| put(&mut d.config.cors, origins(text)))
        .help("Origins whose web pages may call the client port and read responses, or * for all. The member's own pages always may")
        .in_etcd("cors", "*"),
    Setting::new("host-whitelist", "LIST", |d, text| put(&mut d.config.internal.hosts, Ok(list(text))))
        .help("Hosts that HTTP requests to a client port without TLS may name, or * for all. It protects against DNS rebinding; gRPC calls are not checked. By default all may be named, but without users a web page must use an IP address or localhost")
        .in_etcd("host-whitelist", "*"),
    Setting::new("pages", "true|false", |d, text| put(&mut d.config.pages, boolean(text)))
        .help("Whether browsers get a web page at / of the admin port and of the client port")
        .by_default("true"),
];

fn engine(draft: &mut Draft, text: &str) -> Result<(), String> {
    draft.needs_disk = choice(text, "an engine", &[("disk", true), ("memory", false)])?;
    match (&draft.config.data, draft.needs_disk) {
        (Data::Memory, true) => Err("needs a data directory; set data-dir".into()),
        (Data::Directory(_), true) => Ok(()),
        (_, false) => put(&mut draft.config.data, Ok(Data::Memory)),
    }
}

fn memory(draft: &mut Draft, text: &str) -> Result<(), String> {
    match (boolean(text)?, draft.needs_disk) {
        (true, true) => Err("contradicts --engine disk; remove one of them".into()),
        (true, false) => put(&mut draft.config.data, Ok(Data::Memory)),
        (false, _) => Ok(()),
    }
}

fn size_from(text: &str) -> Result<SizeFrom, String> {
    let sources =
        [("kubernetes", SizeFrom::StatefulSet), ("setting", SizeFrom::Setting), ("fixed", SizeFrom::Fixed)];
    choice(text, "a source of the size", &sources)
}

fn listen_client(draft: &mut Draft, text: &str) -> Result<(), String> {
    let Some(socket) = text.strip_prefix("unix://") else {
        return put(&mut draft.config.listen_client, address(text));
    };
    draft.config.unix_sockets.client =
        vec![path(socket).map_err(|_| "has no path of a socket; use unix://PATH")?];
    // The socket replaces the port.
    draft.config.listen_client.set_port(0);
    Ok(())
}

fn listen_admin(draft: &mut Draft, text: &str) -> Result<(), String> {
    let is_wanted = !text.trim().eq_ignore_ascii_case("none");
    put(&mut draft.config.listen_admin, is_wanted.then(|| address(text)).transpose())
}

/// Parses addresses that differ in TLS from `first`, so that none may equal it.
fn further(text: &str, first: Option<SocketAddr>) -> Result<Vec<SocketAddr>, String> {
    let addresses = list(text).iter().map(|item| address(item)).collect::<Result<Vec<_>, _>>()?;
    match first.filter(|first| addresses.contains(first)) {
        Some(first) => Err(format!("{first} cannot be served both with and without TLS; use another port")),
        None => Ok(addresses),
    }
}

fn listen_client_plain(draft: &mut Draft, text: &str) -> Result<(), String> {
    draft.config.internal.plain_clients = further(text, Some(draft.config.listen_client))?;
    draft.config.also_listen.client.extend(&draft.config.internal.plain_clients);
    Ok(())
}

fn listen_admin_tls(draft: &mut Draft, text: &str) -> Result<(), String> {
    draft.config.internal.secure_admins = further(text, draft.config.listen_admin)?;
    draft.config.also_listen.admin.extend(&draft.config.internal.secure_admins);
    Ok(())
}

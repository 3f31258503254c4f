//! Environment variables: the value of a setting, and those that look like settings and have no effect.

use std::ffi::OsString;

use super::Given;
use super::setting::{InEtcd, Setting};
use super::table;

/// The variables that describe a pod or its container, without their prefix.
const OF_POD: [&str; 8] = [
    "POD_NAME",
    "POD_NAMESPACE",
    "POD_INDEX",
    "POD_IP",
    "POD_IPS",
    "SERVICE_NAME",
    "CLUSTER_DOMAIN",
    "IN_CONTAINER",
];
/// The variables of client commands, which run in the same pod.
const OF_CLIENTS: [&str; 16] = [
    "ENDPOINTS",
    "ADMIN",
    "TIMEOUT",
    "USER",
    "PASSWORD",
    "PASSWORD_FILE",
    "CACERT",
    "CERT",
    "KEY",
    "INSECURE_SKIP_TLS_VERIFY",
    "FROM",
    "FROM_USER",
    "FROM_PASSWORD",
    "FROM_CACERT",
    "FROM_CERT",
    "FROM_KEY",
];

/// The program that runs the member.
#[derive(Clone, Copy)]
pub enum Runner<'a> {
    Serve,
    /// A program that embeds it.
    Host,
    /// `setstone etcd`, which knows these variables of etcd.
    Etcd(&'a dyn Fn(&str) -> bool),
}

/// Returns the value of a setting's variable. An empty variable counts as unset.
pub fn of_variable(setting: &Setting, variables: &dyn Fn(&str) -> Option<String>) -> Option<Given> {
    let source = setting.variable();
    variables(&source).filter(|text| !text.is_empty()).map(|text| Given { text, source })
}

/// Returns the variables with one of these prefixes. Refuses a value that is not UTF-8: it would count as unset, and a
/// member would run without its root password, for example.
pub fn as_text(
    prefixes: &[&str],
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<(String, String)>, String> {
    let named = variables.into_iter().map(|(name, value)| (name.to_string_lossy().into_owned(), value));
    let text = |(name, value): (String, OsString)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(_) => Err(format!("the value of {name} is not UTF-8")),
    };
    named.filter(|(name, _)| prefixes.iter().any(|prefix| name.starts_with(prefix))).map(text).collect()
}

/// Returns a warning for each variable with our prefix or etcd's that has no effect. No warning has a value.
pub fn without_effect(runner: Runner<'_>, variables: &[(String, String)]) -> Vec<String> {
    idle(runner, variables).map(|variable| variable.warning).collect()
}

/// A variable that has no effect.
pub(super) struct IdleVariable<'a> {
    pub(super) name: &'a str,
    pub(super) value: &'a str,
    pub(super) warning: String,
}

/// Iterates over the variables with our prefix or etcd's that have no effect.
pub(super) fn idle<'a>(
    runner: Runner<'a>,
    variables: &'a [(String, String)],
) -> impl Iterator<Item = IdleVariable<'a>> {
    let set = variables.iter().filter(|(name, value)| !value.is_empty() && !is_service_link(name, value));
    set.filter_map(move |(name, value)| {
        let warning = format!("{name} has no effect: {}", reason(runner, name)?);
        Some(IdleVariable { name, value, warning })
    })
}

fn reason(runner: Runner<'_>, name: &str) -> Option<String> {
    let flag = |rest: &str| rest.to_ascii_lowercase().replace('_', "-");
    if let Some(rest) = name.strip_prefix("ETCD_") {
        let flag = flag(rest);
        let is_same = |setting: &&Setting| {
            setting.name == flag || matches!(setting.in_etcd, InEtcd::Flag { name, .. } if name == flag)
        };
        return match (runner, table::all().find(is_same)) {
            (Runner::Serve, Some(setting)) => Some(format!("use {}", setting.variable())),
            (Runner::Serve, None) => Some("only `setstone etcd` reads the variables of etcd".into()),
            // The program may have its own use for them.
            (Runner::Host, _) => None,
            (Runner::Etcd(is_known), _) => {
                (!is_known(name)).then(|| "unrecognized environment variable".into())
            }
        };
    }
    let rest = name.strip_prefix("SETSTONE_").filter(|rest| !OF_CLIENTS.contains(rest))?;
    match (runner, table::find(&flag(rest)).filter(|setting| setting.variable() == name)) {
        (Runner::Etcd(_), Some(Setting { in_etcd: InEtcd::Instead(instead), .. })) => Some((*instead).into()),
        (Runner::Host, Some(setting)) if setting.is_of_process => {
            Some("an embedded member leaves this to its program".into())
        }
        (_, Some(_)) => None,
        (Runner::Serve | Runner::Host, None) if OF_POD.contains(&rest) => None,
        // The image sets it.
        (Runner::Etcd(_), None) if rest == "IN_CONTAINER" => None,
        (_, None) if rest == "ROOT_PASSWORD" => {
            Some("write the password to a file, and name that in SETSTONE_ROOT_PASSWORD_FILE".into())
        }
        (Runner::Host, None) => Some("a member has no such setting".into()),
        (_, None) => Some("this command has no such setting; its --help lists them".into()),
    }
}

/// Returns whether the kubelet has made this variable, for a service with a name such as `setstone` or `etcd-client`.
fn is_service_link(name: &str, value: &str) -> bool {
    let has_port = |(_, rest): (&str, &str)| rest.starts_with(|c: char| c.is_ascii_digit());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.rsplit_once("_PORT_").is_some_and(has_port)
        || name.ends_with("_PORT") && value.contains("://")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_without_effect_is_named_with_what_to_use() {
        let etcd = Runner::Etcd(&|name| name == "ETCD_NAME");
        for (runner, name, expected) in [
            (Runner::Serve, "ETCD_QUOTA_BACKEND_BYTES", Some("use SETSTONE_QUOTA_BACKEND_BYTES")),
            (Runner::Serve, "ETCD_SNAPSHOT_CATCHUP_ENTRIES", Some("use SETSTONE_LOG_ENTRIES_KEPT")),
            (Runner::Serve, "ETCD_WAL_DIR", Some("only `setstone etcd`")),
            (Runner::Serve, "SETSTONE_ROOT_PASSWORD", Some("SETSTONE_ROOT_PASSWORD_FILE")),
            (Runner::Serve, "SETSTONE_max_txn_ops", Some("no such setting")),
            (Runner::Serve, "SETSTONE_MAX_TXN_OPS", None),
            (Runner::Serve, "SETSTONE_POD_IP", None),
            (Runner::Serve, "SETSTONE_CACERT", None),
            (Runner::Serve, "SETSTONE_PEERS_SERVICE_PORT_CLIENT", None),
            (Runner::Serve, "SETSTONE_PORT_2379_TCP_ADDR", None),
            (Runner::Serve, "ETCDCTL_API", None),
            (Runner::Host, "SETSTONE_LOG", Some("leaves this to its program")),
            (Runner::Host, "SETSTONE_DATADIR", Some("no such setting")),
            (Runner::Host, "SETSTONE_POD_IP", None),
            (Runner::Host, "ETCD_NAME", None),
            (etcd, "ETCD_NAME", None),
            (etcd, "ETCD_WHAT", Some("unrecognized")),
            (etcd, "SETSTONE_SEED", None),
            (etcd, "SETSTONE_IN_CONTAINER", None),
            (etcd, "SETSTONE_LISTEN_CLIENT", Some("use --listen-client-urls")),
        ] {
            let said = without_effect(runner, &[(name.into(), "secret".into())]).concat();
            assert!(expected.map_or(said.is_empty(), |words| said.contains(words)), "{name}: {said}");
            assert!(!said.contains("secret"));
        }
    }
}

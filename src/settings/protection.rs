//! Settings that were meant to protect the data, and have no effect. A warning about one is read after the leak or the
//! loss, so they end the start of a member.
//!
//! A switch with the value `false` asks for nothing, so it only warns. So do the variables of client commands, the
//! service links of Kubernetes, and etcd's variables beside TLS that works.

use super::variables::{self, IdleVariable, Runner};
use super::{Resolved, Surroundings, values};
use crate::config::{Cluster, Config};

/// Parts of the names of settings about TLS, and about passwords.
const OF_TLS: [&str; 7] = ["CERT", "KEY_FILE", "CA_FILE", "CRL", "TLS", "SSL", "CIPHER"];
const OF_PASSWORDS: [&str; 3] = ["ROOT", "PASS", "PWD"];
/// Parts of the names of other protecting settings. Each file that a member reads has secrets, trust or settings.
const OF_PROTECTION: [&str; 6] = ["_FILE", "AUTH", "TRUSTED", "ENCRYPT", "BACKUP", "AUDIT"];

/// Checks that every protection in the settings and in `variables` has an effect.
///
/// # Errors
/// Names each one that has none, without its value.
pub fn check(
    runner: Runner<'_>,
    settings: &Resolved,
    variables: &[(String, String)],
    around: &Surroundings<'_>,
) -> Result<(), String> {
    let idle = variables::idle(runner, variables).filter(|it| is_ours(runner, it.name, &settings.config));
    let mut mistakes: Vec<_> =
        idle.filter(|variable| should_protect(variable, &settings.config)).map(|it| it.warning).collect();
    if let Runner::Etcd(_) = runner {
        mistakes.extend(unused_certificates(&settings.config, around));
    }
    // The manifests of a pod may be older than its image, and those of 0.7.0 set these without a folder.
    if !around.is_pod() {
        mistakes.extend_from_slice(&settings.idle_backup_settings);
    }
    if let Some(backups) = &settings.config.tuning.maintenance.backups {
        mistakes.extend(backups.to.unused_key(variables));
    }
    if mistakes.is_empty() {
        return Ok(());
    }
    Err(format!(
        "a setting that should protect the data would be ignored; correct or remove it: {}",
        mistakes.join("; ")
    ))
}

/// Returns whether a variable without effect can only have been meant for the member.
fn is_ours(runner: Runner<'_>, name: &str, config: &Config) -> bool {
    match runner {
        Runner::Serve => true,
        // etcd ignores the variables that it does not know, and the scripts around it have such.
        Runner::Etcd(_) => name.starts_with("SETSTONE_"),
        // A program may use our prefix for its own settings. These are ours without `_FILE`, unless it has passed them on.
        Runner::Host => match name {
            "SETSTONE_ROOT_PASSWORD" => config.root_password_file.is_none(),
            "SETSTONE_BACKUP_KEY" => config.internal.backup_key_file.is_none(),
            "SETSTONE_TRUSTED_CA" => config.client_tls.is_none(),
            "SETSTONE_PEER_CERT" | "SETSTONE_PEER_KEY" | "SETSTONE_PEER_TRUSTED_CA" => {
                config.peer_tls.is_none()
            }
            _ => false,
        },
    }
}

/// Names our variables with a certificate that `setstone etcd` ignores, as etcd does, because no URL has TLS.
fn unused_certificates(config: &Config, around: &Surroundings<'_>) -> impl Iterator<Item = String> {
    let ports = [
        ("SETSTONE_CERT_FILE", config.client_tls.is_some(), "--listen-client-urls"),
        ("SETSTONE_PEER_CERT_FILE", config.peer_tls.is_some(), "--listen-peer-urls"),
    ];
    let unused = ports.into_iter().filter(move |(name, has_tls, _)| !has_tls && around.has(name));
    unused.map(|(name, _, urls)| format!("{name} has no effect without https in {urls}"))
}

/// Returns whether a variable without effect asks for a protection that the member lacks.
fn should_protect(variable: &IdleVariable<'_>, config: &Config) -> bool {
    let name = variable.name.to_ascii_uppercase();
    let names = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    if values::boolean(variable.value) == Ok(false) && !names(&OF_PASSWORDS) {
        return false;
    }
    let Some(of_etcd) = name.strip_prefix("ETCD_") else {
        return names(&OF_TLS) || names(&OF_PASSWORDS) || names(&OF_PROTECTION);
    };
    // Beside TLS that works, etcd's variables are left over from a move, or belong to a client.
    let has_peer_port = !matches!(config.cluster, Cluster::Single);
    let has_tls = if of_etcd.starts_with("PEER_") && has_peer_port {
        config.peer_tls.is_some()
    } else {
        config.client_tls.is_some()
    };
    // Bitnami's image of etcd reads that variable.
    let lacks_root = of_etcd.starts_with("ROOT_PASSWORD") && config.root_password_file.is_none();
    !has_tls && (names(&OF_TLS) || lacks_root)
}

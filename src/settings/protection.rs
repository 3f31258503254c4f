//! Settings that were meant to protect the data, and have no effect. A warning about one is read after the leak or the
//! loss, so they end the start of `setstone serve`.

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
    settings: &Resolved,
    variables: &[(String, String)],
    around: &Surroundings<'_>,
) -> Result<(), String> {
    let idle = variables::idle(Runner::Serve, variables);
    let mut mistakes: Vec<_> =
        idle.filter(|variable| should_protect(variable, &settings.config)).map(|it| it.warning).collect();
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

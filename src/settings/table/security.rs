//! Certificates and users.

use std::time::Duration;

use crate::config::duration;
use crate::settings::draft::Draft;
use crate::settings::setting::Setting;
use crate::settings::values::{boolean, list, number, path, put, some};
use crate::transport::tls::is_supported_suite;

pub(super) const TLS: &[Setting] = &[
    Setting::new("cert-file", "FILE", |d, text| some(&mut d.tls.client.certificate, path(text)))
        .help("Certificate of the client port, in PEM or DER, followed by its intermediate certificates. Certificate files are reloaded when they change"),
    Setting::new("key-file", "FILE", |d, text| some(&mut d.tls.client.key, path(text)))
        .help("Private key of --cert-file, in PEM or DER"),
    Setting::new("trusted-ca-file", "FILE", |d, text| some(&mut d.tls.client.trusted_ca, path(text)))
        .help("CAs for clients, in PEM or DER. Every client must then present a certificate from one of them"),
    Setting::new("client-cert-auth", "", |d, text| put(&mut d.tls.client.cert_auth, boolean(text)))
        .help("Once authentication is enabled, take the common name of the client's certificate as the user name"),
    Setting::new("client-cert-allowed-hostname", "LIST", |d, text| put(&mut d.tls.client.hosts, Ok(list(text))))
        .help("Accept only clients whose certificate is valid for one of these hosts"),
    Setting::new("client-crl-file", "FILE", |d, text| some(&mut d.tls.client.crl, path(text)))
        .help("Revocation list for client certificates, in PEM or DER"),
    Setting::new("auto-tls", "", |d, text| put(&mut d.tls.client.is_self_signed, boolean(text)))
        .help("Without --cert-file: use a self-signed certificate on the client port, a new one at each start. For testing only"),
    Setting::new("peer-cert-file", "FILE", |d, text| some(&mut d.tls.peer.certificate, path(text)))
        .help("Certificate for connections between members, in PEM or DER, used as server and as client. It must be valid for the name by which the other members know this one"),
    Setting::new("peer-key-file", "FILE", |d, text| some(&mut d.tls.peer.key, path(text)))
        .help("Private key of --peer-cert-file, in PEM or DER"),
    Setting::new("peer-client-cert-file", "FILE", |d, text| some(&mut d.tls.outgoing.0, path(text)))
        .help("Certificate that this member shows when it connects to others, instead of --peer-cert-file"),
    Setting::new("peer-client-key-file", "FILE", |d, text| some(&mut d.tls.outgoing.1, path(text)))
        .help("Private key of --peer-client-cert-file, in PEM or DER"),
    Setting::new("peer-trusted-ca-file", "FILE", |d, text| some(&mut d.tls.peer.trusted_ca, path(text)))
        .help("CAs for members, in PEM or DER. Every member must then present a certificate from one of them"),
    Setting::new("peer-client-cert-auth", "", |d, text| put(&mut d.tls.peer.cert_auth, boolean(text)))
        .help("Require certificates from members. --peer-trusted-ca-file implies it"),
    Setting::new("peer-cert-allowed-cn", "LIST", |d, text| put(&mut d.tls.peer.common_names, Ok(list(text))))
        .help("Accept only members whose certificate has one of these common names"),
    Setting::new("peer-cert-allowed-hostname", "LIST", |d, text| put(&mut d.tls.peer.hosts, Ok(list(text))))
        .help("Accept only members whose certificate is valid for one of these hosts"),
    Setting::new("peer-skip-client-san-verification", "", |d, text| put(&mut d.tls.any_peer_name, boolean(text)))
        .help("Accept a member with a trusted certificate although that names neither a known member nor the address that it connects from"),
    Setting::new("peer-crl-file", "FILE", |d, text| some(&mut d.tls.peer.crl, path(text)))
        .help("Revocation list for members' certificates, in PEM or DER"),
    Setting::new("peer-auto-tls", "", |d, text| put(&mut d.tls.peer.is_self_signed, boolean(text)))
        .help("Without --peer-cert-file: members use self-signed certificates and accept any certificate. For testing only"),
    Setting::new("peer-network-protected", "", |d, text| put(&mut d.config.internal.peer_network_protected, boolean(text)))
        .help("Say that a firewall or a NetworkPolicy lets only members reach the peer port. Otherwise a cluster with users needs --peer-trusted-ca-file, or peer ports on loopback"),
    Setting::new("self-signed-cert-validity", "YEARS", |d, text| some(&mut d.tls.validity, years(text)))
        .help("Lifetime of a self-signed certificate. The member replaces it after half of that time")
        .by_default("1"),
    Setting::new("tls-min-version", "TLS1.2|TLS1.3", |d, text| put(&mut d.tls.protocol.min, text.trim().to_ascii_uppercase().parse()))
        .help("Minimum TLS version")
        .by_default("TLS1.2"),
    Setting::new("tls-max-version", "TLS1.2|TLS1.3", |d, text| put(&mut d.tls.protocol.max, text.trim().to_ascii_uppercase().parse()))
        .help("Maximum TLS version")
        .by_default("TLS1.3"),
    Setting::new("cipher-suites", "LIST", cipher_suites)
        .help("Cipher suites for TLS 1.2, by their IANA names. By default all supported suites are enabled: those with ECDHE and AES-GCM or ChaCha20. Others in the list are skipped"),
];

pub(super) const USERS: &[Setting] = &[
    Setting::new("auth-token", "simple|jwt,…", |d, text| put(&mut d.config.auth.tokens, text.parse()))
        .help("Type of authentication tokens, the same on all members: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m")
        .by_default("simple"),
    Setting::new("auth-token-ttl", "TIME|SECONDS", |d, text| put(&mut d.config.auth.token_ttl, duration::parse(text)))
        .help("Time after its last use at which a simple token expires")
        .by_default("300s"),
    Setting::new("bcrypt-cost", "N", |d, text| put(&mut d.config.auth.bcrypt_cost, number(text)))
        .help("Cost of hashing a password, as a power of two, from 4 to 18")
        .by_default("10"),
    Setting::new("root-password-file", "FILE", |d, text| some(&mut d.config.root_password_file, path(text)))
        .help("File with the password of the user root. A new cluster begins with this user and with authentication enabled. So does an existing one that has no user root, once all voters have this setting"),
];

/// Parses a number of years, as etcd counts them.
fn years(text: &str) -> Result<Duration, String> {
    let years = number::<u64>(text).ok().filter(|years| (1..=1_000).contains(years));
    Ok(Duration::from_hours(365 * 24 * years.ok_or("not a number of years from 1 to 1000")?))
}

/// Hardening guides list suites that only Go has beside good ones. Without them, fewer clients connect, but no less safely.
fn cipher_suites(draft: &mut Draft, text: &str) -> Result<(), String> {
    let is_older =
        |name: &String| name.starts_with("TLS_") && name.contains("_WITH_") && !is_supported_suite(name);
    let (older, others): (Vec<_>, Vec<_>) = list(text).into_iter().partition(is_older);
    if !older.is_empty() {
        if others.is_empty() {
            return Err(
                "none of these suites is supported; add one with ECDHE and AES-GCM or ChaCha20".into()
            );
        }
        draft
            .warnings
            .push(format!("these cipher suites are not supported, and stay disabled: {}", older.join(", ")));
    }
    put(&mut draft.tls.protocol.cipher_suites, Ok(others))
}

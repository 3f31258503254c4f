//! TLS settings of a node's ports. [`crate::transport::tls`] defines their parts.

use super::{AuthConfig, Cluster};
use crate::transport::tls::{Identity, Tls};

/// TLS settings for connections between members. Members authenticate each other with certificates. A
/// certificate is valid only for the pods whose names it contains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTls {
    /// Certificates and requirements.
    pub tls: Tls,
    /// Whether to accept every certificate of a trusted authority, whatever names it contains: etcd's
    /// `--peer-skip-client-san-verification`.
    pub any_name: bool,
}

/// Returns a description of the first contradiction, if there is one.
pub(super) fn validate(
    client: Option<&Tls>,
    peer: Option<&PeerTls>,
    cluster: &Cluster,
    auth: &AuthConfig,
) -> Result<(), String> {
    if let Some(tls) = client {
        tls.validate().map_err(|what| format!("TLS of the client port: {what}"))?;
    }
    if auth.common_names && !client.is_some_and(|tls| tls.demands_certificates) {
        return Err(
            "certificates identify the users, but clients need not send one; require client certificates"
                .into(),
        );
    }
    let Some(PeerTls { tls, any_name }) = peer else { return Ok(()) };
    tls.validate().map_err(|what| format!("TLS between members: {what}"))?;
    let shows_files = matches!(tls.identity, Identity::Files(_));
    if shows_files && !tls.demands_certificates && !matches!(cluster, Cluster::Initial(_)) {
        return Err("TLS between members: require certificates, and set the file of the trusted CA".into());
    }
    if *any_name && !tls.demands_certificates {
        return Err("TLS between members: without name verification, require certificates".into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::transport::tls::KeyPair;

    #[test]
    fn members_show_certificates_unless_etcds_flags_say_otherwise() {
        let files = Identity::Files(KeyPair { certificate: "c".into(), key: "k".into() });
        let one_sided = PeerTls { tls: Tls::with(files), any_name: false };
        let mutual =
            Tls { trusted_ca: Some("ca".into()), demands_certificates: true, ..one_sided.tls.clone() };
        let (fixed, auth) = (Cluster::Fixed { ordinal: 0, peers: vec!["a:1".into()] }, AuthConfig::default());
        let check = |peer: &PeerTls| validate(None, Some(peer), &fixed, &auth);
        assert!(check(&one_sided).is_err_and(|said| said.contains("require certificates")));
        assert_eq!(check(&PeerTls { tls: mutual.clone(), any_name: true }), Ok(()));
        let own = Tls::with(Identity::SelfSigned { validity: Duration::from_hours(24) });
        assert_eq!(check(&PeerTls { tls: own.clone(), any_name: false }), Ok(()));
        assert!(check(&PeerTls { tls: own, any_name: true }).is_err());
        let known = AuthConfig { common_names: true, ..auth.clone() };
        assert_eq!(validate(Some(&mutual), None, &fixed, &known), Ok(()));
        for client in [None, Some(&one_sided.tls)] {
            assert!(
                validate(client, None, &fixed, &known)
                    .is_err_and(|said| said.contains("require client certificates"))
            );
        }
    }
}

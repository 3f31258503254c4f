//! The dates of the certificates that a port uses. Pure.

use std::collections::BTreeMap;

use rustls::pki_types::CertificateDer;
use setstone_client::internal::tls::certificates;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::{Decode as _, Encode as _};

use crate::metrics::certificates::Validity;

/// The certificates of a port.
pub(super) struct Used<'a> {
    /// The chain that it shows as a server.
    pub(super) server: &'a [CertificateDer<'a>],
    /// The chain that it shows as a client, if that is another one.
    pub(super) client: &'a [CertificateDer<'a>],
    /// The file of trusted certificates.
    pub(super) trusted: &'a [u8],
}

impl Used<'_> {
    /// Returns for each use the certificate whose renewal is due first.
    pub(super) fn dates(&self) -> Vec<(&'static str, Validity)> {
        let trusted = certificates(self.trusted).unwrap_or_default();
        let (server, server_chain) = self.server.split_at_checked(1).unwrap_or_default();
        let (client, client_chain) = self.client.split_at_checked(1).unwrap_or_default();
        let uses = [
            ("server", server),
            ("server_chain", server_chain),
            ("client", client),
            ("client_chain", client_chain),
            ("trusted", &trusted),
        ];
        uses.into_iter().filter_map(|(usage, all)| Some((usage, first_due(all)?))).collect()
    }
}

/// Of the certificates with one name and one key, only the last counts: it replaces the others.
fn first_due(all: &[CertificateDer<'_>]) -> Option<Validity> {
    let mut read: Vec<_> = all.iter().filter_map(|der| read(der)).collect();
    read.sort_by_key(|(_, dates)| dates.expiry);
    let mut last = BTreeMap::new();
    last.extend(read);
    last.into_values().min_by_key(|dates| dates.due())
}

/// Returns the name and the key of a certificate as bytes, and its dates.
fn read(der: &[u8]) -> Option<(Vec<u8>, Validity)> {
    let certificate = CertificateInner::<Raw>::from_der(der).ok()?;
    let signed = certificate.tbs_certificate();
    let owner = [signed.subject().to_der().ok()?, signed.subject_public_key_info().to_der().ok()?].concat();
    let (start, expiry) = (signed.validity().not_before, signed.validity().not_after);
    Some((
        owner,
        Validity { start: start.to_unix_duration().as_secs(), expiry: expiry.to_unix_duration().as_secs() },
    ))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;

    use super::*;

    #[test]
    fn trusted_certificates_have_dates_in_every_form_of_their_file() -> Result<(), rcgen::Error> {
        let der = rcgen::generate_simple_self_signed(["ca".to_owned()])?.cert.der().to_vec();
        let text = base64::engine::general_purpose::STANDARD.encode(&der);
        let marked = format!("\u{feff}-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
        for trusted in [&der, marked.as_bytes()] {
            let dates = Used { server: &[], client: &[], trusted }.dates();
            assert!(matches!(dates[..], [("trusted", _)]), "{dates:?}");
        }
        Ok(())
    }
}

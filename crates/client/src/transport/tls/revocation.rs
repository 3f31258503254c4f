//! Revocation lists, and the certificates that they revoke.
//!
//! webpki's own check is not used. It asks only the first list with the issuer's name, and fails if another key has
//! signed that list.
//!
//! Two authorities with the same name and different keys each have their own lists. If no list was signed with an
//! authority's key, all lists with its name apply to it.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::SubjectPublicKeyInfoDer;
use webpki::{CertRevocationList, OwnedCertRevocationList};
use x509_cert::name::Name;

use super::x509::{self, Signed};

/// A revocation list and the name of its authority.
#[derive(Debug)]
pub(super) struct List {
    serials: CertRevocationList<'static>,
    issuer: Name,
    signed: Signed,
}

impl List {
    pub(super) fn new(der: &[u8]) -> Result<Self, String> {
        let list = OwnedCertRevocationList::from_der(der).map_err(|error| error.to_string())?;
        let list = CertRevocationList::from(list);
        let issuer = x509::name(list.issuer()).map_err(|error| error.to_string())?;
        Ok(Self { serials: list, issuer, signed: Signed::of(der).map_err(|error| error.to_string())? })
    }
}

/// Returns whether a certificate is revoked. `key` is that of its issuer, if it is known.
///
/// Every list that this key has signed counts, whatever its age. Without such a list, all lists with the issuer's name
/// count, because an authority that was renewed with another key may go on listing its old certificates.
pub(super) fn is_revoked(
    lists: &[List],
    (issuer, serial): (&Name, &[u8]),
    key: Option<&SubjectPublicKeyInfoDer<'_>>,
    algorithms: &WebPkiSupportedAlgorithms,
) -> bool {
    let of_issuer = lists.iter().filter(|list| list.issuer == *issuer);
    let (naming, others): (Vec<_>, Vec<_>) =
        of_issuer.partition(|list| !matches!(list.serials.find_serial(serial), Ok(None)));
    let is_own = |list: &&List| key.is_some_and(|key| list.signed.is_by(key, algorithms));
    !naming.is_empty() && (naming.iter().any(is_own) || !others.iter().any(is_own))
}

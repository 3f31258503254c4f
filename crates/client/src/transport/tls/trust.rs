//! Which certificates are trusted. The rules are those of Go, and so of etcd.
//!
//! A certificate is accepted in one of three ways:
//!
//! * It is itself in the file of trusted ones, byte for byte.
//! * webpki finds a chain to a trusted authority. webpki knows only the name and key of that authority, so its
//!   right to sign, its dates, its purposes and its path length are checked here.
//! * It is of version 1, is an authority's, or has critical policies, all of which webpki refuses, and a trusted
//!   authority has signed it directly. `openssl x509 -req` and `openssl req -x509` make the first two.
//!
//! In each way, neither the certificate nor an authority above it may be revoked. That includes trusted ones.
//!
//! A trusted certificate may sign if it has `CA:TRUE` or version 1, and has no key usage or one with `keyCertSign`.
//! Version 1 has no host names, so only clients can use it.
//!
//! Go accepts these, which are refused here:
//!
//! * a certificate of the third kind, if its signer has name constraints or is an intermediate outside the trusted
//!   file;
//! * a certificate whose signer has critical policies, and is an intermediate outside the trusted file;
//! * a trusted file whose certificates have a date before 1970.

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, Error, VerifiedPath};

use super::revocation::{self, List};
use super::x509::{self, Fields, Purpose};

/// A certificate from a file of trusted ones.
#[derive(Debug)]
pub(super) struct Trusted {
    der: CertificateDer<'static>,
    anchor: TrustAnchor<'static>,
    fields: Fields,
    /// Whether a list revokes it, or the trusted authority above it.
    is_revoked: bool,
}

impl Trusted {
    pub(super) fn new(der: CertificateDer<'static>) -> Result<Self, String> {
        let anchor = webpki::anchor_from_trusted_cert(&der).map_err(|error| error.to_string())?.to_owned();
        let fields = Fields::of(&der).map_err(|error| error.to_string())?;
        Ok(Self { der, anchor, fields, is_revoked: false })
    }

    fn key(&self) -> SubjectPublicKeyInfoDer<'static> {
        webpki::spki_for_anchor(&self.anchor)
    }
}

/// The trusted certificates and revocation lists of a port or client.
#[derive(Debug)]
pub struct Trust {
    trusted: Vec<Trusted>,
    /// Names and keys of the trusted certificates that may sign others.
    anchors: Vec<TrustAnchor<'static>>,
    lists: Vec<List>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn new(
        trusted: Vec<Trusted>,
        lists: Vec<List>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        let anchors = trusted.iter().filter(|one| one.fields.may_sign()).map(|one| one.anchor.clone());
        let mut trust = Self { anchors: anchors.collect(), trusted, lists, algorithms };
        // Each round reaches further down the chains.
        while !trust.lists.is_empty()
            && let Some(at) = trust.trusted.iter().position(|one| !one.is_revoked && trust.must_revoke(one))
            && let Some(one) = trust.trusted.get_mut(at)
        {
            one.is_revoked = true;
        }
        trust
    }

    /// Returns whether a list revokes a trusted certificate, or all trusted authorities that have signed it are revoked.
    fn must_revoke(&self, one: &Trusted) -> bool {
        let above: Vec<_> = self.signers(&one.fields).filter(|signer| signer.key() != one.key()).collect();
        match above.first() {
            Some(signer) => {
                self.is_listed(&one.fields, Some(signer)) || above.iter().all(|signer| signer.is_revoked)
            }
            // A root has no authority above it, and often the serial number of the first certificate that it issued.
            None => one.fields.issuer != one.fields.subject && self.is_listed(&one.fields, None),
        }
    }

    /// Returns the subjects of the trusted certificates, without the header of the sequence.
    pub(super) fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.trusted.iter().map(|one| &*one.anchor.subject)
    }

    /// Checks everything about a certificate but its host names. `above` are the other certificates that its
    /// owner has sent.
    pub(super) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        if let Some(pinned) = self.trusted.iter().find(|one| *one.der == **certificate) {
            self.check_own(&pinned.fields, purpose, now)?;
            return if pinned.is_revoked { Err(Error::CertRevoked) } else { Ok(()) };
        }
        let Err(refusal) = self.verify_chain(certificate, above, purpose, now) else { return Ok(()) };
        let has_critical =
            matches!(EndEntityCert::try_from(certificate), Err(Error::UnsupportedCriticalExtension));
        match Fields::of(certificate) {
            Ok(fields) if fields.is_version_1 || fields.is_authority || has_critical => {
                // Name constraints limit what an authority may sign, and only webpki checks them.
                let signers = self.signers(&fields).filter(|one| one.anchor.name_constraints.is_none());
                any_is_usable(signers, 0, purpose, now).unwrap_or(Err(refusal))?;
                self.check_own(&fields, purpose, now)
            }
            _ => Err(refusal),
        }
    }

    fn authorities(&self) -> impl Iterator<Item = &Trusted> {
        self.trusted.iter().filter(|one| one.fields.may_sign())
    }

    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        let check_path = |path: &VerifiedPath<'_>| {
            let authorities = self.authorities().filter(|one| one.anchor == *path.anchor());
            any_is_usable(authorities, path.intermediate_certificates().count(), purpose, now)
                .unwrap_or(Err(Error::UnknownIssuer))?;
            self.check_lists(path)
        };
        let (algorithms, anchors) = (self.algorithms.all, &self.anchors);
        EndEntityCert::try_from(certificate)?
            .verify_for_usage(algorithms, anchors, above, now, purpose, None, Some(&check_path))
            .map(drop)
    }

    /// Checks that no certificate of a chain below its trusted authority is revoked.
    fn check_lists<'path>(&self, path: &'path VerifiedPath<'path>) -> Result<(), Error> {
        let mut key = webpki::spki_for_anchor(path.anchor());
        for certificate in path.intermediate_certificates().rev().chain([&**path.end_entity()]) {
            // No list has a name that cannot be read.
            if let Ok(issuer) = x509::name(certificate.issuer())
                && revocation::is_revoked(
                    &self.lists,
                    (&issuer, certificate.serial()),
                    Some(&key),
                    &self.algorithms,
                )
            {
                return Err(Error::CertRevoked);
            }
            key = certificate.subject_public_key_info();
        }
        Ok(())
    }

    /// Returns the trusted authorities that have signed a certificate.
    fn signers(&self, certificate: &Fields) -> impl Iterator<Item = &Trusted> {
        self.authorities().filter(|one| {
            one.fields.subject == certificate.issuer && certificate.signed.is_by(&one.key(), &self.algorithms)
        })
    }

    fn is_listed(&self, certificate: &Fields, signer: Option<&Trusted>) -> bool {
        let key = signer.map(Trusted::key);
        revocation::is_revoked(
            &self.lists,
            (&certificate.issuer, &certificate.serial),
            key.as_ref(),
            &self.algorithms,
        )
    }

    /// Checks what webpki checks in the first certificate of a chain.
    fn check_own(&self, fields: &Fields, purpose: Purpose, now: UnixTime) -> Result<(), Error> {
        if fields.has_unknown_critical_extension {
            return Err(Error::UnsupportedCriticalExtension);
        }
        fields.check(purpose, now)?;
        if !self.lists.is_empty() && self.is_listed(fields, self.signers(fields).next()) {
            return Err(Error::CertRevoked);
        }
        Ok(())
    }
}

/// Checks that one of these authorities may end a chain with `intermediates` authorities below it. There are several
/// if an authority was renewed with its old key. Returns `None` if there is none.
fn any_is_usable<'a>(
    authorities: impl Iterator<Item = &'a Trusted>,
    intermediates: usize,
    purpose: Purpose,
    now: UnixTime,
) -> Option<Result<(), Error>> {
    let check = |authority: &Trusted| match authority.fields.path_length {
        _ if authority.is_revoked => Err(Error::CertRevoked),
        Some(most) if intermediates > most => Err(Error::PathLenConstraintViolated),
        _ => authority.fields.check(purpose, now),
    };
    authorities.map(check).reduce(Result::or)
}

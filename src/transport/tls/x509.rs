//! The fields of a certificate (RFC 5280) that webpki does not expose.

use rustls::pki_types::UnixTime;
use x509_cert::Version;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode as _, Error, Reader as _, SliceReader, Tag, Tagged as _};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};
use x509_cert::name::Name;

/// Extensions that may be critical in a certificate that is checked without webpki.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 6] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
];

/// What a certificate is shown for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Server,
    Client,
}

/// The fields that decide whether a certificate is trusted.
#[derive(Debug)]
pub(super) struct Fields {
    pub(super) is_version_1: bool,
    pub(super) is_authority: bool,
    pub(super) has_unknown_critical_extension: bool,
    /// Maximum number of authorities between this one and the end of a chain.
    pub(super) path_length: Option<usize>,
    pub(super) serial: Vec<u8>,
    pub(super) issuer: Name,
    pub(super) subject: Name,
    pub(super) signature: Vec<u8>,
    key_usage: Option<KeyUsage>,
    purposes: Option<ExtendedKeyUsage>,
    not_before: UnixTime,
    not_after: UnixTime,
}

impl Fields {
    /// Reads a certificate of any version.
    pub(super) fn of(der: &[u8]) -> Result<Self, Error> {
        let certificate = CertificateInner::<Raw>::from_der(der)?;
        let signed = certificate.tbs_certificate();
        let constraints = signed.get_extension::<BasicConstraints>()?.map(|(_, value)| value);
        let mut extensions = signed.extensions().into_iter().flatten();
        Ok(Self {
            is_version_1: signed.version() == Version::V1,
            is_authority: constraints.as_ref().is_some_and(|constraints| constraints.ca),
            has_unknown_critical_extension: extensions
                .any(|extension| extension.critical && !KNOWN_EXTENSIONS.contains(&extension.extn_id)),
            path_length: constraints.and_then(|constraints| constraints.path_len_constraint).map(usize::from),
            serial: signed.serial_number().as_bytes().to_vec(),
            issuer: signed.issuer().clone(),
            subject: signed.subject().clone(),
            signature: certificate.signature().as_bytes().ok_or(Tag::BitString.value_error())?.to_vec(),
            key_usage: signed.get_extension()?.map(|(_, value)| value),
            purposes: signed.get_extension()?.map(|(_, value)| value),
            not_before: UnixTime::since_unix_epoch(signed.validity().not_before.to_unix_duration()),
            not_after: UnixTime::since_unix_epoch(signed.validity().not_after.to_unix_duration()),
        })
    }

    /// Returns whether the owner may sign certificates. Version 1 cannot say so, and may, as in Go's
    /// `CheckSignatureFrom`.
    pub(super) fn may_sign(&self) -> bool {
        (self.is_authority || self.is_version_1) && self.key_usage.is_none_or(|usage| usage.key_cert_sign())
    }

    /// Checks the certificate's dates and its extended key usage.
    pub(super) fn check(&self, purpose: Purpose, time: UnixTime) -> Result<(), webpki::Error> {
        let wanted = match purpose {
            Purpose::Server => rfc5280::ID_KP_SERVER_AUTH,
            Purpose::Client => rfc5280::ID_KP_CLIENT_AUTH,
        };
        let has_purpose = self.purposes.as_ref().is_none_or(|purposes| {
            purposes.0.contains(&wanted) || purposes.0.contains(&rfc5280::ANY_EXTENDED_KEY_USAGE)
        });
        if time < self.not_before {
            Err(webpki::Error::CertNotValidYet { time, not_before: self.not_before })
        } else if time > self.not_after {
            Err(webpki::Error::CertExpired { time, not_after: self.not_after })
        } else if has_purpose {
            Ok(())
        } else {
            // Its successor can only be made by webpki.
            #[allow(deprecated)]
            Err(webpki::Error::RequiredEkuNotFound)
        }
    }
}

/// Returns the bytes of a certificate that its signature covers.
pub(super) fn signed_bytes(der: &[u8]) -> Result<&[u8], Error> {
    SliceReader::new(AnyRef::from_der(der)?.value())?.tlv_bytes()
}

/// Reads a name in webpki's form, which lacks the header of the sequence.
pub(super) fn name(content: &[u8]) -> Result<Name, Error> {
    AnyRef::new(Tag::Sequence, content)?.decode_as()
}

/// Returns the common name in a name. As in Go, the last of several counts.
pub(super) fn common_name(name: &Name) -> Option<String> {
    /// All are read as UTF-8, which is what they usually contain.
    const STRINGS: [Tag; 4] = [Tag::Utf8String, Tag::PrintableString, Tag::Ia5String, Tag::TeletexString];

    let last = name.iter().filter(|pair| pair.oid == rfc4519::CN).last()?;
    let text = std::str::from_utf8(last.value.value()).ok()?;
    STRINGS.contains(&last.value.tag()).then(|| text.to_owned())
}

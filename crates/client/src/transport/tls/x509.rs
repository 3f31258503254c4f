//! The fields of a certificate (RFC 5280) that webpki does not expose.

use std::net::IpAddr;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{ServerName, SubjectPublicKeyInfoDer, UnixTime};
use webpki::{ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, RawPublicKeyEntity};
use x509_cert::Version;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode as _, Error, Reader as _, SliceReader, Tag, Tagged as _};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName};
use x509_cert::name::Name;

/// Extensions that may be critical in a certificate that is checked without webpki.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 7] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    // Any policy is accepted, as by etcd.
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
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

impl Purpose {
    /// Returns the extended key usages that permit this purpose.
    fn usages(self) -> [ObjectIdentifier; 2] {
        let own = match self {
            Self::Server => rfc5280::ID_KP_SERVER_AUTH,
            Self::Client => rfc5280::ID_KP_CLIENT_AUTH,
        };
        [own, rfc5280::ANY_EXTENDED_KEY_USAGE]
    }
}

/// webpki's own check does not know `anyExtendedKeyUsage`.
impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, usages: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let usages = usages.collect::<Result<Vec<_>, _>>()?;
        let is_listed = |wanted: &ObjectIdentifier| {
            usages.iter().any(|usage| *usage == KeyPurposeId::new(wanted.as_bytes()))
        };
        if usages.is_empty() || self.usages().iter().any(is_listed) { Ok(()) } else { Err(WRONG_PURPOSE) }
    }
}

// Its successor can only be made by webpki.
#[allow(deprecated)]
const WRONG_PURPOSE: webpki::Error = webpki::Error::RequiredEkuNotFound;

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
    pub(super) signed: Signed,
    names: Vec<GeneralName>,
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
            signed: Signed::of(der)?,
            // Names that cannot be read match no host.
            names: signed.get_extension().ok().flatten().map_or_default(|(_, SubjectAltName(names))| names),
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

    /// Returns the names of hosts, which may begin with an asterisk.
    pub(super) fn dns_names(&self) -> impl Iterator<Item = &str> {
        self.names
            .iter()
            .filter_map(|name| if let GeneralName::DnsName(name) = name { Some(name.as_str()) } else { None })
    }

    /// Returns whether the certificate names this host. As in Go, an asterisk stands for the first label whatever follows;
    /// webpki requires two more labels.
    pub(super) fn is_for(&self, host: &ServerName<'_>) -> bool {
        let host = host.to_str();
        if let Ok(address) = host.parse::<IpAddr>() {
            let octets = match address {
                IpAddr::V4(four) => four.octets().to_vec(),
                IpAddr::V6(six) => six.octets().to_vec(),
            };
            return self
                .names
                .iter()
                .any(|name| matches!(name, GeneralName::IpAddress(own) if own.as_bytes() == octets));
        }
        let host = host.trim_end_matches('.');
        self.dns_names().any(|name| match name.strip_prefix("*.") {
            Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
            None => name.eq_ignore_ascii_case(host),
        })
    }

    /// Checks the certificate's dates and its extended key usage.
    pub(super) fn check(&self, purpose: Purpose, time: UnixTime) -> Result<(), webpki::Error> {
        let permits =
            |purposes: &ExtendedKeyUsage| purpose.usages().iter().any(|usage| purposes.0.contains(usage));
        let has_purpose = self.purposes.as_ref().is_none_or(permits);
        if time < self.not_before {
            Err(webpki::Error::CertNotValidYet { time, not_before: self.not_before })
        } else if time > self.not_after {
            Err(webpki::Error::CertExpired { time, not_after: self.not_after })
        } else if has_purpose {
            Ok(())
        } else {
            Err(WRONG_PURPOSE)
        }
    }
}

/// The signature of a certificate or a revocation list, and the bytes that it covers.
#[derive(Debug)]
pub(super) struct Signed {
    bytes: Vec<u8>,
    signature: Vec<u8>,
}

impl Signed {
    pub(super) fn of(der: &[u8]) -> Result<Self, Error> {
        let mut parts = SliceReader::new(AnyRef::from_der(der)?.value())?;
        let (bytes, _algorithm) = (parts.tlv_bytes()?.to_vec(), parts.tlv_bytes()?);
        let signature = BitStringRef::decode(&mut parts)?.as_bytes().ok_or(Tag::BitString.value_error())?;
        Ok(Self { bytes, signature: signature.to_vec() })
    }

    /// Returns whether this key has made the signature.
    pub(super) fn is_by(
        &self,
        key: &SubjectPublicKeyInfoDer<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> bool {
        let Ok(key) = RawPublicKeyEntity::try_from(key) else { return false };
        algorithms.all.iter().any(|one| key.verify_signature(*one, &self.bytes, &self.signature).is_ok())
    }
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

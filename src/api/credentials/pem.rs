//! Key files: PEM (RFC 7468), and the keys inside in the forms that ring takes.

use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::asn1::UintRef;
use x509_cert::der::{self, Decode as _};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use crate::transport::tls::{SectionKind, sections};

/// Why a key cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The signing method does not exist.
    #[error(
        "tokens cannot be signed with {0:?}; use one of HS256, HS384, HS512, RS256, RS384, RS512, PS256, PS384, \
         PS512, ES256, ES384 and EdDSA"
    )]
    Method(String),
    /// No key was given.
    #[error(
        "there is no key; set priv-key to the file of the private key, or pub-key to that of the public key"
    )]
    Missing,
    /// The file is not PEM.
    #[error("the key is not in PEM")]
    NotPem,
    /// The key is for another signing method.
    #[error(
        "the key is not of a kind that the signing method takes; if a private key is encrypted or has a wrong label, \
         convert it with `openssl pkey -in FILE -out new.key`"
    )]
    Kind,
    /// The key is damaged or too weak.
    #[error("the key cannot be used: {0}")]
    Rejected(String),
    /// The public key does not belong to the private key.
    #[error("the public and the private key do not belong together")]
    Mismatch,
}

/// A private key in DER, by its encoding.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::api) enum Private {
    Pkcs8(Vec<u8>),
    Pkcs1(Vec<u8>),
    Sec1(Vec<u8>),
}

/// Returns kind and content of the first section in a file whose kind is `wanted`.
fn first_section(file: &[u8], wanted: fn(SectionKind) -> bool) -> Result<(SectionKind, Vec<u8>), KeyError> {
    let mut readable = sections(file).into_iter().filter_map(|section| section.content.ok());
    readable.find(|(kind, _)| wanted(*kind)).ok_or_else(|| {
        let text = String::from_utf8_lossy(file);
        let has_other_key =
            text.contains("ENCRYPTED PRIVATE KEY-----") || text.contains("OPENSSH PRIVATE KEY-----");
        if has_other_key { KeyError::Kind } else { KeyError::NotPem }
    })
}

fn is_key(kind: SectionKind) -> bool {
    use SectionKind::{EcPrivateKey, PrivateKey, PublicKey, RsaPrivateKey};
    matches!(kind, PublicKey | PrivateKey | RsaPrivateKey | EcPrivateKey)
}

/// Reads the private key in a file.
pub(super) fn private_key(file: &[u8]) -> Result<Private, KeyError> {
    // People put the certificate before the key.
    match first_section(file, is_key)? {
        (SectionKind::PrivateKey, der) => Ok(Private::Pkcs8(der)),
        (SectionKind::RsaPrivateKey, der) => Ok(Private::Pkcs1(der)),
        (SectionKind::EcPrivateKey, der) => Ok(Private::Sec1(der)),
        _ => Err(KeyError::Kind),
    }
}

/// Reads the public key in a file, which may be in a certificate, as in etcd. Returns the form that ring takes: the
/// content of the bit string.
pub(super) fn public_key(file: &[u8], is_rsa: bool) -> Result<Vec<u8>, KeyError> {
    let malformed = |_: der::Error| KeyError::Rejected("it is malformed".into());
    let key = match first_section(file, |kind| is_key(kind) || kind == SectionKind::Certificate)? {
        (SectionKind::PublicKey, der) => match SubjectPublicKeyInfoOwned::from_der(&der) {
            // PKCS #1: the modulus and the exponent.
            Err(_) if Vec::<UintRef<'_>>::from_der(&der).is_ok() => {
                return is_rsa.then_some(der).ok_or(KeyError::Kind);
            }
            key => key.map_err(malformed)?,
        },
        (SectionKind::Certificate, der) => {
            let certificate = CertificateInner::<Raw>::from_der(&der).map_err(malformed)?;
            certificate.tbs_certificate().subject_public_key_info().clone()
        }
        _ => return Err(KeyError::Kind),
    };
    key.subject_public_key.as_bytes().map(<[u8]>::to_vec).ok_or(KeyError::Kind)
}

/// Wraps an EC key of RFC 5915 in PKCS #8, which is the form that ring takes.
pub(super) fn sec1_in_pkcs8(key: &[u8], is_p256: bool) -> Vec<u8> {
    const P256: &[u8] = &[
        0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce,
        0x3d, 0x03, 0x01, 0x07,
    ];
    const P384: &[u8] = &[
        0x30, 0x10, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x05, 0x2b, 0x81, 0x04, 0x00,
        0x22,
    ];
    let algorithm = if is_p256 { P256 } else { P384 };
    let inner = [&[0x02, 0x01, 0x00], algorithm, &wrapped(0x04, key)].concat();
    wrapped(0x30, &inner)
}

fn wrapped(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len();
    let head = match u8::try_from(length) {
        Ok(short) if short < 0x80 => vec![tag, short],
        Ok(byte) => vec![tag, 0x81, byte],
        Err(_) => vec![tag, 0x82, (length >> 8) as u8, length as u8],
    };
    [head.as_slice(), content].concat()
}

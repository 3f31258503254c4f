//! Key files: PEM (RFC 7468), and the keys inside in the forms that ring takes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::{self, Decode as _};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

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
    #[error("the key is not of a kind that the signing method takes")]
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
pub(super) enum Private {
    Pkcs8(Vec<u8>),
    Pkcs1(Vec<u8>),
    Sec1(Vec<u8>),
}

/// Returns label and content of the first block in a file whose label is `wanted`.
fn first_block(file: &[u8], wanted: impl Fn(&str) -> bool) -> Result<(String, Vec<u8>), KeyError> {
    let text = std::str::from_utf8(file).map_err(|_| KeyError::NotPem)?;
    let mut rest = text;
    while let Some((_, after)) = rest.split_once("-----BEGIN ") {
        let (label, after) = after.split_once("-----").ok_or(KeyError::NotPem)?;
        let end = format!("-----END {label}-----");
        let (body, after) = after.split_once(end.as_str()).ok_or(KeyError::NotPem)?;
        rest = after;
        if wanted(label) {
            let body: String = body.split_whitespace().collect();
            let der = STANDARD.decode(body).map_err(|_| KeyError::NotPem)?;
            return Ok((label.to_owned(), der));
        }
    }
    Err(KeyError::NotPem)
}

/// Reads the private key in a file.
pub(super) fn private_key(file: &[u8]) -> Result<Private, KeyError> {
    // OpenSSL writes a curve's parameters before the key, and people put the certificate there.
    let (label, der) = first_block(file, |label| label.ends_with("KEY"))?;
    match label.as_str() {
        "PRIVATE KEY" => Ok(Private::Pkcs8(der)),
        "RSA PRIVATE KEY" => Ok(Private::Pkcs1(der)),
        "EC PRIVATE KEY" => Ok(Private::Sec1(der)),
        _ => Err(KeyError::Kind),
    }
}

/// Reads the public key in a file, which may be in a certificate, as in etcd. Returns the form that ring takes: the
/// content of the bit string.
pub(super) fn public_key(file: &[u8], is_rsa: bool) -> Result<Vec<u8>, KeyError> {
    let (label, der) = first_block(file, |label| label.ends_with("KEY") || label == "CERTIFICATE")?;
    let malformed = |_: der::Error| KeyError::Rejected("it is malformed".into());
    let key = match label.as_str() {
        "RSA PUBLIC KEY" if is_rsa => return Ok(der),
        "PUBLIC KEY" => SubjectPublicKeyInfoOwned::from_der(&der).map_err(malformed)?,
        "CERTIFICATE" => {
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

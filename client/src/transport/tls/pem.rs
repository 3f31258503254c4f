//! Certificates, keys and revocation lists in files.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_cert::der::{Reader as _, SliceReader};

use super::revocation::List;
use super::trust::Trusted;
use crate::error::without_quotation;

/// Returns whether a file begins with a sequence of DER. `0` and a control character or a high byte begin no text.
fn is_der(file: &[u8]) -> bool {
    matches!(file, [0x30, 0x81..=0x84, ..] | [0x30, _, 0x02, ..])
}

/// Returns a file without byte order marks, which also stand in the middle of files that were joined.
fn without_marks(file: &[u8]) -> Vec<u8> {
    let lines = file.split_inclusive(|byte| *byte == b'\n');
    lines.flat_map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).copied().collect()
}

/// Reads the certificates in a file of PEM or DER, which must have at least one.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&without_marks(file)).collect();
    match read {
        Ok(none) if none.is_empty() && is_der(file) => in_der(file).map_err(|error| {
            format!("its certificates cannot be read: {error}; convert a file of PKCS #7 or #12 to PEM with openssl")
        }),
        Ok(none) if none.is_empty() => Err("there is no certificate in PEM or DER in this file".into()),
        // The file may have the key too.
        read => read.map_err(|error| format!("its certificates cannot be read: {}", without_quotation(&error.to_string()))),
    }
}

fn in_der(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let (mut reader, mut all) = (SliceReader::new(file).map_err(|error| error.to_string())?, Vec::new());
    while !reader.is_finished() {
        let der = CertificateDer::from(reader.tlv_bytes().map_err(|error| error.to_string())?.to_vec());
        super::verifiers::public_key(&der).map_err(|error| error.to_string())?;
        all.push(der);
    }
    Ok(all)
}

/// Reads the first private key in a file of PEM or DER.
pub(super) fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    // Without rustls' reason, which may quote the file.
    let key = PrivateKeyDer::from_pem_slice(&without_marks(file)).ok();
    key.or_else(|| PrivateKeyDer::try_from(file.to_vec()).ok()).ok_or_else(|| {
        // In the label of PKCS #8, and in the header of OpenSSL's older form.
        if file.windows(9).any(|word| word == b"ENCRYPTED") {
            "the key is encrypted; `openssl pkey -in FILE -out plain.key` removes the password".into()
        } else {
            "there is no private key in PEM or DER in this file".into()
        }
    })
}

/// Reads the trusted certificates in a file.
pub(super) fn authorities(file: &[u8]) -> Result<Vec<Trusted>, String> {
    let read: Result<_, _> = certificates(file)?.into_iter().map(Trusted::new).collect();
    read.map_err(|error| format!("one of its certificates cannot be used as a CA: {error}"))
}

/// Reads the revocation lists in a file, which must have at least one.
pub(super) fn revocation_lists(file: &[u8]) -> Result<Vec<List>, String> {
    match lists(file) {
        Ok(none) if none.is_empty() => Err("there is no revocation list in this file".into()),
        read => read.map_err(|error| format!("its revocation lists cannot be read: {error}")),
    }
}

/// Reads lists in PEM and DER, in any order. A reader of PEM alone would take a list for a comment if it was appended in
/// DER, or after a last line without a line break.
fn lists(mut rest: &[u8]) -> Result<Vec<List>, String> {
    const BEGIN: &[u8] = b"-----BEGIN X509 CRL-----";
    const END: &[u8] = b"-----END X509 CRL-----";
    let mut lists = Vec::new();
    while !rest.is_empty() {
        // A sequence of more than 127 bytes. No text begins so.
        let used = if let [0x30, 0x81..=0x84, ..] = rest {
            let der = SliceReader::new(rest).and_then(|mut reader| reader.tlv_bytes());
            let der = der.map_err(|error| error.to_string())?;
            lists.push(List::new(der)?);
            der.len()
        } else if rest.starts_with(BEGIN) {
            let end = rest.windows(END.len()).position(|text| text == END).ok_or("a list has no end")?;
            let der =
                CertificateRevocationListDer::from_pem_slice(rest).map_err(|error| error.to_string())?;
            lists.push(List::new(&der)?);
            end + END.len()
        } else {
            let line =
                rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')).map_or(rest.len(), |at| at + 1);
            // A byte order mark or blanks may stand before a list.
            rest.windows(BEGIN.len()).take(line).position(|text| text == BEGIN).unwrap_or(line)
        };
        rest = rest.get(used..).unwrap_or_default();
    }
    Ok(lists)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_there_is_said() {
        for file in [&b""[..], b"nonsense", b"-----BEGIN CERTIFICATE-----\nAAAA\n", b"\xff\xfe"] {
            assert!(certificates(file).is_err() && authorities(file).is_err());
            assert!(private_key(file).is_err() && revocation_lists(file).is_err());
        }
        let broken = b"-----BEGIN CERTIFICATE-----\n!!\n-----END CERTIFICATE-----\n";
        assert!(certificates(broken).is_err_and(|said| said.contains("cannot be read")));
        let empty = b"-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n";
        assert!(authorities(empty).is_err_and(|said| said.contains("as a CA")));
        assert!(revocation_lists(&[0x30, 0x81, 0x80]).is_err_and(|said| said.contains("cannot be read")));
    }
}

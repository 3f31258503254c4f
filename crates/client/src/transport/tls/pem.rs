//! Certificates, keys and revocation lists in files.

use rustls::pki_types::pem::{self, PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use x509_cert::der::{Reader as _, SliceReader};

use super::revocation::List;
use super::trust::Trusted;
use crate::error::without_quotation;

/// Returns whether a file begins with a sequence of DER. `0` and a control character or a high byte begin no text.
fn is_der(file: &[u8]) -> bool {
    matches!(file, [0x30, 0x81..=0x84, ..] | [0x30, _, 0x02, ..])
}

/// A section of PEM (RFC 7468).
pub struct Section {
    /// Its kind and its DER, or why it cannot be read. The reason quotes nothing of the file, which may have a key.
    pub content: Result<(SectionKind, Vec<u8>), String>,
    /// Whether its first marker starts a line.
    starts_line: bool,
}

/// Returns the sections of known kinds in a file. The text around them may be in any encoding.
pub fn sections(file: &[u8]) -> Vec<Section> {
    let text = String::from_utf8_lossy(file);
    let section = |(start, _)| {
        let (before, rest) = text.split_at(start);
        // Files that were joined have a byte order mark each.
        let previous = before.trim_end_matches('\u{feff}').chars().next_back();
        Some(Section { content: decode(rest)?, starts_line: matches!(previous, None | Some('\n' | '\r')) })
    };
    text.match_indices("-----BEGIN ").filter_map(section).collect()
}

/// Decodes the section at the start of a text; `None` if its kind is unknown.
fn decode(text: &str) -> Option<Result<(SectionKind, Vec<u8>), String>> {
    // rustls needs each marker on a line of its own, which templates and editors do not always keep. It has no kind for a
    // public key of PKCS #1.
    let mut parts = text.split("-----").skip(1);
    let [begin, body, end] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let [begin, end] = [begin, end].map(|marker| marker.replace("RSA PUBLIC KEY", "PUBLIC KEY"));
    let read = |body: &str, end: &str| {
        PemObject::from_pem_slice(format!("-----{begin}-----\n{body}\n-----{end}-----\n").as_bytes())
    };
    // The label alone decides, because a comment such as `-----BEGIN of our CAs-----` need not be well formed.
    if matches!(read("AAAA", &begin.replacen("BEGIN", "END", 1)), Err(pem::Error::NoItemsFound)) {
        return None;
    }
    let body: String = body.split(|it: char| it.is_whitespace() || it == '\u{feff}').collect();
    Some(read(&body, &end).map_err(|error| without_quotation(&error.to_string()).to_owned()))
}

/// Returns the sections of one type that start a line. As in etcd, the others are comments, so they grant no trust.
fn objects<T: PemObject>(file: &[u8]) -> impl Iterator<Item = Result<T, String>> {
    let contents = sections(file).into_iter().filter(|section| section.starts_line);
    contents.filter_map(|section| section.content.map(|(kind, der)| T::from_pem(kind, der)).transpose())
}

/// Reads the certificates in a file of PEM or DER, which must have at least one.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let read: Result<Vec<_>, _> = objects(file).collect();
    match read {
        Ok(none) if none.is_empty() && is_der(file) => in_der(file).map_err(|error| {
            format!("its certificates cannot be read: {error}; convert a file of PKCS #7 or #12 to PEM with openssl")
        }),
        Ok(none) if none.is_empty() => Err("there is no certificate in PEM or DER in this file".into()),
        read => read.map_err(|error| format!("its certificates cannot be read: {error}")),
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
    let key = objects(file).next().and_then(Result::ok);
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
            let section = rest.get(..end + END.len()).unwrap_or_default();
            for der in objects::<CertificateRevocationListDer<'_>>(section) {
                lists.push(List::new(&der?)?);
            }
            section.len()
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

    const SECTION: &str = "-----BEGIN CERTIFICATE-----\nMAMC\nAQc=\n-----END CERTIFICATE-----\n";
    const DER: &[u8] = &[0x30, 3, 2, 1, 7];

    #[test]
    fn sections_are_read_as_people_save_them() {
        let unknown = b"-----BEGIN EC PARAMETERS-----\nBggq\n-----END EC PARAMETERS-----\n";
        for before in [&b""[..], "\u{feff}".as_bytes(), b"# f\xfcr\r", unknown] {
            for line_end in ["\n", "\r\n", "\r", " ", "", "\n  ", "\n\u{a0}", "\n\u{feff}"] {
                let file = [before, SECTION.replace('\n', line_end).as_bytes(), b"\n"].concat().repeat(2);
                assert_eq!(certificates(&file), Ok(vec![DER.into(); 2]), "{before:?} {line_end:?}");
            }
        }
    }

    #[test]
    fn markers_of_an_unknown_kind_are_comments() {
        let file = format!("-----BEGIN of our CAs-----\n{SECTION}-----END of our CAs-----\n");
        assert_eq!(certificates(file.as_bytes()), Ok(vec![DER.into()]));
    }

    #[test]
    fn a_certificate_that_starts_no_line_is_a_comment() {
        for before in ["# ", "x", " "] {
            for section in [SECTION.to_owned(), SECTION.replace('\n', &format!("\n{before}"))] {
                let file = format!("{SECTION}{before}{section}");
                assert_eq!(certificates(file.as_bytes()), Ok(vec![DER.into()]), "{file}");
                assert_eq!(sections(file.as_bytes()).len(), 2, "{file}");
            }
        }
    }

    #[test]
    fn a_section_without_its_end_hides_no_other_and_is_not_quoted() {
        for torn in ["-----BEGIN PRIVATE KEY-----\nSECRET\n", "-----BEGIN PRIVATE KEY SECRET\n"] {
            let file = format!("{torn}{SECTION}");
            assert!(certificates(file.as_bytes()).is_err_and(|said| !said.contains("SECRET")), "{torn}");
            assert!(sections(file.as_bytes())[1].content.is_ok(), "{torn}");
        }
    }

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

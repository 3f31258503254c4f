//! Handshakes with pinned certificates, unusable authorities, and what `openssl req -x509` and `openssl x509 -req` make.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    IsCa, Issuer, KeyIdMethod, KeyPair as Key, KeyUsagePurpose, PublicKeyData, RevokedCertParams,
    SerialNumber, SigningKey, date_time_ymd,
};
use setstone_client::internal::tls::first_certificate;

use super::tests::put;
use super::*;
use crate::env::Stream;
use crate::env::clock::SystemClock;
use crate::env::real_files::RealFiles;

/// A certificate in files.
pub(super) struct Files {
    pub(super) pair: KeyPair,
    der: Vec<u8>,
    pub(super) key: Key,
    pub(super) params: CertificateParams,
}

pub(super) fn files(
    directory: &Path,
    name: &str,
    der: Vec<u8>,
    key: Key,
    params: CertificateParams,
) -> Files {
    let path = |end: &str| directory.join(format!("{name}.{end}"));
    let pair = KeyPair { certificate: path("crt"), key: path("key") };
    put(&pair.certificate, "CERTIFICATE", &der);
    put(&pair.key, "PRIVATE KEY", &key.serialize_der());
    Files { pair, der, key, params }
}

/// What `openssl req -x509` makes: a self-signed certificate that is also an authority.
pub(super) fn self_signed(
    directory: &Path,
    name: &str,
    change: impl FnOnce(&mut CertificateParams),
) -> Files {
    let key = Key::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.distinguished_name.push(DnType::CommonName, name);
    change(&mut params);
    let der = params.self_signed(&key).unwrap().der().to_vec();
    files(directory, name, der, key, params)
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len();
    let header = match length {
        0..0x80 => vec![tag, length as u8],
        0x80..0x100 => vec![tag, 0x81, length as u8],
        _ => vec![tag, 0x82, (length >> 8) as u8, length as u8],
    };
    [&header, content].concat()
}

/// What `openssl x509 -req` makes: version 1 of X.509, signed by `authority`, with serial number 7.
pub(super) fn version_1(directory: &Path, authority: &Files, until: &str) -> Files {
    const ECDSA_WITH_SHA256: &[u8] = &[0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
    let key = Key::generate().unwrap();
    let algorithm = der(0x30, ECDSA_WITH_SHA256);
    let anchor = rustls::pki_types::CertificateDer::from(authority.der.as_slice());
    let issuer = der(0x30, &webpki::anchor_from_trusted_cert(&anchor).unwrap().subject);
    let name = [&[0x06, 3, 0x55, 4, 3][..], &der(0x0c, b"alice")].concat();
    let subject = der(0x30, &der(0x31, &der(0x30, &name)));
    let validity = der(0x30, &[der(0x17, b"200101000000Z"), der(0x17, until.as_bytes())].concat());
    let serial = vec![0x02, 1, 7];
    let fields = [serial, algorithm.clone(), issuer, validity, subject, key.subject_public_key_info()];
    let signed = der(0x30, &fields.concat());
    let signature = [&[0][..], &authority.key.sign(&signed).unwrap()].concat();
    let whole = der(0x30, &[signed, algorithm, der(0x03, &signature)].concat());
    files(directory, "version-1", whole, key, CertificateParams::default())
}

fn revocation_list(directory: &Path, authority: Files) -> PathBuf {
    let revoked = RevokedCertParams {
        serial_number: SerialNumber::from(7),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(4000, 1, 1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: vec![revoked],
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let list = list.signed_by(&Issuer::new(authority.params, authority.key)).unwrap();
    let path = directory.join("revoked.pem");
    put(&path, "X509 CRL", list.der());
    path
}

/// Settings of a port that demands certificates.
pub(super) fn port(identity: &Files, trusted: &Files) -> Tls {
    let trusted_ca = Some(trusted.pair.certificate.clone());
    let identity = Identity::Files(identity.pair.clone());
    Tls { trusted_ca, demands_certificates: true, ..Tls::with(identity) }
}

pub(super) fn client(trusted: &Files, identity: &Files) -> Connector {
    let trusted_ca = Some(trusted.pair.certificate.clone());
    Connector::new(ClientTls { trusted_ca, identity: Some(identity.pair.clone()), ..ClientTls::default() })
        .unwrap()
}

/// Returns the common name of the client that the server sees, or the errors of both.
pub(super) async fn shake(connector: &Connector, port: &Material, host: &str) -> Result<String, String> {
    let (near, far) = tokio::io::duplex(16 << 10);
    let (near, far): (Box<dyn Stream>, Box<dyn Stream>) = (Box::new(near), Box::new(far));
    let server = tokio_rustls::TlsAcceptor::from(port.server().unwrap());
    let (connected, accepted) = tokio::join!(connector.connect(near, host), server.accept(far));
    match (connected, accepted) {
        (Ok(_), Ok(accepted)) => {
            Ok(first_certificate(accepted.get_ref().1.peer_certificates()).unwrap().common_name())
        }
        (connected, accepted) => {
            let errors = [connected.err(), accepted.err()].into_iter().flatten();
            Err(errors.map(|error| format!("{error} ({error:?})")).collect::<Vec<_>>().join(", "))
        }
    }
}

pub(super) fn material(tls: &Tls) -> Material {
    Material::of_peers(tls, Vec::new(), Arc::new(RealFiles), Arc::new(SystemClock)).unwrap()
}

#[tokio::test]
async fn one_certificate_is_enough_for_clients_servers_and_peers() {
    let directory = tempfile::tempdir().unwrap();
    let one = self_signed(directory.path(), "one", |_| {});
    let port = material(&port(&one, &one));
    assert_eq!(shake(&client(&one, &one), &port, "localhost").await.unwrap(), "one");
    let peer = Connector::of_peers(port.clone());
    assert_eq!(shake(&peer, &port, "localhost").await.unwrap(), "one");
    let wrong = shake(&peer, &port, "elsewhere").await.unwrap_err();
    assert!(wrong.contains("NotValidForName"), "{wrong}");

    let other = self_signed(directory.path(), "other", |_| {});
    let refused = shake(&client(&one, &other), &port, "localhost").await.unwrap_err();
    assert!(refused.contains("InvalidCertificate"), "{refused}");
    assert!(shake(&client(&other, &one), &port, "localhost").await.is_err());
}

#[tokio::test]
async fn a_certificate_that_is_trusted_itself_keeps_to_its_time_and_purpose() {
    let directory = tempfile::tempdir().unwrap();
    let server = self_signed(directory.path(), "server", |_| {});
    for (name, change, expected) in [
        ("good", (|_| {}) as fn(&mut CertificateParams), Ok("good")),
        ("old", |params| params.not_after = date_time_ymd(2021, 1, 1), Err("expired")),
        ("new", |params| params.not_before = date_time_ymd(4000, 1, 1), Err("not valid yet")),
        (
            "for-servers",
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            Err("InvalidPurpose"),
        ),
    ] {
        let one = self_signed(directory.path(), name, change);
        let found = shake(&client(&server, &one), &material(&port(&server, &one)), "localhost").await;
        match expected {
            Ok(name) => assert_eq!(found.unwrap(), name),
            Err(why) => assert!(found.clone().is_err_and(|said| said.contains(why)), "{name}: {found:?}"),
        }
    }
}

#[tokio::test]
async fn clients_may_show_version_1() {
    let directory = tempfile::tempdir().unwrap();
    let authority = self_signed(directory.path(), "authority", |_| {});
    let tls = port(&authority, &authority);
    for protocol in [Version::Tls12, Version::Tls13] {
        let protocol = Protocol { max: protocol, ..Protocol::default() };
        let port = material(&Tls { protocol, ..tls.clone() });
        let old = version_1(directory.path(), &authority, "210101000000Z");
        let refused = shake(&client(&authority, &old), &port, "localhost").await.unwrap_err();
        assert!(refused.contains("expired"), "{refused}");
        let good = version_1(directory.path(), &authority, "490101000000Z");
        assert_eq!(shake(&client(&authority, &good), &port, "localhost").await.unwrap(), "alice");
    }
    let called_the_same =
        |params: &mut CertificateParams| params.distinguished_name.push(DnType::CommonName, "authority");
    let stranger = self_signed(directory.path(), "stranger", called_the_same);
    let strange = version_1(directory.path(), &stranger, "490101000000Z");
    assert!(shake(&client(&authority, &strange), &material(&tls), "localhost").await.is_err());

    let good = version_1(directory.path(), &authority, "490101000000Z");
    let connector = client(&authority, &good);
    let crl = Some(revocation_list(directory.path(), authority));
    let refused = shake(&connector, &material(&Tls { crl, ..tls }), "localhost").await.unwrap_err();
    assert!(refused.contains("Revoked"), "{refused}");
}

/// Makes a certificate for `localhost` that `authority` has signed.
fn signed(directory: &Path, name: &str, authority: &Files, is_ca: IsCa) -> Files {
    let key = Key::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = is_ca;
    params.distinguished_name.push(DnType::CommonName, name);
    let issuer = Issuer::from_params(&authority.params, &authority.key);
    let der = params.signed_by(&key, &issuer).unwrap().der().to_vec();
    files(directory, name, der, key, params)
}

/// Makes another self-signed certificate with the name and the key of `first`.
pub(super) fn reissued(
    directory: &Path,
    first: &Files,
    change: impl FnOnce(&mut CertificateParams),
) -> Files {
    let (key, mut params) = (Key::try_from(first.key.serialize_der()).unwrap(), first.params.clone());
    change(&mut params);
    let der = params.self_signed(&key).unwrap().der().to_vec();
    files(directory, "reissued", der, key, params)
}

/// Adds the certificate of `other` to the file of `first`.
pub(super) fn append(first: &Files, other: &Files) {
    let both = [first, other].map(|one| std::fs::read(&one.pair.certificate).unwrap());
    std::fs::write(&first.pair.certificate, both.concat()).unwrap();
}

/// Shows `shown` to every kind of verifier that trusts `trusted`: a port, a client, a member that connects by
/// name, and one that connects to an address. Returns their refusals.
async fn refusals(directory: &Path, trusted: &Files, shown: &Files) -> Vec<String> {
    let other = self_signed(directory, "other", |_| {});
    let (checking, showing) = (material(&port(&other, trusted)), material(&port(shown, &other)));
    let member = Connector::of_peers(checking.clone());
    let (near, far) = tokio::io::duplex(16 << 10);
    let server = tokio_rustls::TlsAcceptor::from(showing.server().unwrap());
    let (to_address, _) =
        tokio::join!(member.connect_to_unknown(Box::new(near), [127, 0, 0, 1].into()), server.accept(far));
    let results = [
        shake(&client(&other, shown), &checking, "localhost").await.err(),
        shake(&client(trusted, &other), &showing, "localhost").await.err(),
        shake(&member, &showing, "localhost").await.err(),
        to_address.err().map(|error| error.to_string()),
    ];
    results.into_iter().flatten().collect()
}

#[track_caller]
fn all_say(refusals: &[String], reason: &str) {
    assert!(
        refusals.len() == 4 && refusals.iter().all(|said| said.contains(reason)),
        "{reason}: {refusals:#?}"
    );
}

type Change = fn(&mut CertificateParams);

#[tokio::test]
async fn an_authority_must_be_valid_and_allowed_to_sign() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let cases: [(Change, &str); 6] = [
        (|params| params.is_ca = IsCa::ExplicitNoCa, "UnknownIssuer"),
        (|params| params.is_ca = IsCa::NoCa, "UnknownIssuer"),
        (|params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature], "UnknownIssuer"),
        (|params| params.not_after = date_time_ymd(2021, 1, 1), "expired"),
        (|params| params.not_before = date_time_ymd(4000, 1, 1), "not valid yet"),
        (|params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning], "InvalidPurpose"),
    ];
    for (change, reason) in cases {
        let trusted = self_signed(directory, "alice", change);
        let root = signed(directory, "root", &trusted, IsCa::ExplicitNoCa);
        all_say(&refusals(directory, &trusted, &root).await, reason);
        // webpki leaves these two kinds to the other rules.
        let other = self_signed(directory, "server", |_| {});
        let port = material(&port(&other, &trusted));
        let as_authority = signed(directory, "root", &trusted, IsCa::Ca(BasicConstraints::Unconstrained));
        for shown in [as_authority, version_1(directory, &trusted, "490101000000Z")] {
            assert!(shake(&client(&other, &shown), &port, "localhost").await.is_err(), "{reason}");
        }
    }
    let trusted = self_signed(directory, "alice", |_| {});
    let root = signed(directory, "root", &trusted, IsCa::ExplicitNoCa);
    assert_eq!(refusals(directory, &trusted, &root).await, [""; 0]);
}

#[tokio::test]
async fn a_pinned_certificate_stands_only_for_itself() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let pinned = self_signed(directory, "alice", |params| params.is_ca = IsCa::ExplicitNoCa);
    assert_eq!(refusals(directory, &pinned, &pinned).await, [""; 0]);
    let with_other_names = reissued(directory, &pinned, |params| {
        params.subject_alt_names.push(rcgen::SanType::DnsName("elsewhere".try_into().unwrap()));
    });
    all_say(&refusals(directory, &pinned, &with_other_names).await, "UnknownIssuer");

    for (is_ca, reason) in
        [(IsCa::ExplicitNoCa, "UnknownIssuer"), (IsCa::Ca(BasicConstraints::Unconstrained), "expired")]
    {
        let expired = self_signed(directory, "bob", |params| {
            params.is_ca = is_ca;
            params.not_after = date_time_ymd(2021, 1, 1);
        });
        all_say(&refusals(directory, &expired, &expired).await, "expired");
        let prolonged = reissued(directory, &expired, |params| params.not_after = date_time_ymd(4000, 1, 1));
        all_say(&refusals(directory, &expired, &prolonged).await, reason);
    }
}

#[tokio::test]
async fn an_authority_that_was_renewed_with_its_key_counts_beside_the_expired_one() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let expired = self_signed(directory, "authority", |params| params.not_after = date_time_ymd(2021, 1, 1));
    let shown = signed(directory, "alice", &expired, IsCa::ExplicitNoCa);
    append(&expired, &reissued(directory, &expired, |params| params.not_after = date_time_ymd(4000, 1, 1)));
    assert_eq!(refusals(directory, &expired, &shown).await, [""; 0]);
}

#[tokio::test]
async fn the_path_length_of_a_trusted_authority_counts() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    for (length, refused) in [(0, 4), (1, 0)] {
        let limited = IsCa::Ca(BasicConstraints::Constrained(length));
        let trusted = self_signed(directory, "authority", |params| params.is_ca = limited);
        let between = signed(directory, "between", &trusted, IsCa::Ca(BasicConstraints::Unconstrained));
        let shown = signed(directory, "alice", &between, IsCa::ExplicitNoCa);
        append(&shown, &between);
        assert_eq!(refusals(directory, &trusted, &shown).await.len(), refused, "{length}");
    }
}

/// Makes a certificate for `m0.store` with the program `openssl`. An authority has no `signer`.
fn of_openssl(
    directory: &Path,
    name: &str,
    curve: &str,
    signer: Option<(&Files, &str)>,
    extension: &str,
) -> Files {
    // Only the paths are used.
    let files = self_signed(directory, name, |_| {});
    let mut command = std::process::Command::new("openssl");
    command.args([
        "req",
        "-x509",
        "-config",
        "/dev/null",
        "-nodes",
        "-newkey",
        "ec",
        "-subj",
        &format!("/CN={name}"),
    ]);
    command.args(["-pkeyopt", &format!("ec_paramgen_curve:{curve}"), "-addext", extension]);
    command.arg("-keyout").arg(&files.pair.key).arg("-out").arg(&files.pair.certificate);
    if let Some((signer, hash)) = signer {
        command.arg("-CA").arg(&signer.pair.certificate).arg("-CAkey").arg(&signer.pair.key);
        command.args([hash, "-addext", "subjectAltName=DNS:*.store"]);
    }
    let output = command.output().expect("openssl");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    files
}

#[tokio::test]
#[ignore = "slow: needs openssl"]
async fn certificates_of_openssl_count_as_in_go() {
    const PLAIN: &str = "basicConstraints=CA:FALSE";
    let directory = tempfile::tempdir().unwrap();
    let authority =
        |curve| of_openssl(directory.path(), "ca", curve, None, "basicConstraints=critical,CA:TRUE");
    for (signer, hash, curve, extension, is_accepted) in [
        ("P-256", "-sha512", "P-256", PLAIN, true),
        ("P-384", "-sha512", "P-521", PLAIN, true),
        ("P-521", "-sha256", "P-384", PLAIN, true),
        ("P-521", "-sha384", "P-256", PLAIN, true),
        ("P-521", "-sha512", "P-521", PLAIN, true),
        ("P-256", "-sha256", "P-256", "extendedKeyUsage=anyExtendedKeyUsage", true),
        ("P-256", "-sha256", "P-256", "certificatePolicies=critical,1.2.3.4", true),
        ("P-256", "-sha256", "P-256", "extendedKeyUsage=codeSigning", false),
        ("P-256", "-sha256", "P-256", "1.2.3.4=critical,DER:05:00", false),
    ] {
        let trusted = authority(signer);
        let own = of_openssl(directory.path(), "own", curve, Some((&trusted, hash)), extension);
        let shakes = async |max| {
            let tls = Tls { protocol: Protocol { max, ..Protocol::default() }, ..port(&own, &trusted) };
            shake(&client(&trusted, &own), &material(&tls), "m0.store").await
        };
        for max in [Version::Tls12, Version::Tls13] {
            let shaken = shakes(max).await;
            assert_eq!(shaken.is_ok(), is_accepted, "{signer} {hash} {curve} {extension} {max}: {shaken:?}");
        }
        // The same name, with another key.
        authority(signer);
        assert!(shakes(Version::Tls13).await.is_err(), "{signer} {hash} {curve} {extension}");
    }
}

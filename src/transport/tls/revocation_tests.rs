//! Handshakes with revocation lists, at the client port and in both directions between members.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer, KeyIdMethod,
    RevokedCertParams, date_time_ymd,
};

use super::trust_tests::{Files, append, client, files, material, port, self_signed, shake, version_1};
use super::*;
use crate::env::clock::SystemClock;
use crate::env::real_files::RealFiles;

const AUTHORITY: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);
const LEAF: IsCa = IsCa::ExplicitNoCa;

/// Makes a root with the common name `authority`, and the serial number 1.
fn root(directory: &Path, file: &str) -> Files {
    self_signed(directory, file, |params| {
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.serial_number = Some(1.into());
    })
}

fn issue(directory: &Path, name: &str, authority: &Files, serial: u64, is_ca: IsCa) -> Files {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    (params.is_ca, params.serial_number) = (is_ca, Some(serial.into()));
    params.distinguished_name.push(DnType::CommonName, name);
    let der = params.signed_by(&key, &Issuer::from_params(&authority.params, &authority.key)).unwrap();
    files(directory, name, der.der().to_vec(), key, params)
}

fn der(authority: &Files, serials: &[u64]) -> Vec<u8> {
    let revoked = |serial: &u64| RevokedCertParams {
        serial_number: (*serial).into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let list = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: serials.iter().map(revoked).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    list.signed_by(&Issuer::from_params(&authority.params, &authority.key)).unwrap().der().to_vec()
}

fn pem(authority: &Files, serials: &[u64]) -> Vec<u8> {
    let text = STANDARD.encode(der(authority, serials));
    format!("-----BEGIN X509 CRL-----\n{text}\n-----END X509 CRL-----\n").into()
}

/// Returns settings that trust these certificates, and a certificate that the other side trusts.
fn checking(directory: &Path, trusted: &[&Files], lists: &[&[u8]]) -> (Tls, Files) {
    let own = self_signed(directory, "own", |_| {});
    let (bundle, crl) = (directory.join("bundle"), directory.join("lists"));
    let trusted: Vec<_> = trusted.iter().map(|one| std::fs::read(&one.pair.certificate).unwrap()).collect();
    std::fs::write(&bundle, trusted.concat()).unwrap();
    std::fs::write(&crl, lists.concat()).unwrap();
    (Tls { trusted_ca: Some(bundle), crl: Some(crl), ..port(&own, &own) }, own)
}

/// Shows a certificate to a client port, to a peer port, and to a member that connects by name and by address. All must
/// agree, and refuse it for no other reason.
async fn is_revoked(directory: &Path, shown: &Files, trusted: &[&Files], lists: &[&[u8]]) -> bool {
    let (tls, own) = checking(directory, trusted, lists);
    let clients = Material::of_port(&tls, Vec::new(), Arc::new(RealFiles), Arc::new(SystemClock)).unwrap();
    let (peers, showing) = (material(&tls), material(&port(shown, &own)));
    let member = Connector::of_peers(peers.clone());
    let (near, far) = tokio::io::duplex(16 << 10);
    let server = tokio_rustls::TlsAcceptor::from(showing.server().unwrap());
    let (to_address, _) =
        tokio::join!(member.connect_to_unknown(Box::new(near), [127, 0, 0, 1].into()), server.accept(far));
    let errors = [
        shake(&client(&own, shown), &clients, "localhost").await.err(),
        shake(&Connector::of_peers(showing.clone()), &peers, "localhost").await.err(),
        shake(&member, &showing, "localhost").await.err(),
        to_address.err().map(|error| error.to_string()),
    ];
    let is_refused = errors.iter().all(|error| error.as_ref().is_some_and(|said| said.contains("Revoked")));
    assert!(is_refused || errors.iter().all(Option::is_none), "{errors:#?}");
    is_refused
}

#[tokio::test]
async fn every_list_counts_wherever_and_however_it_stands_in_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let root = root(at, "root");
    let (stolen, sound) = (issue(at, "stolen", &root, 0x8001, LEAF), issue(at, "sound", &root, 3, LEAF));
    let forms = |serials: &[u64]| {
        let text = pem(&root, serials);
        let behind = |start: &str| [start.as_bytes(), &text, b"\r\n"].concat();
        [
            der(&root, serials),
            text.trim_ascii_end().to_vec(),
            behind("\nA comment\n"),
            behind("\u{feff}"),
            behind("  "),
        ]
    };
    for earlier in forms(&[]) {
        for later in forms(&[0x8001]) {
            for lists in [[&earlier[..], &later], [&later, &earlier]] {
                assert!(is_revoked(at, &stolen, &[&root], &lists).await);
                assert!(!is_revoked(at, &sound, &[&root], &lists).await);
            }
        }
    }
}

#[tokio::test]
async fn a_revoked_authority_revokes_all_below_it_also_in_the_trusted_file() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let root = root(at, "root");
    let upper = issue(at, "upper", &root, 5, AUTHORITY);
    let lower = issue(at, "lower", &upper, 6, AUTHORITY);
    let (leaf, odd) = (issue(at, "leaf", &lower, 7, LEAF), issue(at, "odd", &lower, 8, AUTHORITY));
    let with_chain = issue(at, "with-chain", &lower, 9, LEAF);
    append(&with_chain, &lower);
    append(&with_chain, &upper);
    let cases: [(&Files, &[&Files]); 8] = [
        (&with_chain, &[&root]),
        (&with_chain, &[&root, &upper]),
        (&with_chain, &[&upper]),
        (&leaf, &[&root, &upper, &lower]),
        (&leaf, &[&lower, &upper]),
        (&leaf, &[&leaf, &lower, &upper, &root]),
        (&odd, &[&lower, &upper, &root]),
        (&lower, &[&lower, &upper, &root]),
    ];
    for (number, (shown, trusted)) in cases.into_iter().enumerate() {
        for revoking in [pem(&root, &[5]), pem(&upper, &[6])] {
            assert!(is_revoked(at, shown, trusted, &[&pem(&root, &[]), &revoking]).await, "{number}");
        }
        // The same serial numbers, of other authorities.
        assert!(!is_revoked(at, shown, trusted, &[&pem(&root, &[6]), &pem(&upper, &[5])]).await, "{number}");
    }
}

#[tokio::test]
async fn a_renewed_authority_has_its_own_lists() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let (old, new) = (root(at, "old"), root(at, "new"));
    let (of_old, of_new) = (pem(&old, &[2]), pem(&new, &[3]));
    for is_ca in [LEAF, AUTHORITY] {
        for (authority, revoked) in [(&old, 2), (&new, 3)] {
            for serial in [2, 3] {
                let shown = issue(at, "shown", authority, serial, is_ca);
                for lists in [[&of_old[..], &of_new], [&of_new, &of_old]] {
                    assert_eq!(is_revoked(at, &shown, &[&old, &new], &lists).await, serial == revoked);
                }
            }
        }
        // One list serves both keys.
        for serial in [2, 3] {
            let shown = issue(at, "shown", &old, serial, is_ca);
            assert_eq!(is_revoked(at, &shown, &[&old, &new], &[&of_new]).await, serial == 3);
        }
    }
}

#[tokio::test]
async fn a_root_is_not_revoked_with_a_certificate_of_the_same_serial_number() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let root = root(at, "root");
    for serial in [1, 2] {
        let shown = issue(at, "shown", &root, serial, LEAF);
        assert_eq!(is_revoked(at, &shown, &[&root], &[&pem(&root, &[1])]).await, serial == 1);
    }
}

#[tokio::test]
async fn version_1_is_refused_below_a_revoked_authority() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    let root = root(at, "root");
    let middle = issue(at, "middle", &root, 5, AUTHORITY);
    let shown = version_1(at, &middle, "490101000000Z");
    for serial in [4, 5] {
        let (tls, own) = checking(at, &[&root, &middle], &[&pem(&root, &[serial])]);
        let shaken = shake(&client(&own, &shown), &material(&tls), "localhost").await;
        assert_eq!(shaken.map_err(|said| said.contains("Revoked")).err(), (serial == 5).then_some(true));
    }
}

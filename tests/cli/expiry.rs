//! What `status` says about the certificates of a member.

use std::time::SystemTime;

use harness::certificates::pem;

use super::*;

/// Replaces the file of a key and its certificate, which is 100 days old and has this many hours left.
fn write_certificate(path: &Path, hours: u64) {
    let now = rcgen::date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().unwrap();
    let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    (params.not_before, params.not_after) =
        (now - Duration::from_hours(2_400), now + Duration::from_hours(hours));
    let key = rcgen::KeyPair::generate().unwrap();
    let text = pem("CERTIFICATE", params.self_signed(&key).unwrap().der())
        + &pem("PRIVATE KEY", &key.serialize_der());
    std::fs::write(path.with_extension("new"), text).unwrap();
    std::fs::rename(path.with_extension("new"), path).unwrap();
}

#[test]
fn status_warns_of_a_certificate_until_it_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("server.pem");
    write_certificate(&path, 5 * 24 + 12);
    let file = path.to_str().unwrap();
    let member = Member::start(&["--memory", "--cert-file", file, "--key-file", file]);
    let url = format!("https://{}", member.endpoint);
    for port in [["--admin", &member.admin], ["--endpoints", &url]] {
        let status =
            |more: &[&str]| output(&[&["status", "--insecure-skip-tls-verify"], &port[..], more].concat());
        let said = status(&[]);
        let line = stdout(&said).lines().find(|line| line.contains("the certificate of the client port"));
        let warns = line.is_some_and(|line| {
            line.contains("expires in 5 days") && line.starts_with("warning certificate_expires")
        }) && stdout(&said).contains("replace it");
        assert!(code(&said) == 0 && warns, "{}{}", stdout(&said), stderr(&said));
        let document: serde_json::Value = serde_json::from_slice(&status(&["--json"]).stdout).unwrap();
        let first = &document[0]["certificates"][0];
        assert!(first["port"] == "client" && first["use"] == "server", "{document}");
        assert!(line.unwrap().contains(first["expiry"].as_str().unwrap()));
    }
    write_certificate(&path, 90 * 24 + 12);
    let status = || output(&["status", "--admin", &member.admin]);
    until_printed("expires in 90 days", status);
    assert!(!stdout(&status()).contains("replace it"));
}

//! Backups on a web server with TLS, whose connections break, and the CAs for a bucket.

use std::sync::Arc;

use harness::certificates::pem;
use harness::mock;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::*;

/// A server of one file, `/a.db`. It sends only the first bytes of some answers.
struct Web {
    url: String,
    /// The certificate, as a file.
    trusted: tempfile::NamedTempFile,
    server: mock::Server,
    requests: mpsc::Receiver<String>,
}

impl Web {
    /// `sent` limits the answers, in order. The rest is whole.
    fn start(content: Vec<u8>, sent: &'static [usize]) -> Self {
        let trusted = tempfile::NamedTempFile::new().unwrap();
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        std::fs::write(&trusted, pem("CERTIFICATE", made.cert.der())).unwrap();
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()));
        let provider = Arc::new(setstone_client::internal::tls::provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key)
            .unwrap();
        let (config, mut sent, (record, requests)) = (Arc::new(config), sent.iter(), mpsc::channel());
        let server = mock::Server::start(move |stream| {
            let mut stream = StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
            // A client that does not trust the certificate sends nothing.
            let Ok(request) = mock::read_request(&mut stream) else { return };
            let limit = if request.starts_with("GET /a.db?") { sent.next() } else { None };
            let _ = answer(&mut stream, &request, &content, limit.copied());
            let _ = record.send(request);
        });
        Self { url: format!("https://localhost:{}", server.address.port()), trusted, server, requests }
    }

    fn run(&self, arguments: &[&str]) -> Output {
        run(setstone(arguments).env("SSL_CERT_FILE", self.trusted.path()).env("NO_PROXY", "localhost"))
    }

    /// Ends the server, and returns the requests.
    fn end(self) -> Vec<String> {
        drop(self.server);
        self.requests.iter().collect()
    }
}

/// Sends a file or a part of it, but only `limit` bytes of the body. Then the connection ends.
fn answer(
    stream: &mut impl Write,
    request: &str,
    content: &[u8],
    limit: Option<usize>,
) -> std::io::Result<()> {
    if !request.starts_with("GET /a.db?") {
        return mock::write_head(stream, "404 Not Found", &[], 0);
    }
    let asked =
        request.lines().find_map(|line| line.to_lowercase().strip_prefix("range: bytes=").map(str::to_owned));
    let from: Option<usize> = asked.map(|range| range.trim_end_matches('-').parse().unwrap());
    let status = if from.is_some() { "206 Partial Content" } else { "200 OK" };
    let range =
        from.map(|from| format!("content-range: bytes {from}-{}/{}", content.len() - 1, content.len()));
    let headers: Vec<&str> = range.as_deref().into_iter().chain(["etag: \"v1\""]).collect();
    let rest = &content[from.unwrap_or(0)..];
    let length = rest.len();
    mock::write_head(stream, status, &headers, length)?;
    stream.write_all(&rest[..limit.unwrap_or(length).min(length)])?;
    stream.flush()
}

#[test]
fn a_backup_comes_from_a_web_server_whose_connections_break() {
    let member = Member::start(&["--memory", "--level-delay", "0s"]);
    assert_eq!(code(&member.run(&["put", "large", &"x".repeat(100_000)])), 0);
    let saved = member.run(&["snapshot", "save", "-"]);
    assert_eq!(code(&saved), 0, "{}", stderr(&saved));
    let web = Web::start(saved.stdout, &[50_000, 1, 30_000]);
    let place = format!("{}/a.db?signature=secret", web.url);
    let status = web.run(&["snapshot", "status", &place, "--json"]);
    assert_eq!(code(&status), 0, "{}", stderr(&status));
    let restored = web.run(&["snapshot", "restore", &place, "--yes", "--endpoints", &member.endpoint]);
    assert_eq!(code(&restored), 0, "{}", stderr(&restored));
    assert!(!stdout(&restored).contains("secret"), "{}", stdout(&restored));

    let missing = web.run(&["snapshot", "status", &format!("{}/b.db?signature=secret", web.url)]);
    let said = stderr(&missing);
    assert!(code(&missing) == 1 && said.contains("/b.db: the server answered 404"), "{said}");
    assert!(!said.contains("secret"), "{said}");
    assert_fails(&output(&["snapshot", "status", &place]), 1, "certificate");
    let written = web.run(&["snapshot", "save", &place, "--endpoints", &member.endpoint]);
    assert!(stderr(&written).contains("a web server is only read"), "{}", stderr(&written));

    let requests = web.end();
    let parts: Vec<_> = requests.iter().filter(|request| request.contains("range: bytes=")).collect();
    assert!(
        parts.len() >= 3 && parts.iter().all(|request| request.contains("if-range: \"v1\"")),
        "{requests:?}"
    );
}

#[test]
fn the_ca_bundle_of_aws_is_trusted_beside_the_system() {
    let (web, other) = (Web::start(Vec::new(), &[]), Web::start(Vec::new(), &[]));
    let (right, wrong) = (web.trusted.path(), other.trusted.path());
    let empty = tempfile::NamedTempFile::new().unwrap();
    let list = |system: &Path, bundle: &Path| {
        let mut list = setstone(&["snapshot", "list", "s3://backups/production/"]);
        harness::command::without_variables(&mut list, &["AWS_", "SSL_CERT_"]);
        list.envs([("AWS_ENDPOINT", &*web.url), ("AWS_SKIP_SIGNATURE", "true"), ("NO_PROXY", "localhost")]);
        stderr(&run(list.env("SSL_CERT_FILE", system).env("AWS_CA_BUNDLE", bundle))).to_owned()
    };
    // The server has no bucket, and says so to a client that trusts it.
    let (reached, warning) = ("there is no such bucket", "AWS_CA_BUNDLE is not used");
    for (system, bundle) in [(wrong, right), (empty.path(), right), (right, wrong)] {
        let said = list(system, bundle);
        assert!(said.contains(reached) && !said.contains(warning), "{said}");
    }
    for unusable in [Path::new("/none/ca.crt"), empty.path()] {
        let said = list(right, unusable);
        assert!(said.contains(reached) && said.contains(unusable.to_str().unwrap()), "{said}");
        assert_eq!(said.matches(warning).count(), 1, "{said}");
    }
    let said = list(right, Path::new("-----BEGIN PRIVATE KEY-----\nsecret"));
    assert!(said.contains(warning) && !said.contains("KEY-----"), "{said}");
    let said = list(wrong, wrong);
    assert!(said.contains("certificate") && !said.contains(reached), "{said}");
}

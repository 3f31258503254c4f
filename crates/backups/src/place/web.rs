//! Backups on web servers, and the HTTP client for all places in the network.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use http::header::{CONTENT_RANGE, ETAG, IF_RANGE, RANGE};
use http::{HeaderMap, HeaderValue, StatusCode};

use super::{ByteStream, Place, PlaceError, Remedy};
use crate::limits;
use setstone_client::internal::tls::{self, CaBundle};

/// Maximum time to connect to an object store or a web server.
const BACKUP_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks that a text is the URL of a file.
pub(super) fn check(url: &str) -> Result<(), String> {
    match url.parse::<http::Uri>() {
        Ok(uri) if uri.host().is_some_and(|host| !host.is_empty()) => Ok(()),
        _ => Err(format!("{:?} is not a valid URL", without_secrets(url))),
    }
}

/// Returns a URL without its password, and without its query, which may be a signature.
pub(super) fn without_secrets(url: &str) -> String {
    let hidden = setstone_client::internal::urls_without_passwords(url);
    let hidden = hidden.split(['?', '#']).next().unwrap_or_default();
    match hidden.split('/').nth(2).and_then(|authority| authority.rsplit_once('@')) {
        // A user without a password is a token.
        Some((token, _)) if !token.contains(':') => hidden.replacen(&format!("{token}@"), "xxxxx@", 1),
        _ => hidden.to_owned(),
    }
}

/// Prepares an HTTP client, which waits for answers without a limit. It uses the proxy that `HTTPS_PROXY` and `NO_PROXY` select.
pub(super) fn builder(allows_http: bool, bundle: &CaBundle) -> Result<reqwest::ClientBuilder, String> {
    Ok(reqwest::Client::builder()
        .tls_backend_preconfigured(tls::http_client_with(!allows_http, bundle)?)
        .https_only(!allows_http)
        .connect_timeout(BACKUP_CONNECT_TIMEOUT)
        .user_agent(concat!("setstone/", env!("CARGO_PKG_VERSION"))))
}

fn client(allows_http: bool) -> Result<reqwest::Client, String> {
    let builder = builder(allows_http, &CaBundle::default())?;
    builder.read_timeout(limits::BACKUP_SILENCE).build().map_err(|error| causes(&error))
}

/// Returns the text of an error with its causes. The error itself often says only that a request failed.
pub(super) fn causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let next = error.to_string();
        if !text.contains(&next) {
            text = format!("{text}: {next}");
        }
        cause = error.source();
    }
    text
}

/// Returns whether the same request may succeed later.
pub(super) fn may_pass(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
}

/// Counts a further attempt and waits for its time. Returns false if none is left.
pub(super) async fn pause(attempts: &mut usize) -> bool {
    if *attempts >= limits::BACKUP_RETRIES {
        return false;
    }
    *attempts += 1;
    // A server does not announce its return, and an immediate retry would add to its load.
    tokio::time::sleep(limits::BACKUP_BACKOFF * *attempts as u32 / limits::BACKUP_RETRIES as u32).await;
    true
}

/// A download that continues at the first missing byte after its connection broke. If a server ignores the tag and
/// sends a changed file, the digest in the backup shows it.
struct Download {
    client: reqwest::Client,
    place: Place,
    url: String,
    /// What the server calls this version of the file.
    tag: Option<HeaderValue>,
    body: BoxStream<'static, reqwest::Result<Bytes>>,
    /// Number of bytes that were read.
    read: u64,
    /// Number of attempts since the last byte.
    attempts: usize,
}

pub(super) async fn read(place: &Place, url: &str) -> Result<ByteStream, PlaceError> {
    let client = client(url.starts_with("http://")).map_err(|reason| place.error(Remedy::Change, reason))?;
    let mut attempts = 0;
    let answer = loop {
        let answer = client.get(url).send().await.map_err(|error| failed(place, error))?;
        let status = answer.status();
        if status == StatusCode::OK {
            break answer;
        }
        let remedy = if may_pass(status) { Remedy::Wait } else { Remedy::Change };
        if remedy == Remedy::Change || !pause(&mut attempts).await {
            return Err(place.error(remedy, format!("the server answered {status}")));
        }
    };
    let download = Download {
        client,
        place: place.clone(),
        url: url.to_owned(),
        tag: answer.headers().get(ETAG).cloned(),
        body: answer.bytes_stream().boxed(),
        read: 0,
        attempts: 0,
    };
    let next = async |mut download: Download| Ok(download.next().await?.map(|part| (part, download)));
    Ok(futures::stream::try_unfold(download, next).boxed())
}

fn failed(place: &Place, error: reqwest::Error) -> PlaceError {
    place.error(Remedy::Wait, causes(&error.without_url()))
}

impl Download {
    async fn next(&mut self) -> Result<Option<Bytes>, PlaceError> {
        loop {
            match self.body.next().await.transpose() {
                Ok(part) => {
                    self.read += part.as_ref().map_or(0, |part| part.len() as u64);
                    self.attempts = 0;
                    return Ok(part);
                }
                Err(error) => self.resume(error).await?,
            }
        }
    }

    /// Asks for the rest, until the server sends it.
    async fn resume(&mut self, mut error: reqwest::Error) -> Result<(), PlaceError> {
        while pause(&mut self.attempts).await {
            let mut request = self.client.get(&self.url).header(RANGE, format!("bytes={}-", self.read));
            if let Some(tag) = &self.tag {
                request = request.header(IF_RANGE, tag);
            }
            match request.send().await {
                Ok(answer) if answer.status() == StatusCode::PARTIAL_CONTENT => {
                    if !starts_at(answer.headers(), self.read) {
                        let reason =
                            format!("the server sent another part than the one from byte {}", self.read);
                        return Err(self.place.error(Remedy::Wait, reason));
                    }
                    self.body = answer.bytes_stream().boxed();
                    return Ok(());
                }
                // The file has changed, or the server sends only whole files.
                Ok(answer) if answer.status() == StatusCode::OK => break,
                Ok(_) => {}
                Err(next) => error = next,
            }
        }
        Err(failed(&self.place, error))
    }
}

/// Returns whether the part in an answer starts at this byte of the file.
fn starts_at(headers: &HeaderMap, byte: u64) -> bool {
    let range = headers.get(CONTENT_RANGE).and_then(|range| range.to_str().ok());
    let start = range.and_then(|range| range.strip_prefix("bytes ")?.split('-').next()?.parse().ok());
    start == Some(byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_must_start_at_the_first_missing_byte() {
        for (range, is_right) in [
            (Some("bytes 5-9/10"), true),
            (Some("bytes 5-9/*"), true),
            (Some("bytes 0-9/10"), false),
            (Some("bytes */10"), false),
            (Some("5"), false),
            (None, false),
        ] {
            let headers = range.map(|range| (CONTENT_RANGE, HeaderValue::from_static(range)));
            assert_eq!(starts_at(&headers.into_iter().collect(), 5), is_right, "{range:?}");
        }
    }

    #[test]
    fn a_signature_or_password_is_not_shown() {
        let place: Place = "https://alice:secret@a.example/x".parse().unwrap();
        assert_eq!(place.to_string(), "https://alice:xxxxx@a.example/x");
        assert!(!format!("{place:?}").contains("secret"));
        assert!(!"s3://key:se/cret@bucket/x".parse::<Place>().unwrap_err().contains("cret"));
        let place: Place = "https://a.example/x?X-Amz-Signature=1234#y".parse().unwrap();
        assert_eq!(place.to_string(), "https://a.example/x");
        assert!("https://".parse::<Place>().is_err());
        assert!("https://a b/c".parse::<Place>().is_err());
    }
}

//! The HTTP client below `object_store`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use http::{Method, StatusCode};
use http_body_util::{BodyExt as _, StreamBody};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use object_store::retry::{RetryContext, RetryFailure, RetryPolicy};
use object_store::{GetOptions, PutMultipartOptions};

use super::web;
use crate::limits;
use setstone_client::internal::tls::CaBundle;

/// Lowest speed of one upload, in bytes per second. A part and three attempts for a piece may share a link, which then
/// needs 0.5 Mbit/s.
const BACKUP_REQUEST_SLOWEST: usize = 16 << 10;
/// Maximum number of times that a part is signed and sent, each with those repetitions. Its failure costs the whole backup.
const BACKUP_PART_ATTEMPTS: usize = 3;

/// Marks a request whose answer is read as a stream. `object_store` holds all other answers in memory.
#[derive(Clone, Debug)]
struct Streamed;

/// Returns the options for the download of an object, which may have any size.
pub(super) fn download() -> GetOptions {
    let mut options = GetOptions::default();
    options.extensions.insert(Streamed);
    options
}

/// Returns the options for an upload in parts.
pub(super) fn upload() -> PutMultipartOptions {
    PutMultipartOptions::default().with_retry_policy(Arc::new(PartRetries))
}

/// Sends a part again, with a new signature. `object_store` repeats a request only in its first minute, and a part may take
/// longer than that to fail.
#[derive(Debug)]
struct PartRetries;

#[tonic::async_trait]
impl RetryPolicy for PartRetries {
    async fn retry(&self, context: RetryContext) -> bool {
        repeats_part(context.failure, context.attempt, context.elapsed)
    }
}

fn repeats_part(failure: RetryFailure, attempts: usize, elapsed: Duration) -> bool {
    let may_pass = match failure {
        // Amazon S3 answers a stalled upload with 400.
        RetryFailure::Status(StatusCode::BAD_REQUEST) => elapsed >= limits::BACKUP_SILENCE,
        RetryFailure::Status(status) => web::may_pass(status),
        _ => true,
    };
    may_pass && attempts < BACKUP_PART_ATTEMPTS
}

/// Creates a client that limits the size and the time of answers, and refuses what only looks like the list of a folder.
pub(super) fn client(allows_http: bool, bundle: &CaBundle) -> Result<HttpClient, String> {
    let client = web::builder(allows_http, bundle)?.build().map_err(|error| web::causes(&error))?;
    Ok(HttpClient::new(Checked(client)))
}

/// Returns the time within which the answer to a request of `bytes` bytes must begin. The progress of sending would say
/// little, because the kernel and proxies buffer megabytes. TCP's own timeouts notice a dead link sooner.
fn patience(bytes: usize) -> Duration {
    limits::BACKUP_SILENCE + Duration::from_secs((bytes / BACKUP_REQUEST_SLOWEST) as u64)
}

async fn within<T>(time: Duration, answer: impl Future<Output = T>) -> Result<T, HttpError> {
    tokio::time::timeout(time, answer).await.map_err(|_| {
        let reason = format!("timed out after {} s without an answer", time.as_secs());
        HttpError::new_boxed(HttpErrorKind::Timeout, reason.into())
    })
}

/// Returns a body that fails when the server falls silent.
fn with_timeout(body: HttpResponseBody) -> HttpResponseBody {
    let frames = futures::stream::try_unfold(body, |mut body| async move {
        let frame = within(limits::BACKUP_SILENCE, body.frame()).await?.transpose()?;
        Ok::<_, HttpError>(frame.map(|frame| (frame, body)))
    });
    HttpResponseBody::new(StreamBody::new(frames))
}

#[derive(Debug)]
struct Checked(reqwest::Client);

// The signature is the one that `async_trait` gives the method.
impl HttpService for Checked {
    fn call<'own, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'call>>
    where
        'own: 'call,
        Self: 'call,
    {
        Box::pin(async move {
            let mut query = request.uri().query().unwrap_or_default().split('&');
            let is_list = request.method() == Method::GET
                && query.any(|pair| pair == "list-type=2" || pair == "comp=list");
            let is_streamed = request.extensions().get::<Streamed>().is_some();
            let time = patience(request.body().content_length());
            let answer = within(time, HttpService::call(&self.0, request)).await??.map(with_timeout);
            let is_success = answer.status().is_success();
            if is_streamed && is_success {
                return Ok(answer);
            }
            let (head, parts) = answer.into_parts();
            let (mut parts, mut body) = (parts.bytes_stream(), Vec::new());
            while body.len() <= limits::BACKUP_ANSWER_BYTES
                && let Some(part) = parts.try_next().await?
            {
                body.extend_from_slice(&part);
            }
            let flaw = match body.len() {
                // The status and the start of a refusal say enough.
                _ if !is_success => None,
                length if length > limits::BACKUP_ANSWER_BYTES => Some(format!(
                    "the answer has more than the limit of {} bytes; check the endpoint and the proxy",
                    limits::BACKUP_ANSWER_BYTES
                )),
                _ if is_list => match setstone_env::text::decode(&body) {
                    Ok(text) => {
                        let flaw = flaw(&text).map(str::to_owned);
                        // `object_store` must parse the text that was checked.
                        body = text.into_bytes();
                        flaw
                    }
                    Err(_) => {
                        Some("the server sent no list in UTF-8; check the endpoint and the proxy".into())
                    }
                },
                _ => None,
            };
            match flaw {
                Some(flaw) => Err(HttpError::new_boxed(HttpErrorKind::Decode, flaw.into())),
                None => Ok(HttpResponse::from_parts(head, body.into())),
            }
        })
    }
}

/// Returns why an answer is not a page of a list. `object_store` takes any XML without objects for an empty folder.
/// Names cannot contain these tags, because XML escapes their brackets.
fn flaw(answer: &str) -> Option<&'static str> {
    let answer = answer.to_ascii_lowercase();
    let has = |tag| answer.contains(tag);
    if has("<html") || has("<!doctype html") || !answer.trim_start().starts_with('<') {
        Some("the server sent a web page or a text instead of a list; check the endpoint and the proxy")
    } else if has("<listallmybucketsresult") {
        Some("the server listed its buckets instead of the folder; check the endpoint")
    } else if has("<error>") || has("<error ") {
        Some("the server sent an error instead of a list")
    } else if has("<istruncated>true<")
        && (!has("<nextcontinuationtoken>") || has("<nextcontinuationtoken><"))
    {
        Some("the server sent only a part of the list; it must support ListObjectsV2")
    } else {
        None
    }
}

#[cfg(test)]
#[path = "cloud_http_tests.rs"]
mod tests;

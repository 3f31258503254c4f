//! Client for the Kubernetes API server. It sends GET requests for the pod's own `StatefulSet`, for the pods
//! behind the headless service, and for the volume claims. `api_objects` interprets the responses.
//!
//! A namespace may hold any number of other programs' objects, so each list is narrowed by a label or read in pages.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode, header};
use http_body_util::LengthLimitError;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::net::TcpStream;

use super::api_objects;
use crate::client::Endpoint;
use crate::env::kubernetes::{Claims, Kubernetes, PodList, SetError, StatefulSet, Volumes};
use crate::env::owner::Traces;
use crate::env::real_files::RealFiles;
use crate::env::{Stream, files};
use crate::identity::PodFacts;
use crate::limits;
use crate::transport::http1::Requests;
use crate::transport::tls::{ClientTls, Connector};

/// Maximum size of the answer about the pod's own `StatefulSet`, in bytes. etcd stores no object above 1.5
/// MiB.
const OWNER_BYTES: usize = 4 << 20;
/// Number of consecutive refusals to list the volume claims, after which the permission counts as withheld on purpose.
/// An API server that has just started may refuse a permitted request.
const CLAIMS_REFUSALS: u32 = 4;
/// Number of volume claims on one page of their list, as in `kubectl`. Their metadata may average 8 KiB within
/// [`OWNER_BYTES`](super::OWNER_BYTES).
const CLAIMS_PAGE: usize = 500;
/// Number of volume claims on one page, after a page of [`CLAIMS_PAGE`] was too large. Kubernetes allows 256 KiB of
/// annotations for each.
const CLAIMS_SMALL_PAGE: usize = 10;
/// Credentials that Kubernetes mounts into every pod. It replaces both files from time to time.
const TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";
const AUTHORITIES: &str = "/var/run/secrets/kubernetes.io/serviceaccount/ca.crt";

/// Values of the header `Accept`: whole objects, and a list with only their metadata if the server can make one.
const OBJECTS: &str = "application/json";
const METADATA: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Client for the objects of one pod's `StatefulSet`.
pub(super) struct ApiServer {
    server: Endpoint,
    pod: PodFacts,
    /// `None` for a server without TLS.
    tls: Option<Connector>,
    /// Whether requests carry the pod's token.
    sends_token: bool,
    /// The connection of the last response, for reuse.
    kept: Mutex<Option<Requests>>,
    claims: Mutex<ClaimsAccess>,
    /// See [`Kubernetes::data_in_container`].
    pub(super) data_in_container: Option<PathBuf>,
}

/// What this process has learned about its permission to list the volume claims.
#[derive(Default)]
struct ClaimsAccess {
    was_granted: bool,
    /// Number of consecutive refusals.
    refusals: u32,
}

impl ClaimsAccess {
    /// Notes a response. Returns whether the permission is withheld on purpose, which the manifests allow.
    fn is_withheld_after(&mut self, status: StatusCode, body: &[u8]) -> bool {
        self.was_granted |= status == StatusCode::OK;
        self.refusals =
            if api_objects::is_forbidden(status, body) { self.refusals.saturating_add(1) } else { 0 };
        !self.was_granted && self.refusals >= CLAIMS_REFUSALS
    }
}

impl ApiServer {
    /// Creates a client for this pod. By default it uses the API server and the token that Kubernetes
    /// provides to every pod, and returns `None` if the pod has no token (`automountServiceAccountToken`).
    /// `server` is the URL of an API server that requires no token.
    ///
    /// # Errors
    /// Returns a description if this process is not in a pod, if a file with credentials cannot be read, or
    /// if `server` is not a URL.
    pub(super) fn new(pod: &PodFacts, server: Option<&str>) -> Result<Option<Self>, String> {
        let (url, trusted_ca) = match server {
            Some(url) => (url.to_owned(), None),
            None => (in_cluster_url()?, Some(AUTHORITIES.into())),
        };
        if server.is_none() && read_token().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            return Ok(None);
        }
        let no_server = |error: &dyn Display| format!("cannot use the Kubernetes API server: {error}");
        let server_at: Endpoint = url.parse().map_err(|error| no_server(&error))?;
        let (_, is_secure) = server_at.for_client(false);
        let tls = is_secure.then(|| Connector::new(ClientTls { trusted_ca, ..ClientTls::default() }));
        Ok(Some(Self {
            server: server_at,
            pod: pod.clone(),
            tls: tls.transpose().map_err(|error| no_server(&error))?,
            sends_token: server.is_none(),
            kept: Mutex::default(),
            claims: Mutex::default(),
            data_in_container: None,
        }))
    }

    /// Sends one GET request, on the kept connection or on a new one. The caller sets the deadline.
    async fn get(&self, path: &str) -> Result<(StatusCode, Bytes), String> {
        self.request(path, OBJECTS).await.map_err(|error| format!("{}: {error}", self.server))
    }

    async fn request(&self, path: &str, accept: &str) -> Result<(StatusCode, Bytes), Failure> {
        let mut request =
            Request::get(path).header(header::HOST, self.server.authority()).header(header::ACCEPT, accept);
        if self.sends_token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token()?.trim()));
        }
        let kept = self.kept.lock().take().filter(|requests| !requests.are_over());
        let mut requests = match kept {
            Some(requests) => requests,
            None => self.connect().await?,
        };
        let answer = requests.get(request, OWNER_BYTES).await?;
        *self.kept.lock() = Some(requests);
        Ok(answer)
    }

    #[allow(clippy::disallowed_methods)] // A simulation replaces the connections to peers, not this one.
    async fn connect(&self) -> Result<Requests, Failure> {
        let mut stream: Box<dyn Stream> = Box::new(TcpStream::connect(self.server.authority()).await?);
        if let Some(tls) = &self.tls {
            let host = self.server.uri().host().unwrap_or_default().trim_matches(['[', ']']);
            stream = tls.connect_http1(stream, host).await?;
        }
        Ok(Requests::on(stream).await?)
    }

    /// Reads the volume claims in pages of `limit`.
    ///
    /// No label can narrow this list: a `StatefulSet` also uses claims that it has not created, and does not label them.
    /// If a page fails, as it does when its token has expired, the earlier pages prove nothing.
    async fn list_claims(&self, set: &StatefulSet, limit: usize) -> Result<Volumes, Failure> {
        let first = format!("/api/v1/namespaces/{}/persistentvolumeclaims?limit={limit}", self.pod.namespace);
        let (mut path, mut claims) = (first.clone(), Claims::new());
        loop {
            let (status, body) = self.request(&path, METADATA).await?;
            if self.claims.lock().is_withheld_after(status, &body) {
                // Only the generation counts then (docs/design/start.md).
                return Ok(Volumes::unnamed(Traces {
                    other_volumes: set.generation != 1,
                    never_ready: false,
                }));
            }
            let page = api_objects::object(status, &body)?;
            claims.extend(api_objects::claims(set, &page, &self.pod));
            let Some(token) = page.next_page() else {
                return Ok(Volumes { traces: api_objects::traces(set, &claims, &self.pod), claims });
            };
            path = format!("{first}&continue={}", utf8_percent_encode(token, NON_ALPHANUMERIC));
        }
    }
}

impl Kubernetes for ApiServer {
    fn stateful_set(&self) -> BoxFuture<'_, Result<StatefulSet, SetError>> {
        Box::pin(async move {
            let path = format!(
                "/apis/apps/v1/namespaces/{}/statefulsets/{}",
                self.pod.namespace,
                self.pod.set_name()
            );
            let (status, body) = self.get(&path).await.map_err(SetError::Failed)?;
            api_objects::stateful_set(status, &body)
        })
    }

    fn pods(&self) -> BoxFuture<'_, Result<PodList, String>> {
        Box::pin(async move {
            let path = format!(
                "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices?labelSelector=kubernetes.io%2Fservice-name%3D{}",
                self.pod.namespace, self.pod.service
            );
            let (status, body) = self.get(&path).await?;
            api_objects::pods(status, &body, &self.pod)
        })
    }

    fn volumes<'a>(&'a self, set: &'a StatefulSet) -> BoxFuture<'a, Result<Volumes, String>> {
        Box::pin(async move {
            let volumes = match self.list_claims(set, CLAIMS_PAGE).await {
                Err(error) if error.is::<LengthLimitError>() => {
                    self.list_claims(set, CLAIMS_SMALL_PAGE).await
                }
                volumes => volumes,
            };
            volumes.map_err(|error| format!("{}: {error}", self.server))
        })
    }

    fn data_in_container(&self) -> Option<&Path> {
        self.data_in_container.as_deref()
    }
}

/// Returns the URL from the environment variables that Kubernetes sets in every pod.
fn in_cluster_url() -> Result<String, String> {
    let told = |name| {
        std::env::var(name)
            .map_err(|_| format!("no Kubernetes API server: {name} is not set, as it is in every pod"))
    };
    let (host, port) = (told("KUBERNETES_SERVICE_HOST")?, told("KUBERNETES_SERVICE_PORT")?);
    Ok(if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") })
}

fn token() -> Result<String, Failure> {
    Ok(String::from_utf8(read_token().map_err(|error| format!("{TOKEN}: {error}"))?)?)
}

/// Reads the pod's token. The file is on a volume in memory, so reading it does not block.
fn read_token() -> io::Result<Vec<u8>> {
    files::read_small(&RealFiles, Path::new(TOKEN), limits::TLS_FILE_BYTES)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeMap;

    use serde_json::{Value, json};
    use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio_util::task::AbortOnDropHandle;

    use super::*;

    fn client(server: &str) -> Result<Option<ApiServer>, String> {
        let set = [
            ("SETSTONE_POD_NAME", "setstone-0"),
            ("SETSTONE_POD_NAMESPACE", "default"),
            ("SETSTONE_SERVICE_NAME", "setstone-peers"),
        ];
        let variable = |name: &str| set.iter().find(|(of, _)| *of == name).map(|(_, is)| (*is).to_owned());
        ApiServer::new(&PodFacts::from(variable, "").unwrap(), Some(server))
    }

    /// The client reuses its connection, and opens a new one when the server has closed it.
    #[tokio::test]
    async fn one_connection_serves_until_it_ends() {
        let listener = crate::env::tcp::listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let owner = client(&url).unwrap().unwrap();
        let serving = tokio::spawn(async move {
            for answers in [2, 1] {
                let (mut stream, _) = listener.accept().await.unwrap();
                for _ in 0..answers {
                    let mut request = vec![0; 4096];
                    let read = stream.read(&mut request).await.unwrap();
                    let request = String::from_utf8_lossy(&request[..read]).into_owned();
                    assert!(
                        request.starts_with(
                            "GET /apis/apps/v1/namespaces/default/statefulsets/setstone HTTP/1.1"
                        )
                    );
                    let body = r#"{"metadata":{"generation":2},"spec":{"replicas":5}}"#;
                    let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                    stream.write_all(answer.as_bytes()).await.unwrap();
                }
            }
        });
        let wants = Ok(StatefulSet { size: 5, generation: 2, ..StatefulSet::default() });
        assert_eq!((owner.stateful_set().await, owner.stateful_set().await), (wants.clone(), wants.clone()));
        // The client may not have noticed yet that the server closed the connection.
        while owner.stateful_set().await != wants {}
        serving.await.unwrap();
    }

    /// Returns the traces that a server shows whose list of claims is `page(position, limit)`. [`page_of`] makes its tokens.
    async fn traces_from(
        page: impl Fn(usize, usize) -> (u16, Value) + Send + 'static,
    ) -> Result<Traces, String> {
        let (owner, _serving) = server_with(1, page);
        read_traces(&owner).await
    }

    async fn read_traces(server: &ApiServer) -> Result<Traces, String> {
        Ok(server.volumes(&server.stateful_set().await.unwrap()).await?.traces)
    }

    /// Starts a server with a set of this generation, and with these claims. Returns its client.
    fn server_with(
        generation: i64,
        page: impl Fn(usize, usize) -> (u16, Value) + Send + 'static,
    ) -> (ApiServer, AbortOnDropHandle<()>) {
        let listener = crate::env::tcp::listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let owner = client(&format!("http://{}", listener.local_addr().unwrap())).unwrap().unwrap();
        let answer = move |target: &str| {
            let (path, query) = target.split_once('?').unwrap_or((target, ""));
            if path.contains("statefulsets") {
                let templates = json!([{ "metadata": { "name": "data" } }]);
                let spec = json!({ "volumeClaimTemplates": templates });
                return (200, json!({ "metadata": { "generation": generation }, "spec": spec }));
            }
            let mut query: BTreeMap<_, _> =
                query.split('&').filter_map(|pair| pair.split_once('=')).collect();
            let token = query.remove("continue").map(|token| token.strip_prefix("a%2B%26%3D").unwrap());
            let limit = query.remove("limit").map_or(usize::MAX, |limit| limit.parse().unwrap());
            assert!(query.is_empty(), "a selector would hide claims: {target}");
            page(token.map_or(0, |position| position.parse().unwrap()), limit)
        };
        let serving = AbortOnDropHandle::new(tokio::spawn(async move {
            loop {
                let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
                while let Ok(Some(line)) = lines.next_line().await {
                    let Some(target) = line.strip_prefix("GET ") else { continue };
                    let (status, body) = answer(target.trim_end_matches(" HTTP/1.1"));
                    let body = body.to_string();
                    let response =
                        format!("HTTP/1.1 {status} x\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                    // The client hangs up on a response that is too large.
                    let _ = lines.get_mut().write_all(response.as_bytes()).await;
                }
            }
        }));
        (owner, serving)
    }

    /// Returns a page of `count` claims of other programs, each with an annotation of `bytes`, and one claim named `last`.
    fn page_of(count: usize, bytes: usize, last: &str, position: usize, limit: usize) -> (u16, Value) {
        let claim = |at: usize| {
            let name = if at == count { last.to_owned() } else { format!("another-{at}") };
            json!({ "metadata": { "name": name, "annotations": { "a": "x".repeat(bytes) } } })
        };
        let items: Vec<_> = (position..=count).take(limit).map(claim).collect();
        let end = position + items.len();
        (
            200,
            json!({ "metadata": { "continue": (end <= count).then(|| format!("a+&={end}")) }, "items": items }),
        )
    }

    #[tokio::test]
    async fn a_claim_is_found_behind_many_or_large_claims_of_other_programs() {
        for (count, bytes) in [(4000, 1500), (20, 256 << 10)] {
            for (last, is_of_another) in [("data-setstone-0", false), ("data-setstone-1", true)] {
                let traces =
                    traces_from(move |position, limit| page_of(count, bytes, last, position, limit)).await;
                assert_eq!(traces.unwrap().other_volumes, is_of_another, "{last} behind {count} claims");
            }
        }
    }

    #[tokio::test]
    async fn only_a_page_without_a_token_ends_the_list_of_claims() {
        let traces = traces_from(|position, limit| match position {
            0 => (200, json!({ "metadata": { "continue": "a+&=1" }, "items": null })),
            _ => page_of(1, 0, "data-setstone-1", position, limit),
        });
        assert!(traces.await.unwrap().other_volumes);
        let empty = traces_from(|_, _| (200, json!({ "metadata": {}, "items": null }))).await;
        assert!(!empty.unwrap().other_volumes);
    }

    #[tokio::test]
    async fn a_list_of_claims_that_breaks_off_shows_nothing() {
        // With a refusal of an expired token, Kubernetes offers another one that continues in a newer list.
        let refusal =
            |reason| json!({ "reason": reason, "message": "no", "metadata": { "continue": "a+&=1" } });
        for (status, body, named) in [
            (410, refusal("Expired"), "no (410)"),
            (403, refusal("Forbidden"), "no (403)"),
            (200, json!({}), "not the requested object"),
        ] {
            let traces = traces_from(move |position, limit| match position {
                0 => page_of(limit, 0, "data-setstone-0", position, limit),
                _ => (status, body.clone()),
            });
            let error = traces.await.unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }

    #[tokio::test]
    async fn claims_that_may_not_be_listed_count_as_other_volumes_once_the_set_has_changed() {
        for (generation, other_volumes) in [(1, false), (2, true)] {
            let (owner, _serving) =
                server_with(generation, |_, _| (403, json!({ "reason": "Forbidden", "message": "no" })));
            for _ in 1..CLAIMS_REFUSALS {
                read_traces(&owner).await.unwrap_err();
            }
            assert_eq!(read_traces(&owner).await, Ok(Traces { other_volumes, never_ready: false }));
        }
    }

    #[test]
    fn only_a_permission_that_was_never_there_counts_as_withheld() {
        let forbidden = (StatusCode::FORBIDDEN, &br#"{"reason":"Forbidden","message":"no"}"#[..]);
        let after = |first: (StatusCode, &[u8]), then: (StatusCode, &[u8]), times: u32| {
            let mut access = ClaimsAccess::default();
            access.is_withheld_after(first.0, first.1);
            (0..times).fold(false, |_, _| access.is_withheld_after(then.0, then.1))
        };
        let enough = CLAIMS_REFUSALS - 1;
        assert!(after(forbidden, forbidden, enough) && !after(forbidden, forbidden, enough - 1));
        assert!(!after((StatusCode::OK, b"{}"), forbidden, 100));
        for other in
            [(StatusCode::FORBIDDEN, &b"a proxy"[..]), (StatusCode::SERVICE_UNAVAILABLE, forbidden.1)]
        {
            assert!(!after(forbidden, other, 100) && !after(other, forbidden, enough));
        }
    }

    #[tokio::test]
    async fn nobody_there_is_unknown() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let owner = client(&format!("http://{port}")).unwrap().unwrap();
        assert!(matches!(owner.stateful_set().await, Err(SetError::Failed(_))));
        owner.pods().await.unwrap_err();
        owner.volumes(&StatefulSet::default()).await.unwrap_err();
        assert!(client("not a url").is_err());
    }
}

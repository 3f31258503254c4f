//! API server of a playground. It serves the StatefulSet, its endpoint slices and its volume claims in the
//! format of Kubernetes. An edge.
//!
//! Pods read their desired size and each other's addresses from it as in a real cluster. Users can make it
//! fail. Called by `mod` and `driver`.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::accept;
use super::controller::PodManagement;
use super::naming::{Naming, zone_of};
use super::status::ApiMode;
use crate::identity::Ordinal;

/// Maximum number of connections to a playground's API server: a few of each pod.
const PLAYGROUND_API_CONNECTIONS: usize = 256;

/// What changes about the StatefulSet, its pods and its volume claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Object {
    pub(super) replicas: Ordinal,
    /// Number of changes of the spec, including its creation.
    pub(super) generation: i64,
    /// Whether the StatefulSet is being deleted.
    pub(super) deleted: bool,
    /// Whether the `podManagementPolicy` is `Parallel`.
    is_parallel: bool,
    /// Number of changes of the pod template.
    template: u32,
    /// The template with which all pods were last ready.
    ready_template: u32,
    /// Existing pods with their addresses.
    pods: Vec<(String, Ipv4Addr)>,
    /// Pods that have a volume.
    volumes: Vec<String>,
    /// Number of changes of `volumes`. A token for the next page of their list expires with a change.
    volumes_version: u64,
}

impl Object {
    /// Creates a StatefulSet that requests `replicas` pods.
    pub(super) fn new(replicas: Ordinal) -> Self {
        Self { replicas, generation: 1, ..Self::default() }
    }

    pub(super) fn managed(self, management: PodManagement) -> Self {
        Self { is_parallel: management == PodManagement::Parallel, ..self }
    }

    /// Returns the page of the volume claims that `limit` and `continue` in a query select.
    fn claims(&self, query: &str, only_metadata: bool) -> (StatusCode, Value) {
        let parameter = |name: &str| {
            query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('=')).unwrap_or_default()
        };
        let prefix = format!("{}x", self.volumes_version);
        let position = match parameter("continue") {
            "" => Some(0),
            token => token.strip_prefix(&prefix).and_then(|position| position.parse().ok()),
        };
        let Some(position) = position else {
            return (StatusCode::GONE, failure(410, "Expired", "the continue token is too old"));
        };
        let limit = parameter("limit").parse().ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let claim = |pod: &String| json!({ "metadata": { "name": format!("data-{pod}") } });
        let claims: Vec<Value> = self.volumes.iter().skip(position).take(limit).map(claim).collect();
        let end = position + claims.len();
        let next = if end < self.volumes.len() { format!("{prefix}{end}") } else { String::new() };
        // Kubernetes writes `null` for the items of an empty list of metadata.
        let (version, kind, items) = if only_metadata {
            ("meta.k8s.io/v1", "PartialObjectMetadataList", Some(claims).filter(|claims| !claims.is_empty()))
        } else {
            ("v1", "PersistentVolumeClaimList", Some(claims))
        };
        (
            StatusCode::OK,
            json!({ "apiVersion": version, "kind": kind, "metadata": { "continue": next }, "items": items }),
        )
    }
}

/// Running API server. Dropping it stops it.
#[derive(Debug)]
pub(super) struct ApiServer {
    address: SocketAddr,
    object: watch::Sender<Object>,
    mode: watch::Sender<ApiMode>,
    _serving: AbortOnDropHandle<()>,
}

impl ApiServer {
    /// Starts an API server for the StatefulSet of `naming` at `address`.
    /// `lists_pods` is the permission to list endpoint slices.
    pub(super) fn start(
        address: SocketAddr,
        naming: &Naming,
        object: Object,
        lists_pods: bool,
    ) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let address = listener.local_addr()?;
        let (object, objects) = watch::channel(object);
        let (mode, modes) = watch::channel(ApiMode::Up);
        let served = Arc::new(Served {
            path: format!("/apis/apps/v1/namespaces/{}/statefulsets/{}", naming.namespace(), naming.name()),
            path_of_slices: format!(
                "/apis/discovery.k8s.io/v1/namespaces/{}/endpointslices",
                naming.namespace()
            ),
            path_of_claims: format!("/api/v1/namespaces/{}/persistentvolumeclaims", naming.namespace()),
            lists_pods,
            namespace: naming.namespace().to_owned(),
            name: naming.name().to_owned(),
            service: naming.headless_service(),
            objects,
            modes,
        });
        let serving = AbortOnDropHandle::new(tokio::spawn(accept(listener, served)));
        Ok(Self { address, object, mode, _serving: serving })
    }

    /// Returns the URL of the API server.
    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Changes the number of pods.
    pub(super) fn scale(&self, replicas: Ordinal) {
        self.object.send_if_modified(|object| {
            let changes = object.replicas != replicas;
            object.generation += i64::from(changes);
            object.replicas = replicas;
            changes
        });
    }

    /// Records a change of the pod template.
    pub(super) fn change_template(&self) {
        self.object.send_modify(|object| {
            object.generation += 1;
            object.template += 1;
        });
    }

    /// Sets the existing pods with their addresses, the pods that have a volume, and whether all pods are ready
    /// with the present template.
    pub(super) fn publish(&self, pods: Vec<(String, Ipv4Addr)>, volumes: Vec<String>, is_rolled_out: bool) {
        self.object.send_modify(|object| {
            object.volumes_version += u64::from(object.volumes != volumes);
            (object.pods, object.volumes) = (pods, volumes);
            if is_rolled_out {
                object.ready_template = object.template;
            }
        });
    }

    /// Marks the StatefulSet as being deleted.
    pub(super) fn delete(&self) {
        self.object.send_modify(|object| object.deleted = true);
    }

    /// Sets how the API server responds.
    pub(super) fn set_mode(&self, mode: ApiMode) {
        self.mode.send_replace(mode);
    }

    /// Returns how the API server responds.
    pub(super) fn mode(&self) -> ApiMode {
        *self.mode.borrow()
    }
}

struct Served {
    path: String,
    path_of_slices: String,
    path_of_claims: String,
    lists_pods: bool,
    namespace: String,
    name: String,
    service: String,
    objects: watch::Receiver<Object>,
    modes: watch::Receiver<ApiMode>,
}

impl Served {
    async fn answer(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let mode = *self.modes.borrow();
        let path = request.uri().path();
        let (status, body) = match request.method().as_str() {
            // Wait until the client gives up and closes the connection.
            _ if mode == ApiMode::Silent => std::future::pending().await,
            _ if mode == ApiMode::Down => (
                StatusCode::SERVICE_UNAVAILABLE,
                failure(503, "ServiceUnavailable", "the API server is down"),
            ),
            _ if mode == ApiMode::Forbidden => (
                StatusCode::FORBIDDEN,
                failure(403, "Forbidden", "the service account has no permission to get this object"),
            ),
            "GET" if path == self.path_of_slices && !self.lists_pods => (
                StatusCode::FORBIDDEN,
                failure(403, "Forbidden", "the service account has no permission to list endpoint slices"),
            ),
            "GET" if path == self.path_of_slices => (StatusCode::OK, self.slices()),
            "GET" if path == self.path_of_claims => {
                let accept =
                    request.headers().get(http::header::ACCEPT).and_then(|value| value.to_str().ok());
                let only_metadata =
                    accept.is_some_and(|types| types.contains("as=PartialObjectMetadataList"));
                self.objects.borrow().claims(request.uri().query().unwrap_or_default(), only_metadata)
            }
            "GET" if path == self.path => (StatusCode::OK, self.object()),
            "GET" => (StatusCode::NOT_FOUND, failure(404, "NotFound", &format!("{path} not found"))),
            _ => (
                StatusCode::METHOD_NOT_ALLOWED,
                failure(405, "MethodNotAllowed", "objects can only be read here"),
            ),
        };
        let mut response = Response::new(Full::from(body.to_string()));
        *response.status_mut() = status;
        response
            .headers_mut()
            .insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
        response
    }

    fn object(&self) -> Value {
        let Object { replicas, generation, deleted, is_parallel, template, ready_template, .. } =
            self.objects.borrow().clone();
        let metadata = json!({
            "name": self.name, "namespace": self.namespace, "generation": generation,
            "uid": "00000000-0000-4000-8000-000000000000",
            // Otherwise a member reports that its data directory is on the mount of `/`.
            "annotations": { "setstone/claims-are-folders": "true" },
            "deletionTimestamp": deleted.then_some("2026-01-01T00:00:00Z"),
        });
        json!({
            "apiVersion": "apps/v1",
            "kind": "StatefulSet",
            "metadata": metadata,
            "spec": {
                "replicas": replicas,
                "podManagementPolicy": if is_parallel { "Parallel" } else { "OrderedReady" },
                "serviceName": self.service,
                "selector": { "matchLabels": { "app": self.name } },
                "template": { "metadata": { "labels": { "app": self.name } } },
                "volumeClaimTemplates": [{ "metadata": { "name": "data" } }],
            },
            "status": {
                "replicas": replicas,
                "observedGeneration": generation,
                "currentRevision": format!("{}-{ready_template}", self.name),
                "updateRevision": format!("{}-{template}", self.name),
            },
        })
    }

    /// Returns the addresses behind the headless service.
    fn slices(&self) -> Value {
        let endpoint = |(name, address): &(String, Ipv4Addr)| {
            let ordinal = name.rsplit('-').next().and_then(|last| last.parse().ok()).unwrap_or_default();
            json!({ "addresses": [address], "hostname": name, "nodeName": format!("node-{ordinal}"), "zone": zone_of(ordinal) })
        };
        let endpoints: Vec<Value> = self.objects.borrow().pods.iter().map(endpoint).collect();
        let slice = json!({ "addressType": "IPv4", "endpoints": endpoints });
        json!({ "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSliceList", "items": [slice] })
    }
}

/// Returns an error in the format of Kubernetes.
fn failure(code: u16, reason: &str, message: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message,
    })
}

async fn accept(listener: TcpListener, served: Arc<Served>) {
    let accepted = futures::stream::unfold(listener, |listener| async {
        Some((listener.accept().await.map(|(stream, _)| stream), listener))
    });
    let serve = |stream| serve(stream, Arc::clone(&served));
    accept::accept("the API server", PLAYGROUND_API_CONNECTIONS, accepted, serve).await;
}

async fn serve(stream: TcpStream, served: Arc<Served>) {
    let answer = service_fn(move |request| {
        let served = Arc::clone(&served);
        async move { Ok::<_, Infallible>(served.answer(&request).await) }
    });
    if let Err(error) =
        hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), answer).await
    {
        tracing::debug!(%error, "a connection to the API server ended");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::indexing_slicing)]
    use super::*;

    #[test]
    fn claims_are_listed_in_pages_until_they_change() {
        let object = Object { volumes: ["s-0", "s-1", "s-2"].map(String::from).into(), ..Object::new(3) };
        let (_, whole) = object.claims("", false);
        assert_eq!(whole["items"].as_array().unwrap().len(), 3);
        let (_, first) = object.claims("limit=2", true);
        assert_eq!(first["items"], json!([whole["items"][0], whole["items"][1]]));
        let next = format!("limit=2&continue={}", first["metadata"]["continue"].as_str().unwrap());
        let (_, last) = object.claims(&next, true);
        assert_eq!(
            (&last["items"], &last["metadata"]["continue"]),
            (&json!([whole["items"][2]]), &json!(""))
        );

        let changed = Object { volumes_version: 1, ..Object::new(3) };
        assert_eq!(changed.claims(&next, true).0, StatusCode::GONE);
        assert_eq!(changed.claims("", true).1["items"], Value::Null);
        assert_eq!(changed.claims("", false).1["items"], json!([]));
    }
}

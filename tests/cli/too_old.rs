//! Commands refuse a member that is too old for them, and say so.

use std::convert::Infallible;
use std::future::ready;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use super::*;

/// Serves what tells a member of 0.4.0 from an etcd, on one port. Like that member, it knows no role.
fn old_member() -> (Runtime, String) {
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answer = |request: http::Request<_>| {
        let (body, code): (&[u8], _) = match request.uri().path() {
            // An empty message.
            path if path.ends_with("/Follow") => (&[0; 5], "0"),
            _ => (b"", "12"),
        };
        let trailers =
            HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), HeaderValue::from_static(code))]);
        let body = Full::new(Bytes::from_static(body)).with_trailers(ready(Some(Ok(trailers))));
        ready(Ok::<_, Infallible>(Response::new(body)))
    };
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = hyper::service::service_fn(answer);
            tokio::spawn(async move {
                Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await
            });
        }
    });
    (runtime, address)
}

#[test]
fn a_cluster_without_a_role_is_neither_a_source_nor_a_standby() {
    let ((_runtime, old), new) = (old_member(), Member::start(&["--memory"]));
    assert_fails(&new.run(&["migrate", "--from", &old]), 1, "is too old for this command");
    let at_old = output(&["migrate", "--endpoints", &old, "--from", &new.endpoint]);
    assert_fails(&at_old, 1, "is no Setstone cluster at level 5");
    assert_eq!(new.must("put a 1"), "written at revision 2\n");
}

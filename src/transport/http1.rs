//! Requests over HTTP/1.1, for servers that do not speak gRPC: the Kubernetes API server, and a member's admin
//! port.

use bytes::Bytes;
use http::{Request, StatusCode, request};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;

use crate::env::Stream;

/// The client's end of a connection, for one request after another.
pub struct Requests(SendRequest<Full<Bytes>>);

impl Requests {
    /// Starts HTTP/1.1 on a new connection.
    ///
    /// # Errors
    /// If the connection is closed.
    pub async fn on(stream: impl Stream + 'static) -> hyper::Result<Self> {
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        // Ends with the connection, which closes when this value is dropped.
        tokio::spawn(driver);
        Ok(Self(sender))
    }

    /// Returns whether the connection is closed.
    pub fn are_over(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends a GET, and returns the status and the body. The caller sets the deadline.
    ///
    /// # Errors
    /// If `request` is invalid, the connection ends, or the body has more than `most` bytes.
    pub async fn get(
        &mut self,
        request: request::Builder,
        most: usize,
    ) -> Result<(StatusCode, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        self.send(request.body(Bytes::new())?, most).await
    }

    /// Sends a request with a body, as [`Requests::get`] does.
    ///
    /// # Errors
    /// If the connection ends, or the body of the response has more than `most` bytes.
    pub async fn send(
        &mut self,
        request: Request<Bytes>,
        most: usize,
    ) -> Result<(StatusCode, Bytes), Box<dyn std::error::Error + Send + Sync>> {
        let response = self.0.send_request(request.map(Full::new)).await?;
        let status = response.status();
        Ok((status, Limited::new(response.into_body(), most).collect().await?.to_bytes()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn the_body_has_a_limit_and_the_connection_an_end() {
        let (near, mut far) = tokio::io::duplex(4096);
        let server = tokio::spawn(async move {
            for _ in 0..2 {
                let mut request = vec![0; 4096];
                assert!(far.read(&mut request).await.unwrap() > 0);
                far.write_all(b"HTTP/1.1 200 x\r\ncontent-length: 4\r\n\r\nbody").await.unwrap();
            }
            // The client has closed the connection.
            assert_eq!(far.read(&mut [0]).await.unwrap(), 0);
        });
        let mut requests = Requests::on(near).await.unwrap();
        let answer = requests.get(http::Request::get("/"), 4).await.unwrap();
        assert_eq!(answer, (StatusCode::OK, Bytes::from_static(b"body")));
        requests.get(http::Request::get("/"), 3).await.unwrap_err();
        drop(requests);
        server.await.unwrap();
    }
}

//! The answer to a client that uses TLS where the port does not, or the reverse.
//!
//! It is plain HTTP/1.1 in both cases. A plain client shows it or names its first bytes, and a client with TLS
//! says that the server does not use it.

use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::time::timeout;

use super::first_bytes::Rewound;

/// What is said to a plain client of a port with TLS.
pub(super) const NEEDS_TLS: &str = "the client does not use TLS, but this port requires it: use https";
/// What is said to a client that uses TLS on a port without it.
pub(super) const HAS_NO_TLS: &str = "the client uses TLS, but this port does not: use http";

/// Time for the client to take the answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// Sends `text` to the client and closes the connection.
pub(super) async fn answer(mut stream: Rewound, text: &str) {
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain; charset=utf-8\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{text}\n",
        text.len() + 1
    );
    let sent = async {
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await?;
        // Data that arrives after the connection is closed would make the system reset it, and the client might
        // lose the answer. So wait until the client closes it.
        copy(&mut stream, &mut sink()).await
    };
    // The client may be gone.
    let _ = timeout(PATIENCE, sent).await;
}

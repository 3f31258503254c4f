//! Connections to Unix sockets. `listener` accepts them.

#[cfg(feature = "system")]
mod listener;

use std::io;
use std::path::Path;

use crate::Stream;
#[cfg(feature = "system")]
pub(crate) use listener::bind;

/// Connects to the socket at `path`.
///
/// # Errors
/// Returns the system's error, for example if no process listens.
#[cfg(unix)]
pub async fn connect(path: &Path) -> io::Result<Box<dyn Stream>> {
    Ok(Box::new(tokio::net::UnixStream::connect(path).await?))
}

/// Fails, because this system has no Unix sockets.
#[cfg(not(unix))]
#[allow(clippy::unused_async)] // The signature is that of other systems.
pub async fn connect(path: &Path) -> io::Result<Box<dyn Stream>> {
    let text = format!("{}: Unix sockets are not supported on this system; use host:port", path.display());
    Err(io::Error::new(io::ErrorKind::Unsupported, text))
}

//! Unix sockets, which are files. A process that was killed leaves its file behind; the next one replaces it.

#![allow(clippy::disallowed_methods)] // Sockets are no files of `env::Files`.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use futures::future::BoxFuture;
use tokio::net::{UnixListener, UnixStream};

use crate::{Listener, Stream};

/// Stands for the address of every Unix socket: the peer is on this machine.
const HERE: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Listens at `path`. Removes the socket when the listener is dropped.
///
/// # Errors
/// If a process listens there already, or if the path is a file that is no socket. Neither is changed.
pub(crate) async fn bind(path: &Path) -> io::Result<Box<dyn Listener>> {
    let listener = match UnixListener::bind(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            remove_stale(path).await?;
            UnixListener::bind(path)?
        }
        bound => bound?,
    };
    let file = file_at(path)?;
    Ok(Box::new(Socket { listener, path: path.to_owned(), file }))
}

/// Removes the socket of a process that has ended.
async fn remove_stale(path: &Path) -> io::Result<()> {
    if !std::fs::symlink_metadata(path)?.file_type().is_socket() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "there is a file that is no socket"));
    }
    match UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => std::fs::remove_file(path),
        Err(error) => Err(error),
        Ok(_) => Err(io::Error::new(io::ErrorKind::AddrInUse, "another process listens there")),
    }
}

/// Returns the device and the number of the file at `path`.
fn file_at(path: &Path) -> io::Result<(u64, u64)> {
    let file = std::fs::symlink_metadata(path)?;
    Ok((file.dev(), file.ino()))
}

#[derive(Debug)]
struct Socket {
    listener: UnixListener,
    path: PathBuf,
    file: (u64, u64),
}

impl Listener for Socket {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, _) = self.listener.accept().await?;
            Ok((Box::new(stream) as Box<dyn Stream>, HERE))
        })
    }

    fn local_address(&self) -> io::Result<SocketAddr> {
        Ok(HERE)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Another process may have put its file there.
        if file_at(&self.path).is_ok_and(|file| file == self.file)
            && let Err(error) = std::fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "the Unix socket could not be removed");
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use super::*;
    use crate::unix_sockets::connect;

    #[tokio::test]
    async fn only_the_socket_of_a_process_that_has_ended_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("client.sock:1");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert!(path.exists(), "a killed process leaves it");
        let listener = bind(&path).await.unwrap();
        let (connected, accepted) = tokio::join!(connect(&path), listener.accept());
        connected.unwrap();
        assert!(accepted.unwrap().1.ip().is_loopback());

        assert_eq!(bind(&path).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert!(path.exists(), "it is in use");
        drop(listener);
        assert!(!path.exists(), "a stop removes it");

        std::fs::write(&path, "precious").unwrap();
        assert_eq!(bind(&path).await.unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read(&path).unwrap(), b"precious");
    }

    #[tokio::test]
    async fn a_stop_leaves_what_another_has_put_there() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let listener = bind(&path).await.unwrap();
        std::fs::rename(&path, directory.path().join("away")).unwrap();
        std::fs::write(&path, "precious").unwrap();
        drop(listener);
        assert_eq!(std::fs::read(&path).unwrap(), b"precious");
    }
}

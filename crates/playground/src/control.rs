//! The control socket, through which a second terminal controls a running playground. An edge.
//!
//! Each line is a JSON [`Request`] or [`Response`]. Responses come in the order of the requests. Only the
//! user who runs the playground can access the Unix socket. Invariants: the length of lines and the number of
//! connections are limited. An invalid line gets an error as response, and the connection stays open, except
//! after a line that is too long. Called by `mod` (server) and the command line (client).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::task::AbortOnDropHandle;

use super::accept;
use super::run_directory::{RunError, sockets};
use super::status::{CommandError, Request, Response, Status};

/// Maximum number of connections to a playground's control socket.
const PLAYGROUND_CONTROL_CONNECTIONS: usize = 16;
/// Maximum size of a request on a playground's control socket, in bytes. The longest valid one has about 40.
const PLAYGROUND_CONTROL_REQUEST_BYTES: usize = 4 << 10;
/// Maximum size of a response of a playground, in bytes. That of `limits::PLAYGROUND_PODS` pods with long names has
/// about 50 KiB.
const PLAYGROUND_CONTROL_RESPONSE_BYTES: usize = 1 << 20;
/// Timeout for a response. A killed container is gone long before that.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time after which a silent connection is closed. Clients are programs, not people who type.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Function that responds to a request.
pub type Handler = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// Error of a request to a playground.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// No playground was found.
    #[error(transparent)]
    Run(#[from] RunError),
    /// The playground does not respond.
    #[error("the playground at {} does not respond: {source}", .socket.display())]
    Unreachable {
        /// Control socket of the playground.
        socket: PathBuf,
        /// Cause of the error.
        source: io::Error,
    },
    /// The playground refused the request.
    #[error(transparent)]
    Refused(#[from] CommandError),
}

/// Serves a new socket at this path until the handle is dropped. Replaces the socket of a playground that was
/// killed, because only this user can write to the directory.
///
/// # Errors
/// A running playground uses the socket, or the socket cannot be bound.
pub fn serve(socket: &Path, handler: Handler) -> io::Result<AbortOnDropHandle<()>> {
    if std::os::unix::net::UnixStream::connect(socket).is_ok() {
        return Err(io::ErrorKind::AddrInUse.into());
    }
    match std::fs::remove_file(socket) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(socket)?;
    Ok(AbortOnDropHandle::new(tokio::spawn(accept(listener, handler))))
}

async fn accept(listener: UnixListener, handler: Handler) {
    let accepted = futures::stream::unfold(listener, |listener| async {
        Some((listener.accept().await.map(|(stream, _)| stream), listener))
    });
    let serve = |stream| {
        let answered = answer(stream, Arc::clone(&handler));
        async move {
            if let Err(error) = answered.await {
                tracing::debug!(%error, "a control connection failed");
            }
        }
    };
    accept::accept("the control socket", PLAYGROUND_CONTROL_CONNECTIONS, accepted, serve).await;
}

async fn answer(mut stream: UnixStream, handler: Handler) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut reader = BufReader::new(reader);
    loop {
        let request =
            tokio::time::timeout(IDLE_TIMEOUT, read_line(&mut reader, PLAYGROUND_CONTROL_REQUEST_BYTES))
                .await;
        let (response, go_on) = match request.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(None) => return Ok(()),
            Ok(Some(request)) => (handler(request).await, true),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                let reason = error.to_string();
                (Response::Error(CommandError::BadRequest { reason }), !is_too_long(&error))
            }
            Err(error) => return Err(error),
        };
        writer.write_all(&line(&response)?).await?;
        if !go_on {
            return Ok(());
        }
    }
}

/// Sends a request to the newest playground, or to the one with the given run directory.
///
/// # Errors
/// There is no playground, it does not respond in time, or it refuses the request.
pub async fn ask(chosen: Option<&Path>, request: Request) -> Result<Response, ControlError> {
    for socket in sockets(chosen)? {
        // A socket without a listener belongs to a playground that was killed. The next one may be alive.
        match UnixStream::connect(&socket).await {
            Ok(stream) => {
                let asked = tokio::time::timeout(ANSWER_TIMEOUT, exchange(stream, request)).await;
                return match asked.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                    Ok(Response::Error(refused)) => Err(refused.into()),
                    Ok(response) => Ok(response),
                    Err(source) => Err(ControlError::Unreachable { socket, source }),
                };
            }
            Err(source) if chosen.is_some() => return Err(ControlError::Unreachable { socket, source }),
            Err(error) => {
                tracing::debug!(socket = %socket.display(), %error, "skipping the socket of a dead playground");
            }
        }
    }
    Err(RunError::NoneRuns(super::run_directory::base()).into())
}

/// Returns the status of every running playground of this user, the newest first.
///
/// # Errors
/// There is none.
pub async fn running() -> Result<Vec<Status>, ControlError> {
    let mut found = Vec::new();
    for socket in sockets(None)? {
        // A socket without a listener belongs to a playground that was killed.
        let Ok(stream) = UnixStream::connect(&socket).await else { continue };
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, exchange(stream, Request::Status)).await;
        if let Ok(Ok(Response::Status(status))) = answer {
            found.push(*status);
        } else {
            tracing::debug!(socket = %socket.display(), "a playground does not respond");
        }
    }
    if found.is_empty() { Err(RunError::NoneRuns(super::run_directory::base()).into()) } else { Ok(found) }
}

async fn exchange(mut stream: UnixStream, request: Request) -> io::Result<Response> {
    stream.write_all(&line(&request)?).await?;
    let response = read_line(&mut BufReader::new(stream), PLAYGROUND_CONTROL_RESPONSE_BYTES).await?;
    response.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

fn line(value: &impl serde::Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    Ok(line)
}

/// Error for a line that is longer than allowed.
#[derive(Debug, thiserror::Error)]
#[error("the line is longer than {0} bytes")]
struct TooLong(usize);

fn is_too_long(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<TooLong>)
}

/// Reads one line as a value. Returns `None` at the end of the stream.
async fn read_line<T: DeserializeOwned>(
    reader: &mut (impl AsyncBufRead + Unpin),
    limit: usize,
) -> io::Result<Option<T>> {
    let mut line = Vec::new();
    let read = reader.take(limit as u64 + 1).read_until(b'\n', &mut line).await?;
    if read == 0 {
        return Ok(None);
    }
    if read > limit {
        return Err(io::Error::new(io::ErrorKind::InvalidData, TooLong(limit)));
    }
    let parsed = serde_json::from_slice(&line);
    parsed.map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Refuses every request, with an error that names its content.
    fn refuses() -> Handler {
        Arc::new(|request| {
            Box::pin(async move {
                Response::Error(match request {
                    Request::Kill { ordinal } => CommandError::NoSuchPod { ordinal, replicas: 3 },
                    Request::DeletePod { ordinal } => CommandError::Terminating { ordinal },
                    Request::Scale { replicas } => CommandError::TooMany { replicas, most: 50 },
                    Request::DeleteVolume { ordinal } => CommandError::NoSuchVolume { ordinal },
                    _ => CommandError::Stopping,
                })
            })
        })
    }

    #[tokio::test]
    async fn requests_and_typed_errors_come_across() {
        let directory = tempfile::tempdir().unwrap();
        let run = directory.path();
        let _server = serve(&run.join("control.sock"), refuses()).unwrap();
        let error = ask(Some(run), Request::Kill { ordinal: 7 }).await.unwrap_err();
        assert!(
            matches!(error, ControlError::Refused(CommandError::NoSuchPod { ordinal: 7, replicas: 3 })),
            "{error}"
        );
        let error = ask(Some(run), Request::Status).await.unwrap_err();
        assert_eq!(error.to_string(), "the playground is stopping");
    }

    #[tokio::test]
    async fn what_is_no_request_is_answered_and_the_connection_goes_on() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("control.sock");
        let _server = serve(&socket, refuses()).unwrap();
        let mut stream = BufReader::new(UnixStream::connect(&socket).await.unwrap());
        let bad = [
            "\n",
            "nonsense\n",
            "{}\n",
            "{\"op\":\"dance\"}\n",
            "{\"op\":\"kill\"}\n",
            "{\"op\":\"kill\",\"ordinal\":-1}\n",
            "{\"op\":\"kill\",\"ordinal\":65536}\n",
            "\u{0}\n",
        ];
        for line in bad {
            stream.write_all(line.as_bytes()).await.unwrap();
            let answer: Response =
                read_line(&mut stream, PLAYGROUND_CONTROL_RESPONSE_BYTES).await.unwrap().unwrap();
            assert!(
                matches!(answer, Response::Error(CommandError::BadRequest { .. })),
                "{line:?}: {answer:?}"
            );
        }
        stream.write_all(b"{\"op\":\"delete-pod\",\"ordinal\":2}\n").await.unwrap();
        let answer: Response =
            read_line(&mut stream, PLAYGROUND_CONTROL_RESPONSE_BYTES).await.unwrap().unwrap();
        assert_eq!(answer, Response::Error(CommandError::Terminating { ordinal: 2 }));
        // A line without an end is refused when it is too long, and the connection closes.
        stream.write_all(&[b' '; PLAYGROUND_CONTROL_REQUEST_BYTES + 1]).await.unwrap();
        let answer: Response =
            read_line(&mut stream, PLAYGROUND_CONTROL_RESPONSE_BYTES).await.unwrap().unwrap();
        assert!(matches!(answer, Response::Error(CommandError::BadRequest { .. })), "{answer:?}");
        assert_eq!(stream.read_u8().await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }

    #[tokio::test]
    async fn a_playground_that_was_killed_is_unreachable() {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("control.sock");
        drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
        let error = ask(Some(directory.path()), Request::Status).await.unwrap_err();
        assert!(matches!(&error, ControlError::Unreachable { socket: at, .. } if *at == socket), "{error}");
        // The next playground takes over the socket, but only from one that is dead.
        let _server = serve(&socket, refuses()).unwrap();
        assert_eq!(serve(&socket, refuses()).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let error = ask(Some(directory.path()), Request::Status).await.unwrap_err();
        assert!(matches!(error, ControlError::Refused(CommandError::Stopping)), "{error}");
    }
}

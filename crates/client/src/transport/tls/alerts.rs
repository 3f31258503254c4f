//! Finds the alert with which a server has closed a connection.
//!
//! In TLS 1.3 a server refuses the client's certificate after the client's handshake has ended. The client is writing by
//! then, and would only see a broken pipe.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream of TLS whose writes fail with the server's alert, if it has sent one.
pub(super) struct WithAlerts<S> {
    stream: S,
    /// The error of a write, while the stream is read to its end.
    broken: Option<io::Error>,
}

impl<S: AsyncRead + Unpin> WithAlerts<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, broken: None }
    }

    fn write<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut S>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, InvalidData};
        let error = match self.broken.take() {
            Some(error) => error,
            None => match ready!(write(Pin::new(&mut self.stream), cx)) {
                Err(error) if matches!(error.kind(), BrokenPipe | ConnectionReset) => error,
                written => return Poll::Ready(written),
            },
        };
        // The peer has closed the socket, so this waits only until the runtime has noticed that. What it reads is lost,
        // as the connection is.
        match Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut [0])) {
            Poll::Pending => {
                self.broken = Some(error);
                Poll::Pending
            }
            Poll::Ready(Err(alert)) if alert.kind() == InvalidData => Poll::Ready(Err(alert)),
            Poll::Ready(_) => Poll::Ready(Err(error)),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WithAlerts<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for WithAlerts<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.write(cx, |stream, cx| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.write(cx, |stream, cx| stream.poll_write_vectored(cx, parts))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write(cx, AsyncWrite::poll_flush)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

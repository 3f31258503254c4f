//! A connection to a peer that the address book can close when the peer has moved, and that reports its end
//! to the address book.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::env::Stream;
use crate::transport::writes_through::writes_through;

/// A connection that ends when it is cancelled. A channel over it then reconnects, and so finds the new
/// address.
pub(super) struct Guarded {
    stream: Box<dyn Stream>,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The error that ended reading.
    broke: Option<io::Error>,
    ended: Option<Box<Ended>>,
}

/// Callback for the end of the connection, with the error if there was one.
type Ended = dyn FnOnce(Option<io::Error>) + Send;

impl Guarded {
    pub(super) fn new(
        stream: Box<dyn Stream>,
        cut: CancellationToken,
        ended: impl FnOnce(Option<io::Error>) + Send + 'static,
    ) -> Self {
        Self { stream, cut: Box::pin(cut.cancelled_owned()), broke: None, ended: Some(Box::new(ended)) }
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        if let Some(ended) = self.ended.take() {
            ended(self.broke.take());
        }
    }
}

impl AsyncRead for Guarded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.cut.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionReset, "the peer moved")));
        }
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if let Poll::Ready(Err(error)) = &read {
            self.broke = Some(io::Error::new(error.kind(), error.to_string()));
        }
        read
    }
}

writes_through!(Guarded);

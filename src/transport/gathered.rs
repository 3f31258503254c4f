//! Gathers what a connection writes while its task runs, and passes it on in one write before the task waits.
//!
//! h2 flushes after each request that it takes. Without this, the answers to requests that arrived together would
//! leave one by one.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Time for a peer to close a connection that has ended here.
const LINGER: Duration = Duration::from_secs(1);
/// Bytes that are gathered at most. Larger writes are passed on as they are. HTTP/2 cuts long answers into frames of 16
/// KiB, and each write to a socket costs as much as copying several of them.
const MOST: usize = 128 << 10;
/// Smallest write that belongs to a long answer, in bytes. There is room for [`MOST`] at once then, because a buffer that
/// grows copies what it has.
const OF_LONG_ANSWER: usize = 8 << 10;

/// A stream that gathers writes; clones are handles to the same one. Its owner calls [`Self::pass_on`] whenever the task
/// would wait.
#[derive(Debug)]
pub(super) struct Gathered<S>(Arc<Mutex<Gathering<S>>>);

#[derive(Debug)]
struct Gathering<S> {
    stream: S,
    /// What was written and not passed on yet. It is empty, without any memory, while the task waits.
    waiting: Vec<u8>,
    /// Why writes fail from now on.
    failed: Option<io::ErrorKind>,
}

impl<S> Clone for Gathered<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> Gathered<S> {
    pub(super) fn new(stream: S) -> Self {
        Self(Arc::new(Mutex::new(Gathering { stream, waiting: Vec::new(), failed: None })))
    }

    /// Passes on what was written. If the stream cannot take all of it now, the task is woken when it can.
    pub(super) fn pass_on(&self, cx: &mut Context<'_>) {
        let mut gathering = self.0.lock();
        if gathering.waiting.is_empty() || gathering.failed.is_some() {
            return;
        }
        if let Poll::Ready(Err(error)) = gathering.poll_pass_on(cx) {
            // The next read or write of the connection returns the error.
            gathering.failed = Some(error.kind());
            cx.waker().wake_by_ref();
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Gathered<S> {
    /// Waits until the peer closes a connection that has ended here, and ignores what it still sends. If the stream were
    /// closed with unread data, the system would reset the connection, and the peer might lose the last answers.
    pub(super) async fn linger(mut self) {
        let mut ignored = [0; 512];
        let closed = async { while self.read(&mut ignored).await.is_ok_and(|count| count > 0) {} };
        let _ = tokio::time::timeout(LINGER, closed).await;
    }
}

impl<S: AsyncWrite + Unpin> Gathering<S> {
    fn check(&self) -> io::Result<()> {
        self.failed.map_or(Ok(()), |kind| Err(kind.into()))
    }

    fn poll_pass_on(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut passed = 0;
        while let Some(rest) = self.waiting.get(passed..).filter(|rest| !rest.is_empty()) {
            match Pin::new(&mut self.stream).poll_write(cx, rest) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(count)) => passed += count,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    self.waiting.drain(..passed);
                    return Poll::Pending;
                }
            }
        }
        self.waiting = Vec::new();
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Makes room for `bytes` more. Returns whether they fit in.
    fn poll_memory(&mut self, cx: &mut Context<'_>, bytes: usize) -> Poll<io::Result<bool>> {
        self.check()?;
        if self.waiting.len() + bytes > MOST {
            ready!(self.poll_pass_on(cx))?;
        }
        Poll::Ready(Ok(bytes <= MOST))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathered<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut gathering = self.0.lock();
        gathering.check()?;
        Pin::new(&mut gathering.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathered<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut gathering = self.0.lock();
        let length = parts.iter().map(|part| part.len()).sum();
        if ready!(gathering.poll_memory(cx, length))? {
            if length >= OF_LONG_ANSWER {
                let room = MOST - gathering.waiting.len();
                gathering.waiting.reserve_exact(room);
            }
            gathering.waiting.reserve(length);
            for part in parts {
                gathering.waiting.extend_from_slice(part);
            }
            return Poll::Ready(Ok(length));
        }
        Pin::new(&mut gathering.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Does nothing, because what was written leaves before the task waits.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.lock().check())
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut gathering = self.0.lock();
        gathering.check()?;
        ready!(gathering.poll_pass_on(cx))?;
        Pin::new(&mut gathering.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

    use std::future::poll_fn;

    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Counts the writes that reach it.
    struct Counting<S>(S, Arc<Mutex<Vec<usize>>>);

    impl<S: AsyncWrite + Unpin> AsyncWrite for Counting<S> {
        fn poll_write(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let count = ready!(Pin::new(&mut self.0).poll_write(cx, bytes))?;
            self.1.lock().push(count);
            Poll::Ready(Ok(count))
        }
        fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.0).poll_flush(cx)
        }
        fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            Pin::new(&mut self.0).poll_shutdown(cx)
        }
    }

    async fn pass_on<S: AsyncWrite + Unpin>(gathered: &Gathered<S>) {
        poll_fn(|cx| {
            gathered.pass_on(cx);
            if gathered.0.lock().waiting.is_empty() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    #[tokio::test]
    async fn small_writes_leave_together_and_in_order_with_large_ones() {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let writes = Arc::new(Mutex::new(Vec::new()));
        let mut gathered = Gathered::new(Counting(near, writes.clone()));
        let mut expected = Vec::new();
        for number in 0..100_u8 {
            gathered.write_all(&[number; 30]).await.unwrap();
            gathered.flush().await.unwrap();
            expected.extend([number; 30]);
        }
        assert!(writes.lock().is_empty(), "nothing leaves while the task runs");
        pass_on(&gathered).await;
        assert_eq!(*writes.lock(), [3_000]);
        let large = vec![7; 100_000];
        for part in [&b"before"[..], &large, b"after"] {
            gathered.write_all(part).await.unwrap();
            expected.extend(part);
        }
        gathered.shutdown().await.unwrap();
        let mut read = Vec::new();
        far.read_to_end(&mut read).await.unwrap();
        assert!(read == expected);
    }

    #[tokio::test]
    async fn a_reader_that_is_slow_gets_everything_and_one_that_is_gone_is_noticed() {
        let (near, mut far) = tokio::io::duplex(10);
        let mut gathered = Gathered::new(near);
        gathered.write_all(&[1; 1_000]).await.unwrap();
        let mut read = vec![0; 1_000];
        tokio::join!(pass_on(&gathered), async { far.read_exact(&mut read).await.unwrap() });
        assert_eq!(read, [1; 1_000]);
        drop(far);
        gathered.write_all(b"lost").await.unwrap();
        poll_fn(|cx| {
            gathered.pass_on(cx);
            Poll::Ready(())
        })
        .await;
        assert_eq!(gathered.write_all(b"more").await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        assert!(gathered.read_u8().await.is_err());
    }
}

//! The deadline for the headers of an HTTP/1 request, counted from their first byte.
//!
//! hyper starts its timer when it begins to wait for a request, and so closes idle connections too. Many clients do not notice
//! that, and fail their next request.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};
use tokio::io::{AsyncRead, ReadBuf};

use super::first_bytes::Rewound;
use crate::limits;
use crate::transport::writes_through::writes_through;

/// The timer of one connection. hyper uses it for nothing but headers.
#[derive(Clone, Default)]
pub(super) struct HeaderTimer {
    /// Whether bytes have arrived since hyper began to wait for the current request.
    has_begun: Arc<AtomicBool>,
}

impl HeaderTimer {
    /// Returns the connection, whose bytes start this timer.
    pub(super) fn observe(&self, stream: Rewound) -> Observed {
        Observed { stream, has_begun: self.has_begun.clone() }
    }

    fn next_request(&self) -> Pin<Box<dyn Sleep>> {
        self.has_begun.store(false, Ordering::Relaxed);
        Box::pin(HeaderDeadline { has_begun: self.has_begun.clone(), end: None })
    }
}

impl Timer for HeaderTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        self.next_request()
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.next_request()
    }
}

/// Completes [`limits::CONNECTION_HEADER_TIMEOUT`] after the first byte of a request.
struct HeaderDeadline {
    has_begun: Arc<AtomicBool>,
    end: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Future for HeaderDeadline {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun.load(Ordering::Relaxed) {
            // The first byte wakes the task, and hyper polls this after each read that leaves the headers incomplete.
            return Poll::Pending;
        }
        let start = || Box::pin(tokio::time::sleep(limits::CONNECTION_HEADER_TIMEOUT));
        self.end.get_or_insert_with(start).as_mut().poll(cx)
    }
}

impl Sleep for HeaderDeadline {}

/// See [`HeaderTimer::observe`].
pub(super) struct Observed {
    stream: Rewound,
    has_begun: Arc<AtomicBool>,
}

impl AsyncRead for Observed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, into);
        if into.filled().len() > before {
            self.has_begun.store(true, Ordering::Relaxed);
        }
        read
    }
}

writes_through!(Observed);

//! Responses that clients have not read.
//!
//! HTTP/2 limits what a client sends. Responses that it does not read stay in this process's memory, for as many streams
//! as it may open. So a response counts towards the memory budget from the moment it is made until its last byte is
//! written to the socket. While a connection has no memory, its further responses with values wait. Long lists are counted
//! apart: a client that reads one can write and read single keys beside it.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;

use super::phases::Reconnection;
use crate::budget::{Charge, Share, Use, User, Window};

/// Size below which an answer does not count towards the memory budget, in bytes. The number of streams limits small
/// answers, and counting costs an allocation.
const UNCOUNTED_ANSWER_BYTES: usize = 256;

/// Unread bytes on one connection. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Answers {
    share: Share,
    window: Window,
    visitor: Option<Arc<Visitor>>,
}

/// What a connection tells about its client.
#[derive(Debug)]
pub(crate) struct Visitor {
    /// Its address with the port, and without it.
    pub(crate) address: String,
    pub(crate) host: String,
    /// The name in its verified certificate, also where certificates do not name users.
    pub(crate) certified: Option<String>,
    pub(crate) reconnection: Reconnection,
}

/// Bytes that count until they are dropped.
struct Counted<C> {
    bytes: Bytes,
    _held: C,
}

impl<C> AsRef<[u8]> for Counted<C> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns the same bytes, which `held` counts until they are dropped.
pub(crate) fn counted(bytes: Bytes, mut held: Charge) -> Bytes {
    held.resize(bytes.len());
    Bytes::from_owner(Counted { bytes, _held: held })
}

/// Returns the same bytes, which are a part of what `held` counts, and keep it.
pub(crate) fn counted_with(bytes: Bytes, held: Arc<Charge>) -> Bytes {
    Bytes::from_owner(Counted { bytes, _held: held })
}

impl Answers {
    /// Counts the answers of the client that has `share`.
    pub(crate) fn of(share: Share) -> Self {
        Self { share, window: Window::Answers, visitor: None }
    }

    /// Counts the answers of a client that has connected from `address`.
    pub(crate) fn of_visitor(
        share: Share,
        address: SocketAddr,
        certified: Option<String>,
        reconnection: Reconnection,
    ) -> Self {
        // A port of both families reports IPv4 addresses in the form of IPv6.
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let visitor =
            Visitor { address: address.to_string(), host: address.ip().to_string(), certified, reconnection };
        Self { visitor: Some(Arc::new(visitor)), ..Self::of(share) }
    }

    /// Returns the client, if it has a connection.
    pub(crate) fn visitor(&self) -> Option<&Visitor> {
        self.visitor.as_deref()
    }

    /// Returns the count of the same connection in another window.
    pub(crate) fn in_window(&self, window: Window) -> Self {
        Self { window, ..self.clone() }
    }

    /// Returns the count of one user on the same connection.
    pub(crate) fn of_user(&self, user: &Arc<User>) -> Self {
        Self { share: self.share.of(user), window: self.window, visitor: self.visitor.clone() }
    }

    /// Returns the connection's share of the budget.
    pub(crate) fn share(&self) -> &Share {
        &self.share
    }

    /// Returns the number of unread bytes.
    #[cfg(test)]
    pub(crate) fn unread_bytes(&self) -> usize {
        self.share.held(self.window)
    }

    /// Returns whether further responses with values on this connection must wait.
    pub fn is_exhausted(&self) -> bool {
        !self.share.has_memory(self.window)
    }

    /// Returns the same bytes, which count until they are dropped. Small responses are not counted.
    pub fn count(&self, bytes: Bytes) -> Bytes {
        if bytes.len() < UNCOUNTED_ANSWER_BYTES {
            return bytes;
        }
        counted(bytes, self.share.charge(Use::Passing(self.window), 0))
    }

    /// Waits until the client has read enough of the earlier responses. Returns false if it has not within
    /// [`limits::UNREAD_TIMEOUT`].
    pub(crate) async fn wait_for_memory(&self) -> bool {
        self.share.wait_for_memory(self.window).await
    }
}

#[cfg(test)]
mod tests {
    use crate::limits;
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn answers_count_until_the_last_of_them_is_dropped() {
        let answers = Answers::of(crate::budget::Budget::default().share());
        let size = limits::UNREAD_ANSWER_BYTES / 2 + 1;
        let first = answers.count(Bytes::from(vec![1; size]));
        assert!(!answers.is_exhausted());
        let mut second = answers.count(Bytes::from(vec![2; size]));
        assert!(answers.is_exhausted());
        drop(first);
        assert_eq!(answers.unread_bytes(), size);
        let rest = second.split_off(size - 1);
        drop(second);
        assert_eq!(answers.unread_bytes(), size, "a piece of it is still there");
        drop(rest);
        assert_eq!(answers.unread_bytes(), 0);
    }

    #[test]
    fn many_connections_that_do_not_read_do_not_add_up_and_harm_none_that_does() {
        let all = crate::budget::Budget::new(16 << 20);
        let answer = Bytes::from(vec![0; 64 << 10]);
        let lazy = |answers: Answers| -> Vec<_> {
            std::iter::from_fn(|| (!answers.is_exhausted()).then(|| answers.count(answer.clone()))).collect()
        };
        let unread: Vec<_> = (0..100).map(|_| lazy(Answers::of(all.share()))).collect();
        assert!(all.used_bytes() <= (16 << 20) + 100 * limits::Threshold::ShareMinBytes.real());
        assert!(!Answers::of(all.share()).is_exhausted());
        drop(unread);
        assert_eq!(all.used_bytes(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_list_waits_until_the_client_has_read_and_single_keys_do_not() {
        let answers = Answers::of(crate::budget::Budget::default().share());
        let lists = answers.in_window(Window::Reads);
        let unread = lists.count(Bytes::from(vec![1; limits::Threshold::ReadBytesPerConnection.real()]));
        assert_eq!(answers.wait_for_memory().now_or_never(), Some(true));
        assert!(!lists.wait_for_memory().await, "the wait has a deadline");
        let mut waiting = Box::pin(lists.wait_for_memory());
        assert_eq!((&mut waiting).now_or_never(), None);
        drop(unread);
        assert!(waiting.await);
    }
}

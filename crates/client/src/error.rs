//! The public error type.

mod kind;
pub(crate) mod passwords;
pub(crate) mod reason;

pub use kind::ErrorKind;

pub(crate) use passwords::{urls_without_passwords, without_quotation};
pub(crate) use reason::Reason;

use crate::mvcc::check::FEWER_OPERATIONS;
use crate::mvcc::command::{Refusal, Rejection};

/// Error of a node or a client.
///
/// The variant is for programs; the text is for people. Three methods answer the common questions:
///
/// * [`kind`](Error::kind): what has happened, in the same terms for an embedded and a remote store?
/// * [`is_retryable`](Error::is_retryable): can the caller safely repeat the request?
/// * [`is_outcome_unknown`](Error::is_outcome_unknown): may a failed write have taken effect?
///
/// If a call times out during a retry, its error reports the failure of the previous attempt, such as a
/// refused TLS handshake.
///
/// A read cannot settle an unknown outcome, because the write may take effect after the read. Instead, make the write
/// safe to repeat: store a request ID in the same transaction, and write only if that ID is missing.
///
/// ```
/// # use setstone_client as setstone;
/// use std::time::Duration;
/// use setstone::Error;
/// use setstone::client::{Keyspace, Kv};
///
/// /// Records a payment once, however often it is sent within an hour.
/// async fn pay(store: &Keyspace, request_id: &str) -> Result<(), Error> {
///     let seen = &format!("requests/{request_id}");
///     loop {
///         let once = store.transact(|tx| async move {
///             // If the key exists, an earlier attempt has taken effect.
///             if tx.get(seen).await?.is_none() {
///                 tx.put_with_shared_ttl(seen, "", Duration::from_secs(3_600));
///                 tx.put("invoices/7", "paid");
///             }
///             Ok(())
///         });
///         match once.await {
///             Ok(()) => return Ok(()),
///             Err(Error::Stopped) => return Err(Error::Stopped),
///             Err(error) if error.is_retryable() || error.is_outcome_unknown() => {
///                 tokio::time::sleep(Duration::from_millis(100)).await;
///             }
///             Err(error) => return Err(error),
///         }
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The state machine refused the request. Nothing changed.
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    /// The request is invalid. Nothing changed, and a retry fails again.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// The member knows no leader. Nothing was proposed.
    #[error("no leader is known; nothing was proposed")]
    NoLeader,
    /// The member does not serve yet, or no longer. Nothing was proposed.
    #[error("not serving: {0}")]
    NotServing(String),
    /// Too many requests are waiting. Nothing was proposed.
    #[error("too many requests are waiting; nothing was proposed")]
    TooManyRequests,
    /// The deadline passed before the request was proposed.
    #[error("timed out before it was proposed")]
    TimedOut,
    /// The request was proposed, and then the deadline passed or the leader changed. It may have taken
    /// effect, or may still do so.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The embedded member is stopping or has stopped, and does not start again. Nothing was proposed. A member that
    /// restarts returns [`Error::NotServing`] instead.
    #[error("the member is stopping; nothing was proposed")]
    Stopped,
    /// The disk failed. The member stops serving until it is restarted.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The member cannot start.
    #[error("cannot start: {0}")]
    Start(String),
    /// The disk belongs to another member, is damaged, or has an unknown format. Nothing was changed on it.
    #[error("{0}")]
    Disk(String),
    /// Another process uses the data directory.
    #[error("{0}")]
    Locked(String),
    /// A remote member returned this gRPC status.
    #[error("{text} ({:?}){}", tonic::Code::from_i32(*.code), next_step(.text))]
    Remote {
        /// The gRPC status code.
        code: i32,
        /// The status message.
        text: String,
        /// Whether the request may have been executed.
        outcome_unknown: bool,
    },
    /// The single task that writes has lost its place ([`Fence::store`](crate::client::Fence::store)). Nothing changed.
    #[error("the task has lost its place, and may not write any more")]
    Fenced,
    /// The write would exceed the limit of a prefix. Nothing changed, and a retry fails again until keys of that prefix
    /// are deleted. The text names the prefix, its limit and its use.
    #[error("{LIMIT_EXCEEDED}{0}")]
    LimitExceeded(String),
}

#[doc(hidden)]
impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        match rejection {
            Rejection::Refused(refusal) => Self::Refused(refusal),
            Rejection::OverLimit(why) => Self::LimitExceeded(why),
            Rejection::Invalid(why) => Self::Invalid(why),
            Rejection::Unanswered => {
                Self::OutcomeUnknown("only the member that took the request can tell".into())
            }
        }
    }
}

/// Start of the text of [`Error::LimitExceeded`].
const LIMIT_EXCEEDED: &str = "prefix limit exceeded: ";

/// Returns what to add to a text of etcd that does not name its setting.
fn next_step(text: &str) -> String {
    if Reason::of_text(text) == Reason::TooManyOperations {
        format!("; {FEWER_OPERATIONS}")
    } else {
        String::new()
    }
}

impl Error {
    /// Returns whether a remote member refused the request for this reason.
    #[doc(hidden)]
    pub fn is_remote_refusal(&self, refusal: Refusal) -> bool {
        matches!(self, Self::Remote { .. }) && Reason::of(self) == Reason::Refused(refusal)
    }

    /// Returns whether the caller can repeat the request without the risk of executing it twice, and with a
    /// chance of success. These are the errors of the kind [`ErrorKind::Unavailable`].
    ///
    /// [`Error::Stopped`] is one of them, because another replica can serve the request. The same embedded client never
    /// will, so end a retry loop at that error.
    pub fn is_retryable(&self) -> bool {
        self.kind() == ErrorKind::Unavailable
    }

    /// Returns whether the request may have taken effect although it failed.
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown(_) | Self::Remote { outcome_unknown: true, .. })
    }
}

//! What the package `setstone` needs of this one's private parts. Programs must not use it: it changes in every
//! version, and `setstone` depends on exactly one.
//!
//! Some members of public types serve the same purpose, and are hidden where they are defined, such as `Watcher::new`,
//! `Pages::new`, `Client::layer` and `Endpoint::for_client`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::BoxStream;
use prost::Message;

pub use crate::client::cluster::quota_use::{QuotaUse, ROOM_HEADER, SURVEY_HEADER};
pub use crate::client::coordination::single_tasks::SingleTasks;
pub use crate::client::keys::key_queues::{KeyQueues, Layer};
pub use crate::client::remote::mixed_clusters::warning as mixed_clusters;
pub use crate::client::remote::watch::watch_now;
pub use crate::client::streams::snapshot::{SnapshotPieces, embedded_snapshot};
use crate::client::{Answer, Connection, Credentials, Remote, Watcher};
use crate::error::Error;
pub use crate::error::passwords::{
    has_private_key, has_signature, shortened, urls_without_passwords, without_passwords, without_quotation,
};
pub use crate::error::reason::{INBOUND_BUSY, MESSAGE_TOO_LARGE, REASON_TRAILER, Reason, STARTING};
use crate::proto::etcdserverpb::downgrade_request::DowngradeAction;
pub use crate::proto::nested::{Deep, Depth, Nested};
pub use crate::transport::{Ended, channel, ended, over_socket, over_tls};
pub use crate::{through_lists, through_oneof};

/// For the large ranges of the embedded client.
pub mod pages {
    pub use crate::client::streams::pages::{Page, Pages, Remaining, bytes};
}

/// For the calls of the embedded client that wait for its watches.
pub mod starting {
    pub use crate::client::streams::starting::Starting;
}

/// For the watches of the embedded client.
pub mod watch {
    pub use crate::client::streams::watch::{Source, Watch, WatchEvent, Watched, Watcher, begin, items};
}

/// For the events of the embedded client.
pub mod wire {
    pub use crate::client::connection::wire::watch_event;
}

/// For the ports of a member, and its connections to peers and object stores.
pub mod tls {
    pub use crate::transport::tls::certificate::{allows, first_certificate};
    pub use crate::transport::tls::http::{CaBundle, http_client_with};
    pub use crate::transport::tls::keyring::{
        CertifiedKey, Configurations, Contents, Keyring, Now, Recipe, Servers, certified_key, client,
        shown_key, trust, unusable,
    };
    pub use crate::transport::tls::pem::{Section, certificates, sections};
    pub use crate::transport::tls::verifiers::Clients;
    pub use crate::transport::tls::{
        Allowed, Certificate, is_name_mismatch, provider, says_certificate_is_refused,
    };
}

/// Returns whether a watch has continued on a new stream, behind which there may be another store.
pub fn has_resumed(watcher: &Watcher) -> bool {
    watcher.has_resumed.load(Ordering::Relaxed)
}

/// Returns the metrics that a member serves for Prometheus, as text.
pub async fn metrics(member: &Connection, limit: Duration) -> Result<String, Error> {
    member.metrics(limit).await
}

/// Asks whether a downgrade is possible, starts it, or cancels it. Returns the version of the cluster.
pub async fn downgrade(
    cluster: &Remote,
    action: DowngradeAction,
    version: &str,
) -> Result<Answer<String>, Error> {
    cluster.downgrade(action, version).await
}

/// Calls a method that reads, at one member.
pub async fn ask_member<Q, A>(member: &Connection, path: &'static str, request: Q) -> Result<A, Error>
where
    Q: Message + Clone + 'static,
    A: Message + Default + 'static,
{
    member.read_by_path(path, request).await
}

/// Calls a method at any member. One that `writes` is repeated only if it had no effect.
pub async fn call<Q, A>(cluster: &Remote, path: &'static str, writes: bool, request: Q) -> Result<A, Error>
where
    Q: Message + Clone + 'static,
    A: Message + Default + 'static,
{
    cluster.call_by_path(path, writes, request).await
}

/// Opens a stream that only reads, at any member. Returns its first message, which may take long, and the others.
pub async fn stream<Q, A>(
    cluster: &Remote,
    path: &'static str,
    request: Q,
) -> Result<(A, BoxStream<'static, Result<A, Error>>), Error>
where
    Q: Message + Clone + 'static,
    A: Message + Default + 'static,
{
    cluster.stream_by_path(path, request).await
}

/// Returns the name and the password of a user, for tests of the command line.
pub fn login(credentials: &Credentials) -> (String, String) {
    (credentials.user().to_owned(), credentials.password().to_owned())
}

//! What the Rust client reports when its deadline ends a retry.

use std::time::Duration;

use super::Cluster;
use crate::client::{Credentials, Dial, Kv, Options, Remote};
use crate::world::{apply, story};

#[apply(story!)]
async fn the_reason_of_a_failed_handshake_outlasts_the_deadline() {
    let (cluster, timeout) = (Cluster::new(2), Duration::from_millis(500));
    let address = cluster.address(0);
    // The first handshake fails in time, and the second one does not.
    cluster.link(1, 0, address.port(), |link| link.requests.delay = timeout * 3 / 5);
    for credentials in [None, Some(Credentials::new("user", "password"))] {
        let may_be_sent = credentials.is_none();
        let options =
            Options { dial: Dial::Env(cluster.hosts[1].env()), timeout, credentials, ..Options::default() };
        let client = || Remote::new(&address.to_string(), &options).unwrap();
        let read = Kv::get(&client(), "k").await.unwrap_err();
        assert!(read.to_string().contains("refused"), "{read}");
        let write = Kv::put(&client(), "k", "v").await.unwrap_err();
        assert!(
            write.to_string().contains("refused") && write.is_outcome_unknown() == may_be_sent,
            "{write}"
        );
    }
}

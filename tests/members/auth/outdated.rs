//! A client without a user, or with a token from before a change of users, gets nothing and writes nothing.

use futures::StreamExt as _;
use harness::waiting::Looks;
use setstone::Node;
use setstone::client::{Client, Connection, Credentials, Kv, Options};
use setstone_proto::content::Head;
use setstone_types::limits;

use super::anonymous::{Call, Outcome, Round};
use super::phases::open_cluster;
use super::tokens::jwt;
use super::world::*;
use crate::support::known_leader;

async fn with_signed_tokens() -> (Node, setstone::client::Remote) {
    with_users(config(jwt("ES256", None, Some("ec.pem")), limits::TOKEN_TTL)).await
}

async fn last_index(node: &Node) -> u64 {
    node.client().status().await.unwrap().value.index
}

fn connection(node: &Node, credentials: Credentials) -> Connection {
    let endpoint = node.addresses().client.to_string().parse().unwrap();
    Connection::new(endpoint, &Options { credentials: Some(credentials), ..Options::default() })
}

/// Repeats `calls` until the log does not grow meanwhile. The member writes entries of its own too, but soon stops.
async fn assert_proposes_nothing(node: &Node, calls: impl AsyncFn()) {
    let mut looks = Looks::within(PATIENCE);
    loop {
        let index = last_index(node).await;
        calls().await;
        if last_index(node).await == index {
            return;
        }
        looks.next("refused calls add nothing to the log").await;
    }
}

/// Asserts that every call of the round was refused because of its token.
async fn assert_outdated(round: Round) {
    for (call, outcome) in round.outcomes().await {
        let texts = ["invalid auth token", "revision of auth store is old", "user name not found"];
        let is_refused =
            matches!(&outcome, Outcome::Failed(said) if texts.iter().any(|text| said.contains(text)));
        assert!(is_refused, "{}: {outcome:.200?}", call.name());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_method_serves_or_proposes_without_a_user_or_for_an_outdated_token() {
    let (node, root) = with_signed_tokens().await;
    let (address, calls) = (node.addresses().client, Calls::to(node.addresses().client).await);
    let tokens = [calls.token("root", "root").await.unwrap(), calls.token("alice", "alice").await.unwrap()];
    root.user_delete("alice").await.unwrap();
    root.user_change_password("root", "changed").await.unwrap();

    let without_a_user = async || assert!(Round::send(address, |_| true).await.assert_refused().await);
    assert_proposes_nothing(&node, without_a_user).await;
    for token in tokens {
        let round = || Round::send_with(address, Some(&token), |call| call.name() != "Authenticate");
        assert_proposes_nothing(&node, async || assert_outdated(round().await).await).await;
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_void_in_another_cluster_with_the_same_key_and_auth_revision() {
    let ((first, _), (second, _)) = (with_signed_tokens().await, with_signed_tokens().await);
    let (here, there) =
        (Calls::to(first.addresses().client).await, Calls::to(second.addresses().client).await);
    let token = here.token("root", "root").await.unwrap();
    assert_eq!(said(&here.with_token(&token).put(put("k")).await), Said::Fine);
    assert_eq!(said(&there.with_token(&token).put(put("k")).await), Said::NoToken);
    tokio::join!(first.shutdown(), second.shutdown());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_missed_a_new_password_passes_on_no_change_of_users() {
    let mut members = open_cluster(3).await;
    let leads = known_leader(&members[0].store()).await;
    let lags = (leads + 1) % 3;
    set_up(&remote(members[leads].address(), None)).await;
    let calls = Calls::to(members[lags].address()).await;
    let token = calls.token("root", "root").await.unwrap();
    assert_eq!(said(&calls.with_token(&token).range("r", "", false).await), Said::Fine);

    members[lags].network.hold();
    let root = remote(members[leads].address(), Some(("root", "root")));
    root.user_change_password("root", "changed").await.unwrap();
    let changes = |call: &Call| ["AuthDisable", "RoleAdd"].contains(&call.name());
    let round = Round::send_with(members[lags].address(), Some(&token), changes).await;
    // This call follows the others, and shows that the member still accepts the token.
    assert_eq!(said(&calls.with_token(&token).range("r", "", true).await), Said::Fine);
    members[lags].network.release();
    for (call, outcome) in round.outcomes().await {
        assert!(matches!(outcome, Outcome::Failed(_)), "{}: {outcome:?}", call.name());
    }
    let root = remote(members[leads].address(), Some(("root", "changed")));
    assert_eq!(root.role_list().await.unwrap().value, ["r", "root"]);
    assert!(root.auth_status().await.unwrap().value.enabled);
    members.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_does_not_outlive_the_password_that_began_it() {
    let (node, root) = with_signed_tokens().await;
    let thief = connection(&node, Credentials::new("root", "root"));
    Kv::put(&thief, "kept", "v").await.unwrap();
    let index = last_index(&node).await;
    let change = async {
        let mut looks = Looks::within(PATIENCE);
        while last_index(&node).await == index {
            looks.next("the restore begins").await;
        }
        root.user_change_password("root", "changed").await.unwrap();
        Ok(Vec::new())
    };
    let items = futures::stream::iter([Ok(Vec::new())]).chain(futures::stream::once(change));
    let refused = thief.restore(Head { revision: 1, ..Head::default() }, None, Box::pin(items)).await;
    assert!(refused.unwrap_err().to_string().contains("invalid auth token"));
    assert!(Kv::get(&node.client(), "kept").await.unwrap().is_some());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_a_password_renews_leases_and_restores_after_a_change_of_users() {
    let (node, root) = with_signed_tokens().await;
    let client = connection(&node, Credentials::new("root", "root"));
    let lease = client.grant(0, 60).await.unwrap().value.id;
    let mut stream = client.keep_alives();
    assert_eq!(stream.keep_alive(lease).await.unwrap(), 60);
    root.role_add("one").await.unwrap();
    assert!(stream.keep_alive(lease).await.is_err());
    assert_eq!(client.keep_alives().keep_alive(lease).await.unwrap(), 60);
    root.role_add("two").await.unwrap();
    let nothing = futures::stream::iter([Ok(Vec::new())]);
    client.restore(Head { revision: 1, ..Head::default() }, None, nothing).await.unwrap();
    node.shutdown().await;
}

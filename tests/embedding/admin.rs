//! What an operator would do otherwise: probes, users, backups and the log.

use std::sync::{Arc, Mutex};

use http_body_util::BodyExt as _;
use setstone::client::{Access, Credentials, Kv, Options, Permission, Refusal, Remote};
use setstone::{AdminService, ErrorKind, Node};
use tower::ServiceExt as _;
use tracing::instrument::WithSubscriber as _;

use crate::support::ClientPort as _;
use crate::{alone, cluster, ready, start_all};

async fn get(service: &AdminService, path: &str) -> (u16, String) {
    let request = http::Request::get(path).header("accept", "text/html").body(()).unwrap();
    let response = service.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    (status, String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().into()).unwrap())
}

#[tokio::test]
async fn the_service_answers_probes_from_the_start_to_the_end() {
    let root = tempfile::tempdir().unwrap();
    let [first, second] = cluster(root.path());
    let node = first.start().await.unwrap();
    assert_eq!((node.addresses().client.port(), node.addresses().admin), (0, None), "no other port is open");
    let service = node.admin_service();
    assert_eq!((get(&service, "/readyz").await.0, get(&service, "/livez").await.0), (503, 200));
    let _second = start_all([second]).await;
    ready(&node).await;
    for (path, words) in
        [("/metrics", "etcd_server_has_leader 1"), ("/", "<html"), ("/pods", "setstone-1"), ("/readyz", "ok")]
    {
        let (status, text) = get(&service, path).await;
        assert!(status == 200 && text.contains(words), "{path}: {status} {text}");
    }
    assert_eq!(get(&service, "/v3/kv/range").await.0, 404);
    drop(node);
    assert_eq!(get(&service, "/readyz").await.0, 503);
}

#[tokio::test]
async fn users_of_the_embedded_handle_are_those_of_the_client_port() {
    let node = alone().await;
    let store = node.client();
    assert_eq!(store.auth_enable().await.unwrap_err().kind(), ErrorKind::Refused(Refusal::RootUserMissing));
    for name in ["root", "alice", "gone"] {
        store.user_add(name, Some("old")).await.unwrap();
        store.role_add(name).await.unwrap();
        store.user_grant_role(name, name).await.unwrap();
    }
    let permission =
        |key: &'static str| Permission { access: Access::Write, key: key.into(), range_end: "".into() };
    store.role_grant_permission("alice", permission("hers")).await.unwrap();
    store.role_grant_permission("alice", permission("other")).await.unwrap();
    store.auth_enable().await.unwrap();
    store.role_revoke_permission("alice", "other".into(), "".into()).await.unwrap();
    store.user_change_password("alice", "new").await.unwrap();
    store.user_revoke_role("gone", "gone").await.unwrap();
    store.user_delete("gone").await.unwrap();
    store.role_delete("gone").await.unwrap();

    let of = |user: &str, password: &str| {
        let options = Options { credentials: Some(Credentials::new(user, password)), ..Options::default() };
        Remote::new(&node.addresses().client.to_string(), &options).unwrap()
    };
    let (root, alice) = (of("root", "old"), of("alice", "new"));
    alice.put("hers", "").await.unwrap();
    assert_eq!(
        alice.put("other", "").await.unwrap_err().kind(),
        ErrorKind::Refused(Refusal::PermissionDenied)
    );
    assert_eq!(store.auth_status().await.unwrap().value, root.auth_status().await.unwrap().value);
    assert_eq!(store.user_list().await.unwrap().value, ["alice", "root"]);
    assert_eq!(store.role_list().await.unwrap().value, ["alice", "root"]);
    for name in ["root", "alice", "gone"] {
        let roles = [store.user_get(name).await, root.user_get(name).await];
        let [here, there] = roles.map(|roles| roles.map(|roles| roles.value).map_err(|error| error.kind()));
        assert_eq!(here, there);
        let granted = [store.role_get(name).await, root.role_get(name).await];
        let [here, there] =
            granted.map(|granted| granted.map(|granted| granted.value).map_err(|error| error.kind()));
        assert_eq!(here, there);
    }
    store.auth_disable().await.unwrap();
    node.remote().put("other", "").await.unwrap();
}

#[tokio::test]
async fn a_backup_of_one_follower_is_restored_through_another_and_a_damaged_one_is_not() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_all(cluster::<3>(root.path())).await;
    let at = crate::leader(&nodes).await;
    let [first, one, other] = [0, 1, 2].map(|step| nodes[(at + step) % 3].client());
    let place = |name: &str| root.path().join(name).display().to_string();
    let saved = first.put("k", "saved").await.unwrap();
    assert_eq!(one.backup(&place("backup.db")).await, Ok(saved));
    let later = first.put("k", "later").await.unwrap();

    let mut bytes = std::fs::read(place("backup.db")).unwrap();
    bytes[5_000] ^= 1;
    std::fs::write(place("damaged.db"), bytes).unwrap();
    for name in [place("damaged.db"), place("missing.db"), "ftp://x".into()] {
        assert_eq!(other.restore(&name).await.unwrap_err().kind(), ErrorKind::Invalid, "{name}");
    }
    one.backup(&place("no/such/folder.db")).await.unwrap_err();
    assert_eq!(first.get("k").await.unwrap().unwrap().value, "later");

    std::fs::create_dir(place("folder")).unwrap();
    assert_eq!(one.backup(&place("folder/")).await, Ok(later));
    for (name, value) in [("backup.db", "saved"), ("folder", "later")] {
        assert!(other.restore(&place(name)).await.unwrap() > later);
        assert_eq!(first.get("k").await.unwrap().unwrap().value, value);
    }
}

/// Returns the targets of all events that a subscriber gets from a member.
async fn logged_by(builder: setstone::Builder) -> Vec<&'static str> {
    use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};

    struct Targets(Arc<Mutex<Vec<&'static str>>>);
    impl<S: tracing::Subscriber> Layer<S> for Targets {
        fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
            self.0.lock().unwrap().push(event.metadata().target());
        }
    }

    let targets = Arc::default();
    let log = tracing::Dispatch::new(tracing_subscriber::registry().with(Targets(Arc::clone(&targets))));
    let _in_use = tracing::dispatcher::set_default(&log);
    let node = builder.in_memory().start().with_subscriber(log).await.unwrap();
    node.client().put("k", "v").await.unwrap();
    node.shutdown().await;
    std::mem::take(&mut targets.lock().unwrap())
}

#[tokio::test]
async fn the_log_of_the_program_gets_the_member_without_openraft() {
    let has = |targets: &[&str], prefix: &str| targets.iter().any(|target| target.starts_with(prefix));
    assert!(has(&logged_by(Node::builder().on_caller_runtime()).await, "openraft"));
    let targets = logged_by(Node::builder()).await;
    assert!(has(&targets, "setstone") && !has(&targets, "openraft"), "{targets:?}");
}

//! Who gets at the data: clients without a password, and members that the cluster does not know.

use std::time::Duration;

use futures::StreamExt as _;
use harness::waiting::until;
use tempfile::NamedTempFile;

use super::Cluster;
use super::levels::found_at_first_level;
use super::tokens::enable_users;
use crate::client::{Connection, Credentials, Kv, Options, Remote};
use crate::config;
use crate::env::Files as _;
use crate::identity::Level;
use crate::limits::SURVEY_INTERVAL;
use crate::mvcc::auth::Principal;
use crate::mvcc::restore::RestoreMode;
use crate::problems::Code;
use crate::proto::authpb::User;
use crate::proto::content::{Head, Item, item};
use crate::status::Problem;
use crate::world::{advance, apply, story};

pub(super) const PASSWORD: &str = "from the file";
/// Time in which a leader has seen the settings of its voters, and has acted on them.
const A_WHILE: Duration = SURVEY_INTERVAL.saturating_mul(3);

/// Returns a file with [`PASSWORD`]. Members read it from the real file system.
pub(super) fn password_file() -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, PASSWORD).unwrap();
    file
}

async fn is_open(cluster: &Cluster) -> bool {
    Kv::get(&cluster.client(), "secret").await.is_ok()
}

pub(super) async fn lets_in(cluster: &Cluster, user: &str, password: &str) -> bool {
    let options = Options { credentials: Some(Credentials::new(user, password)), ..cluster.options() };
    let client = Remote::new(&cluster.address(0).to_string(), &options).unwrap();
    client.user_get(user).await.is_ok()
}

pub(super) fn problem(cluster: &Cluster, member: usize, code: Code) -> Option<Problem> {
    cluster.status(member).problems.into_iter().find(|problem| code.is(problem))
}

async fn restart_with(cluster: &mut Cluster, member: usize, password: &NamedTempFile) {
    cluster.stop(member).await;
    cluster.configs[member].root_password_file = Some(password.path().into());
    cluster.start_again(member).await;
}

#[apply(story!)]
async fn a_change_to_the_empty_password_locks_the_account() {
    let mut cluster = Cluster::start(1).await;
    enable_users(&cluster).await;
    let options = Options { credentials: Some(Credentials::new("root", "root")), ..cluster.options() };
    let root = Remote::new(&cluster.address(0).to_string(), &options).unwrap();
    for user in ["remote", "embedded"] {
        root.user_add(user, Some("old")).await.unwrap();
    }
    root.user_change_password("remote", "").await.unwrap();
    cluster.node(0).client().user_change_password("embedded", "").await.unwrap();
    cluster.stop(0).await;
    cluster.start_again(0).await;
    for user in ["remote", "embedded"] {
        assert!(!lets_in(&cluster, user, "").await && !lets_in(&cluster, user, "old").await, "{user}");
        root.user_change_password(user, "new").await.unwrap();
        assert!(lets_in(&cluster, user, "new").await, "{user}");
    }
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_member_joins_only_when_the_list_of_the_leader_names_it() {
    let mut cluster = Cluster::new(2);
    let with_both = cluster.configs[0].cluster.clone();
    let own = cluster.configs[0].listen_peer.to_string();
    cluster.configs[0].cluster = config::Cluster::Fixed { ordinal: 0, peers: vec![own.clone()] };
    cluster.start_again(0).await;
    cluster.launch(1).await;
    for peers in [vec![own.clone()], vec![own, "10.9.9.9:2380".into()]] {
        cluster.stop(0).await;
        cluster.configs[0].cluster = config::Cluster::Fixed { ordinal: 0, peers };
        cluster.launch(0).await;
        // A lone voter waits a minute for a peer that is absent.
        advance(Duration::from_mins(1) + A_WHILE).await;
        assert_eq!(cluster.status(0).members.len(), 1);
        let start = cluster.status(1).start.decided;
        assert!(start.contains("the leader's --peers do not have"), "{start}");
    }
    cluster.stop(0).await;
    cluster.configs[0].cluster = with_both;
    cluster.start_again(0).await;
    cluster.serves(1).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn members_with_a_root_password_refuse_a_founder_without_one_but_no_existing_cluster() {
    let (mut cluster, password) = (Cluster::new(3), password_file());
    for member in 0..3 {
        let config = &mut cluster.configs[member];
        config.root_password_file = (member == 2).then(|| password.path().into());
        config.internal.peer_network_protected = true;
        cluster.launch(member).await;
    }
    advance(A_WHILE).await;
    for member in 0..3 {
        let waits = problem(&cluster, member, Code::NeedsOperator).expect("a cluster was founded");
        assert!(waits.next_step.contains("--root-password-file"), "{waits:?}");
    }

    cluster.stop(2).await;
    cluster.configs[2].root_password_file = None;
    cluster.start_again(2).await;
    cluster.stop(2).await;
    cluster.hosts[2].files.remove_dir_all("/data".as_ref()).unwrap();
    restart_with(&mut cluster, 2, &password).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn an_open_peer_port_prevents_a_founding_with_users_but_no_repair() {
    let (mut cluster, password) = (Cluster::new(3), password_file());
    for member in 0..3 {
        let config = &mut cluster.configs[member];
        (config.root_password_file, config.internal.peer_network_protected) =
            (Some(password.path().into()), false);
        cluster.launch(member).await;
    }
    advance(A_WHILE).await;
    let waits = problem(&cluster, 0, Code::NeedsOperator).expect("a cluster was founded");
    assert!(
        waits.text.contains("peer port") && waits.next_step.contains("PEER_NETWORK_PROTECTED"),
        "{waits:?}"
    );

    cluster.stop_all().await;
    cluster.configs.iter_mut().for_each(|config| config.internal.peer_network_protected = true);
    cluster.start_all().await;
    assert_eq!(problem(&cluster, 2, Code::PeerPortOpen), None);

    cluster.stop(2).await;
    cluster.hosts[2].files.remove_dir_all("/data".as_ref()).unwrap();
    (cluster.configs[2].root_password_file, cluster.configs[2].internal.peer_network_protected) =
        (None, false);
    cluster.start_again(2).await;
    assert!(problem(&cluster, 2, Code::PeerPortOpen).is_some(), "users count without a password file");
    cluster.stop(2).await;
    cluster.hosts[2].files.remove_dir_all("/data".as_ref()).unwrap();
    restart_with(&mut cluster, 2, &password).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_root_password_closes_an_existing_cluster_once_all_voters_have_it() {
    let (mut cluster, password) = (Cluster::start(3).await, password_file());
    Kv::put(&cluster.client(), "secret", "kept").await.unwrap();
    cluster.client().user_add("ann", Some("ann")).await.unwrap();
    restart_with(&mut cluster, 0, &password).await;
    restart_with(&mut cluster, 1, &password).await;
    // The member without the password must not be the leader that is asked to act.
    cluster.stop(2).await;
    cluster.leader_among(&[0, 1]).await;
    advance(A_WHILE).await;
    cluster.start_again(2).await;
    advance(A_WHILE).await;
    assert!(is_open(&cluster).await);
    assert!(problem(&cluster, 0, Code::AuthenticationOff).unwrap().next_step.contains("all voters"));

    restart_with(&mut cluster, 2, &password).await;
    advance(A_WHILE).await;
    assert!(!is_open(&cluster).await && lets_in(&cluster, "root", PASSWORD).await);
    assert!(lets_in(&cluster, "ann", "ann").await);
    assert!(Kv::get(&cluster.node(0).client(), "secret").await.unwrap().is_some());
    assert_eq!(problem(&cluster, 0, Code::AuthenticationOff), None);

    cluster.node(0).client().auth_disable().await.unwrap();
    advance(A_WHILE).await;
    assert!(is_open(&cluster).await, "the operator has decided");
    assert!(problem(&cluster, 0, Code::AuthenticationOff).unwrap().next_step.contains("auth enable"));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_root_password_waits_for_the_level_so_that_a_rollback_stays_possible() {
    let (mut cluster, password) = (Cluster::new(1), password_file());
    cluster.configs[0].tuning.level_delay = 2 * A_WHILE;
    found_at_first_level(&cluster).await;
    restart_with(&mut cluster, 0, &password).await;
    advance(A_WHILE).await;
    assert!(is_open(&cluster).await && problem(&cluster, 0, Code::AuthenticationOff).is_some());
    until("the store closes", async || (!is_open(&cluster).await).then_some(())).await;
    assert_eq!(cluster.status(0).level, Level::NEWEST.0);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_root_password_does_not_change_the_users_of_a_standby() {
    let (mut cluster, password) =
        (Cluster::with(1, |it| it.internal.seeding.is_standby = true).await, password_file());
    restart_with(&mut cluster, 0, &password).await;
    advance(A_WHILE).await;
    assert!(problem(&cluster, 0, Code::AuthenticationOff).unwrap().next_step.contains("at the source"));
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_backup_without_authentication_keeps_the_present_root() {
    let mut cluster = Cluster::start(1).await;
    enable_users(&cluster).await;
    let options = Options { credentials: Some(Credentials::new("root", "root")), ..cluster.options() };
    let root = Connection::new(cluster.address(0).to_string().parse().unwrap(), &options);
    let user = |name: &'static str| {
        let password = bcrypt::hash("saved", 4).unwrap().into();
        Item::from(item::Item::User(User { name: name.into(), password, ..User::default() }))
    };
    for users in [vec![], vec![user("ann"), user("root")]] {
        let head = Head { revision: 1, ..Head::default() };
        root.restore(head, None, futures::stream::iter([Ok(users)])).await.unwrap();
        cluster.stop(0).await;
        cluster.start_again(0).await;
        assert!(!is_open(&cluster).await && lets_in(&cluster, "root", "root").await);
    }
    assert!(lets_in(&cluster, "ann", "saved").await && !lets_in(&cluster, "root", "saved").await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_restore_does_not_undo_authentication_that_was_enabled_meanwhile() {
    let cluster = Cluster::start(1).await;
    let (sender, items) = futures::channel::mpsc::unbounded();
    // As the embedded client restores: no permission ends it.
    let (store, head) = (cluster.node(0).gate(), Head { revision: 1, ..Head::default() });
    let restore = store.restore(Principal::member(), RestoreMode::Rewrite, head, items.boxed());
    let enable = async {
        advance(Duration::from_secs(1)).await;
        enable_users(&cluster).await;
        drop(sender);
    };
    let (restored, ()) = tokio::join!(restore, enable);
    assert!(restored.unwrap_err().to_string().contains("has changed during the restore"));
    assert!(!is_open(&cluster).await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_port_that_only_the_password_has_opened_serves_other_machines_only_with_a_login() {
    let (mut cluster, password) = (Cluster::new(1), password_file());
    (cluster.configs[0].tuning.level_delay, cluster.configs[0].internal.remote_needs_login) = (A_WHILE, true);
    found_at_first_level(&cluster).await;
    restart_with(&mut cluster, 0, &password).await;
    let refusal = Kv::get(&cluster.client(), "secret").await.unwrap_err().to_string();
    assert!(refusal.contains("serves only its own machine"), "{refusal}");
    until("a login", async || lets_in(&cluster, "root", PASSWORD).await.then_some(())).await;
    cluster.node(0).client().auth_disable().await.unwrap();
    assert!(!is_open(&cluster).await);
    cluster.shutdown().await;
}

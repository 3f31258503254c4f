//! A new password for `root` through the data directory, and the report that its file has another one.

use std::path::Path;
use std::time::Duration;

use harness::waiting::until;

use super::Cluster;
use super::strangers::{PASSWORD, lets_in, password_file, problem};
use crate::env::Files as _;
use crate::identity::root_reset::{self, Outcome, Request};
use crate::limits::BCRYPT_COST_MIN;
use crate::problems::Code;
use crate::world::{advance, apply, story};

const DATA: &str = "/data";
const MINUTE: Duration = Duration::from_mins(1);

fn submit(cluster: &Cluster, member: usize, password: &str) {
    let hash = bcrypt::hash_with_salt(password, BCRYPT_COST_MIN, [7; 16]).unwrap().to_string();
    let request = Request { id: 1, hash };
    root_reset::submit(&cluster.hosts[member].files, Path::new(DATA), &request, |_| Ok(())).unwrap();
}

async fn outcome(cluster: &Cluster, member: usize) -> Outcome {
    let files = &cluster.hosts[member].files;
    let outcome = until("an answer", async || root_reset::collect(files, Path::new(DATA), 1).unwrap()).await;
    assert!(!files.list(Path::new(DATA)).unwrap().iter().any(|name| name.starts_with("reset-root")));
    outcome
}

async fn reset(cluster: &Cluster, member: usize, password: &str) -> Outcome {
    submit(cluster, member, password);
    outcome(cluster, member).await
}

#[track_caller]
fn assert_refused(outcome: &Outcome, cause: &str) {
    assert!(matches!(outcome, Outcome::Refused(reason) if reason.contains(cause)), "{outcome:?}");
}

#[apply(story!)]
async fn a_changed_password_file_is_reported_until_a_follower_resets_root() {
    let file = password_file();
    let cluster = Cluster::with(3, |config| config.root_password_file = Some(file.path().into())).await;
    let reports = || (0..3).filter_map(|member| problem(&cluster, member, Code::RootPasswordDiffers)).count();
    advance(MINUTE).await;
    assert_eq!(reports(), 0);
    std::fs::write(&file, "new\n").unwrap();
    until("all report it", async || (reports() == 3).then_some(())).await;

    let follower = (cluster.leader().await + 1) % 3;
    assert_eq!(reset(&cluster, follower, "new").await, Outcome::Done);
    assert_eq!(problem(&cluster, follower, Code::RootPasswordDiffers), None);
    assert!(lets_in(&cluster, "root", "new").await && !lets_in(&cluster, "root", PASSWORD).await);
    advance(MINUTE).await;
    assert_eq!(reports(), 0);

    cluster.node(0).client().user_change_password("root", "third").await.unwrap();
    until("all report it again", async || (reports() == 3).then_some(())).await;
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_reset_without_a_quorum_or_from_before_a_start_never_takes_effect() {
    let file = password_file();
    let mut cluster = Cluster::with(3, |config| config.root_password_file = Some(file.path().into())).await;
    let leader = cluster.leader().await;
    cluster.partition(leader);
    assert_refused(&reset(&cluster, leader, "alone").await, "quorum");
    cluster.rejoin(leader);
    cluster.serves(leader).await;

    // A copy of the volume that was made before the member took the request.
    cluster.stop(1).await;
    submit(&cluster, 1, "replayed");
    cluster.start_again(1).await;
    assert_refused(&outcome(&cluster, 1).await, "older than this start");
    advance(MINUTE).await;
    assert!(lets_in(&cluster, "root", PASSWORD).await);
    cluster.shutdown().await;
}

#[apply(story!)]
async fn a_reset_is_refused_where_it_cannot_help() {
    let standby = Cluster::with(1, |config| config.internal.seeding.is_standby = true).await;
    assert_refused(&reset(&standby, 0, "new").await, "standby");
    standby.shutdown().await;

    let cluster = Cluster::start(1).await;
    assert_refused(&reset(&cluster, 0, "new").await, "no user root");
    cluster.client().user_add("root", None).await.unwrap();
    assert_refused(&reset(&cluster, 0, "new").await, "--no-password");
    cluster.shutdown().await;
}

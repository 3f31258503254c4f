//! A leader begins a timeline of uploads.

use std::path::Path;
use std::time::Duration;

use setstone_fakes::simulated_files::SimulatedFiles;

use super::corruption_tests::three_written;
use super::harness::*;
use crate::backups::place::Places;
use crate::config::{Backups, Keeping};
use crate::env::Files as _;
use crate::uploads::{self, Surroundings};

#[apply(story!)]
async fn writes_of_a_term_belong_to_its_timeline_although_they_came_first() {
    let (cluster, leader) = three_written().await;
    let consensus = &cluster.members[leader].consensus;
    let before = consensus.core.machine().figures().revision;
    consensus.writes.propose(put("a", "1")).await.unwrap();

    let files = SimulatedFiles::new(1);
    files.create_dir_all(Path::new("/backups")).unwrap();
    let env = env(files);
    let settings = Backups { to: "/backups".parse().unwrap(), every: Duration::from_hours(1), keep: 1 };
    let surroundings = Surroundings {
        key_holders: std::sync::Arc::new(std::collections::BTreeSet::new),
        places: Places::new(env.files, env.tasks.clone()),
        clock: env.clock,
        random: env.random,
        tasks: env.tasks,
        keeping: Keeping::default(),
        supersedes: Vec::new(),
    };
    uploads::start(consensus, Some(&settings), surroundings);
    let timeline = wait_for("a timeline begins", || consensus.core.machine().figures().timeline).await;
    assert!(timeline.start <= before && timeline.fork == before + 1, "{timeline:?}");
    cluster.stop().await;
}

//! A leader begins a timeline of uploads.

use std::path::Path;
use std::time::Duration;

use super::corruption_tests::at_level;
use super::harness::*;
use crate::config::{Backups, Keeping, Tuning};
use crate::core::backups::place::Places;
use crate::core::duties::{self, Surroundings, Volume};
use crate::core::env::Files as _;
use crate::core::env::simulated_files::SimulatedFiles;
use crate::core::identity::Level;

#[apply(story!)]
async fn writes_of_a_term_belong_to_its_timeline_although_they_came_first() {
    let (cluster, leader) = at_level(Level::NEWEST).await;
    let consensus = &cluster.members[leader].consensus;
    let before = consensus.machine().figures().revision;
    consensus.propose(put("a", "1")).await.unwrap();

    let files = SimulatedFiles::new(1);
    files.create_dir_all(Path::new("/backups")).unwrap();
    let env = env(files);
    let mut tuning = Tuning::default();
    tuning.maintenance.backups =
        Some(Backups { to: "/backups".parse().unwrap(), every: Duration::from_hours(1), keep: 1 });
    let volume = Volume { files: env.files.clone(), tasks: env.tasks.clone(), directory: "/backups".into() };
    let surroundings = Surroundings {
        seeded_from: None,
        key_holders: std::sync::Arc::new(std::collections::BTreeSet::new),
        places: Places::new(env.files, env.tasks.clone()),
        clock: env.clock,
        random: env.random,
        tasks: env.tasks,
        keeping: Keeping::default(),
        supersedes: Vec::new(),
    };
    duties::start(consensus, &tuning, false, volume, surroundings);
    let timeline = wait_for("a timeline begins", || consensus.machine().figures().timeline).await;
    assert!(timeline.start <= before && timeline.fork == before + 1, "{timeline:?}");
    cluster.stop().await;
}

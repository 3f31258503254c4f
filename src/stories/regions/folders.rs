//! Stories of what the folder of backups gives after the role of its cluster has changed.

use std::sync::Arc;

use super::{Command, Region, SECOND, following, standby};
use crate::config::{Backups, Config};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::role::Role;
use crate::stories::Cluster;
use crate::world::{MOMENT, Objects, advance, apply, dice, story};

/// A folder, and whether changes are uploaded to it.
struct Folder(Objects, bool);

fn folders() -> [Folder; 2] {
    [true, false].map(|has_changes| Folder(Objects::new(dice()), has_changes))
}

fn seeded(config: &mut Config) {
    config.seed = config.tuning.maintenance.backups.as_ref().map(|backups| backups.to.clone());
}

impl Folder {
    /// Starts a cluster, and gives it the time for a first backup.
    async fn start(&self, changes: &[fn(&mut Config)]) -> Region {
        let mut cluster = Cluster::new(1);
        let (config, host) = (&mut cluster.configs[0], &cluster.world.hosts[0]);
        config.internal.places = Some(self.0.places(&host.files, Arc::new(host.tasks.clone())));
        config.tuning.maintenance.backups = Some(Backups::to("s3://backups/region".parse().unwrap()));
        config.internal.keeping.changes = self.1;
        for change in changes {
            change(config);
        }
        cluster.start_all().await;
        advance(3 * SECOND).await;
        Region { cluster, password: None }
    }

    async fn after_total_loss(&self, mut region: Region) -> Region {
        region.cluster.crash(0).await;
        self.start(&[seeded]).await
    }
}

async fn primary(keys: &[&str]) -> Region {
    let region = Region::start(1, |_| ()).await;
    for key in keys {
        region.put(key, "").await;
    }
    region
}

#[apply(story!)]
async fn a_demoted_cluster_returns_from_its_folder_closed_and_follows_without_a_copy() {
    for folder in folders() {
        let (mut east, west) = (folder.start(&[]).await, Region::start(1, standby).await);
        east.put("first", "").await;
        west.run(&east, Command::PROMOTE).await.unwrap();
        advance(MOMENT).await;
        east.cluster.crash(0).await;
        let east = folder.start(&[seeded, |config| config.internal.seeding.jumps = Some(true)]).await;
        let east = folder.after_total_loss(east).await;
        let content = east.look(State::restored);
        assert_eq!(east.role(), Role::Demoted);
        east.run(&west, Command::PROMOTE).await.unwrap();
        assert!(east.has("first").await && east.look(State::restored) == content);
        advance(MOMENT).await;
        assert_eq!(folder.after_total_loss(east).await.role(), Role::Primary);
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn discarded_data_does_not_return_from_the_folder() {
    for folder in folders() {
        let (east, west) = (primary(&["a", "b", "c", "discarded"]).await, folder.start(&[standby]).await);
        following(&[(&west, &east)], advance(5 * SECOND)).await;
        let older = primary(&["new"]).await;
        west.run(&older, Command::RELOAD).await.unwrap();
        west.run(&older, Command::PROMOTE).await.unwrap();
        advance(2 * limits::AUDIT_INTERVAL).await;
        assert_eq!(west.status().backup_failures, [""; 0]);
        let west = folder.after_total_loss(west).await;
        assert!(west.has("new").await && !west.has("discarded").await);
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_new_standby_takes_over_the_folder_of_the_lost_primary() {
    for (folder, is_forced) in
        [true, false].into_iter().flat_map(|is_forced| folders().map(|it| (it, is_forced)))
    {
        let (mut east, west) = (folder.start(&[]).await, Region::start(1, standby).await);
        following(&[(&west, &east)], west.catches_up(&east)).await;
        if is_forced { west.alone(Command::FORCE) } else { west.run(&east, Command::PROMOTE) }.await.unwrap();
        west.put("away", "").await;
        east.cluster.stop_all().await;
        let east = folder.start(&[standby]).await;
        east.run(&west, Command::PROMOTE).await.unwrap();
        advance(5 * SECOND).await;
        assert!(folder.after_total_loss(east).await.has("away").await);
    }
}

#[apply(story!)]
async fn the_seed_of_a_primary_founds_a_halted_standby_and_the_halt_outlives_a_total_loss() {
    let ([folder, _], west) = (folders(), primary(&["other"]).await);
    let mut east = folder.start(&[]).await;
    east.put("only", "").await;
    east.cluster.stop_all().await;
    let east = folder.after_total_loss(folder.start(&[seeded, standby]).await).await;
    following(&[(&east, &west)], advance(5 * SECOND)).await;
    assert!(east.role() == Role::Halted && east.has("only").await);
}

#[apply(story!)]
async fn an_old_primary_that_returns_from_its_folder_is_closed() {
    let ([folder, _], west) = (folders(), Region::start(1, standby).await);
    let east = folder.start(&[]).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    advance(5 * SECOND).await;
    west.alone(Command::FORCE).await.unwrap();
    let east = folder.after_total_loss(east).await;
    assert_eq!(east.role(), Role::Primary);
    following(&[(&east, &west)], east.becomes(Role::Demoted)).await;
}

#[apply(story!)]
async fn a_seed_with_authentication_gets_its_role() {
    let [folder, _] = folders();
    let mut east = folder.start(&[]).await;
    east.put("only", "").await;
    east.remote().user_add("root", None).await.unwrap();
    east.remote().user_grant_role("root", "root").await.unwrap();
    east.remote().auth_enable().await.unwrap();
    east.cluster.stop_all().await;
    let east = folder.start(&[seeded, standby]).await;
    assert!(east.role() == Role::Halted && east.look(|state| state.auth().is_enabled()));
}

#[apply(story!)]
async fn after_the_loss_of_a_primary_the_other_cluster_names_the_step_that_opens_one() {
    let ([folder, _], west) = (folders(), Region::start(1, standby).await);
    let mut east = folder.start(&[]).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    east.cluster.stop_all().await;
    let east = folder.start(&[seeded, standby]).await;
    assert!(following(&[(&west, &east)], west.reports("cannot_follow")).await.contains("by force"));

    // A successor that is lost before it has uploaded its role returns as a standby, with another id.
    let (east, lost, west) =
        (primary(&["a"]).await, Region::start(1, standby).await, Region::start(1, standby).await);
    following(&[(&west, &east)], west.catches_up(&east)).await;
    lost.run(&east, Command::PROMOTE).await.unwrap();
    assert!(
        following(&[(&east, &west)], east.reports("cannot_follow")).await.contains("standby promote --force")
    );
    east.run(&west, Command::FORCE).await.unwrap();
    assert!(east.role() == Role::Primary && east.has("a").await);
}

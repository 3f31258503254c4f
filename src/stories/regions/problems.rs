//! Stories of what the copiers report about a pair of clusters, and when.

use std::time::Duration;

use super::{Command, Region, SECOND, following, pair};
use crate::limits::{STANDBY_PAUSE, STANDBY_UNCONFIRMED};
use crate::mvcc::role::Role;
use crate::world::{MOMENT, Reach, advance, apply, story};

const MINUTE: Duration = Duration::from_mins(1);

/// Checks each second whether a copier's report is in the status.
async fn stays(region: &Region, is_reported: bool, time: Duration) {
    for second in 0..time.as_secs() {
        let obstacle = region.status().obstacle;
        assert_eq!(obstacle.is_some(), is_reported, "after {second} s: {obstacle:?}");
        advance(SECOND).await;
    }
}

/// Returns a primary and its standby after a switchover.
async fn switched() -> (Region, Region) {
    let (east, west) = pair(1, |_| ()).await;
    west.run(&east, Command::PROMOTE).await.unwrap();
    following(&[(&east, &west)], east.catches_up(&west)).await;
    (west, east)
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_primary_reports_a_standby_that_stays_out_of_reach() {
    for (primary, standby) in [pair(1, |_| ()).await, switched().await] {
        standby.link(|link| link.reach = Reach::Refused);
        let story = async {
            stays(&primary, false, STANDBY_UNCONFIRMED).await;
            let text = primary.reports("cannot_follow").await;
            assert!(
                text.contains(&format!(
                    "{} cannot confirm that it is its standby",
                    standby.cluster.address(0)
                )),
                "{text}"
            );
            stays(&primary, true, MINUTE + STANDBY_PAUSE).await;
            standby.link(|link| link.reach = Reach::Open);
            advance(STANDBY_PAUSE + SECOND).await;
            // The next outage gets the same patience.
            standby.link(|link| link.reach = Reach::Refused);
            stays(&primary, false, STANDBY_UNCONFIRMED).await;
        };
        following(&[(&primary, &standby)], story).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_rollout_of_the_standby_is_no_problem_of_the_primary() {
    let (primary, mut standby) = (Region::start(1, |_| ()).await, Region::start(3, super::standby).await);
    primary.put("first", "").await;
    let copiers = following(&[(&primary, &standby)], stays(&primary, false, 10 * MINUTE));
    let rollout = async {
        for member in 0..3 {
            standby.cluster.stop(member).await;
            advance(STANDBY_UNCONFIRMED / 2).await;
            standby.cluster.start_again(member).await;
        }
    };
    tokio::select! {
        () = copiers => panic!("the rollout does not end"),
        () = rollout => {}
    }
}

#[apply(story!)]
async fn a_second_primary_that_refuses_the_copier_is_a_problem() {
    let (primary, other) = switched().await;
    other.alone(Command::ABORT).await.unwrap();
    let story = async {
        primary.reports("two_primaries").await;
        other.remote().user_add("root", None).await.unwrap();
        other.remote().user_grant_role("root", "root").await.unwrap();
        other.remote().auth_enable().await.unwrap();
        stays(&primary, true, MINUTE + STANDBY_PAUSE).await;
        assert!(primary.problem("cannot_follow").unwrap().contains("user name is empty"));
    };
    following(&[(&primary, &other)], story).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn the_standby_of_another_primary_confirms_nothing() {
    let ((primary, _own), (_other, foreign)) = (switched().await, switched().await);
    following(&[(&primary, &foreign)], advance(MINUTE)).await;
    assert!(primary.problem("cannot_follow").unwrap().contains("it follows the cluster"));
}

#[apply(story!)]
#[ignore = "slow"]
async fn both_regions_report_a_killed_promotion_until_it_is_repeated() {
    let (east, west) = pair(1, |_| ()).await;
    east.link(|link| link.answers.delay = MOMENT);
    let story = async {
        west.catches_up(&east).await;
        tokio::select! {
            ended = west.run(&east, Command::PROMOTE) => panic!("{ended:?}"),
            () = east.becomes(Role::Demoted) => {}
        }
        advance(STANDBY_PAUSE).await;
        assert_eq!(west.problem("no_primary"), None, "a promotion may wait for room");
        west.reports("no_primary").await;
        east.reports("demoted").await;
        west.run(&east, Command::PROMOTE).await.unwrap();
        assert_eq!(west.problem("no_primary"), None);
        stays(&west, false, STANDBY_PAUSE + SECOND).await;
        east.catches_up(&west).await;
        assert_eq!((east.status().obstacle, east.problem("demoted")), (None, None));
    };
    following(&[(&west, &east), (&east, &west)], story).await;
}

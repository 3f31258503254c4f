//! Stories of drills, of failovers, and of the old primary that returns.

use futures::future::join;

use super::applications::passes;
use super::{Command, Region, SECOND, fails, following, pair, standby};
use crate::client::Kv;
use crate::limits::{STANDBY_JUMP, STANDBY_LOOK, STANDBY_PAUSE, STANDBY_UNCONFIRMED};
use crate::mvcc::State;
use crate::mvcc::role::Role;
use crate::standby::sides::roles;
use crate::world::{MOMENT, Reach, advance, apply, story};

/// Returns a primary, and a standby that has its data. No copier runs.
pub(super) async fn loaded() -> (Region, Region) {
    let (east, west) = pair(1, |_| ()).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    (east, west)
}

async fn is_primary(region: &Region) -> bool {
    passes(region, 0, "/primary").await
}

#[apply(story!)]
async fn a_drill_fails_the_probe_closes_nothing_and_ends_with_a_reload() {
    let (east, mut west) = loaded().await;
    west.drill().await;
    west.cluster.crash(0).await;
    west.cluster.start_again(0).await;
    west.put("test", "").await;
    assert!(Kv::get(&west.remote(), "test").await.unwrap().is_some());
    let story = async {
        west.reports("drill").await;
        advance(STANDBY_UNCONFIRMED).await;
        assert!(east.reports("cannot_follow").await.contains("open for a drill"));
        assert_eq!([east.problem("two_primaries"), west.problem("two_primaries")], [None, None]);
        assert_eq!(west.status().role.unwrap(), "drill");
        assert!(is_primary(&east).await && !is_primary(&west).await);
        for command in [Command::DEMOTE, Command::RELOAD] {
            west.run(&east, command).await.unwrap();
        }
        west.catches_up(&east).await;
        assert!(!west.has("test").await && west.problem("drill").is_none());
        west.run(&east, Command::PROMOTE).await.unwrap();
        assert!(is_primary(&west).await);
    };
    following(&[(&west, &east), (&east, &west)], story).await;
}

#[apply(story!)]
async fn no_command_takes_a_drill_for_a_source() {
    let (east, west) = loaded().await;
    west.drill().await;
    let (empty, north) = (Region::start(1, |_| ()).await, Region::start(1, standby).await);
    let loading = [Command::MOVE, Command::CHECK, Command::RELOAD, Command::CUT_OVER, Command::STOP_WRITES];
    for (region, other) in [(&east, Command::DEMOTE), (&empty, Command::DEMOTE), (&north, Command::PROMOTE)] {
        let before = roles::read(&region.remote()).await.unwrap();
        for command in loading.into_iter().chain([other]) {
            fails(region.run(&west, command), "open for a drill").await;
        }
        let now = roles::read(&region.remote()).await.unwrap();
        assert_eq!((now.turn, now.revision), (before.turn, before.revision));
    }
    assert!(following(&[(&north, &west)], north.reports("cannot_follow")).await.contains("open for a drill"));
    // An older copier does not know the record.
    let refused = roles::feed(&west.remote(), 0, Some(7)).await.err().unwrap();
    assert!(refused.to_string().contains("open for a drill"), "{refused}");
}

#[apply(story!)]
async fn force_makes_a_drill_a_failover_only_if_its_source_is_gone() {
    let (east, west) = loaded().await;
    west.drill().await;
    let revision = west.put("test", "").await;
    for command in [Command::PROMOTE, Command::CUT_OVER, Command::STOP_WRITES] {
        fails(west.run(&east, command), "open for a drill").await;
    }
    fails(west.run(&east, Command::FORCE), "its source still accepts writes").await;
    fails(west.alone(Command::FORCE), "only --from can show").await;
    east.link(|link| link.reach = Reach::Refused);
    assert!(!is_primary(&west).await);
    let done = west.run(&east, Command::FORCE).await.unwrap();
    assert_eq!(west.run(&east, Command::FORCE).await.unwrap().json, done.json);
    assert!(is_primary(&west).await && west.problem("drill").is_none());
    assert_eq!(west.put("real", "").await, revision + 1);
    east.link(|link| link.reach = Reach::Open);
    following(&[(&east, &west)], east.becomes(Role::Demoted)).await;
}

#[apply(story!)]
async fn test_data_does_not_replace_a_source_that_answers() {
    let (east, west) = loaded().await;
    west.drill().await;
    west.run(&east, Command::DEMOTE).await.unwrap();
    fails(west.run(&east, Command::FORCE), "its source still accepts writes").await;
    east.remote().user_add("root", None).await.unwrap();
    east.remote().user_grant_role("root", "root").await.unwrap();
    east.remote().auth_enable().await.unwrap();
    fails(west.run(&east, Command::FORCE), "may accept writes").await;
}

#[apply(story!)]
async fn a_source_that_refuses_the_login_is_not_given_up() {
    let (east, west) = loaded().await;
    east.remote().user_add("root", None).await.unwrap();
    east.remote().user_grant_role("root", "root").await.unwrap();
    east.remote().auth_enable().await.unwrap();
    for command in [Command::PROMOTE, Command::FORCE] {
        fails(west.run(&east, command), "the source answers, and may accept writes").await;
    }
    assert!(!is_primary(&west).await);
    west.alone(Command::FORCE).await.unwrap();
    assert!(is_primary(&west).await);
}

#[apply(story!)]
async fn the_copier_closes_an_old_primary_at_once_and_keeps_its_data() {
    let (east, west) = loaded().await;
    let story = async {
        east.put("missed", "").await;
        // The pause of the copier has reached its maximum.
        advance(2 * STANDBY_PAUSE + SECOND).await;
        west.alone(Command::FORCE).await.unwrap();
        advance(STANDBY_LOOK + 10 * MOMENT).await;
        assert!(!is_primary(&east).await && is_primary(&west).await);
        Kv::put(&east.store(), "doomed", "").await.unwrap_err();
        advance(2 * STANDBY_PAUSE).await;
        assert_eq!((east.role(), east.look(State::revision)), (Role::Demoted, 4));
        assert!(east.reports("demoted").await.contains(&west.cluster.address(0).to_string()));
        east.run(&west, Command::RELOAD).await.unwrap();
        east.catches_up(&west).await;
        // The record of the failover is older than this promotion.
        east.run(&west, Command::PROMOTE).await.unwrap();
        advance(2 * STANDBY_PAUSE).await;
        assert!(is_primary(&east).await);
    };
    following(&[(&east, &west)], story).await;
}

#[apply(story!)]
async fn the_copier_does_not_pause_when_its_old_primary_returns() {
    let (east, west) = loaded().await;
    east.link(|link| link.reach = Reach::Refused);
    west.alone(Command::FORCE).await.unwrap();
    let story = async {
        for outage in [4 * STANDBY_PAUSE, STANDBY_PAUSE / 2] {
            advance(outage).await;
            assert_eq!(east.role(), Role::Primary);
        }
        east.link(|link| link.reach = Reach::Open);
        advance(3 * STANDBY_LOOK).await;
        assert_eq!(east.role(), Role::Demoted);
    };
    following(&[(&east, &west)], story).await;
}

#[apply(story!)]
async fn after_two_failovers_only_the_earlier_one_is_closed() {
    let (east, west) = loaded().await;
    west.alone(Command::FORCE).await.unwrap();
    for command in [Command::DEMOTE, Command::RELOAD] {
        east.run(&west, command).await.unwrap();
    }
    east.alone(Command::FORCE).await.unwrap();
    following(&[(&west, &east), (&east, &west)], advance(2 * STANDBY_PAUSE)).await;
    assert_eq!([east.role(), west.role()], [Role::Primary, Role::Demoted]);
}

#[apply(story!)]
async fn a_failover_back_to_a_closed_primary_is_the_later_one_although_it_has_not_reloaded() {
    let (mut east, west) = loaded().await;
    // The drill makes the first failover jump twice as far.
    west.drill().await;
    for command in [Command::DEMOTE, Command::RELOAD] {
        west.run(&east, command).await.unwrap();
    }
    west.alone(Command::FORCE).await.unwrap();
    following(&[(&east, &west)], east.becomes(Role::Demoted)).await;
    east.cluster.crash(0).await;
    east.cluster.start_again(0).await;
    east.alone(Command::FORCE).await.unwrap();
    following(&[(&west, &east), (&east, &west)], advance(2 * STANDBY_PAUSE)).await;
    assert_eq!([east.role(), west.role()], [Role::Primary, Role::Demoted]);
}

#[apply(story!)]
async fn without_a_record_no_copier_closes_a_primary() {
    let (east, west) = loaded().await;
    // The request of `promote --force` before 0.8.0.
    west.remote().open_for_writes(-2 * STANDBY_JUMP).await.unwrap();
    let story = async {
        join(west.reports("two_primaries"), east.reports("two_primaries")).await;
        advance(2 * STANDBY_PAUSE).await;
        assert!(is_primary(&east).await && is_primary(&west).await);
    };
    following(&[(&west, &east), (&east, &west)], story).await;
}

#[apply(story!)]
async fn the_failover_of_an_unrelated_cluster_closes_nothing() {
    let ((_, west), (other, _)) = (loaded().await, loaded().await);
    west.alone(Command::FORCE).await.unwrap();
    following(&[(&other, &west)], other.reports("cannot_follow")).await;
    assert!(is_primary(&other).await);
}

#[apply(story!)]
async fn a_drill_does_not_close_a_primary_that_has_no_key_yet() {
    let (east, west) = (Region::start(1, |_| ()).await, Region::start(1, standby).await);
    following(&[(&west, &east)], advance(STANDBY_PAUSE)).await;
    west.drill().await;
    following(&[(&east, &west)], advance(2 * STANDBY_PAUSE)).await;
    assert!(is_primary(&east).await);
}

#[apply(story!)]
async fn a_demotion_fails_if_the_other_cluster_has_closed_meanwhile() {
    let (east, west) = loaded().await;
    west.alone(Command::FORCE).await.unwrap();
    // Each side reads the other before either closes.
    for region in [&east, &west] {
        region.link(|link| link.requests.delay = SECOND / 10);
    }
    let (one, other) = join(east.run(&west, Command::DEMOTE), west.run(&east, Command::DEMOTE)).await;
    assert_eq!([east.role(), west.role()], [Role::Demoted; 2]);
    let errors: Vec<_> = [one, other].into_iter().filter_map(Result::err).collect();
    assert!(format!("{errors:?}").contains("neither accepts writes"), "{errors:?}");
}

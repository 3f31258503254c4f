//! Stories of promotions and demotions.

use std::cell::RefCell;
use std::time::Duration;

use futures::future::join;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{Command, Region, SECOND, fails, following, pair, standby};
use crate::client::{Alarm, AlarmKind, Client, Compact, Kv, NodeId, Refusal, Watched};
use crate::error::ErrorKind;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::role::{Role, RoleChange};
use crate::standby::sides::roles;
use crate::world::{MOMENT, Reach, advance, apply, assert_took, story, wait_for};

/// Time that a message takes to another region.
const WAY: Duration = Duration::from_millis(40);

fn make_distant(region: &Region) {
    region.link(|link| (link.requests.delay, link.answers.delay) = (WAY, WAY));
}

/// Runs a story while a client writes wherever it can. Checks that at most one cluster is ever a primary, and that the
/// last one has every acknowledged write at its revision.
async fn checked(regions: &[&Region], story: impl Future<Output = ()>) {
    let written = RefCell::new(Vec::new());
    let write = async {
        for number in 0.. {
            let key = format!("checked/{number:06}");
            if let Ok(revision) = Kv::put(&regions[number % regions.len()].store(), &key, "").await {
                written.borrow_mut().push((key, revision));
            }
            advance(2 * MOMENT).await;
        }
    };
    let primaries = || regions.iter().filter(|region| region.role() == Role::Primary);
    let watch = async {
        while primaries().count() <= 1 {
            advance(WAY / 4).await;
        }
    };
    tokio::select! {
        () = story => {}
        () = write => {}
        () = watch => panic!("two primaries"),
    }
    let found = primaries().next().unwrap().store().get_prefix("checked/").await.unwrap();
    assert!(!written.borrow().is_empty());
    for (key, revision) in written.take() {
        assert!(found.iter().any(|pair| pair.key == key && pair.mod_revision == revision), "{key} is lost");
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn switchovers_there_and_back_take_three_round_trips_and_copy_nothing() {
    let (east, west) = pair(3, |_| ()).await;
    east.put("large", harness::noise(1 << 20)).await;
    let story = async {
        west.catches_up(&east).await;
        let sent = east.sent() + west.sent();
        for (to, from) in [(&west, &east), (&east, &west)].repeat(2) {
            make_distant(from);
            to.link(|link| (link.requests.delay, link.answers.delay) = Default::default());
            let pause = async {
                from.becomes(Role::Demoted).await;
                let begin = Instant::now();
                to.becomes(Role::Primary).await;
                assert_took(begin, 3 * WAY..=6 * WAY + MOMENT);
            };
            join(to.run(from, Command::PROMOTE), pause).await.0.unwrap();
            from.catches_up(to).await;
        }
        assert!(east.sent() + west.sent() - sent < 1 << 19);
    };
    checked(&[&east, &west], following(&[(&west, &east), (&east, &west)], story)).await;
}

/// Waits until a promotion has made a number of its steps.
async fn steps_made(steps: usize, to: &Region, from: &Region) {
    let is_made = || match steps {
        0 => from.role() == Role::Demoted,
        1 => to.look(|state| state.succession().unwrap().handover.is_some()),
        2 => from.look(|state| state.demotion().is_some_and(|demotion| demotion.seal.is_some())),
        _ => to.role() == Role::Primary,
    };
    wait_for("a step", || is_made().then_some(())).await;
}

/// Runs `disturb` for each step of a promotion, and then repeats the promotion twice. The roles swap each time.
async fn at_each_step(has_followers: bool, disturb: impl AsyncFn(usize, &Region, &Region)) {
    let (east, west) = pair(1, |_| ()).await;
    [&east, &west].into_iter().for_each(make_distant);
    let story = Box::pin(async {
        for (step, (to, from)) in [(&west, &east), (&east, &west)].repeat(2).into_iter().enumerate() {
            disturb(step, to, from).await;
            let done = to.run(from, Command::PROMOTE).await.unwrap();
            to.put("after", "").await;
            assert!(done.text.starts_with("Both stores are equal"), "{done:?}");
            assert_eq!(to.run(from, Command::PROMOTE).await.unwrap(), done);
        }
    });
    let story = if has_followers { following(&[(&west, &east), (&east, &west)], story) } else { story };
    checked(&[&east, &west], story).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_promotion_that_is_killed_at_any_step_can_be_repeated() {
    for has_followers in [false, true] {
        let kill = async |step, to: &Region, from: &Region| {
            tokio::select! {
                ended = to.run(from, Command::PROMOTE) => panic!("{ended:?}"),
                () = steps_made(step, to, from) => advance(2 * SECOND).await,
            }
            assert_ne!(from.role(), Role::Primary);
        };
        at_each_step(has_followers, kill).await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn an_interrupted_promotion_leaves_one_primary() {
    let interrupt = async |step, to: &Region, from: &Region| {
        let signal = CancellationToken::new();
        let send = async {
            steps_made(step, to, from).await;
            signal.cancel();
        };
        let (result, ()) = join(to.start_command(Some(from), Command::PROMOTE, signal.clone()), send).await;
        assert_eq!(result.is_ok(), step == 3, "{result:?}");
        assert_eq!(if step == 3 { to } else { from }.role(), Role::Primary);
    };
    at_each_step(true, interrupt).await;
}

/// Holds back the requests or the answers of one side from each step on, until the command has ended.
async fn with_held_messages(is_of_source: bool, are_answers: bool) {
    let lose = async |step, to: &Region, from: &Region| {
        let side = if is_of_source { from } else { to };
        let hold = |is_held| {
            side.link(
                |link| if are_answers { &mut link.answers } else { &mut link.requests }.is_held = is_held,
            );
        };
        let begin = async {
            steps_made(step, to, from).await;
            hold(true);
        };
        let (result, ()) = join(to.run(from, Command::PROMOTE.within(3 * SECOND)), begin).await;
        if !is_of_source && step == 0 {
            assert_eq!(from.role(), Role::Primary, "the standby certainly did not open: {result:?}");
        }
        hold(false);
        advance(SECOND).await;
    };
    at_each_step(true, lose).await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn lost_answers_at_any_step_never_leave_two_primaries() {
    with_held_messages(true, true).await;
    with_held_messages(false, true).await;
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn late_requests_at_any_step_never_leave_two_primaries() {
    with_held_messages(true, false).await;
    with_held_messages(false, false).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn two_commands_promote_one_standby_although_one_is_interrupted() {
    let race = async |step, to: &Region, from: &Region| {
        let signal = CancellationToken::new();
        let send = async {
            steps_made(step, to, from).await;
            signal.cancel();
        };
        let other = to.run(from, Command::PROMOTE.within(3 * SECOND));
        let _ = tokio::join!(to.start_command(Some(from), Command::PROMOTE, signal.clone()), other, send);
        assert!([to.role(), from.role()].contains(&Role::Primary));
    };
    at_each_step(true, race).await;
}

#[apply(story!)]
async fn the_steps_of_an_undone_promotion_have_no_effect_later() {
    let (east, west) = pair(1, |_| ()).await;
    let change =
        async |region: &Region, known, change| roles::change(&region.remote(), known, change).await.unwrap();
    following(&[(&west, &east)], west.catches_up(&east)).await;
    let (theirs, ours) =
        (roles::read(&east.remote()).await.unwrap(), roles::read(&west.remote()).await.unwrap());
    let demote = RoleChange::Demote { primary: ours.cluster, address: String::new(), halts: false };
    let demoted = change(&east, &theirs, demote.clone()).await;
    assert!(!change(&west, &ours, RoleChange::Open(demoted.turn)).await.is_primary(), "it may lack changes");
    following(&[(&west, &east)], steps_made(1, &west, &east)).await;
    change(&east, &demoted, RoleChange::Seal(ours.turn)).await;
    change(&east, &demoted, RoleChange::Seal(ours.turn - 1)).await;
    for seal in [None, Some(ours.turn - 1)] {
        assert!(!change(&east, &demoted, RoleChange::Reinstate(seal)).await.is_primary());
    }
    change(&west, &ours, RoleChange::Cancel).await;
    change(&east, &demoted, RoleChange::Reinstate(Some(ours.turn))).await;
    assert!(!change(&west, &ours, RoleChange::Open(demoted.turn)).await.is_primary());
    assert!(change(&east, &theirs, demote).await.is_primary());
}

#[apply(story!)]
#[ignore = "slow"]
async fn of_two_standbys_one_opens_and_the_other_follows_it_without_a_copy() {
    let ((east, west), north) = (pair(1, |_| ()).await, Region::start(1, standby).await);
    make_distant(&east);
    let story = async {
        join(west.catches_up(&east), north.catches_up(&east)).await;
        let (one, other) = join(west.run(&east, Command::PROMOTE), north.run(&east, Command::PROMOTE)).await;
        assert_ne!(one.is_ok(), other.is_ok(), "{one:?} {other:?}");
        let (winner, loser) = if one.is_ok() { (&west, &north) } else { (&north, &west) };
        assert!(loser.reports("cannot_follow").await.contains("was demoted"));
        advance(10 * SECOND).await;
        assert!(loser.status().lag.unwrap().seconds >= Some(10));
        fails(loser.run(&east, Command::PROMOTE), "Give --from its successor").await;
        // Behind the old primary, it is the standby of a standby.
        following(&[(&east, winner)], loser.catches_up(winner)).await;
        fails(loser.run(&east, Command::PROMOTE), "the source is no primary").await;
        advance(10 * SECOND).await;
        assert!(loser.status().lag.unwrap().seconds >= Some(10));
    };
    checked(&[&east, &west, &north], following(&[(&west, &east), (&north, &east)], story)).await;
    let (winner, loser) = if west.role() == Role::Primary { (&west, &north) } else { (&north, &west) };
    let content = loser.look(State::restored);
    following(&[(loser, winner)], loser.catches_up(winner)).await;
    assert_eq!(loser.look(State::restored), content);
}

#[apply(story!)]
async fn a_demoted_cluster_serves_nothing_and_only_a_promotion_opens_it() {
    let (mut east, west) = pair(1, |_| ()).await;
    east.store().grant(7, 60).await.unwrap();
    let watchers = [Kv::watch(&east.remote(), "k"), Kv::watch(&east.store(), "k")];
    west.run(&east, Command::STOP_WRITES).await.unwrap();
    for mut watcher in watchers {
        assert!(matches!(watcher.next().await, Some(Ok(Watched::Began(_)))));
        let end = timeout(SECOND, watcher.next()).await.unwrap().unwrap().unwrap_err();
        assert_eq!(end.kind(), ErrorKind::Refused(Refusal::Following));
    }
    east.cluster.crash(0).await;
    east.cluster.start_again(0).await;
    fails(east.alone(Command::ABORT), "only a promotion opens it").await;
    let (client, address) = (east.remote(), west.cluster.address(0).to_string());
    assert_eq!(client.alarms().await.unwrap().value, []);
    let calls = [
        Kv::put(&client, "k", "").await.err(),
        Kv::get(&client, "first").await.err(),
        client.keep_alive(7).await.err(),
    ];
    for error in calls.map(Option::unwrap) {
        assert!(
            error.to_string().contains(&address) && error.kind() == ErrorKind::Refused(Refusal::Following),
            "{error}"
        );
    }
    assert_eq!(Kv::get(&east.store(), "first").await.unwrap_err(), Refusal::Following.into());
    assert!(east.reports("demoted").await.contains(&address) && east.status().ready);
    let forced = east.alone(Command::FORCE).await.unwrap();
    assert_eq!(east.put("k", "").await, 3 + limits::STANDBY_JUMP);
    assert_eq!(east.alone(Command::FORCE).await.unwrap(), forced);
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_lease_has_its_full_time_after_each_promotion() {
    let (east, west) = pair(1, |config| config.tuning.lease_checkpoint = Some(SECOND)).await;
    east.store().grant(7, 30).await.unwrap();
    east.store().put_with_lease("lock", "", 7).await.unwrap();
    for (to, from) in [(&west, &east), (&east, &west)] {
        advance(25 * SECOND).await;
        to.run(from, Command::PROMOTE).await.unwrap();
    }
    advance(29 * SECOND).await;
    assert!(east.has("lock").await);
    advance(3 * SECOND).await;
    assert!(!east.has("lock").await);
}

#[apply(story!)]
async fn after_a_forced_promotion_the_old_primary_keeps_its_writes_until_they_are_given_up() {
    let (east, west) = pair(1, |_| ()).await;
    let story = async {
        west.catches_up(&east).await;
        east.link(|link| link.reach = Reach::Refused);
        east.put("missed", "").await;
        fails(west.run(&east, Command::PROMOTE), "add --force").await;
        west.run(&east, Command::FORCE).await.unwrap();
        east.link(|link| link.reach = Reach::Open);
        west.reports("two_primaries").await;
        let revision = east.put("missed", "still").await;
        let demoted = east.run(&west, Command::DEMOTE).await.unwrap();
        assert_eq!(east.run(&west, Command::DEMOTE).await.unwrap(), demoted);
        fails(west.run(&east, Command::DEMOTE), "accepts no writes").await;
        advance(limits::STANDBY_PAUSE + SECOND).await;
        assert_eq!(
            (east.role(), east.look(State::revision), west.problem("two_primaries")),
            (Role::Demoted, revision, None)
        );
        east.run(&west, Command::RELOAD).await.unwrap();
        following(&[(&east, &west)], east.catches_up(&west)).await;
        assert!(!east.has("missed").await);
    };
    // Without a copier of its own, the old primary stays open until an operator demotes it.
    following(&[(&west, &east)], story).await;
}

#[apply(story!)]
async fn force_opens_a_standby_beside_a_corrupt_source_but_not_for_its_own_fault() {
    let (east, west) = pair(1, |_| ()).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    let alarm = |kind| Alarm { kind, member: NodeId(0) };
    west.remote().set_alarm(alarm(AlarmKind::NoSpace), true).await.unwrap();
    fails(west.run(&east, Command::FORCE), "The source still accepts writes").await;
    west.remote().set_alarm(alarm(AlarmKind::NoSpace), false).await.unwrap();
    east.remote().set_alarm(alarm(AlarmKind::Corrupt), true).await.unwrap();
    west.run(&east, Command::FORCE).await.unwrap();
    west.put("k", "").await;
}

#[apply(story!)]
async fn a_drill_is_no_way_back_and_its_revisions_are_not_used_again() {
    let (east, west) = pair(1, |_| ()).await;
    west.run(&east, Command::PROMOTE).await.unwrap();
    east.drill().await;
    let used = east.put("drill", "").await;
    for command in [Command::PROMOTE, Command::CUT_OVER] {
        fails(west.run(&east, command), "open for a drill").await;
    }
    for command in [Command::DEMOTE, Command::RELOAD] {
        east.run(&west, command).await.unwrap();
    }
    east.alone(Command::FORCE).await.unwrap();
    assert!(east.put("real", "").await > used);
}

#[apply(story!)]
async fn a_full_primary_follows_its_successor() {
    let (east, west) = pair(3, |_| ()).await;
    east.remote().set_alarm(Alarm { kind: AlarmKind::NoSpace, member: NodeId(0) }, true).await.unwrap();
    west.run(&east, Command::PROMOTE).await.unwrap();
    following(&[(&east, &west)], east.catches_up(&west)).await;
}

/// Starts a primary with 7/8 MiB, and an empty standby with a quota of 1 MiB.
async fn pair_with_small_standby(compacts: bool) -> (Region, Region) {
    let east = Region::start(1, |_| ()).await;
    east.put("large", harness::noise(896 << 10)).await;
    let west = Region::start(1, |config| {
        standby(config);
        (config.tuning.maintenance.quota_bytes, config.internal.compact_near_quota) = (1 << 20, compacts);
    });
    (east, west.await)
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_standby_above_its_quota_reports_that_and_demotes_no_source() {
    for compacts in [false, true] {
        let (east, west) = pair_with_small_standby(compacts).await;
        let story = async {
            west.catches_up(&east).await;
            east.put("more", harness::noise(192 << 10)).await;
            advance(limits::STANDBY_FULL_PATIENCE / 2).await;
            assert_eq!(west.problem("standby_full"), None, "a compaction may be on its way");
            west.reports("standby_full").await;
            for command in [Command::CHECK, Command::PROMOTE, Command::FORCE, Command::STOP_WRITES] {
                fails(west.run(&east, command), "--quota-backend-bytes").await;
            }
            assert_eq!(east.look(State::turn), 0);
            let revision = east.put("large", "").await;
            east.store().compact(Compact { revision, physical: true }).await.unwrap();
            advance(2 * SECOND).await;
            west.store().defragment().await.unwrap();
            advance(SECOND).await;
            assert_eq!(west.problem("standby_full"), None);
            west.run(&east, Command::PROMOTE).await.unwrap();
            west.put("k", "").await;
        };
        following(&[(&west, &east)], story).await;
    }
}

#[apply(story!)]
#[ignore = "weekly stories"]
async fn a_demotion_is_undone_if_the_last_changes_fill_the_standby() {
    // The write comes one round trip later each time, until it is too late.
    let mut was_undone = false;
    for trips in 0.. {
        let (east, west) = pair_with_small_standby(true).await;
        let write = async {
            advance(2 * WAY * trips).await;
            Kv::put(&east.store(), "more", harness::noise(192 << 10)).await
        };
        let story = async {
            west.catches_up(&east).await;
            make_distant(&east);
            // An idle feed would make each step take a second.
            let ticks = async {
                while Kv::put(&east.store(), "tick", "").await.is_ok() && east.look(State::keys) <= 3 {
                    advance(WAY).await;
                }
            };
            tokio::join!(west.run(&east, Command::PROMOTE), write, ticks)
        };
        let (promoted, written, ()) = following(&[(&west, &east)], story).await;
        assert_ne!(promoted.is_ok(), written.is_ok(), "{trips}: {promoted:?}");
        let Err(failure) = promoted else { break };
        assert_eq!(east.role(), Role::Primary);
        was_undone |= failure.ends_with("The source accepts writes again");
    }
    assert!(was_undone);
}

#[apply(story!)]
async fn a_bare_cut_over_into_an_empty_cluster_copies_and_leaves_the_source_alone() {
    let (east, west) = pair(1, |_| ()).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    for source in [&west, &east] {
        let (staging, turn) = (Region::start(1, |_| ()).await, source.look(State::turn));
        staging.run(source, Command::CHECK_CUT_OVER).await.unwrap();
        let done = staging.run(source, Command::CUT_OVER).await.unwrap();
        assert!(done.text.contains("The source stays open") && staging.has("first").await, "{done:?}");
        staging.put("trial", "").await;
        for command in [Command::CUT_OVER, Command::PROMOTE] {
            staging.run(source, command).await.unwrap_err();
        }
        assert_eq!(source.look(State::turn), turn);
    }
    east.put("real", "").await;
}

#[apply(story!)]
async fn a_bare_cut_over_of_a_standby_only_continues_a_promotion() {
    let (east, west) = pair(1, |_| ()).await;
    // Before and after the first load.
    for _ in 0..2 {
        fails(west.run(&east, Command::CUT_OVER), "standby promote --from SOURCE").await;
        fails(west.run(&east, Command::CHECK_CUT_OVER), "independent copy").await;
        following(&[(&west, &east)], west.catches_up(&east)).await;
    }
    make_distant(&east);
    tokio::select! {
        ended = west.run(&east, Command::PROMOTE) => panic!("{ended:?}"),
        () = east.becomes(Role::Demoted) => {}
    }
    let done = west.run(&east, Command::CUT_OVER).await.unwrap();
    following(&[(&east, &west)], east.catches_up(&west)).await;
    assert_eq!(west.run(&east, Command::CUT_OVER).await.unwrap(), done);
}

#[apply(story!)]
async fn after_a_failover_only_force_reports_a_promotion_beside_an_open_source() {
    let (east, west) = pair(1, |_| ()).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    let forced = west.alone(Command::FORCE).await.unwrap();
    for command in [Command::PROMOTE, Command::CUT_OVER, Command::STOP_WRITES] {
        fails(west.run(&east, command), "demote one of them").await;
    }
    assert_eq!(west.run(&east, Command::FORCE).await.unwrap(), forced);
    east.link(|link| link.reach = Reach::Refused);
    fails(west.run(&east, Command::PROMOTE), "the source may do so too").await;
    east.link(|link| link.reach = Reach::Open);
    east.run(&west, Command::DEMOTE).await.unwrap();
    assert_eq!(west.run(&east, Command::PROMOTE).await.unwrap(), forced);
}

#[apply(story!)]
async fn a_promotion_fails_if_another_command_opens_the_standby_beside_its_source() {
    for command in [Command::ABORT, Command::FORCE] {
        let (east, west) = pair(1, |_| ()).await;
        following(&[(&west, &east)], west.catches_up(&east)).await;
        // The promotion waits for the follower that has just ended.
        let open = async {
            advance(limits::STANDBY_TAKE_OVER / 2).await;
            west.alone(command).await.unwrap();
        };
        join(fails(west.run(&east, Command::PROMOTE), "demote one of them"), open).await;
        east.put("k", "").await;
    }
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_full_member_that_the_command_cannot_reach_stops_a_promotion() {
    let (east, mut west) = (Region::start(1, |_| ()).await, Region::start(3, standby).await);
    east.put("large", harness::noise(1_100 << 10)).await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    west.cluster.stop(2).await;
    west.cluster.configs[2].tuning.maintenance.quota_bytes = 1 << 20;
    west.cluster.start_again(2).await;
    // Commands get the addresses of these members.
    west.cluster.configs.truncate(1);
    fails(west.run(&east, Command::PROMOTE), "--quota-backend-bytes").await;
    assert_eq!(east.look(State::turn), 0);
}

#[apply(story!)]
async fn a_copy_that_is_refused_for_a_renewed_lease_can_be_repeated() {
    let (east, staging) = (Region::start(1, |_| ()).await, Region::start(1, |_| ()).await);
    east.store().grant(7, 5).await.unwrap();
    east.store().put_with_lease("lock", "", 7).await.unwrap();
    let renew = async {
        while east.store().keep_alive(7).await.is_ok() {
            advance(SECOND).await;
        }
    };
    let copy = async {
        fails(staging.run(&east, Command::CUT_OVER), "--ignore-leases").await;
        staging.run(&east, Command::CUT_OVER.ignoring_leases()).await.unwrap();
    };
    tokio::select! {
        () = renew => panic!("the source has refused a renewal"),
        () = copy => assert!(staging.has("lock").await),
    }
}

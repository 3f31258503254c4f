//! Stories of a standby that follows its source.

use std::collections::BTreeMap;

use setstone_client::internal;

use super::{Command, Region, SECOND, fails, following, pair};
use crate::client::{Client, Compact, Kv, Refusal};
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::role::Role;
use crate::proto::sharing::{RemoveLimitRequest, SetLimitRequest};
use crate::world::{MOMENT, Reach, advance, apply, dice, story};

/// Returns the content beside the history.
fn small_content(state: &State) -> String {
    let leases: BTreeMap<_, _> =
        state.leases().iter().map(|(id, lease)| (id, (lease.ttl, lease.key_count()))).collect();
    let users: Vec<_> = state.auth().users().map(|name| (name, state.auth().user(name))).collect();
    let (roles, limits): (Vec<_>, Vec<_>) = (state.auth().roles().collect(), state.limits().iter().collect());
    format!("{} {} {leases:?} {users:?} {roles:?} {limits:?}", state.revision(), state.compacted())
}

/// Makes a change of any kind. The source may refuse it.
async fn change(source: &Region, number: u64) {
    let (client, id) = (source.remote(), (number >> 8) as i64 % 4 + 1);
    let (name, prefix) = (format!("n{id}"), "n1".get(..=id as usize % 2).unwrap().into());
    let _ = match number % 12 {
        0 | 1 => client.grant(id, 600 + (number >> 16) as i64 % 9).await.map(drop),
        2 => client.revoke(id).await.map(drop),
        3 | 4 => client.put_with_lease(&name, "", id).await.map(drop),
        5 => client.user_add(&name, None).await.map(drop),
        6 => client.user_delete(&name).await.map(drop),
        7 => client.role_add(&name).await.and(client.user_grant_role(&name, &name).await).map(drop),
        8 => client.role_delete(&name).await.map(drop),
        9 => client
            .compact(Compact { revision: source.look(State::revision) / 2 + 2, physical: false })
            .await
            .map(drop),
        10 => {
            let request =
                SetLimitRequest { prefix, max_keys: 100 + id as u64, max_bytes: 0, name: Some(name) };
            internal::call(&client, "/setstone.sharing.v1.Sharing/SetLimit", true, request).await
        }
        _ => {
            internal::call(
                &client,
                "/setstone.sharing.v1.Sharing/RemoveLimit",
                true,
                RemoveLimitRequest { prefix },
            )
            .await
        }
    };
}

#[apply(story!)]
#[ignore = "slow"]
async fn two_followers_bring_every_kind_of_change_through_kills_and_lost_answers() {
    let ((east, mut west), dice) = (pair(1, |_| ()).await, dice());
    for round in 0..8 {
        let story = async {
            west.catches_up(&east).await;
            let content = west.look(State::restored);
            for step in 0..40 {
                change(&east, dice.next()).await;
                // The other follower takes over, and the first one goes on later with what it has.
                west.link(|link| link.answers.is_held = round % 2 == 1 && (10..30).contains(&step));
                advance(MOMENT * (dice.next() % 2 * round) as u32).await;
            }
            west.catches_up(&east).await;
            assert_eq!(west.look(small_content), east.look(small_content));
            assert!(round == 0 || west.look(State::restored) == content, "it has loaded a snapshot");
        };
        following(&[(&west, &east), (&west, &east)], story).await;
        west.cluster.stop(0).await;
        west.cluster.start_again(0).await;
        assert_eq!(west.look(small_content), east.look(small_content));
        for _ in 0..10 {
            change(&east, dice.next()).await;
        }
    }
}

#[apply(story!)]
async fn a_deleted_user_stays_deleted_and_a_new_password_works_on_both_sides() {
    let (mut east, mut west) = pair(1, |_| ()).await;
    for user in ["root", "leaked"] {
        east.remote().user_add(user, Some("old")).await.unwrap();
        east.remote().user_grant_role(user, "root").await.unwrap();
    }
    east.remote().auth_enable().await.unwrap();
    (east.password, west.password) = (Some("old"), Some("old"));
    let story = async {
        west.catches_up(&east).await;
        east.remote().user_delete("leaked").await.unwrap();
        advance(MOMENT).await;
        assert_eq!(west.remote().user_list().await.unwrap().value, ["root"]);
        east.remote().user_change_password("root", "new").await.unwrap();
        east.put("secret", "").await;
        advance(5 * SECOND).await;
        assert!(!west.has("secret").await, "the old password still reads");
    };
    following(&[(&west, &east)], story).await;
    (east.password, west.password) = (Some("new"), Some("new"));
    following(&[(&west, &east)], west.catches_up(&east)).await;
    east.remote().auth_disable().await.unwrap();
    following(&[(&west, &east)], west.catches_up(&east)).await;
    assert!(!west.look(|state| state.auth().is_enabled()));
}

#[apply(story!)]
async fn a_standby_keeps_its_authentication_if_the_source_never_had_any() {
    let (east, mut west) = (Region::start(1, |_| ()).await, Region::start(1, |_| ()).await);
    west.remote().user_add("root", Some("own")).await.unwrap();
    west.remote().user_grant_role("root", "root").await.unwrap();
    west.remote().auth_enable().await.unwrap();
    west.password = Some("own");
    for user in ["ann", "bob"] {
        east.remote().user_add(user, None).await.unwrap();
        following(&[(&west, &east)], west.catches_up(&east)).await;
    }
    assert!(west.look(|state| state.auth().is_enabled()));
    assert_eq!(west.remote().user_list().await.unwrap().value, ["ann", "bob", "root"]);
}

#[apply(story!)]
#[ignore = "slow"]
async fn a_first_load_finishes_although_the_source_keeps_no_history() {
    let (east, west) = pair(1, |_| ()).await;
    east.put("large", harness::noise(1 << 20)).await;
    west.link(|link| link.requests.bytes_per_second = Some(200_000));
    let story = async {
        let mut bytes = 0;
        while west.look(State::revision) == 1 {
            let revision = east.put("busy", harness::noise(600_000)).await;
            east.store().compact(Compact { revision, physical: true }).await.unwrap();
            bytes += 600_000;
            assert!(bytes < 4 * limits::Threshold::StandbyQueueMemory.real(), "the load does not end");
            advance(SECOND / 4).await;
        }
        assert!(bytes > limits::Threshold::StandbyQueueMemory.real(), "the backlog has needed no file");
        let content = west.look(State::restored);
        west.link(|link| link.requests.bytes_per_second = None);
        west.catches_up(&east).await;
        assert_eq!(west.look(State::restored), content);
        assert!(west.run(&east, Command::CHECK).await.unwrap().text.contains("both stores are equal"));
    };
    following(&[(&west, &east)], story).await;
}

#[apply(story!)]
async fn a_broken_link_costs_no_copy_while_the_source_has_the_changes() {
    let (east, west) = pair(1, |_| ()).await;
    let revision = east.put("large", harness::noise(1 << 20)).await;
    let story = async {
        west.catches_up(&east).await;
        east.link(|link| link.reach = Reach::Refused);
        east.store().compact(Compact { revision, physical: true }).await.unwrap();
        advance(20 * SECOND).await;
        assert!(west.status().lag.unwrap().seconds.is_none_or(|seconds| seconds >= 20));
        let sent = east.sent();
        east.link(|link| link.reach = Reach::Open);
        west.catches_up(&east).await;
        assert!(east.sent() - sent < 10_000 && west.status().lag.unwrap().seconds.unwrap() <= 1);
    };
    following(&[(&west, &east)], story).await;
}

#[apply(story!)]
#[ignore = "slow"]
async fn what_fits_the_source_fits_the_standby() {
    let (east, west) = pair(1, |config| {
        (config.tuning.maintenance.quota_bytes, config.internal.compact_near_quota) = (2 << 20, true);
    })
    .await;
    let story = async {
        west.catches_up(&east).await;
        let content = west.look(State::restored);
        for number in 0..200 {
            east.put(&format!("k{}", number % 24), harness::noise(64 << 10)).await;
        }
        west.catches_up(&east).await;
        assert_eq!(
            (west.look(State::restored), west.store().alarms().await.unwrap().value),
            (content, vec![])
        );
        west.run(&east, Command::PROMOTE).await.unwrap();
        west.put("k0", harness::noise(64 << 10)).await;
    };
    following(&[(&west, &east)], story).await;
}

#[apply(story!)]
async fn the_initial_role_counts_only_at_the_founding() {
    let (east, mut west) = pair(3, |_| ()).await;
    assert_eq!(Kv::put(&west.store(), "early", "").await, Err(Refusal::Following.into()));
    west.reports("standby_lags").await;
    west.run(&east, Command::PROMOTE).await.unwrap();
    west.cluster.stop_all().await;
    west.cluster.start_all().await;
    assert_eq!(west.put("late", "").await, 3);
}

#[apply(story!)]
async fn a_cluster_that_cannot_follow_reports_why_until_its_follower_stops() {
    let ((east, west), other) = (pair(1, |_| ()).await, Region::start(1, |_| ()).await);
    for region in [&west, &other] {
        assert!(
            following(&[(region, region)], region.reports("cannot_follow"))
                .await
                .contains("both name the cluster")
        );
        fails(region.run(region, Command::RELOAD), "both name the cluster").await;
    }
    assert_eq!(other.role(), Role::Primary);
    assert!(
        following(&[(&east, &other)], east.reports("cannot_follow")).await.contains("holds data already")
    );
    advance(SECOND * (limits::STANDBY_REPORT_SECONDS as u32 + 1)).await;
    assert_eq!(east.problem("cannot_follow"), None);
}

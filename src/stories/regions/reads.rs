//! Stories of the reads that a standby refuses.

use setstone_client::internal;

use super::failovers::loaded;
use super::{Command, Region, SECOND, following, pair, standby};
use crate::client::txn::{always, get};
use crate::client::{Client, Consistency, Kv, Leadership, Range, Refusal};
use crate::error::Error;
use crate::mvcc::State;
use crate::mvcc::role::{Role, RoleChange};
use crate::proto::etcdserverpb::request_op::Request;
use crate::proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, TxnResponse};
use crate::proto::v3electionpb::{LeaderRequest, LeaderResponse};
use crate::standby::sides::roles;
use crate::world::{advance, apply, story};

/// Returns the results of a linearizable `Range`, `RangeStream`, `Txn` and `Leader`.
async fn linearizable_reads(region: &Region) -> [Result<(), Error>; 4] {
    let (client, name) = (region.remote(), "election".into());
    let at_revision = Range { revision: region.look(State::revision), ..get("first") };
    let leader = internal::call(&client, "/v3electionpb.Election/Leader", false, LeaderRequest { name });
    [
        Kv::get(&client, "first").await.map(drop),
        client.pages(at_revision).next().await.unwrap().map(drop),
        always().then(get("first")).run(&client).await.map(drop),
        leader.await.map(|_: LeaderResponse| ()),
    ]
}

async fn assert_refuses(region: &Region) {
    for read in Box::pin(linearizable_reads(region)).await {
        let error = read.unwrap_err();
        assert!(error.is_remote_refusal(Refusal::Following), "{error}");
        assert!(error.to_string().contains("--serializable"), "{error}");
    }
}

async fn assert_serves(region: &Region) {
    assert_eq!(Box::pin(linearizable_reads(region)).await, [const { Ok(()) }; 4]);
}

#[apply(story!)]
async fn a_standby_refuses_linearizable_reads_until_it_is_promoted() {
    let (east, west) = pair(3, |_| ()).await;
    east.put("election/1", "").await;
    assert!(Kv::get(&west.remote(), "first").await.unwrap_err().is_remote_refusal(Refusal::Following));
    following(&[(&west, &east)], west.catches_up(&east)).await;
    assert_refuses(&west).await;
    assert_serves(&east).await;
    west.run(&east, Command::PROMOTE).await.unwrap();
    following(&[(&east, &west)], east.catches_up(&west)).await;
    assert_serves(&west).await;
    assert_refuses(&east).await;
    roles::change(&east.remote(), &roles::read(&east.remote()).await.unwrap(), RoleChange::Halt)
        .await
        .unwrap();
    east.becomes(Role::Halted).await;
    assert_refuses(&east).await;
}

#[apply(story!)]
async fn a_standby_serves_serializable_reads_logins_probes_and_its_own_program() {
    let (mut east, mut west) = loaded().await;
    west.password = Some("pw");
    east.remote().user_add("root", Some("pw")).await.unwrap();
    east.remote().user_grant_role("root", "root").await.unwrap();
    east.remote().auth_enable().await.unwrap();
    east.password = Some("pw");
    following(&[(&west, &east)], west.catches_up(&east)).await;
    assert!(west.look(|state| state.auth().is_enabled()) && west.has("first").await);

    let client = west.remote();
    let all = Range { range_end: "\0".into(), count_only: true, ..get("\0") };
    for (range, consistency, count) in [
        (get("first"), Consistency::Serializable, 1),
        (get("health"), Consistency::Linearizable, 0),
        (all, Consistency::Linearizable, 2),
    ] {
        assert_eq!(Client::get(&client, range, consistency).await.unwrap().value.count, count);
    }
    let range = RangeRequest { key: "first".into(), serializable: true, ..RangeRequest::default() };
    let success = vec![RequestOp { request: Some(Request::RequestRange(range)) }];
    let request = TxnRequest { success, ..TxnRequest::default() };
    let answer: TxnResponse = internal::call(&client, "/etcdserverpb.KV/Txn", false, request).await.unwrap();
    assert_eq!(answer.responses.len(), 1);
}

#[apply(story!)]
async fn a_setting_allows_stale_reads() {
    let (east, west) = pair(1, |config| config.internal.allows_stale_reads = true).await;
    east.put("election/1", "").await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    assert_serves(&west).await;
}

#[apply(story!)]
async fn the_target_of_a_move_serves_reads_until_a_copier_makes_it_a_standby() {
    let (east, _) = pair(1, |_| ()).await;
    east.put("election/1", "").await;
    let (target, west) = (Region::start(1, |_| ()).await, Region::start(1, standby).await);
    for region in [&target, &west] {
        tokio::select! {
            ended = region.run(&east, Command::MOVE) => panic!("{ended:?}"),
            () = region.catches_up(&east) => {}
        }
    }
    assert_serves(&target).await;
    assert_refuses(&west).await;
    following(&[(&target, &east)], advance(SECOND)).await;
    assert_refuses(&target).await;
}

#[apply(story!)]
async fn an_election_can_be_observed_at_a_standby() {
    let (east, west) = pair(1, |_| ()).await;
    east.put("election/1", "leader").await;
    following(&[(&west, &east)], west.catches_up(&east)).await;
    let mut leaders = Leadership::observe(west.remote(), "election");
    assert_eq!(futures::StreamExt::next(&mut leaders).await.unwrap().unwrap().value, "leader");
}

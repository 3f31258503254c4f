#![allow(clippy::unwrap_used)]

use std::time::Duration;

use futures::FutureExt as _;

use super::Use::{Lasting, Passing};
use super::Window::{Answers, Calls, Reads};
use super::*;
use crate::budget::{Budget, Share};

const MIB: usize = 1 << 20;

fn all_it_can(client: &Share, usage: Use) -> Charge {
    let mut held = client.charge(usage, 0);
    while held.try_resize(held.bytes() + (64 << 10)) {}
    held
}

/// Returns a budget of 16 MiB, and the memory of a client that has exhausted it.
fn exhausted() -> (Budget, Charge) {
    let budget = Budget::new(16 * MIB);
    let all = budget.share().charge(Passing(Answers), 20 * MIB);
    (budget, all)
}

#[test]
fn one_client_gets_half_and_reads_leave_a_quarter() {
    let budget = Budget::new(64 * MIB);
    assert_eq!(all_it_can(&budget.share(), Passing(Calls)).bytes(), 32 * MIB);
    let reads: Vec<_> = (0..1_000).map(|_| all_it_can(&budget.share(), Passing(Reads))).collect();
    assert_eq!(budget.used_bytes(), 48 * MIB);
    let modest = budget.share();
    assert!(!modest.has_memory(Reads) && modest.accounts.admits(Passing(Calls), 2 * MIB));
    drop(reads);
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn lasting_memory_ends_at_half_but_for_a_few_watchers_of_each_client() {
    let budget = Budget::new(64 * MIB);
    let heavy = budget.share();
    let first = all_it_can(&heavy, Lasting);
    let others: Vec<_> = (0..100).map(|_| all_it_can(&budget.share(), Lasting)).collect();
    assert_eq!((first.bytes(), others.last().unwrap().bytes()), (16 * MIB, LASTING_MIN_BYTES));
    assert!(budget.used_bytes() <= 32 * MIB + 100 * LASTING_MIN_BYTES);
    assert!(heavy.has_memory(Reads) && heavy.has_memory(Calls));
    drop((first, others));
    assert_eq!(all_it_can(&heavy, Lasting).bytes(), 16 * MIB);
}

#[test]
fn watchers_that_fill_a_shrunk_budget_leave_half_to_calls() {
    let budget = Budget::new(16 * MIB);
    let _from_before = budget.share().charge(Lasting, 32 * MIB);
    let modest = budget.share();
    assert!(modest.has_memory(Reads) && modest.accounts.admits(Passing(Calls), 2 * MIB));
    assert_eq!(all_it_can(&modest, Lasting).bytes(), LASTING_MIN_BYTES);
}

#[test]
fn a_client_that_holds_little_is_served_by_an_exhausted_budget() {
    let budget = Budget::new(16 * MIB);
    let (heavy, modest) = (budget.share(), budget.share());
    let _all = heavy.charge(Passing(Answers), 20 * MIB);
    assert!(!heavy.has_memory(Answers) && heavy.has_memory(Calls));
    assert!(modest.has_memory(Answers) && !modest.accounts.admits(Passing(Calls), MIB));
}

#[test]
fn a_message_above_the_budget_passes_alone() {
    let budget = Budget::new(16 * MIB);
    let mut first = budget.share().charge(Passing(Calls), 0);
    assert!(first.try_resize(64 * MIB));
    assert!(!budget.share().accounts.admits(Passing(Calls), 64 * MIB));
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_one_list_and_one_step_of_history_whatever_is_held() {
    let (budget, _all) = exhausted();
    let client = budget.share();
    let list = client.read(Read::List, MIB).now_or_never().flatten().unwrap();
    let _step = client.read(Read::HistoryStep, MIB).await.unwrap();
    assert!(client.read(Read::List, MIB).await.is_none(), "it has its list");
    assert!(client.read(Read::HistoryStep, MIB).await.is_none(), "it has its step");
    let unread = client.charge(Passing(list.window_of_result()), MIB);
    drop(list);
    assert!(client.read(Read::List, MIB).await.is_none(), "it has not read its list");
    drop(unread);
    assert!(client.read(Read::List, MIB).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn reads_without_room_take_turns_and_add_up_slowly_if_they_never_end() {
    let ((budget, _all), began) = (exhausted(), Instant::now());
    let read = async |bytes| budget.share().read(Read::List, bytes).await.unwrap();
    let first = read(MIB).await;
    let mut second = Box::pin(read(MIB));
    assert!((&mut second).now_or_never().is_none());
    drop(first);
    let _endless = (second.now_or_never().unwrap(), read(MIB).await, read(10 * MIB).await);
    assert!((Duration::from_secs(11)..Duration::from_secs(12)).contains(&began.elapsed()));
}

#[tokio::test(start_paused = true)]
async fn a_wait_ends_with_a_release_with_a_larger_budget_or_at_its_deadline() {
    let (budget, mut all) = exhausted();
    let client = budget.share();
    assert!(!client.wait_for_memory(Reads).await);
    let mut waiting = Box::pin(client.wait_for_memory(Reads));
    assert_eq!((&mut waiting).now_or_never(), None);
    all.resize(6 * MIB);
    assert_eq!(waiting.now_or_never(), Some(true));

    budget.resize(8 * MIB);
    let mut waiting = Box::pin(client.wait_for_memory(Reads));
    assert_eq!((&mut waiting).now_or_never(), None);
    budget.resize(16 * MIB);
    assert!(waiting.await);
    assert_eq!(client.accounts.memory.waiting.load(SeqCst), 0);
}

#[test]
fn the_watchers_of_a_tenant_leave_room_for_one_that_comes_later() {
    let flood = |has_tenants| {
        let budget = Budget::new(64 * MIB);
        budget.expect_tenants(has_tenants);
        let fill = |share: Share| all_it_can(&share.of(&share.assign("flood")), Lasting);
        let _held: Vec<_> = (0..300).map(|_| fill(budget.share())).collect();
        budget.used_bytes()
    };
    assert_eq!(flood(true), 16 * MIB);
    assert!(flood(false) >= 32 * MIB, "the only user keeps its capacity");
}

#[tokio::test(start_paused = true)]
async fn each_user_behind_a_proxy_has_its_own_watchers_and_lists() {
    let proxy = Budget::new(64 * MIB).share();
    let [modest, heavy] = ["modest", "heavy"].map(|name| proxy.of(&proxy.assign(name)));
    let _watchers = all_it_can(&heavy, Lasting);
    let _lists: Vec<_> = std::iter::from_fn(|| heavy.try_read(Read::List, MIB)).collect();
    assert!(!proxy.of(&proxy.assign("heavy")).has_memory(Reads));
    assert!(modest.try_read(Read::List, MIB).is_some());
    assert_eq!(all_it_can(&modest, Lasting).bytes(), 8 * MIB);
}

#[tokio::test(start_paused = true)]
async fn a_window_of_unread_lists_grows_slowly_and_only_up_to_the_share() {
    let (proxy, began, mut lists) = (Budget::new(256 * MIB).share(), Instant::now(), Vec::new());
    while let Some(list) = proxy.read(Read::List, MIB).await {
        lists.push(list);
        assert!(lists.len() as u64 <= 64 + 2 * began.elapsed().as_secs());
    }
    assert_eq!(lists.len(), 96);
}

#[test]
fn a_user_is_alone_again_after_a_call_of_root_through_its_proxy() {
    let proxy = Budget::new(64 * MIB).share();
    let call = |name| proxy.of(&proxy.assign(name));
    let _watch = call("app");
    assert!(call("root").is_tenant());
    assert!(!call("app").is_tenant());
}

#[test]
#[should_panic(expected = "broken invariant: the budget counts 5 bytes, but one charge has 9")]
fn memory_that_is_released_twice_is_seen() {
    let mut charge = Budget::new(MIB).share().charge(Passing(Calls), 5);
    charge.bytes = 9;
    drop(charge);
}

//! Calls that read and then write, when many tasks do so at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use setstone::client::{Client, Compact, Keyspace, Kv};
use setstone::{Error, ErrorKind};

use crate::stores::Observed;
use crate::{alone, cluster, kinds_of_stores, leader, soon, start_all};

/// Repeats a call whose turn has come too late, as on a slow machine. Returns how often that has happened.
async fn in_turn<T, F: Future<Output = Result<T, Error>>>(mut call: impl FnMut() -> F) -> usize {
    let mut late = 0;
    while let Err(error) = call().await {
        assert_eq!(error, Error::TimedOut);
        late += 1;
    }
    late
}

/// Adds 1 to the key `n` in each of `tasks` tasks. Returns the number of attempts.
async fn count(store: &Keyspace, tasks: usize) -> usize {
    let attempts = Arc::new(AtomicUsize::new(0));
    let task = |_| {
        let (store, attempts) = (store.clone(), attempts.clone());
        tokio::spawn(async move {
            let add = |old: Option<usize>| {
                attempts.fetch_add(1, Ordering::Relaxed);
                Some(old.unwrap_or(0) + 1)
            };
            in_turn(|| store.typed().update("n", add)).await;
        })
    };
    try_join_all((0..tasks).map(task)).await.unwrap();
    attempts.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_tasks_update_one_key_without_waste() {
    for (_node, store) in kinds_of_stores().await {
        assert_eq!(count(&store, 1_000).await, 1_000);
        assert_eq!(store.typed::<usize>().get("n").await, Ok(Some(1_000)));
    }
}

#[tokio::test]
async fn tasks_take_turns_through_a_client_of_the_program_too() {
    let node = alone().await;
    let store = Observed::new(node.client());
    join_all((0..200).map(|_| in_turn(|| store.increment("n", 1)))).await;
    assert_eq!(store.transactions.load(Ordering::Relaxed), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_get_their_turns_while_the_leader_never_stops() {
    let root = tempfile::tempdir().unwrap();
    let nodes = start_all(cluster::<3>(root.path())).await;
    let at = leader(&nodes).await;
    let (is_over, near) = (AtomicBool::new(false), nodes[at].client());
    let for_ever = join_all((0..8).map(async |_| {
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            near.increment("n", 1).await.unwrap();
            count += 1;
        }
        count
    }));
    let far = [1, 2].map(|step| nodes[(at + step) % 3].client().keyspace(""));
    let of_followers = async {
        soon("the followers", join_all(far.iter().map(|store| count(store, 100)))).await;
        is_over.store(true, Ordering::Relaxed);
    };
    let (counts, ()) = tokio::join!(for_ever, of_followers);
    assert_eq!(near.increment("n", 0).await, Ok(counts.iter().sum::<i64>() + 200));
}

#[tokio::test]
async fn a_counter_is_a_number_as_text() {
    for (_node, store) in kinds_of_stores().await {
        assert_eq!((store.increment("n", 5).await, store.increment("n", -7).await), (Ok(5), Ok(-2)));
        assert_eq!(store.typed::<i64>().get("n").await, Ok(Some(-2)));
        store.put("n", "41\n").await.unwrap();
        assert_eq!(store.increment("n", 1).await, Ok(42));
        for value in ["many".to_owned(), String::new(), i64::MAX.to_string()] {
            store.put("n", &value).await.unwrap();
            assert!(
                matches!(store.increment("n", 1).await, Err(Error::Invalid(text)) if text.contains("\"n\""))
            );
            assert_eq!(store.get("n").await.unwrap().unwrap().value, value);
        }
    }
}

/// Moves 1 from one account to another.
async fn transfer(store: &impl Client, from: &str, to: &str) -> Result<(), Error> {
    let moved = store.transact(|tx| async move {
        let (left, right) = tokio::try_join!(tx.get_json::<i64>(from), tx.get_json::<i64>(to))?;
        tx.put_json(from, &(left.unwrap_or(0) - 1))?;
        tx.put_json(to, &(right.unwrap_or(0) + 1))
    });
    moved.await
}

#[tokio::test]
async fn transactions_keep_a_sum_and_never_see_another() {
    for (_node, store) in kinds_of_stores().await {
        let (store, accounts) = (&store, ["a", "b", "c", "d"]);
        let transfers = (0..120).map(|at| in_turn(move || transfer(store, accounts[at % 3], accounts[3])));
        let sum = async |_| {
            let sum = store.transact(|tx| async move {
                let mut sum = 0;
                for account in accounts {
                    sum += tx.get_json::<i64>(account).await?.unwrap_or(0);
                }
                Ok(sum)
            });
            assert_eq!(sum.await, Ok(0));
        };
        let sums = async {
            for round in 0..30 {
                sum(round).await;
            }
        };
        tokio::join!(join_all(transfers), sums);
        assert_eq!(store.typed::<i64>().get("d").await, Ok(Some(120)));
    }
}

#[tokio::test]
async fn transactions_that_share_one_key_take_turns() {
    let node = alone().await;
    let store = Observed::new(node.client());
    let accounts: Vec<String> = (0..200).map(|number| format!("account/{number}")).collect();
    let late = join_all(accounts.iter().map(|from| in_turn(|| transfer(&store, from, "bank")))).await;
    // Each call has one conflict before it waits for its turn.
    assert!(store.transactions.load(Ordering::Relaxed) <= 2 * 200 + late.iter().sum::<usize>());
}

#[tokio::test]
async fn a_transaction_reads_its_writes_and_runs_again_after_a_conflict_or_a_compaction() {
    for (_node, store) in kinds_of_stores().await {
        store.put("gone", "1").await.unwrap();
        let (store, mut attempts) = (&store, 0);
        let ran = store.transact(|tx| {
            attempts += 1;
            let attempt = attempts;
            async move {
                assert_eq!(tx.get("new").await?.is_some(), attempt > 1);
                if attempt < 3 {
                    let revision = store.put("new", "of another client").await?;
                    if attempt == 2 {
                        store.compact(Compact { revision, physical: false }).await?;
                    }
                }
                tx.get("other").await?;
                tx.put("new", "first");
                tx.put("new", "mine");
                tx.delete("gone");
                assert_eq!((tx.get("new").await?, tx.get("gone").await?), (Some("mine".into()), None));
                Ok(attempt)
            }
        });
        assert_eq!(ran.await, Ok(3));
        let refusal = Error::Invalid("no".into());
        let refused = store.transact(|tx| {
            tx.delete("new");
            std::future::ready(Err::<(), _>(refusal.clone()))
        });
        assert_eq!(refused.await, Err(refusal));
        let pairs = store.get_prefix("").await.unwrap();
        assert!(matches!(&pairs[..], [pair] if pair.key == "new" && pair.value == "mine"), "{pairs:?}");
    }
}

#[tokio::test]
async fn no_write_with_an_unknown_outcome_is_repeated_or_undone() {
    let node = alone().await;
    let store = Observed::new(node.client());
    store.loses_answers.store(true, Ordering::Relaxed);
    let errors = [
        store.increment("n", 1).await.unwrap_err(),
        transfer(&store, "a", "b").await.unwrap_err(),
        store.put_with_ttl("t", "1", Duration::from_hours(1)).await.unwrap_err(),
    ];
    assert_eq!(errors.map(|error| error.kind()), [ErrorKind::OutcomeUnknown; 3]);
    let versions: Vec<i64> = store.get_prefix("").await.unwrap().iter().map(|pair| pair.version).collect();
    assert_eq!(versions, [1; 4]);
}

#[tokio::test]
async fn an_unknown_outcome_goes_to_every_step_of_its_commit() {
    let node = alone().await;
    let observed = Observed::new(node.client());
    observed.answers_to_lose.store(1, Ordering::Relaxed);
    let store = observed.keyspace("");
    let sums = join_all((0..20).map(|_| store.increment_with_ttl("n", 1, Duration::from_hours(1)))).await;
    assert!(sums.iter().all(|sum| sum.as_ref().is_err_and(Error::is_outcome_unknown)), "{sums:?}");
    assert_eq!(observed.transactions.load(Ordering::Relaxed), 1);
    assert_eq!(store.increment("n", 1).await, Ok(21));
}

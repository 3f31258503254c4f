//! A random life of a cluster with tiny thresholds, its standby and its folder of backups. Every answer is compared with
//! the model of the state machine.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use setstone_fakes::store::model::Model;
use setstone_fakes::{noise, text};

use super::regions::{Region, following, standby};
use super::uploads::Folder;
use crate::client::{Client, Consistency, Watch, WatchEvent, Watched, Watcher};
use crate::config::Config;
use crate::limits::{Threshold, Thresholds};
use crate::mvcc::command::{
    Command, Compact, DeleteRange, Outcome, Put, Range, SortOrder, SortTarget, Txn, TxnOp,
};
use crate::mvcc::lease::Granted;
use crate::mvcc::{Event, State};
use crate::world::{Dice, PATIENCE, PEER_PORTS, advance, dice, run_seed, seeds, soon, wait_for};

/// Number of keys.
const KEYS: u64 = 30;
/// Number of further seeds within which every threshold must be crossed.
const SPARE_SEEDS: u64 = 20;

fn key(number: u64) -> Bytes {
    format!("k{number:02}").into()
}

struct Life {
    dice: Dice,
    model: Model,
}

impl Life {
    fn put(&self, number: u64) -> Put {
        let (seed, length) = (self.dice.next(), self.dice.below(3_000) as usize);
        let value = match self.dice.below(20) {
            // It needs several records although it is compressed.
            0 => [noise(seed, 9_000), vec![0; 9_000].into()].concat().into(),
            1..4 => text(seed, length),
            4..6 => noise(seed, length),
            _ => noise(seed, length % 40),
        };
        Put { key: key(number), value, prev_kv: self.dice.chance(50), ..Put::default() }
    }

    /// Returns the numbers of up to `most` neighbouring keys, often the lowest ones.
    fn row(&self, most: u64) -> std::ops::Range<u64> {
        let first = if self.dice.chance(30) { 0 } else { self.dice.below(KEYS) };
        first..KEYS.min(first + self.dice.within(1, most))
    }

    /// Returns a revision that is not compacted.
    fn past(&self) -> i64 {
        self.dice.within(self.model.compacted.max(1) as u64, self.model.revision as u64) as i64
    }

    fn range(&self) -> Range {
        let (dice, row) = (&self.dice, self.row(KEYS));
        Range {
            key: key(row.start),
            range_end: key(row.end),
            limit: dice.below(2) as i64 * dice.below(12) as i64,
            revision: dice.below(2) as i64 * self.past(),
            sort_order: *dice.pick(&[SortOrder::Ascend, SortOrder::Descend]).unwrap(),
            sort_target: *dice
                .pick(&[SortTarget::Key, SortTarget::Key, SortTarget::Mod, SortTarget::Value])
                .unwrap(),
            keys_only: dice.chance(20),
            ..Range::default()
        }
    }

    fn expect(&mut self, command: &Command) -> Outcome {
        self.model.apply(command, Granted::default()).0.unwrap().outcome
    }

    /// Writes a row at once or with concurrent calls, or deletes one.
    async fn write(&mut self, client: &impl Client) {
        let row = self.row(12);
        let puts: Vec<_> = row.clone().map(|number| self.put(number)).collect();
        match self.dice.below(3) {
            0 => {
                let success = puts.into_iter().map(TxnOp::Put).chain([TxnOp::Range(self.range())]).collect();
                let txn = Txn { success, ..Txn::default() };
                let done = client.txn(txn.clone()).await.unwrap().value;
                assert_eq!(Outcome::Txn(done), self.expect(&Command::Txn(txn)));
            }
            1 => {
                let call = async |put: Put| (client.put(put.clone()).await.unwrap(), put);
                let mut done = join_all(puts.into_iter().map(call)).await;
                done.sort_by_key(|(answer, _)| answer.header.revision);
                for (answer, put) in done {
                    assert_eq!(Outcome::Put(answer.value), self.expect(&Command::Put(put)));
                }
            }
            _ => {
                let delete = DeleteRange { key: key(row.start), range_end: key(row.end), prev_kv: true };
                let done = client.delete(delete.clone()).await.unwrap().value;
                assert_eq!(Outcome::DeleteRange(done), self.expect(&Command::DeleteRange(delete)));
            }
        }
    }

    /// Reads lists and past events side by side, so that they compete for the budget.
    async fn read(&self, client: &impl Client) {
        let list = async |range: Range| {
            let found = client.get(range.clone(), Consistency::Linearizable).await.unwrap().value;
            assert_eq!(Ok(found), self.model.range(&range, self.model.revision), "{range:?}");
        };
        let everything = Range { key: key(0), range_end: key(KEYS), ..Range::default() };
        let lists = [everything, self.range(), self.range()].map(list);
        let watches =
            [3, KEYS].map(|most| self.check_events(Self::watch(client, self.row(most), self.past())));
        join(join_all(lists), join_all(watches)).await;
    }

    fn watch(client: &impl Client, row: std::ops::Range<u64>, start_revision: i64) -> (Watch, Watcher) {
        let (key, range_end) = (key(row.start), key(row.end));
        let watch = Watch { key, range_end, start_revision, prev_kv: true, ..Watch::default() };
        (watch.clone(), client.watch(watch))
    }

    async fn check_events(&self, (watch, mut watcher): (Watch, Watcher)) {
        let with_previous = |Event { kind, kv }| {
            let previous = self.model.get(&kv.key, kv.mod_revision - 1);
            WatchEvent { previous: previous.filter(|_| kv.mod_revision > self.model.compacted), kind, kv }
        };
        let is_watched = |event: &Event| (&watch.key..&watch.range_end).contains(&&event.kv.key);
        let expected = self.model.events(watch.start_revision).into_iter().filter(is_watched);
        let (expected, mut seen): (Vec<_>, _) = (expected.map(with_previous).collect(), Vec::new());
        while seen.len() < expected.len() {
            if let Watched::Events(events) = soon(watcher.next()).await.unwrap().unwrap() {
                seen.extend(events);
            }
        }
        assert_eq!(seen, expected, "{watch:?}");
    }

    /// Writes and reads beside a watcher.
    async fn work(&mut self, client: &impl Client) {
        let watch = Self::watch(client, 0..KEYS, self.model.revision + 1);
        for _ in 0..3 {
            for _ in 0..4 {
                self.write(client).await;
            }
            self.read(client).await;
        }
        self.check_events(watch).await;
    }

    /// Compacts near the newest revision.
    async fn compact(&mut self, client: &impl Client) {
        let revision = (self.model.revision - self.dice.below(4) as i64).max(self.model.compacted + 1);
        let compact = || Compact { revision, physical: true };
        client.compact(compact()).await.unwrap();
        self.expect(&Command::Compact(compact()));
    }

    async fn check_standby(&self, standby: &Region) {
        let ends = (self.model.revision, self.model.compacted.max(0));
        let has_all = |state: &State| (state.revision(), state.compacted().max(0)) == ends;
        wait_for("the standby has all changes", || standby.look(has_all).then_some(())).await;
        self.read(&standby.cluster.connection(0)).await;
    }

    /// Lets a follower miss the log, so that it needs a snapshot. The transfer is interrupted.
    async fn miss_the_log(&mut self, Region { cluster, .. }: &mut Region) {
        let leader = cluster.leader().await;
        let away = (leader + 1) % 3;
        cluster.stop(away).await;
        self.work(&cluster.connection(leader)).await;
        advance(Duration::from_secs(8)).await;
        cluster.link(leader, away, PEER_PORTS[0], |link| link.requests.breaks_after = Some(25_000));
        cluster.launch(away).await;
        advance(Duration::from_secs(2)).await;
        cluster.link(leader, away, PEER_PORTS[0], |link| link.requests.breaks_after = None);
        cluster.serves(away).await;
        self.read(&cluster.connection(away)).await;
    }
}

/// Returns the thresholds that the life has crossed.
async fn live() -> Vec<Threshold> {
    let (mut life, thresholds) =
        (Life { dice: dice(), model: Model::new() }, Thresholds::drawn(dice().next()));
    println!("{thresholds:?}");
    let _entered = thresholds.enter();
    let small = |config: &mut Config| {
        config.internal.memory_budget = dice().chance(50).then_some(1 << 20);
        let tuning = &mut config.tuning;
        (tuning.log_bytes_before_snapshot, tuning.log_entries_kept) = (8 << 10, 2);
        (tuning.log_segment_bytes, tuning.watch_queue_bytes) = (32 << 10, 8 << 10);
    };
    let folder = Folder::new();
    let mut east = Region { cluster: folder.found(3, small).await, password: None };
    let west = Region::start(1, |config| {
        standby(config);
        config.internal.allows_stale_reads = true;
    })
    .await;
    life.work(&east.cluster.client()).await;
    for member in 0..2 {
        let round = async {
            life.check_standby(&west).await;
            let client = east.cluster.connection(member);
            life.compact(&client).await;
            west.link(|link| link.answers.is_held = true);
            life.work(&client).await;
            west.link(|link| link.answers.is_held = false);
            client.defragment().await.unwrap();
            life.check_standby(&west).await;
        };
        following(&[(&west, &east)], round).await;
    }
    life.miss_the_log(&mut east).await;
    folder.reaches(life.model.revision, PATIENCE).await;
    assert_eq!(folder.newest().await.pairs, life.model.pairs(b"k", b"l", life.model.revision));
    east.cluster.stop_all().await;
    east.cluster.start_all().await;
    for member in 0..3 {
        life.read(&east.cluster.connection(member)).await;
    }
    join(east.cluster.shutdown(), west.cluster.shutdown()).await;
    Threshold::all().filter(|threshold| threshold.was_crossed()).collect()
}

#[test]
#[ignore = "slow"]
fn members_answer_as_the_model_does_beyond_every_threshold() {
    let (seeds, mut left): (_, BTreeSet<_>) = (seeds(), Threshold::all().collect());
    for seed in seeds.start..seeds.end + SPARE_SEEDS {
        if seeds.contains(&seed) || !left.is_empty() {
            let crossed = run_seed(seed, || Box::pin(live()));
            left.retain(|threshold| !crossed.contains(threshold));
            println!("not crossed up to seed {seed}: {left:?}");
        }
    }
    assert!(left.is_empty(), "no seed has crossed {left:?}");
}

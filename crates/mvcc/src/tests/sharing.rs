//! The usage of prefixes and the counters of limits equal a recount, and a limit refuses exactly what would exceed it.

use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::{command, row, row_deletion};
use super::model::Model;
use super::restores::{copied, restore_all};
use super::*;
use crate::cluster_state::cluster::{ClusterCommand, ClusterEvent};
use crate::command::{Txn, TxnOp};
use crate::identity::Level;
use crate::key_index::prefix_limits::{Amount, Limit, LimitCommand};
use crate::lease::Granted;
use crate::restore::RestoreMode;
use crate::space::usage::{Usage, UsageQuery, UsageReport, UsageWalk};

pub(super) fn limit(prefix: &str, keys: u64, bytes: u64) -> Command {
    named_limit(prefix, Amount { keys, bytes }, "")
}

fn named_limit(prefix: &str, most: Amount, name: &str) -> Command {
    Command::Limit(LimitCommand::Set(Limit { prefix: text(prefix), most, name: name.into() }))
}

fn query(prefix: &str, separator: &str, depth: usize) -> UsageQuery {
    UsageQuery { prefix: text(prefix), separator: text(separator), depth, by_revisions: false, rows: 100 }
}

fn usage(store: &Store, query: UsageQuery) -> UsageReport {
    let mut walk = UsageWalk::new(query);
    while !store.state.usage_step(&mut walk, None, 2).unwrap() {}
    walk.finish()
}

fn amount(result: Result<RangeResult, Refusal>, prefix: &[u8]) -> Amount {
    let kvs = result.unwrap().kvs.into_iter().filter(|kv| kv.key.starts_with(prefix));
    kvs.map(|kv| Amount { keys: 1, bytes: (kv.key.len() + kv.value.len()) as u64 }).sum()
}

fn live(model: &Model, prefix: &[u8]) -> Amount {
    amount(model.range(&range("\0", "\0"), model.revision), prefix)
}

/// A store with its model. The model has no limits: a command runs on a copy, which is dropped if a prefix has grown too much.
struct Pair {
    store: Store,
    model: Model,
    limits: BTreeMap<Bytes, Amount>,
}

impl Pair {
    /// Returns whether the model expects a command to succeed, to fail, or to meet a limit.
    fn expect(&mut self, command: &Command, at: Granted) -> &'static str {
        match command {
            Command::Limit(LimitCommand::Set(Limit { prefix, most, .. })) => {
                let nests = |other: &Bytes| {
                    other != prefix && (other.starts_with(prefix) || prefix.starts_with(other))
                };
                if self.limits.keys().any(nests) {
                    return "invalid";
                }
                self.limits.insert(prefix.clone(), *most);
                "done"
            }
            Command::Limit(LimitCommand::Remove(prefix)) => {
                self.limits.remove(prefix).map_or("invalid", |_| "done")
            }
            _ => {
                let mut tried = self.model.clone();
                let reply = tried.apply(command, at).0;
                let is_exceeded = |(prefix, most): (&Bytes, &Amount)| {
                    let (before, after) = (live(&self.model, prefix), live(&tried, prefix));
                    most.keys > 0 && after.keys > most.keys && after.keys > before.keys
                        || most.bytes > 0 && after.bytes > most.bytes && after.bytes > before.bytes
                };
                if self.limits.iter().any(is_exceeded) {
                    return "over";
                }
                self.model = tried;
                if reply.is_ok() { "done" } else { "refused" }
            }
        }
    }

    fn apply(&mut self, commands: &[Command]) {
        let replies = self.store.apply(commands.to_vec()).replies;
        for ((command, reply), position) in commands.iter().zip(replies).zip(0..) {
            let found = match reply {
                Ok(_) => "done",
                Err(Rejection::OverLimit(_)) => "over",
                Err(Rejection::Invalid(_)) => "invalid",
                Err(_) => "refused",
            };
            assert_eq!(
                found,
                self.expect(command, Granted { index: self.store.entries, position }),
                "{command:?}"
            );
        }
    }

    fn check_limits(&self, store: &Store) {
        let found: Vec<_> =
            store.state.limits().iter().map(|(limit, used)| (&limit.prefix, limit.most, *used)).collect();
        let expected: Vec<_> =
            self.limits.iter().map(|(prefix, most)| (prefix, *most, live(&self.model, prefix))).collect();
        assert_eq!(found, expected);
        for (prefix, _, used) in found {
            assert_eq!(amount(store.range(&range("\0", "\0")), prefix), used);
        }
    }

    fn check_usage(&self) {
        let size = |(revision, sub, key): &(i64, usize, Bytes)| {
            let change = self
                .model
                .changes
                .iter()
                .find(|change| (change.kv.mod_revision, change.sub) == (*revision, *sub));
            (key.len() + change.unwrap().kv.value.len()) as u64
        };
        // A deletion at the compacted revision stays only for watchers, and is no history.
        let mut kept = self.model.kept();
        let existing = self
            .model
            .range(&Range { revision: self.model.compacted, ..range("\0", "\0") }, self.model.revision);
        let existing = existing.unwrap().kvs;
        kept.retain(|(revision, _, key)| {
            *revision > self.model.compacted || existing.iter().any(|kv| kv.key == key)
        });
        let recount = |is_counted: &dyn Fn(&[u8]) -> bool| {
            let all = self.model.range(&range("\0", "\0"), self.model.revision).unwrap().kvs;
            let live =
                all.iter().filter(|kv| is_counted(&kv.key)).map(|kv| (kv.key.len() + kv.value.len()) as u64);
            let (live, kept): (Vec<_>, Vec<_>) =
                (live.collect(), kept.iter().filter(|(.., key)| is_counted(key)).map(size).collect());
            let live_bytes = live.iter().sum::<u64>();
            let history_bytes = kept.iter().sum::<u64>() - live_bytes;
            Usage { keys: live.len() as u64, live_bytes, history_bytes, revisions: kept.len() as u64 }
        };
        for (prefix, depth) in [("", 1), ("b", 0)] {
            let report = usage(&self.store, query(prefix, "b", depth));
            assert_eq!(report.total, recount(&|key| key.starts_with(prefix.as_bytes())));
            for row in report.rows.iter().filter(|row| row.name.len() < crate::limits::USAGE_NAME_BYTES) {
                let is_counted =
                    |key: &[u8]| if row.is_prefix { key.starts_with(&row.name) } else { key == row.name };
                assert_eq!(row.usage, recount(&is_counted), "{row:?}");
            }
        }
    }
}

fn command_or_limit() -> impl Strategy<Value = Command> {
    let prefix = || "a|b|c|bb";
    let most = prop_oneof![(1..4_u64, Just(0)), (Just(0), 1..12_u64), (0..4_u64, 100..20_000_u64)];
    prop_oneof![
        12 => command(),
        3 => (prefix(), most).prop_map(|(prefix, (keys, bytes))| limit(&prefix, keys, bytes)),
        1 => prefix().prop_map(|prefix| Command::Limit(LimitCommand::Remove(prefix.into()))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_limit_counts_each_key_once_that_a_transaction_deletes_or_writes(
        thresholds in super::any_thresholds(),
        most in 2..8_u64,
        txns in vec((vec(row_deletion(), 0..4), row()), 2..8),
    ) {
        let _entered = thresholds.enter();
        let mut pair = Pair { store: Store::default(), model: Model::new(), limits: BTreeMap::new() };
        pair.apply(&[limit("a", most, 0)]);
        for (deletions, puts) in txns {
            let success = deletions.into_iter().map(TxnOp::DeleteRange).chain(puts).collect();
            pair.apply(&[Command::Txn(Txn { success, ..Txn::default() })]);
            pair.check_limits(&pair.store);
        }
    }

    #[test]
    fn usage_and_limits_equal_a_recount(
        thresholds in super::any_thresholds(),
        entries in vec((vec(command_or_limit(), 1..6), 0..4_u8), 1..14),
    ) {
        let _entered = thresholds.enter();
        let mut pair = Pair { store: Store::default(), model: Model::new(), limits: BTreeMap::new() };
        for (commands, then) in entries {
            pair.apply(&commands);
            match then {
                0 => pair.store.reload(),
                1 => drop(pair.store.step(2)),
                2 => pair.store = copied(&pair.store),
                _ => {}
            }
            pair.check_limits(&pair.store);
            pair.check_usage();
        }
        for mode in [RestoreMode::Rewrite, RestoreMode::Exact] {
            let mut restored = Store::default();
            if mode == RestoreMode::Rewrite {
                restored.apply([put("a", "former"), limit("ab", 1, 1), limit("d", 1, 1)]);
            }
            restore_all(&mut restored, &pair.store, mode).unwrap();
            pair.check_limits(&restored);
            restored.reload();
            pair.check_limits(&restored);
            prop_assert_eq!(usage(&restored, query("", "/", 1)).total.live_bytes, live(&pair.model, b"").bytes);
        }
    }
}

fn txn(commands: impl IntoIterator<Item = Command>) -> Command {
    let operation = |command| match command {
        Command::Put(put) => TxnOp::Put(put),
        Command::DeleteRange(delete) => TxnOp::DeleteRange(delete),
        other => panic!("{other:?}"),
    };
    Command::Txn(Txn { success: commands.into_iter().map(operation).collect(), ..Txn::default() })
}

#[test]
fn a_prefix_above_its_limit_takes_whatever_does_not_grow_it() {
    let mut store = Store::default();
    store.apply([put("a/1", "12345"), put("a/2", "12345"), put("a/3", "12345"), limit("a/", 2, 10)]);
    let mut run = |command| store.apply([command]).replies.remove(0).map(drop);
    let over = |why: &str| Err(Rejection::OverLimit(why.into()));
    assert_eq!(run(put("a/4", "")), over(r#""a/" may have 2 keys and has 3; the write would add 1"#));
    assert_eq!(
        run(put("a/1", "123456")),
        over(r#""a/" may have 10 bytes and has 24; the write would add 1"#)
    );
    assert!(run(txn([put("b", "other"), put("a/4", "")])).is_err());
    assert_eq!(run(put("a/1", "54321")), Ok(()));
    assert_eq!(run(txn([put("a/4", "1234567"), delete("a/1", "a/3"), delete("a/2", "a/3")])), Ok(()));
    assert_eq!(keys(&store.range(&range("\0", "\0")).unwrap()), ["a/3", "a/4"]);
}

#[test]
fn a_name_is_stored_from_level_7_and_changes_no_digest() {
    let at = |level| {
        let mut store = Store::default();
        let event = ClusterEvent { id: 1, at_millis: 0, source: String::new(), text: String::new() };
        store.one(Command::Cluster(ClusterCommand::RaiseLevel { level: Level(level), event })).unwrap();
        store
    };
    let name = |store: &mut Store| {
        store.reload();
        store.state.limits().get(b"a/").unwrap().name.clone()
    };
    let most = Amount { keys: 1, bytes: 0 };
    let mut source = at(7);
    source.one(named_limit("a/", most, "pay")).unwrap();
    let refused = source.apply([named_limit("a/", most, "p\"y")]).replies.remove(0);
    assert!(matches!(refused, Err(Rejection::Invalid(_))));
    for (level, expected) in [(6, ""), (7, "pay")] {
        let mut set = at(level);
        set.one(named_limit("a/", most, "pay")).unwrap();
        assert_eq!(name(&mut set), expected);
        let mut restored = at(level);
        restore_all(&mut restored, &source, RestoreMode::Rewrite).unwrap();
        assert_eq!(name(&mut restored), expected);
        assert_eq!(restored.state.limits().tally(), source.state.limits().tally());
    }
}

#[test]
fn rows_are_ranked_and_the_total_has_those_that_are_left_out() {
    let mut store = Store::default();
    store.apply([
        put("/r/large/1", &"x".repeat(500)),
        put("/r/key", ""),
        put("/r/small/1", "x"),
        put("/s", ""),
    ]);
    store.apply((0..5).map(|_| put("/r/busy/1", "x")));
    let names = |query| {
        let report = usage(&store, UsageQuery { rows: 2, ..query });
        assert_eq!((report.all_rows, report.total.keys), (4, 4));
        report.rows.into_iter().map(|row| String::from_utf8(row.name).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(names(query("/r/", "/", 1)), ["/r/large/", "/r/busy/"]);
    assert_eq!(names(UsageQuery { by_revisions: true, ..query("/r/", "/", 0) }), ["/r/busy/1", "/r/key"]);
}

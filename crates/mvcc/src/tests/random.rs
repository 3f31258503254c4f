//! Random sequences of commands, physical compaction, restarts and reads, against the model.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::generators::{command, compare, key, range, range_end};
use super::index_copies::{self, Items};
use super::model::Model;
use super::{Memory, Store, events, follows, scans};
use crate::checks::fingerprint::{self, Fingerprint};
use crate::cluster_state::cluster::ClusterCommand;
use crate::command::{Command, Compact, LogPosition, Range, Request, Txn, TxnOp};
use crate::lease::Granted;
use crate::records::record_reader;
use crate::{Event, HashForm, KvHash, LoadError, Revision, State, WatchedKeys};

/// One step of a random sequence.
#[derive(Clone, Debug)]
enum Action {
    /// Applies one log entry.
    Apply(Vec<Command>),
    /// Runs some steps of physical compaction over `records` records each.
    Compact { steps: usize, records: usize },
    /// Compacts so many revisions before the newest one, and may complete that physically.
    CompactNear { back: i64, is_complete: bool },
    /// Raises the revision, as a recovery does.
    Jump(u32),
    /// Copies the key index.
    CopyIndex,
    /// Discards the state and rebuilds it from the engine, with the last copy of the index if that is usable.
    Reload,
    /// Runs some steps of the scrub.
    Verify(usize),
    /// Reads a range at once, and in steps.
    Read(Range),
    /// Reads the events of some ranges, from so many revisions before the newest one.
    CatchUp { back: i64, ranges: Vec<(Bytes, Bytes)> },
    /// Sends the standby what it lacks, in portions of so many revisions.
    Feed(i64),
    /// Runs a transaction without the log, if it only reads.
    ReadTxn(Txn),
}

fn action() -> impl Strategy<Value = Action> {
    let reads = (vec(compare(), 0..2), vec(range(), 0..3), vec(range(), 0..3)).prop_map(
        |(compares, success, failure)| Txn {
            compares,
            success: success.into_iter().map(TxnOp::Range).collect(),
            failure: failure.into_iter().map(TxnOp::Range).collect(),
        },
    );
    prop_oneof![
        12 => vec(command(), 1..8).prop_map(Action::Apply),
        4 => (0..4_i64, prop::bool::weighted(0.7)).prop_map(|(back, is_complete)| Action::CompactNear { back, is_complete }),
        1 => (1..5_u32).prop_map(Action::Jump),
        1 => Just(Action::CopyIndex),
        3 => (1..6_usize).prop_map(Action::Verify),
        3 => (0..20_i64, vec((key(), range_end()), 1..3)).prop_map(|(back, ranges)| Action::CatchUp { back, ranges }),
        2 => (1..5_i64).prop_map(Action::Feed),
        3 => (1..4_usize, 1..4_usize).prop_map(|(steps, records)| Action::Compact { steps, records }),
        2 => Just(Action::Reload),
        5 => range().prop_map(Action::Read),
        2 => reads.prop_map(Action::ReadTxn),
    ]
}

/// A store and its model, and a second store that gets the same commands but is never compacted physically or
/// restarted.
struct Trio {
    store: Store,
    lazy: Store,
    model: Model,
    /// The revision and the items of the last copy of the index.
    index_copy: Option<(i64, Items)>,
    /// `None` until it has loaded the store, which it must do again after a jump.
    standby: Option<Store>,
}

impl Trio {
    fn new(compresses: bool) -> Self {
        let store = || Store { compresses, ..Store::default() };
        Self { store: store(), lazy: store(), model: Model::new(), index_copy: None, standby: None }
    }

    fn run(&mut self, action: &Action) -> Result<(), TestCaseError> {
        match action {
            Action::Apply(commands) => self.apply(commands)?,
            Action::Compact { steps, records } => {
                for _ in 0..*steps {
                    self.store.step(*records);
                }
            }
            Action::CompactNear { back, is_complete } => {
                self.apply(&[Command::Compact(Compact {
                    revision: self.model.revision - back,
                    physical: false,
                })])?;
                if *is_complete {
                    self.store.clean();
                }
            }
            Action::Jump(by) => {
                self.apply(&[Command::Cluster(ClusterCommand::RaiseRevision(*by))])?;
                self.standby = None;
            }
            Action::CopyIndex => self.index_copy = Some(index_copies::copy(&mut self.store, Vec::new())),
            Action::Reload => self.reload(),
            Action::Verify(steps) => {
                for _ in 0..*steps {
                    prop_assert_eq!(self.store.state.verify_step(&self.store.engine, 1).err(), None);
                }
            }
            Action::CatchUp { back, ranges } => self.catch_up(self.model.revision - back, ranges)?,
            Action::Feed(revisions) => self.feed(*revisions)?,
            Action::Read(range) => {
                let expected = self.model.range(range, self.model.revision);
                prop_assert_eq!(self.store.range(range), expected);
                scans::check(&mut self.store, range, |_| ());
            }
            Action::ReadTxn(txn) => {
                let read = self.store.state.read_txn_within(&self.store.engine, txn, usize::MAX);
                let (reply, events) = self.model.apply(&Command::Txn(txn.clone()), Granted::default());
                prop_assert_eq!(events.len(), 0);
                let outcome = read.map(|result| crate::command::Outcome::Txn(result.expect("reads only")));
                prop_assert_eq!(outcome, reply.map(|reply| reply.outcome));
            }
        }
        prop_assert_eq!(self.store.state.revision(), self.model.revision);
        prop_assert_eq!(self.store.state.compacted(), self.model.compacted);
        prop_assert_eq!(self.store.state.keys(), self.model.live());
        self.check_leases()
    }

    fn reload(&mut self) {
        let (digest, saved_bytes) = (self.store.state.digest(), self.store.state.saved_bytes);
        let copy = self.index_copy.as_ref();
        match copy.map(|(revision, items)| index_copies::load_after(&self.store, *revision, items)) {
            None | Some(Err(LoadError::Copy)) => self.store.reload(),
            Some(loaded) => {
                self.store.state = loaded.unwrap();
                self.store.state.resume_digest(&digest);
                self.store.state.resume_saved_bytes(saved_bytes);
            }
        }
    }

    fn catch_up(&self, from: i64, ranges: &[(Bytes, Bytes)]) -> Result<(), TestCaseError> {
        let from = from.max(self.model.compacted).max(1);
        let keys: Vec<_> = ranges.iter().filter_map(|(key, end)| WatchedKeys::new(key, end).ok()).collect();
        let mut expected = self.model.events(from);
        expected.retain(|event| keys.iter().any(|keys| keys.contains(&event.kv.key)));
        let expected = self.lasting(&expected);
        for uses_index in [false, true] {
            prop_assert_eq!(
                &self.lasting(&events::catch_up(&self.store, from, &keys, uses_index)),
                &expected
            );
        }
        Ok(())
    }

    /// Returns the events that compaction keeps. At the compacted revision, that is only the last one of each key.
    fn lasting(&self, events: &[Event]) -> Vec<Event> {
        let is_old = |event: &Event| event.kv.mod_revision == self.model.compacted;
        let is_replaced = |at: usize| {
            events[at + 1..]
                .iter()
                .take_while(|later| is_old(later))
                .any(|later| later.kv.key == events[at].kv.key)
        };
        (0..events.len()).filter(|at| !is_replaced(*at)).map(|at| events[at].clone()).collect()
    }

    fn feed(&mut self, revisions: i64) -> Result<(), TestCaseError> {
        let standby = self.standby.get_or_insert_with(|| follows::standby(&self.store));
        loop {
            let to = self.model.revision.min(standby.state.revision() + revisions);
            follows::send_portion(standby, &self.model, to);
            standby.step(3);
            let expected = self.model.pairs(b"\0", b"\0", to);
            prop_assert_eq!(&standby.range(&super::range("\0", "\0")).unwrap().kvs, &expected);
            if to == self.model.revision {
                prop_assert_eq!(follows::leases(standby), follows::leases(&self.store));
                prop_assert_eq!(fingerprint_of(standby), fingerprint::of_pairs(&expected));
                return Ok(());
            }
        }
    }

    fn check_leases(&self) -> Result<(), TestCaseError> {
        let leases = self.store.state.leases();
        let ours: Vec<_> =
            leases.iter().map(|(id, lease)| (id, (lease.ttl, lease.remaining, lease.granted))).collect();
        let expected: Vec<_> = self.model.leases.iter().map(|(id, lease)| (*id, *lease)).collect();
        prop_assert_eq!(ours, expected);
        let mut hanging = 0;
        for (id, lease) in leases.iter() {
            let keys: Vec<_> = lease.keys().map(Bytes::copy_from_slice).collect();
            hanging += keys.len();
            prop_assert_eq!(keys, self.model.hanging(id), "lease {}", id);
        }
        prop_assert_eq!(leases.key_count(), hanging);
        prop_assert_eq!(leases, self.lazy.state.leases());
        Ok(())
    }

    fn apply(&mut self, commands: &[Command]) -> Result<(), TestCaseError> {
        let applied = self.store.apply(commands.to_vec());
        let lazy = self.lazy.apply(commands.to_vec());
        let mut events = Vec::new();
        let index = self.store.entries;
        for ((command, reply), position) in commands.iter().zip(&applied.replies).zip(0..) {
            let (expected, new) = self.model.apply(command, Granted { index, position });
            prop_assert_eq!(reply, &expected.map_err(Into::into), "{:?}", command);
            events.extend(new);
        }
        prop_assert_eq!(&applied.events, &events);
        prop_assert_eq!(&applied.changes, &lazy.changes, "the same commands give the same bytes");
        prop_assert_eq!(&applied.replies, &lazy.replies);
        Ok(())
    }

    /// Compares everything at every readable revision.
    fn check_all(&self) -> Result<(), TestCaseError> {
        let everything = Bytes::from_static(b"\0");
        for revision in self.model.compacted.max(1)..=self.model.revision {
            for keys_only in [false, true] {
                let range = Range {
                    key: everything.clone(),
                    range_end: everything.clone(),
                    revision,
                    keys_only,
                    ..Range::default()
                };
                let expected = self.model.range(&range, self.model.revision);
                prop_assert_eq!(self.store.range(&range), expected);
            }
            prop_assert_eq!(hash_for_members(&self.store, revision), hash_for_members(&self.lazy, revision));
            // Compaction on disk decides which hash a compacted revision has.
            if revision > self.model.compacted {
                let ours = self.store.state.hash(&self.store.engine, revision);
                let lazy = self.lazy.state.hash(&self.lazy.engine, revision);
                prop_assert_eq!(ours.unwrap(), lazy.unwrap());
            }
        }
        Ok(())
    }
}

fn fingerprint_of(Store { state, engine, .. }: &Store) -> u64 {
    let mut print = Fingerprint::default();
    let step = || state.fingerprint_step(engine, state.revision(), &mut print).unwrap();
    std::iter::repeat_with(step).flatten().next().unwrap()
}

fn hash_for_members(store: &Store, revision: i64) -> KvHash {
    let mut plan = store.state.plan_hash(revision, HashForm::Members).unwrap();
    while !store.state.hash_step(&store.engine, &mut plan, 3).unwrap() {}
    plan.finish()
}

/// Returns revisions and keys of all changes in the engine.
fn physical(engine: &Memory) -> Vec<(i64, usize, Bytes)> {
    let mut all = Vec::new();
    for (base, value) in
        record_reader::next_records(engine, Revision::default(), i64::MAX - 1, usize::MAX).unwrap()
    {
        for entry in record_reader::entries(engine, base, &value).unwrap() {
            all.push((entry.revision.main, entry.revision.sub as usize, entry.key));
        }
    }
    all
}

fn cases() -> ProptestConfig {
    ProptestConfig { max_shrink_iters: 4_000, failure_persistence: None, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn state_is_what_the_model_says(
        thresholds in super::any_thresholds(),
        compresses in any::<bool>(),
        actions in vec(action(), 1..40),
    ) {
        let _entered = thresholds.enter();
        let mut trio = Trio::new(compresses);
        for action in &actions {
            trio.run(action)?;
        }
        trio.catch_up(0, &[("\0".into(), "\0".into())])?;
        trio.check_all()?;
        trio.store.clean();
        prop_assert_eq!(super::digests::verify(&mut trio.store), Ok(()));
        trio.check_all()?;
        prop_assert_eq!(physical(&trio.store.engine), trio.model.kept());
        prop_assert_eq!(trio.store.state.physically_compacted(), trio.model.compacted.max(0));

        // Loading finds the same state as stepwise compaction has left. The small state is everything that is
        // not a record.
        let loaded = State::load(&trio.store.engine).unwrap();
        prop_assert_eq!(&loaded.index, &trio.store.state.index);
        prop_assert_eq!(&State::load(&trio.lazy.engine).unwrap().index, &loaded.index, "cleaned or not");
        prop_assert_eq!(&loaded.leases, &trio.store.state.leases);
        trio.store.reload();
        trio.check_all()?;
        let small: Vec<_> = trio.store.engine.0.iter().filter(|(key, _)| key[0] == b's').collect();
        let mut expected = trio.store.state.small_state();
        expected.sort();
        prop_assert_eq!(small, expected.iter().map(|(key, value)| (key, value)).collect::<Vec<_>>());
    }

    /// A snapshot consists of the history up to a revision, read while writes continue, and the small state
    /// of that revision.
    #[test]
    fn a_snapshot_is_history_and_small_state(
        thresholds in super::any_thresholds(),
        before in vec(vec(command(), 1..6), 1..8),
        after in vec(vec(command(), 1..6), 1..4),
    ) {
        let _entered = thresholds.enter();
        let mut store = Store::default();
        for commands in before {
            store.apply(commands);
        }
        store.step(2);
        let (revision, compacted) = (store.state.revision(), store.state.compacted());
        let expected = store.state.hash(&store.engine, 0).unwrap();
        let small = store.state.small_state();
        let leases = store.state.leases().clone();
        for (commands, later) in after.into_iter().zip(1..) {
            let at = LogPosition { term: 1, index: store.entries + later };
            let requests: Vec<_> = commands.into_iter().map(Request::anonymous).collect();
            let applied = store.state.apply_entry(&store.engine, at, &requests, &[], &crate::Frames::default());
            store.engine.write(&applied.changes);
        }
        let (from, to) = crate::records::layout::history_span(revision);
        let mut copy = Memory(small.into_iter().collect());
        copy.0.extend(
            store.engine.0.range(Bytes::from(from)..Bytes::from(to)).map(|(key, value)| (key.clone(), value.clone())),
        );
        let loaded = State::load(&copy).unwrap();
        prop_assert_eq!((loaded.revision(), loaded.compacted()), (revision, compacted));
        prop_assert_eq!(loaded.hash(&copy, 0).unwrap(), expected);
        prop_assert_eq!(loaded.leases(), &leases);
    }
}

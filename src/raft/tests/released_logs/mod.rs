//! An entry has the same result in every later version. These tests apply the logs that releases wrote, and compare
//! each result with that of the release.
//!
//! | File | Contents |
//! |---|---|
//! | `recording` | the fixture: entries with their results |
//! | `recorder` | makes it with the binary of a release (`.ci/record-log`) |
//! | `writes`, `administration`, `following` | random commands: on keys and leases; on users and the cluster; of restores and standbys |
//! | `script` | their mix |

// The fixtures and the released member are outside of the simulated world.
#![allow(clippy::disallowed_methods)]

mod administration;
mod following;
mod recorder;
mod recording;
mod script;
mod writes;

use std::sync::Arc;

use harness::releases::Release;

use self::recording::{Recorded, Recording, SmallState};
use crate::env::tasks::Threads;
use crate::mvcc::{Digest, State};
use crate::raft::codec;
use crate::raft::entry_times::WriteTimes;
use crate::raft::machine::Machine;
use crate::raft::messages::wire::{self, Applied};
use crate::raft::types::{self, Entry, Replies};
use crate::storage::{self, MemoryEngine};

/// The first release that has a log.
const FIRST_WITH_LOG: &str = "0.5.0";

#[tokio::test]
async fn a_leader_gets_the_results_of_each_release() {
    for (mut replay, recording) in releases() {
        for entry in &recording.entries {
            let replies = replay.apply(entry, true).await;
            replay.check_replies(entry, &replies);
            while replay.machine.compaction_step().unwrap() {}
            replay.check_state(entry);
        }
    }
}

/// A follower reads nothing for replies. Its key index has other blocks, because it restarts and compacts late.
#[tokio::test]
async fn a_follower_that_restarts_gets_the_results_of_each_release() {
    for (mut replay, recording) in releases() {
        for entry in &recording.entries {
            replay.apply(entry, false).await;
            if entry.index.is_multiple_of(5) {
                replay.machine.compaction_step().unwrap();
            }
            if entry.index.is_multiple_of(97) {
                replay.machine = Arc::new(Machine::load(replay.machine.engine().clone()).unwrap());
            }
            replay.check_state(entry);
        }
    }
}

/// Returns an empty member for each release, and the release's log.
fn releases() -> Vec<(Replay, Recording)> {
    let begin = |release: Release| {
        let machine = Arc::new(Machine::load(Arc::new(MemoryEngine::new())).unwrap());
        (Replay { release, machine, expected: SmallState::default() }, Recording::read(release.commit))
    };
    harness::releases::since(FIRST_WITH_LOG).into_iter().map(begin).collect()
}

/// A member of this version that applies the log of a release.
struct Replay {
    release: Release,
    machine: Arc<Machine>,
    expected: SmallState,
}

impl Replay {
    async fn apply(&self, entry: &Recorded, has_proposed: bool) -> Replies {
        let log_id = types::log_id(storage::LogId { term: entry.term, index: entry.index });
        let payload = codec::decode_payload(entry.payload.clone()).unwrap();
        let applied =
            self.machine.apply_in_task(&Entry { log_id, payload }, has_proposed, &Threads, None).await;
        applied
            .unwrap_or_else(|error| panic!("entry {} of the release {}: {error}", entry.index, self.release))
    }

    fn check_replies(&self, entry: &Recorded, replies: &Replies) {
        for (position, expected) in &entry.replies {
            let (reply, times) = (replies[*position as usize].clone(), WriteTimes::default());
            let found =
                wire::proposed_to_wire(Ok(Applied { term: entry.term, index: entry.index, reply, times }));
            self.check(
                entry,
                &format!("the reply to request {position}"),
                expected,
                &recording::essence(found),
            );
        }
    }

    fn check_state(&mut self, entry: &Recorded) {
        if let Some(found) = self.machine.with_state(State::logical_digest)
            && !entry.digest.is_empty()
        {
            self.check(entry, "the digest", &Digest::from_numbers(&entry.digest).unwrap(), &found);
        }
        let Some(after) = &entry.after else { return };
        self.check(entry, "the revision", &after.revision, &self.machine.with_state(State::revision));
        let found = SmallState::of(self.machine.with_state(State::small_state));
        self.check(
            entry,
            "the change of the small state",
            &after.changed,
            &found.changes_since(&self.expected),
        );
        self.expected = found;
    }

    fn check<T: PartialEq + std::fmt::Debug>(&self, entry: &Recorded, what: &str, released: &T, found: &T) {
        let shown =
            |value: &dyn std::fmt::Debug| format!("{value:?}").chars().take(3_000).collect::<String>();
        assert!(
            released == found,
            "entry {} of the release {}: {what} differs. Another result needs a new level (CONTRIBUTING.md).\n\
             released: {}\nnow:      {}\nrequests: {}",
            entry.index,
            self.release,
            shown(released),
            shown(found),
            shown(&entry.requests()),
        );
    }
}

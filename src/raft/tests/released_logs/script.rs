//! The mix of commands in a recorded log.

use std::collections::VecDeque;

use bytes::Bytes;
use harness::Dice;
use setstone_fakes::store::Store;

use super::writes::{Draw, ROWS};
use crate::compression::Codec;
use crate::mvcc::alarm::AlarmCommand;
use crate::mvcc::auth::Principal;
use crate::mvcc::cluster::ClusterCommand;
use crate::mvcc::command::{Command, DeleteRange, Put, Request};
use crate::mvcc::restore::{RestoreCommand, RestoreMode};
use crate::raft::codec::{Outbound, Stamp};

pub(super) struct Script {
    dice: Dice,
    ends: [usize; ROWS.len()],
    /// The remaining steps of a restore or an alarm. Each batch takes one.
    planned: VecDeque<Command>,
}

impl Script {
    pub fn new(seed: u64) -> Self {
        Self { dice: Dice(seed), ends: [0; ROWS.len()], planned: VecDeque::new() }
    }

    /// Returns the encoded requests of the next batch.
    pub fn next(&mut self, store: &Store, term: u64) -> Vec<Bytes> {
        let mut draw = Draw { dice: &mut self.dice, ends: &mut self.ends, store, term };
        if self.planned.is_empty() {
            self.planned = draw.plan().into();
        }
        // Only an unused store takes the exact restore with which the log begins.
        let count = if store.state.is_unused() { 0 } else { draw.dice.one_of(&[1, 1, 1, 2, 3, 5]) };
        let mut batch = Vec::new();
        for _ in 0..count {
            let request = Request::of(draw.sender(), draw.command());
            batch.push(draw.encode(request));
        }
        if let Some(command) = self.planned.pop_front() {
            let request = Outbound::new(Request::of(Principal::member(), command)).encode(Some(Codec::Lz4));
            batch.insert(draw.dice.below(count + 1), request);
        }
        batch
    }
}

impl Draw<'_> {
    /// Returns the steps of a rare event, or none.
    fn plan(&mut self) -> Vec<Command> {
        let restore = |steps: Vec<RestoreCommand>| steps.into_iter().map(Command::Restore).collect();
        if self.store.state.is_unused() {
            return restore(self.restore(RestoreMode::Exact));
        }
        match self.dice.below(300) {
            0..3 => {
                let mode = RestoreMode::new(self.dice.chance(15), 0);
                restore(self.disturbed_restore(mode))
            }
            3..8 if self.store.state.following().is_some() => {
                restore(self.disturbed_restore(RestoreMode::Follow(8)))
            }
            8..14 => {
                let alarm = self.alarm();
                let step = |raised| Command::Cluster(ClusterCommand::Alarm(AlarmCommand { raised, ..alarm }));
                [true, true, false, false].map(step).into()
            }
            14..18 => {
                let demote = self.demote();
                restore(vec![self.in_turn(demote)])
            }
            _ => Vec::new(),
        }
    }

    fn command(&mut self) -> Command {
        if self.dice.chance(if self.store.state.following().is_some() { 80 } else { 1 }) {
            return Command::Restore(self.follow());
        }
        match self.dice.below(100) {
            0..13 => Command::Auth(self.auth()),
            13..20 => Command::Cluster(self.cluster()),
            _ => self.write(),
        }
    }

    /// Encodes a request: mostly with compression, and sometimes with the stamp of another term.
    fn encode(&mut self, request: Request) -> Bytes {
        // A leader may leave the pairs for a stamped request to its sender, and the reply would be missing.
        let has_pairs = matches!(
            request.command,
            Command::Txn(_)
                | Command::Put(Put { prev_kv: true, .. })
                | Command::DeleteRange(DeleteRange { prev_kv: true, .. })
        );
        let term = match self.dice.below(50) {
            0 => self.term + 10,
            _ if has_pairs => 0,
            _ => self.term,
        };
        let codec = self.dice.one_of(&[None, Some(Codec::Lz4), Some(Codec::Zstd)]);
        let bytes = Outbound::new(request).encode(codec);
        let length = bytes.len();
        Stamp::new(1, term).put_on(bytes, length)
    }
}

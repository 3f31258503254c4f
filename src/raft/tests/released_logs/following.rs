//! Random restores, changes of a followed store, and changes of the role.

use super::writes::{Draw, ROWS, key};
use crate::mvcc::Revision;
use crate::mvcc::auth::{Accounts, User};
use crate::mvcc::restore::{
    self, Change, Portion, Repeat, RestoreCommand, RestoreHead, RestoreItem, RestoreMode,
};
use crate::mvcc::role::{Obstacle, Purpose, RoleChange};

impl Draw<'_> {
    /// Returns the steps of a restore that is sound.
    pub fn restore(&mut self, mode: RestoreMode) -> Vec<RestoreCommand> {
        let (id, accounts) = (self.dice.roll(), self.accounts());
        let mut items = vec![RestoreItem::Lease { id: 1, ttl: 900 }, RestoreItem::Limit(self.limit())];
        items.extend(accounts.roles.into_iter().map(|(name, role)| RestoreItem::Role(name, role)));
        items.extend(accounts.users.into_iter().map(|(name, user)| RestoreItem::User(name, user)));
        let last = self.dice.between(40, 150);
        for create in 2..=last {
            let (row, revision) = (create as usize % ROWS.len(), Revision::new(create, 0));
            let (key, value, lease) = (key(row, self.ends[row]), self.value(), (create % 9 == 0).into());
            items.push(RestoreItem::Change(Change {
                revision,
                tombstone: false,
                create,
                version: 1,
                lease,
                key,
                value,
            }));
            self.ends[row] += 1;
        }
        let (compacted, auth_enabled) = (self.dice.one_of(&[0, 20]), accounts.enabled);
        let head = RestoreHead { revision: last, compacted, auth_enabled, auth_revision: accounts.revision };
        let mut steps = vec![RestoreCommand::Begin { id, mode, head }];
        let piece =
            |(number, items): (u64, &[_])| RestoreCommand::Piece { id, number, items: items.to_vec() };
        steps.extend((0..).zip(items.chunks(40)).map(piece));
        let (pieces, digest) = (steps.len() as u64 - 1, items.iter().fold(0, restore::digest));
        steps.push(RestoreCommand::End { id, pieces, digest, event: self.event() });
        steps
    }

    /// Returns the steps of a restore in which one may be repeated, lost, damaged or abandoned.
    pub fn disturbed_restore(&mut self, mode: RestoreMode) -> Vec<RestoreCommand> {
        let mut steps = self.restore(mode);
        let at = self.dice.below(steps.len());
        match (self.dice.below(6), &mut steps[at]) {
            (0, _) => drop(steps.remove(at)),
            (1, RestoreCommand::Piece { items, .. }) => items.push(items[0].clone()),
            (2 | 3, &mut RestoreCommand::Piece { id, number, .. }) => {
                steps.insert(at + self.dice.below(2), RestoreCommand::Abandon { id, pieces: number });
            }
            _ => steps.insert(at, steps[at].clone()),
        }
        steps
    }

    fn accounts(&mut self) -> Accounts {
        let user = |role: &str| User { password: Some("hash".into()), roles: [role.to_owned()].into() };
        Accounts {
            enabled: self.dice.chance(30),
            revision: self.dice.between(5, 50) as u64,
            users: [("ann".into(), user("team")), ("root".into(), user("root"))].into(),
            roles: [("team".into(), vec![self.permission()])].into(),
        }
    }

    /// Returns a command for a store that follows another one.
    pub fn follow(&mut self) -> RestoreCommand {
        match self.dice.below(40) {
            0 => RestoreCommand::Open { revision: self.revision().max(0), event: self.event() },
            1..9 => RestoreCommand::Repeat(self.repeat()),
            9..23 => RestoreCommand::Portion(self.portion().into()),
            _ => {
                let change = self.role_change();
                self.in_turn(change)
            }
        }
    }

    pub fn in_turn(&mut self, change: RoleChange) -> RestoreCommand {
        let (turn, event) =
            (self.mostly(self.store.state.turn()), self.dice.chance(30).then(|| self.event()));
        RestoreCommand::Role { turn, change: change.into(), event }
    }

    pub fn demote(&mut self) -> RoleChange {
        RoleChange::Demote { primary: 7, address: String::new(), halts: self.dice.chance(10) }
    }

    fn role_change(&mut self) -> RoleChange {
        let number = self.dice.between(1, 2) as u64;
        let obstacle = Obstacle { at: 5, two_primaries: self.dice.chance(50), text: "an obstacle".into() };
        match self.dice.below(25) {
            0..4 => self.demote(),
            4..7 => RoleChange::Seal(number),
            7..11 => RoleChange::Open(number),
            11 | 12 => RoleChange::Force(self.store.state.revision() + self.dice.one_of(&[0, 500, 1 << 60])),
            13 => RoleChange::Cancel,
            14..17 => RoleChange::Reinstate(self.dice.chance(50).then_some(number)),
            17 => RoleChange::Halt,
            18 => RoleChange::Discard,
            19 | 20 => {
                let purpose = self.dice.one_of(&[Purpose::Drill, Purpose::Failover]);
                RoleChange::ForceFor(purpose, self.store.state.revision() + 500)
            }
            21 => RoleChange::DrillToFailover,
            22 => RoleChange::MoveTarget(self.dice.chance(50)),
            23 => RoleChange::ReplacedAt(self.store.state.revision() + 500),
            _ => RoleChange::Report(self.dice.chance(70).then_some(obstacle)),
        }
    }

    /// Returns changes that mostly continue the store. Some are known already, or leave a gap.
    fn repeat(&mut self) -> Repeat {
        let mut revision =
            Revision::new(self.store.state.revision() + self.dice.one_of(&[0, 1, 1, 1, 1, 1, 2]), 0);
        let changes = self.some(4, |draw| {
            draw.ends[0] += 1;
            let key = if draw.dice.chance(50) { key(0, draw.ends[0]) } else { draw.key() };
            let before = draw.pair(&key).map(|pair| (pair.create_revision, pair.version + 1));
            let change = if before.is_some() && draw.dice.chance(30) {
                Change { revision, key, tombstone: true, ..Change::default() }
            } else {
                let (create, version) = before.unwrap_or((revision.main, 1));
                let (value, lease) = (draw.value(), draw.dice.one_of(&[0, 0, 1, 2]));
                Change { revision, tombstone: false, create, version, lease, key, value }
            };
            let Revision { main, sub } = revision;
            revision = draw.dice.one_of(&[Revision::new(main, sub + 1), Revision::new(main + 1, 0)]);
            change
        });
        Repeat {
            source: self.source(),
            leases: changes.iter().filter(|one| one.lease != 0).map(|one| (one.lease, 900)).collect(),
            changes,
            ended_leases: self.some(1, |draw| draw.dice.between(1, 4)),
            compacted: if self.dice.chance(20) { self.revision().max(0) } else { 0 },
        }
    }

    fn portion(&mut self) -> Portion {
        let cursor = self.mostly(self.store.state.succession().map_or(0, |now| now.cursor));
        Portion {
            cursor,
            next: cursor + u64::from(self.dice.chance(95)),
            predecessor: if self.dice.chance(50) { self.source() } else { 0 },
            repeat: self.repeat(),
            granted: self.some(2, |draw| (draw.dice.between(1, 4), 800)).into_iter().collect(),
            has_all_leases: self.dice.chance(20),
            accounts: self.dice.chance(20).then(|| self.accounts()),
            limits: self.dice.chance(20).then(|| self.some(2, Self::limit)),
            handover: self.dice.chance(60).then_some(1),
            found: self.findings(),
        }
    }
}

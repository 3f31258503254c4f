//! Random commands on users, alarms and the state of the cluster.

use super::writes::Draw;
use crate::identity::{ClusterId, MemberIds, NodeId, OrdinalRange};
use crate::mvcc::alarm::{Alarm, AlarmCommand, AlarmKind, Cause};
use crate::mvcc::auth::{Access, AuthCommand, Permission, Principal};
use crate::mvcc::cluster::{Adding, ClusterCommand, ClusterEvent, Mark};
use crate::mvcc::conditions::{
    ConditionChange, Contact, Failing, HeldLevel, Standby, StandbyPosition, Uploads,
};
use crate::mvcc::timeline::Timeline;

impl Draw<'_> {
    pub fn sender(&mut self) -> Principal {
        let auth = self.store.state.auth();
        if !auth.is_enabled() {
            return Principal::ANONYMOUS;
        }
        let revision = auth.revision() - u64::from(self.dice.chance(5));
        match self.dice.below(20) {
            0 => Principal::ANONYMOUS,
            1..10 => Principal::member(),
            _ => Principal { user: self.user(), revision },
        }
    }

    fn user(&mut self) -> String {
        self.dice.one_of(&["root", "root", "ann", "ann", "bob"]).into()
    }

    pub fn permission(&mut self) -> Permission {
        let (key, end) = self.dice.one_of(&[("a", "b"), ("b", "c"), ("b/", "\0"), ("a/", "")]);
        let access = self.dice.one_of(&[Access::Read, Access::Write, Access::ReadWrite]);
        Permission { access, key: key.into(), range_end: end.into() }
    }

    pub fn auth(&mut self) -> AuthCommand {
        let (name, permission) = (self.user(), self.permission());
        let role = self.dice.one_of(&["root", "team", "team", "guest"]).to_owned();
        match self.dice.below(22) {
            0 => AuthCommand::Enable,
            1 => AuthCommand::EnableWithRoot { password: "hash".into() },
            2 | 3 => AuthCommand::Disable,
            4 | 5 => {
                let revision = self.mostly(self.store.state.auth().revision());
                AuthCommand::Authenticate { name, token: self.dice.one_of(&["", "token"]).into(), revision }
            }
            6 | 7 => AuthCommand::UserAdd { name, password: self.dice.chance(80).then(|| "hash".into()) },
            8 => AuthCommand::UserDelete { name },
            9 => AuthCommand::UserChangePassword { name, password: "another hash".into() },
            10 | 11 => AuthCommand::UserGrantRole { name, role },
            12 => AuthCommand::UserRevokeRole { name, role },
            13 | 14 => AuthCommand::RoleAdd { name: role },
            15 => AuthCommand::RoleDelete { name: role },
            16 | 17 => {
                let Permission { key, range_end, .. } = permission;
                AuthCommand::RoleRevokePermission { name: role, key, range_end }
            }
            _ => AuthCommand::RoleGrantPermission { name: role, permission },
        }
    }

    /// Returns a raised alarm. CORRUPT never names the recorded member, which would then give no snapshot.
    pub fn alarm(&mut self) -> AlarmCommand {
        let (kind, cause, member) = self.dice.one_of(&[
            (AlarmKind::NoSpace, Cause::Held, NodeId::new(0, 1)),
            (AlarmKind::NoSpace, Cause::Disk, NodeId::new(0, 1)),
            (AlarmKind::Corrupt, Cause::Held, NodeId(0)),
            (AlarmKind::Corrupt, Cause::Quarantine, NodeId::new(2, 1)),
        ]);
        AlarmCommand { alarm: Alarm { kind, member }, cause, raised: true }
    }

    /// Returns an event. Some have the id of an earlier one.
    pub fn event(&mut self) -> ClusterEvent {
        ClusterEvent::new(1 + self.dice.below(40) as u64, 1_000, "recorder", "an event")
    }

    /// Returns a command that leaves the recorded member, of ordinal 0, the only voter.
    pub fn cluster(&mut self) -> ClusterCommand {
        let (ordinal, number) = (self.dice.between(2, 5) as u16, self.dice.between(1, 3) as u64);
        let peer_urls = vec![format!("http://127.0.0.{ordinal}:0")];
        match self.dice.below(20) {
            0 => {
                let mark = Mark { boot: 1, vote_term: 1, vote_node: 1, log_term: 1, log_index: number };
                ClusterCommand::Marks(vec![(NodeId::new(0, 1), mark), (NodeId::new(ordinal, 1), mark)])
            }
            1..4 => ClusterCommand::Admit { ordinal, nonce: number },
            4 => ClusterCommand::Resize(OrdinalRange { start: 0, size: ordinal }),
            5 => ClusterCommand::Note(self.event()),
            6 => ClusterCommand::RaiseLevel { level: self.store.state.cluster().level, event: self.event() },
            7 => ClusterCommand::RaiseRevision(1_000),
            8 => ClusterCommand::Add(Adding { peer_urls, learner: self.dice.chance(50), most_learners: 1 }),
            9 => ClusterCommand::Dismiss(ordinal),
            10 => ClusterCommand::Expect { ordinal, peer_urls },
            11 => ClusterCommand::SetMemberIds(MemberIds(self.dice.roll())),
            12..15 => {
                let parent = self.mostly(self.store.state.timeline().map_or(0, |present| present.id));
                let (cluster, id, term, fork) = (ClusterId(7), parent + 1, self.term, self.revision().max(1));
                ClusterCommand::BeginTimeline(Timeline {
                    cluster,
                    id,
                    parent,
                    term,
                    start: fork,
                    fork,
                    users: number,
                })
            }
            _ => {
                ClusterCommand::Condition(self.condition().into(), self.dice.chance(30).then(|| self.event()))
            }
        }
    }

    fn condition(&mut self) -> ConditionChange {
        let (uploads, since) = (self.dice.one_of(&Uploads::ALL), self.dice.below(100) as u64);
        let (member, reason) = ("recorder".to_owned(), "a reason".to_owned());
        match self.dice.below(9) {
            0 => ConditionChange::Adopt,
            1 => ConditionChange::Works(uploads),
            2 => ConditionChange::BackupsOff,
            3 => ConditionChange::HoldLevel(HeldLevel { term: self.term, reason }),
            4 | 5 => ConditionChange::Standby { source: self.source(), found: self.findings() },
            6 => ConditionChange::Position(
                since,
                StandbyPosition { revision: self.dice.below(100) as i64, reported: since },
            ),
            _ => ConditionChange::Fails(
                uploads,
                Failing { member, since, reported: since, after: Some(1), reason },
            ),
        }
    }

    /// Returns the id of the followed cluster, and sometimes another.
    pub fn source(&mut self) -> u64 {
        self.mostly(self.store.state.following().map_or(7, |source| source.cluster))
    }

    pub fn findings(&mut self) -> Standby {
        let at = self.dice.between(1, 100);
        let [is_synced, has_contact, is_foreign, is_halted, is_outdated] =
            [50, 50, 5, 2, 5].map(|percent| self.dice.chance(percent));
        let contact = has_contact.then_some(Contact { at, behind: 3 });
        Standby { synced: is_synced.then_some(at), contact, is_foreign, is_halted, is_outdated }
    }
}

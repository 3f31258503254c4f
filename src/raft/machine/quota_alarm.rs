//! Tells the NOSPACE alarm of a quota, which the leader may disarm, from that of a client, which must stay.
//!
//! Both have the same cause in the log, and the released versions cannot read another one. A member raises the alarm of
//! its quota under its own id. A client may name that id too. Then the member that takes the request first raises a
//! *guard*: a second alarm, under an id that no member can have. Clients do not see the guard beside its alarm.
//!
//! A guard's id has bit 47 set. An alarm with member id 0 always stays, and so does that of a member whose volume is
//! full.

use std::collections::BTreeSet;

use crate::identity::{NodeId, is_same_or_older};
use crate::mvcc::alarm::{Alarm, AlarmKind};

/// The highest bit of the incarnation in a node id. Incarnations are log indexes, and never reach it.
const GUARD: u64 = 1 << 47;

/// Returns the guard of an alarm; `None` if no quota can have raised it.
pub(in crate::raft) fn guard_of(alarm: Alarm) -> Option<Alarm> {
    let NodeId(id) = alarm.member;
    let may_be_of_quota = alarm.kind == AlarmKind::NoSpace && id != 0 && id & GUARD == 0;
    may_be_of_quota.then_some(Alarm { member: NodeId(id | GUARD), ..alarm })
}

/// Removes the guards of the raised alarms. A guard without its alarm refuses writes too, so it stays visible.
pub(in crate::raft) fn visible(mut raised: Vec<Alarm>) -> Vec<Alarm> {
    let guards: BTreeSet<Alarm> = raised.iter().copied().filter_map(guard_of).collect();
    raised.retain(|alarm| !guards.contains(alarm));
    raised
}

/// Returns those of the raised alarms that only a quota holds. Disarming the alarm of a member in `full_volumes` would
/// also end that of its volume. Each id in `members` also stands for the earlier disks of its ordinal.
pub(in crate::raft) fn of_quota(
    raised: &[Alarm],
    full_volumes: &[NodeId],
    members: &BTreeSet<NodeId>,
) -> Vec<Alarm> {
    let is_of_quota = |alarm: &Alarm| {
        members.iter().any(|known| is_same_or_older(alarm.member, *known))
            && !full_volumes.contains(&alarm.member)
            && guard_of(*alarm).is_some_and(|guard| !raised.contains(&guard))
    };
    raised.iter().copied().filter(is_of_quota).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn no_space(id: u64) -> Alarm {
        Alarm { kind: AlarmKind::NoSpace, member: NodeId(id) }
    }

    #[test]
    fn alarms_of_clients_volumes_and_corruption_are_not_the_quotas() {
        let corrupt = Alarm { kind: AlarmKind::Corrupt, member: NodeId(4) };
        let mut raised = [0, 1, 2, 3, 77, 2 | GUARD].map(no_space).to_vec();
        raised.push(corrupt);
        let members = (1..=4).map(NodeId).collect();
        assert_eq!(of_quota(&raised, &[NodeId(3)], &members), [no_space(1)]);
    }

    #[test]
    fn a_guard_is_hidden_only_beside_its_alarm() {
        assert_eq!(visible([1, 1 | GUARD, 2 | GUARD].map(no_space).to_vec()), [1, 2 | GUARD].map(no_space));
    }
}

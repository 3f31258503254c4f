//! Finds the leases that a log entry has ended, by comparing the state before and after it.

use std::collections::BTreeMap;

use crate::env::observer::{self, Seen, withheld};
use crate::mvcc::State;
use crate::mvcc::command::{Command, LogPosition, Request};
use crate::mvcc::lease::{Granted, LeaseCommand};
use crate::raft::types::Replies;

/// Leases before an entry, recorded only in a simulation.
pub(super) struct Before {
    /// Time of grant by lease; none for leases that the entry itself grants, as no leader could know it.
    leases: Option<BTreeMap<i64, Option<Granted>>>,
    revision: i64,
}

impl Before {
    pub(super) fn of(state: &State) -> Self {
        let known = || state.leases().iter().map(|(id, lease)| (id, Some(lease.granted))).collect();
        Self { leases: observer::is_active().then(known), revision: state.revision() }
    }

    /// Reports the leases that the entry has ended.
    pub(super) fn tell_ended(self, state: &State, at: LogPosition, requests: &[Request], replies: &Replies) {
        let Some(mut leases) = self.leases else { return };
        let mut last = self.revision;
        for (position, (request, reply)) in requests.iter().zip(replies).enumerate() {
            let Ok(reply) = reply else {
                last = withheld::take((at.term, at.index), position).unwrap_or(last);
                continue;
            };
            let (revision, moved) = (reply.revision, reply.revision > last);
            last = revision;
            let (ids, expired) = match &request.command {
                Command::Lease(LeaseCommand::Grant { id, .. }) => {
                    leases.insert(*id, None);
                    continue;
                }
                Command::Lease(LeaseCommand::Revoke { id }) => (vec![*id], false),
                // An expiry that a deposed leader decided has no effect. A client may still revoke the same
                // lease later in the entry.
                Command::Lease(LeaseCommand::Expire { term, leases: due }) if *term == at.term => {
                    let known = |(id, granted): &&(i64, Granted)| leases.get(id) == Some(&Some(*granted));
                    (due.iter().filter(known).map(|(id, _)| *id).collect(), true)
                }
                _ => continue,
            };
            for lease in ids {
                if state.leases().get(lease).is_none() && leases.remove(&lease).is_some() {
                    let index = at.index;
                    observer::tell(|| Seen::LeaseEnded { lease, index, revision, moved, expired });
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use setstone_fakes::store::Memory;

    use super::*;
    use crate::mvcc::command::Put;
    use crate::simulation::run::Simulating;

    /// Returns what the simulation sees of an entry with `requests`, each in term 2. They may end lease 7,
    /// which has a key.
    fn heard_of(requests: impl Fn(Granted) -> Vec<LeaseCommand>) -> Vec<(i64, i64, bool, bool)> {
        let heard = Rc::new(RefCell::new(Vec::new()));
        let told = heard.clone();
        let _simulating = Simulating::begin(
            1,
            None,
            Box::new(move |seen| {
                if let Seen::LeaseEnded { lease, revision, moved, expired, .. } = seen {
                    told.borrow_mut().push((lease, revision, moved, expired));
                }
            }),
        );
        let mut state = State::new();
        let mut apply = |index, commands: Vec<Command>| {
            let requests: Vec<_> = commands.into_iter().map(Request::anonymous).collect();
            let at = LogPosition { term: 2, index };
            let before = Before::of(&state);
            let replies = state
                .apply_entry(&Memory::default(), at, &requests, &[], &crate::mvcc::Frames::default())
                .replies;
            before.tell_ended(&state, at, &requests, &replies);
            state.leases().newest()
        };
        let on_lease = Put { key: "k".into(), lease: 7, ..Put::default() };
        let granted =
            apply(1, vec![Command::Lease(LeaseCommand::Grant { id: 7, ttl: 10 }), Command::Put(on_lease)]);
        apply(2, requests(granted).into_iter().map(Command::Lease).collect());
        heard.take()
    }

    #[test]
    fn a_lease_is_heard_to_end_by_what_ended_it() {
        let expire = |term, granted| LeaseCommand::Expire { term, leases: vec![(7, granted)] };
        let revoke = || LeaseCommand::Revoke { id: 7 };
        assert_eq!(heard_of(|granted| vec![expire(2, granted), revoke()]), [(7, 3, true, true)]);
        assert_eq!(heard_of(|granted| vec![revoke(), expire(2, granted)]), [(7, 3, true, false)]);
        // The expiry comes from a deposed leader, or concerns an older lease with this id.
        assert_eq!(heard_of(|granted| vec![expire(1, granted), revoke()]), [(7, 3, true, false)]);
        assert_eq!(heard_of(|_| vec![expire(2, Granted::default()), revoke()]), [(7, 3, true, false)]);
        assert_eq!(heard_of(|granted| vec![expire(1, granted)]), []);
    }
}

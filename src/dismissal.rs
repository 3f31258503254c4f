//! Whether a member lets its clients go: all of them if its disk is sick or its store differs (`docs/design/isolation.md`),
//! and those that need the leader if it is cut off (`docs/design/connections.md`).
//!
//! The store and the ports read the same state, so the store refuses a call only while the ports send it elsewhere.
//!
//! A cut-off member accepts new connections of gRPC libraries only if it runs as `setstone etcd`, or if such a library
//! has read serializably from it in the last minute. Serializable reads without authentication then keep working. A
//! client with all endpoints repeats its refused calls at another member, but some can still fail.
//!
//! At a cut-off member, lease renewal streams end at once, so that a session of 10 s has time to move. Other
//! connections end after 4 s, when load balancers no longer lead their clients back. If the member hears no leader, so
//! do watches and waiting locks. A stream that requires a leader ends after three election timeouts with "server
//! stopped", because etcd's Go client resumes watchers after this text, but cancels them after "no leader".

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The faults because of which the clients of the ports must use other members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Faults {
    pub(crate) has_sick_disk: bool,
    pub(crate) is_quarantined: bool,
    pub(crate) partition: Option<Partition>,
}

/// The state of a member that is cut off from a leader that works without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Partition {
    pub(crate) link: Link,
    /// Whether it has lasted for so long that balancers avoid the member.
    pub(crate) is_settled: bool,
}

/// The link between such a member and the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// The member gets no entries.
    BrokenFromLeader,
    /// It gets entries, but can pass on no request.
    BrokenToLeader,
    /// The link works again, and the member has not caught up yet.
    CatchingUp,
}

/// What a partition ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    Renewals,
    /// Their streams continue.
    Connections,
    /// Also all other calls that wait for entries.
    Watches,
}

impl Partition {
    /// A client that loses its connection or its watch before the partition has settled could return through its balancer.
    pub(crate) fn ends(self, ending: Ending) -> bool {
        match ending {
            Ending::Renewals => self.link != Link::CatchingUp,
            Ending::Connections => self.link != Link::CatchingUp && self.is_settled,
            Ending::Watches => self.link == Link::BrokenFromLeader && self.is_settled,
        }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.link {
            Link::BrokenFromLeader => "this member does not hear the leader, which has a majority without it",
            Link::BrokenToLeader => "this member cannot reach the leader, which has a majority without it",
            Link::CatchingUp => "this member reaches the leader again, and has not caught up yet",
        })
    }
}

/// Tells calls, connections and streams when their clients must use another member. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Dismissal(Arc<State>);

#[derive(Debug)]
struct State {
    stopping: CancellationToken,
    faults: watch::Sender<Faults>,
    /// Replaced when a dismissal ends. Each change of `faults` holds this lock.
    tokens: Mutex<Tokens>,
}

#[derive(Debug)]
struct Tokens {
    all: CancellationToken,
    /// Children of `all`, each for the next time that a partition ends its kind.
    endings: [(Ending, CancellationToken); 3],
}

impl Tokens {
    fn new(stopping: &CancellationToken) -> Self {
        let all = stopping.child_token();
        let endings = [Ending::Renewals, Ending::Connections, Ending::Watches];
        Self { endings: endings.map(|ending| (ending, all.child_token())), all }
    }
}

impl Default for Dismissal {
    fn default() -> Self {
        let stopping = CancellationToken::new();
        let tokens = Mutex::new(Tokens::new(&stopping));
        Self(Arc::new(State { stopping, faults: watch::Sender::default(), tokens }))
    }
}

impl Dismissal {
    /// Returns the token that dismisses all clients for good. After it is cancelled, the client ports accept no connections,
    /// tell the open ones to finish, and end their streams. A call that the client sent before it learned of this is
    /// answered normally: to etcd's clients, a refused write has an unknown outcome.
    pub(crate) fn stopping(&self) -> CancellationToken {
        self.0.stopping.clone()
    }

    /// Returns a token that is cancelled when all clients of this moment must leave.
    pub(crate) fn token(&self) -> CancellationToken {
        self.0.tokens.lock().all.clone()
    }

    /// The same, and also when a partition next begins to end this kind.
    pub(crate) fn token_for(&self, ending: Ending) -> CancellationToken {
        let Tokens { all, endings } = &*self.0.tokens.lock();
        endings.iter().find(|(of, _)| *of == ending).map_or(all, |(_, token)| token).clone()
    }

    /// Returns whether the member has dismissed all its clients, and is not stopping.
    pub(crate) fn is_active(&self) -> bool {
        self.0.tokens.lock().all.is_cancelled() && !self.0.stopping.is_cancelled()
    }

    pub(crate) fn partition(&self) -> Option<Partition> {
        self.0.faults.borrow().partition
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.partition().is_some()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Faults> {
        self.0.faults.subscribe()
    }

    /// Waits until the faults meet a condition.
    pub(crate) async fn wait_for(&self, condition: fn(&Faults) -> bool) {
        // Fails only if the sender is gone, and `self` owns it.
        drop(self.subscribe().wait_for(condition).await);
    }

    /// Waits until the member is not cut off.
    pub(crate) async fn linked(&self) {
        self.wait_for(|faults| faults.partition.is_none()).await;
    }

    /// Changes the faults, and ends what the new ones end.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Faults)) {
        let tokens = &mut *self.0.tokens.lock();
        let before = *self.0.faults.borrow();
        let mut after = before;
        change(&mut after);
        if after == before {
            return;
        }
        self.0.faults.send_replace(after);
        if after.has_sick_disk || after.is_quarantined {
            tokens.all.cancel();
        } else if tokens.all.is_cancelled() {
            *tokens = Tokens::new(&self.0.stopping);
        }
        for (ending, token) in &mut tokens.endings {
            let ends = |faults: Faults| faults.partition.is_some_and(|partition| partition.ends(*ending));
            if ends(after) && !ends(before) {
                std::mem::replace(token, tokens.all.child_token()).cancel();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_come_after_a_dismissal_stay_until_the_stop() {
        let dismissal = Dismissal::default();
        let set = |is_sick| dismissal.update(|faults| faults.has_sick_disk = is_sick);
        let before = dismissal.token();
        set(true);
        assert!(before.is_cancelled() && dismissal.is_active());
        set(false);
        let after = dismissal.token();
        assert!(!after.is_cancelled() && !dismissal.is_active());
        dismissal.stopping().cancel();
        set(true);
        set(false);
        assert!(after.is_cancelled() && dismissal.token().is_cancelled() && !dismissal.is_active());
    }

    #[test]
    fn a_partition_ends_only_what_has_begun_before_it() {
        let dismissal = Dismissal::default();
        let ended_by = |next: Faults| {
            let tokens =
                [Ending::Renewals, Ending::Connections, Ending::Watches].map(|it| dismissal.token_for(it));
            dismissal.update(|faults| *faults = next);
            tokens.map(|token| token.is_cancelled())
        };
        let cut = |link, is_settled| Faults {
            partition: Some(Partition { link, is_settled }),
            ..Faults::default()
        };
        assert_eq!(ended_by(cut(Link::BrokenFromLeader, false)), [true, false, false]);
        assert_eq!(ended_by(cut(Link::BrokenFromLeader, true)), [false, true, true]);
        for next in
            [cut(Link::BrokenFromLeader, true), cut(Link::BrokenToLeader, true), cut(Link::CatchingUp, true)]
        {
            assert_eq!(ended_by(next), [false; 3]);
        }
        assert_eq!(ended_by(cut(Link::BrokenToLeader, true)), [true, true, false]);
        assert_eq!(ended_by(Faults::default()), [false; 3]);
        assert!(!dismissal.token().is_cancelled());
        assert_eq!(ended_by(Faults { is_quarantined: true, ..Faults::default() }), [true; 3]);
        ended_by(Faults::default());
        assert_eq!(ended_by(Faults::default()), [false; 3]);
    }
}

//! A follower's evidence that the process of its leader has ended (`docs/design/time.md`). `leadership::failover`
//! collects it, and acts on it.

use tokio::sync::watch;
use tokio::time::Instant;

use crate::identity::NodeId;
use crate::limits;
use crate::proto::peer::AppendRequest;

/// The process that leads a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderProcess {
    pub(crate) id: NodeId,
    pub(crate) boot: u64,
    pub(crate) term: u64,
}

/// The result of a call to the address of a [`LeaderProcess`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// A later process of the member answers. It cannot lead the same term.
    Restarted,
    /// The connection is refused, which a proxy or a firewall can cause too. Or a process answers that is still starting,
    /// and cannot tell yet which member it is.
    Refused,
    /// The same process answers, or the call fails in another way.
    Inconclusive,
}

/// Returns whether `probe` shows the end of a leader whose streams have all ended. `earlier` is a probe of the last
/// suspect, if there was a recent one: unless that has really ended, refusals say little on this network.
pub(crate) fn shows_end(probe: Probe, earlier: Option<Probe>) -> bool {
    match probe {
        Probe::Restarted => true,
        Probe::Refused => earlier.is_none_or(|earlier| earlier == Probe::Restarted),
        Probe::Inconclusive => false,
    }
}

/// What a member knows about the process of its newest leader. Pure.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeaderFacts {
    leader: Option<LeaderProcess>,
    /// Number of its open streams of entries and heartbeats.
    streams: usize,
    has_ended: bool,
    /// The last leader that seemed to have ended, and when.
    suspect: Option<(LeaderProcess, Instant)>,
}

impl LeaderFacts {
    /// Returns the leader with the highest term that has sent this process a message.
    pub(crate) fn leader(&self) -> Option<LeaderProcess> {
        self.leader
    }

    /// Returns the leader of `term`, if all its streams have ended.
    pub(crate) fn disconnected(&self, term: u64) -> Option<LeaderProcess> {
        self.leader.filter(|leader| leader.term == term && self.streams == 0)
    }

    /// Returns the leader of `term`, if there is evidence of its end.
    pub(crate) fn ended(&self, term: u64) -> Option<LeaderProcess> {
        self.disconnected(term).filter(|_| self.has_ended)
    }

    /// Returns the last leader that seemed to have ended, if that is recent.
    pub(crate) fn suspect(&self, now: Instant) -> Option<LeaderProcess> {
        self.suspect.filter(|(_, at)| now < *at + limits::SUSPECT_MEMORY).map(|(leader, _)| leader)
    }
}

/// The current [`LeaderFacts`]. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence(watch::Sender<LeaderFacts>);

impl Evidence {
    pub(crate) fn facts(&self) -> LeaderFacts {
        *self.0.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<LeaderFacts> {
        self.0.subscribe()
    }

    /// Notes that `leader` seems to have ended, and whether that counts as evidence.
    pub(crate) fn note_suspect(&self, leader: LeaderProcess, has_ended: bool) {
        self.0.send_modify(|facts| {
            facts.suspect = Some((leader, Instant::now()));
            facts.has_ended = has_ended && facts.disconnected(leader.term) == Some(leader);
        });
    }

    /// Counts the stream that carries `message` as open, until the result is dropped. That refutes any evidence.
    pub(crate) fn open(&self, message: &AppendRequest) -> Option<OpenStream> {
        let (envelope, vote) = (message.envelope?, message.vote?);
        let leader = LeaderProcess { id: NodeId(envelope.from), boot: envelope.boot, term: vote.term };
        let is_newest = self.0.send_if_modified(|facts| {
            if facts.leader.is_none_or(|known| known.term < leader.term) {
                (facts.leader, facts.streams) = (Some(leader), 0);
            }
            let is_newest = facts.leader == Some(leader);
            if is_newest {
                (facts.streams, facts.has_ended) = (facts.streams + 1, false);
            }
            is_newest
        });
        is_newest.then(|| OpenStream { evidence: self.clone(), leader })
    }
}

/// An open stream of a leader.
pub(crate) struct OpenStream {
    evidence: Evidence,
    leader: LeaderProcess,
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.evidence.0.send_if_modified(|facts| {
            let is_newest = facts.leader == Some(self.leader);
            facts.streams -= usize::from(is_newest);
            is_newest
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::peer::{Envelope, Vote};

    #[test]
    fn a_refusal_counts_unless_the_last_one_may_have_been_a_false_alarm() {
        let earlier = [None, Some(Probe::Restarted), Some(Probe::Refused), Some(Probe::Inconclusive)];
        let verdicts = |probe| earlier.map(|earlier| shows_end(probe, earlier));
        assert_eq!(verdicts(Probe::Refused), [true, true, false, false]);
        assert_eq!(verdicts(Probe::Restarted), [true; 4]);
        assert_eq!(verdicts(Probe::Inconclusive), [false; 4]);
    }

    #[test]
    fn only_the_streams_of_the_newest_leader_count_and_a_new_one_refutes_the_evidence() {
        let evidence = Evidence::default();
        let open = |term| {
            let (envelope, vote) = (Some(Envelope::default()), Some(Vote { term, ..Vote::default() }));
            evidence.open(&AppendRequest { envelope, vote, ..AppendRequest::default() })
        };
        let [old, entries, heartbeats, _late] = [1, 2, 2, 1].map(open);
        drop((old, entries));
        assert_eq!(evidence.facts().disconnected(2), None);
        drop(heartbeats);
        let leader = LeaderProcess { id: NodeId(0), boot: 0, term: 2 };
        evidence.note_suspect(leader, true);
        assert_eq!([2, 3].map(|term| evidence.facts().ended(term)), [Some(leader), None]);
        drop(open(2));
        assert_eq!(evidence.facts().ended(2), None);
    }
}

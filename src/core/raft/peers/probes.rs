//! Spares a new leader the search for the end of a voter's log (`docs/design/time.md`).
//!
//! openraft finds that end by a binary search, with a round trip for each step (`ProgressEntry::next_send`), and commits
//! nothing before. A granted vote names the end, and is sent only when the voter's log is durable. So the steps up to
//! that end are answered here.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use parking_lot::Mutex;

use crate::core::identity::{NodeId, Ordinal};
use crate::core::raft::types::{LogId, TypeConfig, Vote};

/// What a vote has shown of the voter's log.
#[derive(Debug)]
struct Search {
    voter: NodeId,
    vote: Vote,
    /// The last entry of the voter. The candidate has it too.
    end: LogId,
    /// The entry of the last step that was answered here.
    answered: Option<LogId>,
}

/// The searches of this member's last election. Shared.
#[derive(Clone, Debug, Default)]
pub(crate) struct Probes(Arc<Mutex<BTreeMap<Ordinal, Search>>>);

impl Probes {
    /// Notes the answer to a request for a vote.
    pub(super) fn note(
        &self,
        voter: NodeId,
        request: &VoteRequest<TypeConfig>,
        answer: &VoteResponse<TypeConfig>,
    ) {
        // Entries of one term come from one log, so the shorter log is a part of the longer one.
        let is_shared = |end: &LogId| {
            request.last_log_id.is_some_and(|own| own.leader_id == end.leader_id && own >= *end)
        };
        if let Some(end) = answer.last_log_id.filter(|end| answer.vote_granted && is_shared(end)) {
            self.0.lock().insert(voter.ordinal(), Search { voter, vote: request.vote, end, answered: None });
        }
    }

    /// Returns the entry before those of `request`, if the peer is known to have it and that advances the search. With any
    /// later entry, openraft would take the answer as a sign that the peer has just confirmed this leader
    /// (`InflightAppendQueue::drain_acked`).
    ///
    /// Otherwise the request must be sent, and loses the entries that the peer has.
    pub(super) fn answer(
        &self,
        peer: NodeId,
        request: &mut AppendEntriesRequest<TypeConfig>,
    ) -> Option<LogId> {
        let mut searches = self.0.lock();
        let is_current =
            |search: &&mut Search| search.voter == peer && search.vote.leader_id == request.vote.leader_id;
        let search = searches.get_mut(&peer.ordinal()).filter(is_current)?;
        let known = request.entries.iter().take_while(|entry| entry.log_id <= search.end).count();
        if known > 0 && request.prev_log_id > search.answered {
            search.answered = request.prev_log_id;
            return search.answered;
        }
        request.prev_log_id =
            request.entries.drain(..known).map(|entry| entry.log_id).max().or(request.prev_log_id);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::raft::types::{self, Entry, EntryPayload};
    use crate::core::storage;

    const VOTER: NodeId = NodeId(7);

    fn id(term: u64, index: u64) -> LogId {
        types::log_id(storage::LogId { term, index })
    }

    /// Returns the searches after an election in term 5, by a candidate whose log ends at entry 100 of term 3.
    fn after_vote(end: LogId, is_granted: bool) -> Probes {
        let (probes, vote) = (Probes::default(), Vote::new(5, NodeId(1)));
        probes.note(
            VOTER,
            &VoteRequest::new(vote, Some(id(3, 100))),
            &VoteResponse::new(vote, Some(end), is_granted),
        );
        probes
    }

    /// Returns a request with the 8 entries after `prev`.
    fn probe(term: u64, prev: u64) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| Entry { log_id: id(3, index), payload: EntryPayload::Blank };
        AppendEntriesRequest {
            vote: Vote::new_committed(term, NodeId(1)),
            prev_log_id: Some(id(3, prev)),
            entries: (prev + 1..=prev + 8).map(entry).collect(),
            leader_commit: None,
        }
    }

    #[test]
    fn a_step_is_answered_once_and_then_sent_without_what_the_voter_has() {
        let probes = after_vote(id(3, 90), true);
        let steps = [50, 50, 85, 85, 91].map(|prev| {
            let mut request = probe(5, prev);
            let answer = probes.answer(VOTER, &mut request).map(|id| id.index);
            (answer, request.prev_log_id.map_or(0, |id| id.index), request.entries.len())
        });
        assert_eq!(
            steps,
            [(Some(50), 50, 8), (None, 58, 0), (Some(85), 85, 8), (None, 90, 3), (None, 91, 8)]
        );
    }

    #[test]
    fn what_a_vote_does_not_prove_is_asked() {
        let is_asked = |probes: Probes, peer, term| {
            let mut request = probe(term, 10);
            probes.answer(peer, &mut request).is_none() && request.entries.len() == 8
        };
        assert!(is_asked(after_vote(id(3, 90), false), VOTER, 5), "may not be durable");
        assert!(is_asked(after_vote(id(2, 90), true), VOTER, 5), "may have other entries");
        assert!(is_asked(after_vote(id(3, 90), true), VOTER, 6), "another term");
        assert!(is_asked(after_vote(id(3, 90), true), NodeId(8), 5), "another disk");
    }
}

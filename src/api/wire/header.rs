//! The header of every response.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::identity::MemberIds;
use crate::proto::etcdserverpb::ResponseHeader;
use crate::raft::store::Origin;

/// Makes response headers. The term in them never decreases, because Patroni takes a member that reports a
/// lower term for stale.
#[derive(Debug, Default)]
pub(in crate::api) struct Headers {
    term: AtomicU64,
}

impl Headers {
    /// Returns the header of an answer made at `revision`. Its term is at least `term`, that of the entry
    /// behind the answer.
    pub(in crate::api) fn at(
        &self,
        origin: Origin,
        ids: MemberIds,
        revision: i64,
        term: u64,
    ) -> ResponseHeader {
        let term = term.max(origin.term);
        let highest = self.term.fetch_max(term, Ordering::Relaxed).max(term);
        ResponseHeader {
            cluster_id: origin.cluster.0,
            member_id: ids.member(origin.member),
            revision,
            raft_term: highest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_never_go_back() {
        let (headers, ids) = (Headers::default(), MemberIds::default());
        let of = |term| Origin { term, ..Origin::default() };
        assert_eq!(headers.at(of(3), ids, 1, 0).raft_term, 3);
        assert_eq!(headers.at(of(3), ids, 1, 5).raft_term, 5);
        assert_eq!(headers.at(of(4), ids, 1, 0).raft_term, 5);
        assert_eq!(headers.at(of(6), ids, 9, 5).raft_term, 6);
    }
}

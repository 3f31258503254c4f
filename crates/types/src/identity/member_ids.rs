//! The ids under which clients know the members (docs/design/identity.md).
//!
//! The random number is cluster state: it outlasts a restore and a recovery, and a seeded cluster draws its
//! own. A member of `setstone etcd` omits the metrics with ids until it has applied that number.
//!
//! Member ids equal the node ids, unless `setstone etcd` bootstrapped the cluster at level 5 or above. Such a cluster
//! permutes them in requests, responses and metrics. Consensus, the state and the embedded client use only node ids.

use super::NodeId;
use crate::random::Random;

const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
/// Its product with [`FACTOR`] is 1, modulo 2^64.
const INVERSE: u64 = 0xf1de_83e1_9937_733d;

/// A cluster's mapping from node ids to member ids, chosen by a random number. With 0, both ids are equal.
///
/// It is a permutation of all numbers, and keeps 0, which stands for no member. So any number that a client gives
/// to an alarm comes back unchanged. Clients store member ids, so the function must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberIds(pub u64);

impl MemberIds {
    /// Draws the mapping of a new cluster.
    pub fn draw(random: &dyn Random) -> Self {
        Self(random.next_u64().max(1))
    }

    /// Returns whether member ids differ from node ids.
    pub fn are_own(self) -> bool {
        self.0 != 0
    }

    /// Returns the id that clients see.
    pub fn member(self, node: NodeId) -> u64 {
        if self.are_own() { mix(node.0 ^ self.0, FACTOR) ^ mix(self.0, FACTOR) } else { node.0 }
    }

    /// Returns the node that a client means.
    pub fn node(self, member: u64) -> NodeId {
        NodeId(if self.are_own() { mix(member ^ mix(self.0, FACTOR), INVERSE) ^ self.0 } else { member })
    }
}

/// Spreads each bit over the whole number. A call with the inverse factor undoes it.
fn mix(number: u64, factor: u64) -> u64 {
    let fold = |number: u64| number ^ (number >> 32);
    (0..3).fold(fold(number), |number, _| fold(number.wrapping_mul(factor)))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn every_number_comes_back_and_zero_stays(random: u64, number: u64) {
            let ids = MemberIds(random);
            assert_eq!(ids.member(ids.node(number)), number);
            assert_eq!(ids.member(NodeId(0)), 0);
            assert_eq!(MemberIds::default().member(NodeId(number)), number);
        }
    }

    #[test]
    fn member_ids_are_the_same_in_every_version() {
        let ids = [0, 1].map(|ordinal| MemberIds(7).member(NodeId::new(ordinal, 1)));
        assert_eq!(ids, [0x985e_10ea_609c_e916, 0x23c8_2a87_44cc_ba72]);
    }
}

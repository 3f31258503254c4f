//! Envelopes of messages between members, and the check of their boots (`docs/design/identity.md`): a member
//! refuses a message of an older boot of its sender, or of a second process with the same boot.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::identity::{ClusterId, NodeId};
use crate::proto::peer::Envelope;

/// The sender in the envelope of a message: this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The cluster.
    pub cluster: ClusterId,
    /// The member.
    pub node: NodeId,
    /// Its boot.
    pub boot: u64,
    /// Random number of the boot. It tells two processes with the same boot apart.
    pub boot_random: u64,
}

impl Sender {
    /// Returns the envelope of a message to the member `to`.
    pub(crate) fn envelope(&self, to: NodeId) -> Envelope {
        Envelope {
            cluster_id: self.cluster.0,
            to: to.0,
            from: self.node.0,
            boot: self.boot,
            boot_random: self.boot_random,
        }
    }
}

/// Why a member refuses a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongMessage {
    /// The message has no envelope.
    #[error("the message does not say who sent it")]
    NoEnvelope,
    /// The message is of another cluster.
    #[error("the message is of cluster {0:016x}, this member is of cluster {1:016x}")]
    Cluster(u64, u64),
    /// The message is for another member.
    #[error("the message is for member {0}, this is member {1}")]
    Addressee(NodeId, NodeId),
    /// A newer process runs as the sender.
    #[error("the message is from boot {1} of member {0}, which now runs boot {2}")]
    OldBoot(NodeId, u64, u64),
    /// Two processes run as the sender, with the same boot.
    #[error("another process runs as member {0} with the same boot {1}; the first one stays")]
    Twin(NodeId, u64),
}

/// The newest boot of each member that this process has heard of, with its random number. Shared.
#[derive(Clone, Debug, Default)]
pub struct Boots(Arc<Mutex<BTreeMap<NodeId, (u64, u64)>>>);

impl Boots {
    /// Checks the envelope of a message to `mine`, and notes the boot in it. Returns the sender.
    pub(crate) fn check(&self, mine: &Sender, envelope: Option<&Envelope>) -> Result<NodeId, WrongMessage> {
        let envelope = envelope.ok_or(WrongMessage::NoEnvelope)?;
        if envelope.cluster_id != mine.cluster.0 {
            return Err(WrongMessage::Cluster(envelope.cluster_id, mine.cluster.0));
        }
        if envelope.to != mine.node.0 {
            return Err(WrongMessage::Addressee(NodeId(envelope.to), mine.node));
        }
        let from = NodeId(envelope.from);
        self.note(from, envelope.boot, envelope.boot_random)?;
        Ok(from)
    }

    /// Checks and notes the boot in an answer of the member `from`. An answer without a boot has 0, and
    /// passes.
    pub fn heard(&self, from: NodeId, boot: u64, random: u64) -> Result<(), WrongMessage> {
        if boot == 0 { Ok(()) } else { self.note(from, boot, random) }
    }

    fn note(&self, from: NodeId, boot: u64, random: u64) -> Result<(), WrongMessage> {
        let mut seen = self.0.lock();
        let entry = seen.entry(from).or_insert((boot, random));
        if boot < entry.0 {
            return Err(WrongMessage::OldBoot(from, boot, entry.0));
        }
        if boot == entry.0 && random != entry.1 {
            return Err(WrongMessage::Twin(from, boot));
        }
        *entry = (boot, random);
        Ok(())
    }

    /// Returns the newest boot of each member, with its random number.
    pub fn seen(&self) -> BTreeMap<NodeId, (u64, u64)> {
        self.0.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: Sender = Sender { cluster: ClusterId(7), node: NodeId(1), boot: 1, boot_random: 1 };

    fn from(node: u64, boot: u64, boot_random: u64) -> Envelope {
        Envelope { cluster_id: 7, to: 1, from: node, boot, boot_random }
    }

    #[test]
    fn refuses_what_is_not_for_this_member() {
        let boots = Boots::default();
        assert_eq!(boots.check(&ME, None), Err(WrongMessage::NoEnvelope));
        let foreign = Envelope { cluster_id: 8, ..from(2, 1, 1) };
        assert_eq!(boots.check(&ME, Some(&foreign)), Err(WrongMessage::Cluster(8, 7)));
        let other = Envelope { to: 3, ..from(2, 1, 1) };
        assert_eq!(boots.check(&ME, Some(&other)), Err(WrongMessage::Addressee(NodeId(3), NodeId(1))));
        assert!(boots.seen().is_empty());
    }

    #[test]
    fn the_newest_boot_counts_and_of_twins_the_first() {
        let boots = Boots::default();
        assert_eq!(boots.check(&ME, Some(&from(2, 5, 50))), Ok(NodeId(2)));
        assert_eq!(boots.check(&ME, Some(&from(2, 5, 51))), Err(WrongMessage::Twin(NodeId(2), 5)));
        assert_eq!(boots.check(&ME, Some(&from(2, 6, 60))), Ok(NodeId(2)));
        assert_eq!(boots.check(&ME, Some(&from(2, 5, 50))), Err(WrongMessage::OldBoot(NodeId(2), 5, 6)));
        assert_eq!(boots.heard(NodeId(2), 7, 70), Ok(()));
        assert_eq!(boots.heard(NodeId(2), 0, 0), Ok(()));
        assert_eq!(boots.heard(NodeId(2), 7, 71), Err(WrongMessage::Twin(NodeId(2), 7)));
        assert_eq!(boots.heard(NodeId(2), 6, 60), Err(WrongMessage::OldBoot(NodeId(2), 6, 7)));
        assert_eq!(boots.seen().get(&NodeId(2)), Some(&(7, 70)));
    }
}

//! One attempt to be admitted. The disk sends its nonce, the leader returns a node id, and the disk stores
//! its new identity. The starter repeats a failed attempt. The nonce is durable before it is first sent, so
//! the same disk always gets the same id.

use std::time::Duration;

use tokio::time::timeout;

use crate::discovery::{Path, Peer, PeerChannels};
use crate::identity::{ClusterId, Level, NodeId};
use crate::limits;
use crate::membership::change_rules::admission::Applicant;
use crate::membership::ports::local::{Admitted, Local};
use crate::membership::ports::wire;
use crate::membership::values::answers::Answers;
use crate::membership::values::own::Own;
use crate::proto::peer::admit_response;
use crate::proto::peer::membership_client::MembershipClient;

/// Time for a leader to admit a disk: one log entry for the ID, and one for the learner, each up to 2 s on slow ground.
const ADMIT_TIMEOUT: Duration = Duration::from_secs(7);

/// Why a disk was not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum NotAdmitted {
    /// The disk asks again; the reason for this refusal.
    Retry(String),
    /// The member was removed by hand, so the disk never joins; the reason.
    Never(String),
}

impl From<String> for NotAdmitted {
    fn from(reason: String) -> Self {
        Self::Retry(reason)
    }
}

/// An attempt to be admitted to a cluster.
pub(in crate::membership) struct Attempt<'a> {
    pub(in crate::membership) own: &'a Own,
    pub(in crate::membership) cluster: ClusterId,
    /// Name and address of the leader's pod.
    pub(in crate::membership) leader: (String, Peer),
    pub(in crate::membership) answers: &'a Answers,
}

impl Attempt<'_> {
    /// Asks the leader and stores the new identity. Returns the disk's new node id.
    pub(in crate::membership) async fn join(
        self,
        local: &dyn Local,
        channels: &PeerChannels,
    ) -> Result<NodeId, NotAdmitted> {
        let nonce = local.begin_joining(self.cluster).await?;
        let node_id = self.ask(nonce, channels).await?;
        let supersedes = self
            .answers
            .described()
            .filter(|(_, _, described)| described.disk.cluster == self.cluster)
            .flat_map(|(_, _, described)| described.disk.supersedes.iter().copied())
            .collect::<std::collections::BTreeSet<_>>();
        let supersedes = supersedes.into_iter().collect();
        local.join(Admitted { cluster: self.cluster, supersedes, node_id, nonce }).await?;
        Ok(node_id)
    }

    async fn ask(&self, nonce: u64, channels: &PeerChannels) -> Result<NodeId, NotAdmitted> {
        let applicant = Applicant {
            cluster: self.cluster,
            nonce,
            ordinal: self.own.ordinal,
            member: self.own.member(),
            reads: Level::NEWEST,
        };
        let (name, peer) = &self.leader;
        let mut client = MembershipClient::new(channels.channel(peer, Path::Data))
            .max_decoding_message_size(limits::HELLO_BYTES);
        let answer = timeout(ADMIT_TIMEOUT, client.admit(wire::to_admit(name.clone(), &applicant)))
            .await
            .map_err(|_| format!("{name} did not answer in time"))?
            .map_err(|status| format!("{name}: {}", status.message()))?;
        match answer.into_inner().outcome {
            Some(admit_response::Outcome::NodeId(id)) if NodeId(id).ordinal() == self.own.ordinal => {
                Ok(NodeId(id))
            }
            Some(admit_response::Outcome::NodeId(id)) => {
                Err(format!("{name} gave the id {} to ordinal {}", NodeId(id), self.own.ordinal).into())
            }
            Some(admit_response::Outcome::Refused(reason)) => Err(format!("{name}: {reason}").into()),
            Some(admit_response::Outcome::Never(reason)) => {
                Err(NotAdmitted::Never(format!("{name}: {reason}")))
            }
            None => Err(format!("the answer of {name} is empty").into()),
        }
    }
}

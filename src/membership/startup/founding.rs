//! One attempt at a first bootstrap. It draws a new cluster id and gives each founder an identity, and
//! succeeds once every founder has stored its identity durably. It also learns the level that each founder reads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use super::asking::Asking;
use crate::discovery::{Path, Peer, PeerChannels};
use crate::env::Random;
use crate::identity::{ClusterId, FLOOR_LEVEL, Level, Member, Membership, NodeId};
use crate::limits;
use crate::membership::ports::local::{Local, PrepareLock, Prepared};
use crate::membership::ports::wire;
use crate::membership::values::action::Founder;
use crate::membership::values::answers::Answers;
use crate::membership::values::disk::Disk;
use crate::membership::values::own::Own;
use crate::proto::peer::membership_client::MembershipClient;
use crate::proto::peer::prepare_response;

/// Time for a disk to store the identity of a first bootstrap: a few fsyncs, even on a slow disk.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(10);

/// An attempt at a first bootstrap.
pub(in crate::membership) struct Attempt {
    cluster: ClusterId,
    voters: Membership,
    own: NodeId,
    /// The other founders by name, each with the cluster that its disk is prepared for.
    others: BTreeMap<String, (Peer, ClusterId)>,
    /// The cluster that this disk is prepared for.
    own_before: ClusterId,
}

impl Attempt {
    pub(in crate::membership) fn new(
        own: &Arc<Own>,
        disk: &Disk,
        founders: &[Founder],
        answers: &Answers,
        asking: &Asking,
        random: &dyn Random,
    ) -> Self {
        let mut others = BTreeMap::new();
        let mut members = Vec::new();
        for founder in founders {
            let node_id = NodeId::new(founder.ordinal, NodeId::FIRST_INCARNATION);
            if founder.ordinal == own.ordinal {
                members.push(Member { node_id, ..own.member() });
                continue;
            }
            let described = answers.pods.get(&founder.name).and_then(|asked| asked.described());
            let peer = asking.peer(&founder.name);
            members.push(Member {
                node_id,
                name: described.map_or_default(|described| described.member_name.clone()),
                peer_address: peer.as_ref().map_or_default(ToString::to_string),
                client_urls: described.map_or_default(|described| described.client_urls.clone()),
            });
            if let (Some(peer), Some(described)) = (peer, described) {
                others.insert(founder.name.clone(), (peer, described.disk.cluster));
            }
        }
        Self {
            cluster: ClusterId::draw(random),
            own: NodeId::new(own.ordinal, NodeId::FIRST_INCARNATION),
            voters: Membership::all_vote(members),
            others,
            own_before: disk.cluster,
        }
    }

    /// Gives every founder its identity. Succeeds only if all have stored it durably. Returns this pod's
    /// identity, and the highest level that all founders read.
    pub(super) async fn prepare_all(
        self,
        prepare_lock: &PrepareLock,
        local: &dyn Local,
        channels: Option<&PeerChannels>,
    ) -> Result<(Prepared, Level), String> {
        let own = self.identity(self.own, self.own_before);
        let attempt = &self;
        let others = self.others.iter().map(|(name, (peer, before))| async move {
            let Some(channels) = channels else { return Err(format!("{name} cannot be reached")) };
            attempt.prepare(name, peer, *before, channels).await.map_err(|reason| format!("{name}: {reason}"))
        });
        if self.others.len() + 1 != self.voters.members.len() {
            return Err("an initial member has no address".into());
        }
        let levels = join_all(others).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        // This disk comes last: until the other founders are prepared, it can still take part in another
        // attempt.
        prepare_lock
            .hold()
            .await
            .take(local, own.clone())
            .await
            .map_err(|refusal| format!("this member: {refusal}"))?;
        Ok((own, levels.into_iter().fold(Level::NEWEST, Level::min)))
    }

    /// Gives another founder its identity. Returns the highest level that it reads.
    async fn prepare(
        &self,
        name: &str,
        peer: &Peer,
        before: ClusterId,
        channels: &PeerChannels,
    ) -> Result<Level, String> {
        let identity = self.identity(NodeId::new(peer.ordinal, NodeId::FIRST_INCARNATION), before);
        let mut client = MembershipClient::new(channels.channel(peer, Path::Data))
            .max_decoding_message_size(limits::HELLO_BYTES);
        let answer = timeout(PREPARE_TIMEOUT, client.prepare(wire::to_prepare(name.to_owned(), &identity)))
            .await
            .map_err(|_| "no answer in time".to_owned())?
            .map_err(|status| status.to_string())?;
        let named = wire::level_in(answer.metadata());
        match answer.into_inner().outcome {
            Some(prepare_response::Outcome::Accepted(_)) => founder_level(named?),
            Some(prepare_response::Outcome::Refused(reason)) => Err(format!("refused: {reason}")),
            None => Err("its answer is empty".into()),
        }
    }

    fn identity(&self, node_id: NodeId, replaces: ClusterId) -> Prepared {
        Prepared { cluster: self.cluster, node_id, voters: self.voters.clone(), replaces }
    }
}

/// Returns the level that a founder has `named`. No cluster is founded below the floor.
fn founder_level(named: Option<Level>) -> Result<Level, String> {
    let too_old = || format!("it does not read {FLOOR_LEVEL}; start this version of Setstone there");
    named.filter(|level| *level >= FLOOR_LEVEL).ok_or_else(too_old)
}

#[cfg(test)]
#[path = "founding_tests.rs"]
mod tests;

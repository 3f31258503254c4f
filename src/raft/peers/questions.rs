//! What the duties ask a peer.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Peers;
use super::connections::with_deadline;
use crate::error::Error;
use crate::identity::NodeId;
use crate::limits;
use crate::mvcc::Digest;
use crate::proto::digests::digests_client::DigestsClient;
use crate::proto::digests::{DigestAt, RecentRequest};
use crate::proto::disks::disks_client::DisksClient;
use crate::proto::disks::{Timers, TimersRequest};
use crate::raft::store::StoreHash;

/// Time that a member has to send its digests. It answers from memory.
const DIGESTS_TIMEOUT: Duration = Duration::from_secs(5);

impl Peers {
    /// Returns the time of day of another member, in milliseconds since the Unix epoch; `None` if it does not tell.
    pub(crate) async fn time_of(&self, member: NodeId) -> Option<u64> {
        self.channels().time_of(member).await
    }

    /// Asks another member for the hash of its store, as `Reads::hash_for_members`.
    pub(crate) async fn hash_of(&self, member: NodeId, revision: i64) -> Result<StoreHash, Error> {
        let limit = limits::CORRUPT_CHECK_TIMEOUT + self.core.slowest_pass();
        let hash = tokio::time::timeout(limit, self.channels().hash(member, revision, limit)).await;
        hash.unwrap_or(Err(Error::TimedOut))
    }

    /// Returns the digests that the content of a member, also of this one, had after some recent log entries.
    pub(crate) async fn digests_of(&self, member: NodeId) -> Result<BTreeMap<u64, Digest>, Error> {
        if member == self.core.id() {
            return self.core.machine().recent_digests();
        }
        let peers = self.channels();
        let (channel, envelope) = peers.channel(member)?;
        let mut client = DigestsClient::new(channel).max_decoding_message_size(limits::DIGESTS_MESSAGE_BYTES);
        let request = with_deadline(RecentRequest { envelope: Some(envelope) }, DIGESTS_TIMEOUT);
        let answer = tokio::time::timeout(DIGESTS_TIMEOUT, client.recent(request)).await;
        let answer =
            answer.map_err(|_| Error::NotServing(format!("{member} did not send its digests in time")))?;
        let answer = answer.map_err(|status| {
            peers.note_refusal(member, &status);
            Error::NotServing(status.message().to_owned())
        })?;
        let decode = |at: &DigestAt| Some((at.index, Digest::from_numbers(&at.numbers)?));
        let digests: Option<_> = answer.get_ref().digests.iter().map(decode).collect();
        digests.ok_or_else(|| Error::NotServing(format!("{member} sent a digest of an unknown form")))
    }

    /// Returns the timers of a peer; `None` if it does not answer.
    pub(crate) async fn timers_of(&self, peer: NodeId) -> Option<Timers> {
        let (channel, envelope) = self.channels().channel(peer).ok()?;
        let mut client = DisksClient::new(channel).max_decoding_message_size(limits::PROGRESS_FILE_BYTES);
        let answer = client.read_timers(TimersRequest { envelope: Some(envelope) });
        Some(tokio::time::timeout(limits::REQUEST_TIMEOUT, answer).await.ok()?.ok()?.into_inner())
    }
}

//! Finds out whether this disk is a copy whose original still runs (docs/design/start.md).
//!
//! A copy with the original's settings seeks its peers at the original's addresses. They would take its higher boot for
//! proof that the original is outdated. So it first asks its own peer address, where the original answers.
//!
//! The question names no sender, which every version answers, and is repeated on a new connection, so it also
//! outwaits a predecessor that drains behind a proxy. Pods ask too, because a manifest may fix their
//! namespace.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use crate::discovery::{Peer, PeerChannels};
use crate::limits;
use crate::membership::ports::wire;
use crate::membership::values::action::Action;
use crate::membership::values::disk::Disk;
use crate::membership::values::own::Own;
use crate::proto::peer;
use crate::proto::peer::membership_client::MembershipClient;

/// Time for which a starting member asks its own peer address without an answer. Some networks lead no member to itself,
/// so each of their starts takes this long.
const OWN_ADDRESS_PATIENCE: Duration = Duration::from_secs(1);
const HINT: &str = "if this data directory is a copy, stop this process, and start from a backup with addresses of its own: \
                    a copy can damage the original cluster as soon as the other process is down. Otherwise stop the other process";

/// Returns the peer address of this member at which another process answers with the node id of `disk`.
pub(super) async fn find(own: &Own, disk: &Disk, channels: &PeerChannels) -> Option<Peer> {
    let directory = channels.book().directory();
    let configured = directory.own();
    // Members that may move seek their peers at the addresses on the disk, whatever their settings say.
    let entry = disk.membership.members.iter().find(|member| member.node_id == disk.node_id);
    let recorded = directory.peer_at(configured.ordinal, entry.map(|member| member.peer_address.as_str()));
    let recorded = recorded.filter(|recorded| *recorded != configured);
    let asked = recorded
        .into_iter()
        .chain([configured])
        .map(|address| async move { answers_at(&address, own, disk, channels).await.then_some(address) });
    join_all(asked).await.into_iter().flatten().next()
}

async fn answers_at(address: &Peer, own: &Own, disk: &Disk, channels: &PeerChannels) -> bool {
    let asking = async {
        loop {
            // One broken connection does not show that the original is down.
            match ask(address, own, channels).await {
                Some(found) => return is_other_process(disk, &found),
                None => sleep(limits::HELLO_INTERVAL).await,
            }
        }
    };
    timeout(OWN_ADDRESS_PATIENCE, asking).await.unwrap_or(false)
}

/// Returns what a member does while its original answers.
pub(super) fn wait(address: &Peer, disk: &Disk) -> Action {
    let waiting_for = format!(
        "another process to end, which answers at this member's peer address {address} with its node id {}",
        disk.node_id
    );
    Action::Wait { waiting_for, hint: Some(HINT.into()), ask_service: false }
}

/// Returns the disk of the process at `address`.
async fn ask(address: &Peer, own: &Own, channels: &PeerChannels) -> Option<Disk> {
    // Without a sender, the request is no hello, and changes nothing at its receiver.
    let request = peer::DescribeRequest { asked: own.name.clone(), ..peer::DescribeRequest::default() };
    let mut client = MembershipClient::new(channels.to_own_address(address))
        .max_decoding_message_size(limits::HELLO_BYTES);
    let response = client.describe(request).await.ok()?;
    Some(wire::described(response.into_inner()).ok()?.disk)
}

fn is_other_process(own: &Disk, found: &Disk) -> bool {
    found.cluster == own.cluster && found.node_id == own.node_id && found.boot.random != own.boot.random
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Boot, ClusterId, NodeId};

    #[test]
    fn only_the_same_member_in_another_process_is_an_original() {
        let disk = |cluster, ordinal, random| Disk {
            cluster: ClusterId(cluster),
            node_id: NodeId::new(ordinal, 1),
            boot: Boot { number: 2, random },
            ..Disk::default()
        };
        let found = [disk(7, 0, 6), disk(7, 0, 5), disk(8, 0, 6), disk(7, 1, 6)];
        assert_eq!(found.map(|found| is_other_process(&disk(7, 0, 5), &found)), [true, false, false, false]);
    }
}

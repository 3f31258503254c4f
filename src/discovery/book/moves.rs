//! Members that run at another address than the membership has for them, outside a `StatefulSet`.
//!
//! The leader opens the connections that carry its entries. So a member that restarts at a new address would hear from no
//! leader, and could not update its peer URL. Its hellos therefore name its address, which the book dials when the
//! membership's fails. A process that answers at the membership's address keeps its place: a copy of its disk that
//! runs elsewhere cannot draw its connections away.

use super::AddressBook;
use crate::discovery::Peer;
use crate::identity::Ordinal;
use crate::limits;

/// The place that a member has named in its hello.
pub(super) struct Announced {
    place: Peer,
    /// Whether the newest connection to the member leads there.
    is_used: bool,
    /// Whether it is dialled first, because another process has answered at the membership's address.
    is_first: bool,
}

impl AddressBook {
    /// Stores the place that a member of this cluster has named in its hello. Existing connections continue.
    pub(crate) fn announce(&self, place: Peer) {
        let announced = &mut self.state.lock().announced;
        let is_new = announced
            .get(&place.ordinal)
            .map_or(announced.len() < limits::PEERS, |known| known.place != place);
        if is_new && self.directory.follows_members() {
            announced.insert(place.ordinal, Announced { place, is_used: false, is_first: false });
        }
    }

    /// Returns the place at which to dial a peer, and the one to try after it.
    pub(super) fn places(&self, peer: &Peer) -> (Peer, Option<Peer>) {
        let state = self.state.lock();
        let listed = state.moved.get(&peer.ordinal).unwrap_or(peer).clone();
        match state.announced.get(&peer.ordinal).filter(|announced| announced.place != listed) {
            Some(announced) if announced.is_first => (announced.place.clone(), Some(listed)),
            announced => (listed, announced.map(|announced| announced.place.clone())),
        }
    }

    /// Notes where the newest connection to a peer leads.
    pub(super) fn note_place(&self, place: &Peer) {
        if let Some(announced) = self.state.lock().announced.get_mut(&place.ordinal) {
            announced.is_used = announced.place == *place;
        }
    }

    /// Prefers the place that the newest connection to a member does not lead to. Returns the announced place.
    pub(super) fn prefer_other_place(&self, ordinal: Ordinal) -> Option<Peer> {
        let mut state = self.state.lock();
        let announced = state.announced.get_mut(&ordinal)?;
        announced.is_first = !announced.is_used;
        Some(announced.place.clone())
    }
}

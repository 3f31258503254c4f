//! Discovery of peers: their names, their current addresses, and channels to them. Independent of consensus.
//!
//! * `peer`: the pods that can exist, by name; a fixed list for machines without DNS
//! * `timing`: when to resolve a name and which address to dial. Pure; the rules are in docs/design/dns.md
//! * `book`: addresses from DNS, from hellos, and from reports of third pods; `book::listing`: those from the
//!   API server; `book::own`: connections to this member's own address
//! * `channels`: gRPC channels that resolve the peer's address at each connect
//! * `guarded`: a connection that the address book can close

mod book;
mod channels;
mod guarded;
mod peer;
mod timing;

pub use book::{AddressBook, Presence, ServiceAnswer};
pub use channels::{Path, PeerChannels};
pub use peer::{Directory, Peer, Speaker};

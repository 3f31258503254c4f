//! Connections to this member's own peer address, at which another process may answer.

use std::io;
use std::net::SocketAddr;

use super::AddressBook;
use crate::discovery::Peer;
use crate::env::{Lookup, Stream};
use crate::limits;

impl AddressBook {
    /// Connects to a peer address of this member, as a peer would. The book keeps no trace of it, because it passes the
    /// addresses of its connections on to the peers. The caller sets the deadline.
    pub(in crate::discovery) async fn dial_own(&self, own: &Peer) -> io::Result<Box<dyn Stream>> {
        let found = match own.ip() {
            Some(address) => Lookup::At(vec![address]),
            None => self.names.lookup(&own.fqdn).await,
        };
        let mut connected = Err(io::Error::other(format!("{own} has no address")));
        let Lookup::At(addresses) = found else { return connected };
        for address in addresses.into_iter().take(limits::ADDRESSES_PER_NAME) {
            connected = self.connect(own, SocketAddr::new(address, own.port)).await;
            if connected.is_ok() {
                break;
            }
        }
        connected
    }
}

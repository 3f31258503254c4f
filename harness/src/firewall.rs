//! Firewall rules between processes on this machine. They need root and nftables.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::command::{command, succeeds};

/// The group of member 0. Loopback has no source address for each process, so groups mark the packets.
const FIRST_GROUP: usize = 61_000;

/// Returns the command prefix under which a process counts as this member.
pub fn as_member(member: usize) -> [String; 3] {
    ["setpriv".into(), format!("--regid={}", FIRST_GROUP + member), "--clear-groups".into()]
}

/// Rules that last as long as this value.
pub struct Firewall {
    table: String,
}

impl Firewall {
    /// Drops the packets that each of these members sends to its address.
    pub fn dropping(links: impl IntoIterator<Item = (usize, SocketAddr)>) -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let table = format!("ip setstone-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let mut rules =
            format!("add table {table}; add chain {table} out {{ type filter hook output priority 0; }}");
        for (member, to) in links {
            assert!(to.ip().is_loopback());
            let (group, ip, port) = (FIRST_GROUP + member, to.ip(), to.port());
            write!(rules, "; add rule {table} out meta skgid {group} ip daddr {ip} tcp dport {port} drop")
                .unwrap();
        }
        succeeds(&mut command("nft", &[&rules]));
        Self { table }
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        let deleted = command("nft", &[&format!("delete table {}", self.table)]).status();
        assert!(std::thread::panicking() || deleted.unwrap().success());
    }
}

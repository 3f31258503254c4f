//! Addresses for the servers of a test.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixListener};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};

/// Number of ports that one test process uses.
const PORTS: u16 = 200;
/// Number of such blocks. They end below the ports of connections.
const BLOCKS: u16 = 100;

/// Ports that no other test process uses.
struct Block {
    first: u16,
    /// An abstract socket that is named after the block. The system frees the name when the process ends.
    _reservation: UnixListener,
}

impl Block {
    fn reserve() -> Self {
        // Not always the lowest one, where the servers of the last test may still be ending.
        let start = (std::process::id() % u32::from(BLOCKS)) as u16;
        let mut free = (start..BLOCKS).chain(0..start).filter_map(|block| {
            let first = 10_000 + block * PORTS;
            let name = unix::SocketAddr::from_abstract_name(format!("setstone-test-ports-{first}")).unwrap();
            Some(Self { first, _reservation: UnixListener::bind_addr(&name).ok()? })
        });
        free.next().expect("other tests have reserved all ports")
    }
}

/// Returns a free address on this machine. It stays free for a server that restarts, because the system takes
/// the ports of connections from a higher range.
pub fn free_address() -> SocketAddr {
    static BLOCK: LazyLock<Block> = LazyLock::new(Block::reserve);
    static NEXT: AtomicU16 = AtomicU16::new(0);
    loop {
        let port = BLOCK.first + NEXT.fetch_add(1, Ordering::Relaxed) % PORTS;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if TcpListener::bind(address).is_ok() {
            return address;
        }
    }
}

/// Returns several free addresses.
pub fn free_addresses<const COUNT: usize>() -> [SocketAddr; COUNT] {
    [(); COUNT].map(|()| free_address())
}

/// Connects from another loopback address.
pub async fn connect_from(host: [u8; 4], to: SocketAddr) -> tokio::net::TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((host, 0).into()).unwrap();
    socket.connect(to).await.unwrap()
}

//! A relay whose requests can be made slow.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::{SECOND, pass};

/// Speed of a slow connection, in bytes per second. The clients write faster, and a request for a list takes a second.
const SLOW: usize = 1_000;

pub struct Throttle {
    pub address: SocketAddr,
    is_slow: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl Throttle {
    pub async fn start(server: SocketAddr) -> Self {
        let listener = TcpListener::bind(harness::ports::free_address()).await.unwrap();
        let (address, is_slow) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let shared = is_slow.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                connections.spawn(relay(listener.accept().await.unwrap().0, server, shared.clone()));
                while connections.try_join_next().is_some() {}
            }
        });
        Self { address, is_slow, _task: AbortOnDropHandle::new(task) }
    }

    pub fn set_slow(&self, is_slow: bool) {
        self.is_slow.store(is_slow, Ordering::Relaxed);
    }
}

/// Relays until one side closes. It reads ahead, so that the waiting bytes of a killed pod are lost with it.
async fn relay(mut client: TcpStream, server: SocketAddr, is_slow: Arc<AtomicBool>) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut to_client), (mut answers, mut to_server)) = (client.split(), server.split());
    let (queue, mut waiting) = mpsc::unbounded_channel::<Vec<u8>>();
    let receive = async {
        let mut buffer = vec![0; 64 << 10];
        while let length @ 1.. = requests.read(&mut buffer).await? {
            queue.send(buffer[..length].to_vec()).unwrap();
        }
        Ok(())
    };
    let send = async {
        while let Some(bytes) = waiting.recv().await {
            let mut rest: &[u8] = &bytes;
            while !rest.is_empty() && is_slow.load(Ordering::Relaxed) {
                pass(SECOND / 10).await;
                rest = &rest[to_server.write(&rest[..rest.len().min(SLOW / 10)]).await?..];
            }
            to_server.write_all(rest).await?;
        }
        Ok(())
    };
    tokio::select! {
        ended = receive => ended,
        ended = send => ended,
        ended = tokio::io::copy(&mut answers, &mut to_client) => ended.map(drop),
    }
}

//! A link between two regions: relays TCP after a delay, and can be cut or lead to another server.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The link. It is cut with this value.
pub struct Link {
    pub address: String,
    /// The server, and the open connections.
    state: Arc<Mutex<(Option<String>, Vec<TcpStream>)>>,
    bytes: Arc<AtomicUsize>,
}

impl Link {
    /// Starts a link that is cut. `delay` is that of each direction.
    pub fn start(delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let link = Self {
            address: listener.local_addr().unwrap().to_string(),
            state: Arc::default(),
            bytes: Arc::default(),
        };
        let (state, bytes) = (Arc::downgrade(&link.state), link.bytes.clone());
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Some(state) = state.upgrade() else { return };
                let (server, open) = &mut *state.lock();
                let Some(far) = server.as_ref().and_then(|server| TcpStream::connect(server).ok()) else {
                    continue;
                };
                relay(near.try_clone().unwrap(), far.try_clone().unwrap(), delay, bytes.clone());
                relay(far, near.try_clone().unwrap(), delay, bytes.clone());
                open.push(near);
            }
        });
        link
    }

    /// Returns the number of bytes that it has carried, in both directions.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Breaks all connections. The next ones lead to `server`, or nowhere.
    pub fn lead_to(&self, server: Option<&str>) {
        let (target, open) = &mut *self.state.lock();
        *target = server.map(Into::into);
        for stream in open.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.lead_to(None);
    }
}

fn relay(mut from: TcpStream, mut to: TcpStream, delay: Duration, carried: Arc<AtomicUsize>) {
    let _ = to.set_nodelay(true);
    let (sender, under_way) = mpsc::sync_channel::<(Instant, Vec<u8>)>(4_096);
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_ok()
        {
            carried.fetch_add(length, Ordering::Relaxed);
        }
    });
    thread::spawn(move || {
        for (arrival, bytes) in under_way {
            // The pause is the delay of the link.
            thread::sleep(arrival.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

//! A TCP balancer. As with a Service, a change of its backends affects only new connections.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, Mutex};

use harness::mock::Server;

pub struct Balancer {
    pub server: Server,
    backends: Arc<Mutex<Vec<SocketAddr>>>,
}

impl Balancer {
    pub fn start(backends: Vec<SocketAddr>) -> Self {
        let backends = Arc::new(Mutex::new(backends));
        let shared = Arc::clone(&backends);
        let server = Server::start(move |client| {
            let mut backends = shared.lock().unwrap();
            backends.rotate_left(1);
            // The client reports the failure.
            let _ = forward(&client, backends[0]);
        });
        Self { server, backends }
    }

    pub fn remove(&self, backend: SocketAddr) {
        self.backends.lock().unwrap().retain(|other| *other != backend);
    }

    /// Adds or removes a backend. The last one stays.
    pub fn set_ready(&self, backend: SocketAddr, is_ready: bool) {
        let mut backends = self.backends.lock().unwrap();
        if is_ready && !backends.contains(&backend) {
            backends.push(backend);
        } else if !is_ready && backends.len() > 1 {
            backends.retain(|other| *other != backend);
        }
    }

    pub fn add(&self, backend: SocketAddr) {
        self.backends.lock().unwrap().push(backend);
    }
}

fn forward(client: &TcpStream, backend: SocketAddr) -> io::Result<()> {
    let member = TcpStream::connect(backend)?;
    for (from, to) in [(client, &member), (&member, client)] {
        let (mut from, mut to) = (from.try_clone()?, to.try_clone()?);
        to.set_nodelay(true)?;
        // The thread ends with the connection.
        std::thread::spawn(move || {
            let _ = io::copy(&mut from, &mut to);
            to.shutdown(Shutdown::Write)
        });
    }
    Ok(())
}

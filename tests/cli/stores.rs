//! Commands for an object store on loopback, and connections to it that break.

use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use harness::mock::Server;
use harness::object_store::ObjectStore;

use super::*;

/// Runs a command with the settings of a store.
pub fn run_at(store: &ObjectStore, arguments: &[&str]) -> Output {
    run_through(store, &store.address, arguments)
}

/// Like [`run_at`], but the requests go to `address`.
pub fn run_through(store: &ObjectStore, address: &str, arguments: &[&str]) -> Output {
    run(store.settings(&mut setstone(arguments), address))
}

/// Returns the names of the backups in a folder.
pub fn objects(store: &ObjectStore, folder: &str) -> Vec<String> {
    let place = store.cloud.place(&format!("backups/{folder}"));
    let list = json(&run_at(store, &["snapshot", "list", &place, "--json"]));
    let backups = list["backups"].as_array().unwrap().iter();
    backups.map(|backup| backup["name"].as_str().unwrap().to_owned()).collect()
}

/// A server that passes bytes on to another one, and breaks connections.
pub struct Breaking {
    pub address: String,
    _server: Server,
}

/// Which bytes count, and how many pass before the connection ends.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// Requests, of all connections together. Afterwards nothing passes.
    Sent(u64),
    /// Answers, of the first connections: one for each number.
    Received(&'static [u64]),
}

impl Breaking {
    pub fn before(back: &str, limit: Limit) -> Self {
        let (sent, answers) = match limit {
            Limit::Sent(bytes) => (bytes, &[][..]),
            Limit::Received(limits) => (u64::MAX, limits),
        };
        let (back, left, mut answers) = (back.to_owned(), Arc::new(Mutex::new(sent)), answers.iter());
        let server = Server::start(move |client| {
            let answered = answers.next().copied().unwrap_or(u64::MAX);
            let (left, server) = (left.clone(), TcpStream::connect(&back).unwrap());
            // The thread ends with the command that has connected.
            std::thread::spawn(move || pass(&client, &server, answered, &left));
        });
        Self { address: server.address.to_string(), _server: server }
    }
}

/// Passes bytes on in both directions until one of the limits is reached, or a side ends.
fn pass(client: &TcpStream, server: &TcpStream, answered: u64, left: &Mutex<u64>) {
    let end = || {
        let _ = server.shutdown(std::net::Shutdown::Both);
        let _ = client.shutdown(std::net::Shutdown::Both);
    };
    std::thread::scope(|threads| {
        threads.spawn(|| {
            let _ = std::io::copy(&mut server.take(answered), &mut &*client);
            end();
        });
        let mut buffer = vec![0; 64 << 10];
        let mut from = client;
        while let Ok(read @ 1..) = from.read(&mut buffer) {
            let mut left = left.lock().unwrap();
            *left = left.saturating_sub(read as u64);
            if *left == 0 || (&mut &*server).write_all(&buffer[..read]).is_err() {
                break;
            }
        }
        end();
    });
}

//! Requests that a session can make over TCP. Each is one line, and so is the answer. `CONTROL` holds the
//! address.
//!
//! * `kill-leader`: kills the leader's process; answers its endpoint
//! * `restart`: starts the stopped members; answers `ok` when all serve
//! * `leader`: answers the endpoint of the leader
//! * `another`: prepares a fourth member for the session to add; answers its peer address as `host:port`
//! * `start-added`: starts that member
//! * `forget`: stops it for good

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};

use harness::Cluster;
use harness::mock::Server;

/// Starts a server for these requests. It answers one at a time, because a session waits for each answer.
pub fn listen(cluster: Arc<Mutex<Cluster>>) -> Server {
    Server::start(move |stream| drop(answer(&stream, &cluster)))
}

fn answer(mut stream: &TcpStream, cluster: &Mutex<Cluster>) -> std::io::Result<()> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let mut cluster = cluster.lock().unwrap();
    let text = match line.trim() {
        "kill-leader" => {
            let leader = cluster.kill_leader();
            cluster[leader].client.to_string()
        }
        "restart" => {
            cluster.start_stopped("new");
            "ok".to_owned()
        }
        "leader" => cluster[cluster.leader()].client.to_string(),
        "another" => cluster.add("m3").peer_url().trim_start_matches("http://").to_owned(),
        "start-added" => {
            cluster.spawn_stopped("existing");
            "ok".to_owned()
        }
        "forget" => {
            cluster.pop().unwrap();
            "ok".to_owned()
        }
        other => format!("unknown: {other}"),
    };
    writeln!(stream, "{text}")
}

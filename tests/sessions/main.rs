//! Runs sessions of clients in other languages. Each has its own cluster of three, whose leader is killed and
//! restarted during the session.
//!
//! The programs are in `tests/clients`. `SETSTONE_BIN` may name another binary for the members, and
//! `SETSTONE_STORE=DIR/etcd` runs a session against etcd itself.
//!
//! * `session.rs`: one program and its cluster, with a deadline
//! * `control.rs`: the requests of a session, over TCP
//! * `keys_page.rs`: a browser with the keys page, whose script starts its own members
//! * `languages.rs`: how programs are built and started
//! * `unnoticed.rs`: clients without retries run through planned operations
//! * `links.rs`: the same clients beside a broken link between members
//! * `pods_page.rs`: a browser with the pods page, whose script starts its own members
//! * `balancer.rs`: one address for all members

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, clippy::disallowed_methods)]

mod balancer;
mod control;
mod keys_page;
mod languages;
mod links;
mod pods_page;
mod session;
#[path = "../support/mod.rs"]
mod support;
mod unnoticed;

use std::path::PathBuf;
use std::process::Command;

use languages::command;
use session::{built, folder, session};

/// Returns the program of the members under test.
fn store() -> Vec<String> {
    harness::etcd::program(support::measured_binary)
}

#[test]
#[ignore = "slow and weekly clients: needs etcd"]
fn etcdctl() {
    let mut run = Command::new("bash");
    run.arg(folder("etcdctl").join("session.sh")).env("ETCD_BIN", harness::command::etcd_directory());
    session("etcdctl", Vec::new(), run);
}

#[test]
#[ignore = "slow and weekly clients: needs go"]
fn go() {
    let binary = built("go").join("session");
    let mut build = command("go", &["build", "-mod=readonly", "-trimpath", "-o"], "go");
    build.arg(&binary).arg(".").env("CGO_ENABLED", "0");
    session("go", vec![build], Command::new(binary));
}

#[test]
#[ignore = "weekly clients: needs mvn"]
fn java() {
    let (prepare, run) = languages::java("Session");
    session("java", prepare, run);
}

#[test]
#[ignore = "weekly clients: needs npm"]
fn node() {
    let (prepare, run) = languages::node("node", "session.js");
    session("node", prepare, run);
}

/// Returns the path of the first installed browser of the Chromium family.
fn chromium() -> Option<PathBuf> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let named = ["chromium", "chromium-browser", "google-chrome"];
    let mut all = std::env::split_paths(&paths).flat_map(|path| named.map(|name| path.join(name)));
    all.find(|program| program.is_file())
}

#[test]
#[ignore = "slow and weekly clients: needs npm, chromium"]
fn browser() {
    let chromium = chromium().expect("Chromium must be on the PATH");
    let (prepare, mut run) = languages::node("browser", "session.js");
    run.env("CHROMIUM", chromium);
    session("browser", prepare, run);
}

/// Runs a session in Python, with its packages in a virtual environment.
fn python(name: &str) {
    let (prepare, run) = languages::python(name, &format!("{name}_session.py"));
    session(&format!("python-{name}"), prepare, run);
}

#[test]
#[ignore = "weekly clients: needs python3"]
fn python_etcd3() {
    python("etcd3");
}

#[test]
#[ignore = "weekly clients: needs python3"]
fn python_aetcd() {
    python("aetcd");
}

#[test]
#[ignore = "weekly clients: needs python3"]
fn python_etcd3gw() {
    python("etcd3gw");
}

#[test]
#[ignore = "weekly clients: needs python3"]
fn patroni() {
    python("patroni");
}

//! Runs sessions of clients in other languages. Each has its own cluster of three, whose leader is killed and
//! restarted during the session.
//!
//! `SETSTONE_BIN` names the binary. A missing language fails its test; to run only some, name them. The test of the web
//! pages runs only with `--ignored` or `--include-ignored`.

mod world;

use std::path::PathBuf;
use std::process::Command;

use world::languages::{self, command};
use world::session::{built, folder, session};

#[test]
fn etcdctl() {
    let mut run = Command::new("bash");
    run.arg(folder("etcdctl").join("session.sh")).env("ETCD_BIN", harness::command::etcd_directory());
    session("etcdctl", Vec::new(), run);
}

#[test]
fn go() {
    let binary = built("go").join("session");
    let mut build = command("go", &["build", "-mod=readonly", "-trimpath", "-o"], "go");
    build.arg(&binary).arg(".").env("CGO_ENABLED", "0");
    session("go", vec![build], Command::new(binary));
}

#[test]
fn java() {
    let (prepare, run) = languages::java("Session");
    session("java", prepare, run);
}

#[test]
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
#[ignore = "slow: needs chromium"]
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
fn python_etcd3() {
    python("etcd3");
}

#[test]
fn python_aetcd() {
    python("aetcd");
}

#[test]
fn python_etcd3gw() {
    python("etcd3gw");
}

#[test]
fn patroni() {
    python("patroni");
}

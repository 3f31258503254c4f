//! Runs sessions of clients in other languages. Each has its own cluster of three, whose leader is killed and
//! restarted during the session.
//!
//! `SETSTONE_BIN` names the binary. A missing language fails its test; to run only some, name them. The test of the web
//! pages runs only with `--ignored` or `--include-ignored`.

mod world;

use std::path::PathBuf;
use std::process::Command;

use world::session::{built, folder, session};

fn command(program: &str, arguments: &[&str], language: &str) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder(language));
    command
}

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
    let target = built("java");
    let goals = ["--batch-mode", "--quiet", "compile", "dependency:copy-dependencies"];
    let mut build = command("mvn", &goals, "java");
    build.arg(format!("-DbuildDirectory={}", target.display()));
    let mut run = Command::new("java");
    run.arg("-cp").arg(format!("{0}/classes:{0}/dependency/*", target.display())).arg("Session");
    session("java", vec![build], run);
}

#[test]
fn node() {
    let target = built("node");
    let mut copy = command("cp", &["-r", "package.json", "package-lock.json", "session.js"], "node");
    copy.arg(&target);
    let mut install = Command::new("npm");
    install.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(&target);
    let mut run = Command::new("node");
    run.arg("session.js").current_dir(&target);
    session("node", vec![copy, install], run);
}

/// Returns the path of the first installed browser of the Chromium family.
fn chromium() -> Option<PathBuf> {
    let paths = std::env::var_os("PATH").unwrap_or_default();
    let named = ["chromium", "chromium-browser", "google-chrome"];
    let mut all = std::env::split_paths(&paths).flat_map(|path| named.map(|name| path.join(name)));
    all.find(|program| program.is_file())
}

#[test]
#[ignore = "needs Chromium"]
fn browser() {
    let chromium = chromium().expect("Chromium must be on the PATH");
    let target = built("browser");
    let mut copy = command("cp", &["package.json", "package-lock.json", "session.js"], "browser");
    copy.arg(&target);
    let mut install = Command::new("npm");
    install.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(&target);
    let mut run = Command::new("node");
    run.arg("session.js").current_dir(&target).env("CHROMIUM", chromium);
    session("browser", vec![copy, install], run);
}

/// Runs a session in Python, with its packages in a virtual environment.
fn python(name: &str) {
    let environment = built(&format!("python-{name}"));
    let create = {
        let mut create = Command::new("python3");
        create.args(["-m", "venv"]).arg(&environment);
        create
    };
    let bin = environment.join("bin");
    let mut install = Command::new(bin.join("pip"));
    install
        .args(["install", "--quiet", "--disable-pip-version-check", "--no-deps", "-r"])
        .arg(folder("python").join(format!("{name}.txt")));
    let mut run = Command::new(bin.join("python"));
    run.arg("-u").arg(folder("python").join(format!("{name}_session.py")));
    session(&format!("python-{name}"), vec![create, install], run);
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

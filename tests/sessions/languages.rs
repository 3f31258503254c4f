//! Programs in other languages. Each function returns the commands that prepare a program, and the one that runs it.
//!
//! Each program has its own folder for build results, because tests run at the same time.

use std::process::Command;

use super::session::{built, folder};

/// Returns a command that runs in the folder of a language.
pub fn command(program: &str, arguments: &[&str], language: &str) -> Command {
    let mut command = Command::new(program);
    command.args(arguments).current_dir(folder(language));
    command
}

pub fn java(class: &str) -> (Vec<Command>, Command) {
    let target = built(&format!("java-{class}"));
    let goals = ["--batch-mode", "--quiet", "compile", "dependency:copy-dependencies"];
    let mut build = command("mvn", &goals, "java");
    build.arg(format!("-DbuildDirectory={}", target.display()));
    let mut run = Command::new("java");
    run.arg("-cp").arg(format!("{0}/classes:{0}/dependency/*", target.display())).arg(class);
    (vec![build], run)
}

pub fn node(package: &str, script: &str) -> (Vec<Command>, Command) {
    let target = built(&format!("{package}-{script}"));
    let mut copy = command("cp", &["-R", "package.json", "package-lock.json", script], package);
    copy.arg(&target);
    let mut install = Command::new("npm");
    install.args(["ci", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(&target);
    let mut run = Command::new("node");
    run.arg(script).current_dir(&target);
    (vec![copy, install], run)
}

pub fn python(package: &str, script: &str) -> (Vec<Command>, Command) {
    let environment = built(&format!("python-{package}-{script}"));
    let mut create = Command::new("python3");
    create.args(["-m", "venv"]).arg(&environment);
    let bin = environment.join("bin");
    let mut install = Command::new(bin.join("pip"));
    install
        .args(["install", "--quiet", "--disable-pip-version-check", "--no-deps", "-r"])
        .arg(folder("python").join(format!("{package}.txt")));
    let mut run = Command::new(bin.join("python"));
    run.arg("-u").arg(folder("python").join(script));
    (vec![create, install], run)
}

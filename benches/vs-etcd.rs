//! Starts `benches/in-use/run` with the binary that Cargo has built, and passes on the arguments.
//!
//! `cargo bench --bench vs-etcd -- --etcd DIR`. Without `--etcd` and `ETCD_BIN`, only Setstone is measured.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/in-use/run");

fn main() -> ExitCode {
    // Cargo adds `--bench`.
    let arguments: Vec<_> = env::args_os().skip(1).filter(|argument| argument != "--bench").collect();
    let mut run = Command::new(SCRIPT);
    run.args(["--setstone", env!("CARGO_BIN_EXE_setstone"), "--data", env!("CARGO_TARGET_TMPDIR")]);
    run.arg("--etcd").arg(env::var_os("ETCD_BIN").unwrap_or_default());
    // A plain `cargo bench` must succeed without Go, and without `protoc`, which the Rust client needs.
    if arguments.is_empty() {
        if Command::new("go").arg("version").output().is_err() {
            eprintln!("vs-etcd is skipped, because it needs Go");
            return ExitCode::SUCCESS;
        }
        run.arg("--rust-load=");
    }
    eprintln!("cannot start {SCRIPT}: {}", run.args(arguments).exec());
    ExitCode::FAILURE
}

//! The files from which users build and run the program outside Kubernetes.

use std::process::{Command, Output};

use harness::command::{assert_fails, code, run, stderr, stdout};

use super::root;

/// Stand-ins for the tools of `packages/binary`. Cargo prints its arguments, and makes a program that exits with `STATUS`.
const TOOLS: &str = r#"
rustc() { echo "host: $HOST-unknown-linux-gnu"; }
rustup() { echo x86_64-unknown-linux-gnu; }
cc() { cat > /dev/null; echo "$GLIBC"; }
x86_64-linux-gnu-gcc() { cc; }
cargo() {
  echo "linker=${CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER:-} $*"
  while [ "$1" != --profile ]; do shift; done
  local folder=$CARGO_TARGET_DIR/x86_64-unknown-linux-gnu/$2
  mkdir -p "$folder"
  printf '#!/bin/sh\nexit %s\n' "$STATUS" > "$folder/setstone"
  chmod +x "$folder/setstone"
}
"#;

/// Runs a copy of `packages/binary` for x86-64, by default on such a machine with glibc 2.36.
fn build(variables: &[(&str, &str)]) -> Output {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("packages")).unwrap();
    std::fs::copy(root().join("packages/binary"), folder.path().join("packages/binary")).unwrap();
    std::fs::write(folder.path().join("tools"), TOOLS).unwrap();
    let mut bash = Command::new("bash");
    bash.current_dir(&folder).env_clear().env("PATH", std::env::var_os("PATH").unwrap());
    bash.envs([("HOST", "x86_64"), ("GLIBC", "36"), ("STATUS", "0")]).envs(variables.iter().copied());
    run(bash.args(["-c", ". ./tools; . packages/binary", "packages/binary", "x86_64"]))
}

fn lines(path: &str) -> Vec<String> {
    std::fs::read_to_string(root().join(path)).unwrap().lines().map(Into::into).collect()
}

#[test]
fn systemd_never_gives_a_member_up() {
    let unit = lines("packages/setstone.service");
    // systemd reads this setting only in the first section.
    assert!(
        unit.iter().take_while(|line| *line != "[Service]").any(|line| line == "StartLimitIntervalSec=0")
    );
}

#[test]
fn no_checkout_converts_the_ends_of_lines() {
    assert!(lines(".gitattributes").contains(&"* -text".into()));
}

#[test]
fn a_cross_build_gets_no_flags_of_lld_and_is_not_run() {
    assert!(stderr(&build(&[])).contains("--icf=all"));
    let cross = build(&[("HOST", "aarch64"), ("STATUS", "126")]);
    assert_eq!(code(&cross), 0, "{cross:?}");
    let arguments = stderr(&cross);
    assert!(
        arguments.contains("linker=x86_64-linux-gnu-gcc ") && !arguments.contains("--icf"),
        "{arguments}"
    );
}

#[test]
fn a_program_that_does_not_start_fails_the_build() {
    let crashed = build(&[("STATUS", "139")]);
    assert_fails(&crashed, 1, "does not start: exit status 139");
    assert_eq!(stdout(&crashed), "");
}

#[test]
fn relocations_are_packed_only_for_a_glibc_that_reads_them() {
    for (minor, is_packed) in [("36", true), ("35", false), ("__GLIBC_MINOR__", false)] {
        let built = build(&[("GLIBC", minor)]);
        assert_eq!(
            (code(&built), stderr(&built).contains("pack-relative-relocs")),
            (0, is_packed),
            "{built:?}"
        );
    }
}

#[test]
fn a_build_argument_selects_the_quicker_profile() {
    let mut stage = lines("Dockerfile").into_iter().skip_while(|line| !line.ends_with(" AS build"));
    assert!(stage.any(|line| line == "ARG BUILD_PROFILE=dist"));
    assert!(stage.any(|line| line.contains("$(packages/binary ")));
    assert!(stdout(&build(&[])).ends_with("/dist/setstone\n"));
    assert!(lines("docs/installing.md").iter().any(|line| line.contains("--build-arg BUILD_PROFILE=quick ")));
    let quick = build(&[("BUILD_PROFILE", "quick")]);
    assert!(stdout(&quick).ends_with("/quick/setstone\n"), "{quick:?}");
    assert_fails(&build(&[("BUILD_PROFILE", "fast")]), 2, "use dist or quick");
}

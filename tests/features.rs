//! The tests share the compiled crates of `cargo run`, and no build for use has the features that they add.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, missing_docs)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Files and folders with commands that users and measurements run.
const COMMANDS: [&str; 8] =
    [".ci", "CONTRIBUTING.md", "Dockerfile", "README.md", "benches/in-use", "docs", "k8s", "packages"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the crates that a build links, each with its version and its features.
fn crates(flags: &str) -> BTreeSet<String> {
    tree(&format!("--edges=no-proc-macro {flags}"))
}

fn tree(flags: &str) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"]);
    let lines = harness::command::succeeds(tree.args(flags.split_whitespace()).current_dir(root()));
    lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn has_test_features(crates: &BTreeSet<String>) -> bool {
    crates.iter().any(|line| line.starts_with("setstone-test-features ") || line.contains("test-util"))
}

#[test]
fn the_tests_change_no_feature_of_the_playground() {
    let of_tests = crates("--edges=normal,dev");
    let of_playground = crates("--edges=normal");
    let built_again: Vec<_> = of_playground.difference(&of_tests).collect();
    assert!(built_again.is_empty(), "name their new features in harness/features: {built_again:#?}");
    assert!(has_test_features(&of_playground));
}

/// With `lto = "off"`, Cargo gives a crate of a build script other flags once the program links it too. It would then
/// build our build script again, and so the library.
#[test]
fn the_tests_link_no_crate_that_only_build_scripts_and_macros_of_the_playground_use() {
    let only_for_building = &tree("--edges=normal,build") - &crates("--edges=normal");
    let built_again = &only_for_building & &crates("--edges=normal,dev");
    assert!(built_again.is_empty(), "name them in harness/features: {built_again:#?}");
}

/// `cargo install` and a dependent program select the features of one package, as `--package` does.
#[test]
fn a_package_alone_has_no_test_feature() {
    for package in ["setstone", "setstone-client"] {
        let alone = crates(&format!("--edges=normal --package {package}"));
        assert!(alone.iter().any(|line| line.starts_with("tokio ")));
        assert!(!has_test_features(&alone), "{package}: {alone:#?}");
    }
}

fn files(path: PathBuf) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path];
    }
    std::fs::read_dir(path).unwrap().flat_map(|entry| files(entry.unwrap().path())).collect()
}

#[test]
fn optimized_builds_name_their_package() {
    let mut found = 0;
    for path in COMMANDS.into_iter().flat_map(|path| files(root().join(path))) {
        let text = String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned();
        for rest in text.split("cargo ").skip(1) {
            let command = rest.split(['`', '\n', '&', ';']).next().unwrap();
            let has = |words: &[&str]| words.iter().any(|word| command.contains(word));
            let builds = ["build ", "run ", "rustc "].iter().any(|verb| command.starts_with(verb));
            if builds && has(&["--release", "--profile"]) {
                found += 1;
                let names_it = has(&["-p setstone", "--package setstone", "--manifest-path"]);
                assert!(names_it, "{}: `cargo {command}` needs `-p setstone`", path.display());
            }
        }
    }
    assert!(found > 0);
}

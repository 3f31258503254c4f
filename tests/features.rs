//! The tests share the compiled crates of `cargo run`, and no build for use has the features that they add.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, missing_docs)]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Files and folders with commands that users and measurements run.
const COMMANDS: [&str; 9] = [
    ".ci",
    "CONTRIBUTING.md",
    "Dockerfile",
    "README.md",
    "benches/README.md",
    "benches/in-use",
    "docs",
    "k8s",
    "packages",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Edges of `cargo tree` to all that a build compiles, and to what it links into its programs.
const COMPILED: &str = "--edges=normal,build";
const LINKED: &str = "--edges=normal,no-proc-macro";

/// Crates, each with its version and its features.
type Crates = BTreeSet<String>;

/// Returns the output of `cargo tree`. An empty line separates the trees of two packages.
fn trees(flags: &str) -> String {
    let mut tree = Command::new(env!("CARGO"));
    // Without a target, a crate that macros and programs use with equal features shows the dependencies of only one.
    tree.args(["tree", "--frozen", "--target=host-tuple", "--prefix=none", "--format={p} {f}"]);
    harness::command::succeeds(tree.args(flags.split_whitespace()).current_dir(root()))
}

fn crates(tree: &str) -> Crates {
    tree.lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect()
}

/// `cargo run` takes its features from all default members, but builds only the package `setstone`.
fn of_cargo_run(edges: &str) -> Crates {
    let all = trees(edges);
    // Later trees leave out what an earlier one shows.
    let first = all.split("\n\n").next().unwrap();
    assert!(first.starts_with("setstone v"), "{first}");
    crates(first)
}

fn of_cargo_test(edges: &str) -> Crates {
    crates(&trees(&format!("{edges},dev")))
}

/// `cargo install` and a dependent program select the features of one package, as `--package` does.
fn of_package(package: &str) -> Crates {
    crates(&trees(&format!("{LINKED} --package {package}")))
}

fn has_test_features(crates: &Crates) -> bool {
    crates.iter().any(|line| line.starts_with("setstone-test-features ") || line.contains("test-util"))
}

#[test]
fn the_tests_change_no_feature_of_cargo_run() {
    for edges in [COMPILED, LINKED] {
        let built_again = &of_cargo_run(edges) - &of_cargo_test(edges);
        assert!(built_again.is_empty(), "name their new features in harness/features: {built_again:#?}");
    }
    assert!(has_test_features(&of_cargo_run(LINKED)));
}

/// With `lto = "off"`, Cargo gives a crate of a build script or macro other flags once a program links it too. It then
/// builds that crate again, and all that depend on it. `harness/features` cannot help: `cargo run` does not link it.
#[test]
fn the_tests_link_no_crate_that_only_build_scripts_and_macros_of_cargo_run_use() {
    let only_for_building = &of_cargo_run(COMPILED) - &of_cargo_run(LINKED);
    let built_again = &only_for_building & &of_cargo_test(LINKED);
    assert!(
        built_again.is_empty(),
        "move the tests that need them out of the default members: {built_again:#?}"
    );
}

/// Otherwise code for tests, such as their tiny thresholds, would run in the playground.
#[test]
fn cargo_run_gives_our_packages_only_the_features_of_cargo_install() {
    let mut added = &of_cargo_run(LINKED) - &of_package("setstone");
    added.retain(|line| line.starts_with("setstone"));
    assert!(added.is_empty(), "pass what the tests need as values: {added:#?}");
}

#[test]
fn a_package_alone_has_no_test_feature() {
    for package in ["setstone", "setstone-client"] {
        let alone = of_package(package);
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

//! The package `setstone-client`: its types, its files, and the number of crates that it needs.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, missing_docs)]

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// Maximum number of crates without the feature `p521`, the client and its two parts included.
const CRATES: usize = 102;
/// Maximum number of crates that the feature `p521` adds.
const CRATES_OF_P521: usize = 28;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Runs a command of cargo for the client, and returns its output.
fn cargo(arguments: &str) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(arguments.split_whitespace()).args(["--package", "setstone-client", "--frozen"]);
    harness::command::succeeds(cargo.current_dir(root()))
}

#[test]
fn the_client_needs_few_crates() {
    for (features, most) in [("--no-default-features", CRATES), ("", CRATES + CRATES_OF_P521)] {
        let tree = cargo(&format!("tree --edges normal,build --prefix none {features}"));
        let crates: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
        assert!(crates.len() <= most, "{} crates, but the limit is {most}: {crates:#?}", crates.len());
    }
}

#[test]
fn the_package_has_its_own_files_and_the_licences() {
    let list = cargo("package --list --allow-dirty");
    let (sources, others): (Vec<_>, Vec<_>) = list.lines().partition(|file| file.starts_with("src/"));
    let others: Vec<_> = others
        .into_iter()
        .filter(|file| !file.starts_with(".cargo") && !file.starts_with("Cargo."))
        .collect();
    assert_eq!(others, ["LICENSE-APACHE", "LICENSE-MIT", "README.md"]);
    let client = root().canonicalize().unwrap().join("crates/client");
    for file in sources.iter().chain(&others).map(|file| client.join(file)) {
        assert_eq!(file.canonicalize().unwrap(), file, "a symbolic link");
    }
    for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
        assert!(
            std::fs::read(client.join(licence)).unwrap() == std::fs::read(root().join(licence)).unwrap(),
            "{licence}"
        );
    }
}

/// Compiles only if both packages have the same types and traits.
const _: fn(
    setstone::client::Embedded,
    setstone::Error,
) -> (Box<dyn setstone_client::client::Client>, setstone_client::Error) =
    |store, error| (Box::new(store), error);

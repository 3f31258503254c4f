//! Every ignored test has a mark, and a script in `.ci` runs the tier that the mark names.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, missing_docs)]

use std::path::{Path, PathBuf};

/// Flags with which `.ci/tests` builds the tests below a path.
const BUILDS: [(&str, &str); 8] = [
    ("tests/cluster/life/", "--test cluster"),
    ("tests/clients/", "--manifest-path tests/clients/Cargo.toml"),
    ("src/simulation/", "--features simulation"),
    ("src/fuzzing", "--features simulation"),
    ("simulator/tests/simulation/", "--manifest-path simulator/Cargo.toml --test simulation"),
    ("tests/membership_model/", "--features simulation"),
    ("simulator/", "--manifest-path simulator/Cargo.toml"),
    ("src/bin/setstone/tools/fuzzing/", "--features simulation"),
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned()
}

/// Returns the files below a folder, except those that a build made.
fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .filter(|path| !path.ends_with("target"))
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}

/// Returns whether a line of a script runs all tests of a tier that need these flags.
fn runs(line: &str, tier: &str, build: &str) -> bool {
    let Some((before, command)) = line.split_once(".ci/tests ") else { return false };
    let command = command.split([';', '&', '|', ')']).next().unwrap().replace("--test-threads 1", "");
    let expected = format!("--tier {tier} {build}");
    !before.contains('#') && command.split_whitespace().eq(expected.split_whitespace())
}

/// Returns what is wrong with the attribute that ignores a test in this file.
fn fault(attribute: &str, file: &str, scripts: &str) -> Option<String> {
    let Some(mark) = attribute.strip_prefix("#[ignore = \"").and_then(|rest| rest.strip_suffix("\"]")) else {
        return Some("it has no mark".to_owned());
    };
    if mark.starts_with("no test: ") {
        return None;
    }
    let build = BUILDS.iter().find(|(path, _)| file.starts_with(path)).map_or("", |(_, flags)| flags);
    let tiers = mark.split_once(": needs ").map_or(mark, |(tiers, _)| tiers);
    tiers.split(" and ").find_map(|written| {
        let Some(tier) = written.strip_prefix("weekly ").or((written == "slow").then_some(written)) else {
            return Some(format!("`{written}` is neither `slow` nor `weekly STEP`"));
        };
        let is_run = scripts.lines().any(|line| runs(line, tier, build));
        (!is_run).then(|| format!("no script has `.ci/tests --tier {tier} {build}`"))
    })
}

#[test]
fn a_script_runs_every_ignored_test() {
    let scripts: String = files(&root().join(".ci")).iter().map(|path| read(path)).collect();
    let sources = ["src", "crates", "examples", "simulator", "tests"]
        .map(|folder| files(&root().join(folder)))
        .concat();
    let mut found = 0;
    let mut faults = Vec::new();
    for path in sources.iter().filter(|path| path.extension().is_some_and(|extension| extension == "rs")) {
        let file = path.strip_prefix(root()).unwrap().to_str().unwrap();
        for attribute in read(path).lines().map(str::trim).filter(|line| line.starts_with("#[ignore")) {
            found += 1;
            faults.extend(
                fault(attribute, file, &scripts).map(|fault| format!("{file}: {attribute}: {fault}")),
            );
        }
    }
    assert!(found > 0, "no ignored test was found");
    assert!(faults.is_empty(), "see the tiers in CONTRIBUTING.md: {faults:#?}");
}

#[test]
fn a_mark_counts_only_if_a_script_runs_its_whole_tier() {
    let scripts = "
        .ci/tests --tier slow
        lag) .ci/tests --tier lag --test-threads 1 ;;
        .ci/tests --tier pages --test node
        .ci/tests --tier large folders::
        # .ci/tests --tier traces
    ";
    for (mark, file, is_run) in [
        (r#" = "slow""#, "src/a.rs", true),
        (r#" = "slow and weekly lag: needs etcd, root""#, "tests/cli/a.rs", true),
        (r#" = "no test: a pod""#, "src/a.rs", true),
        ("", "src/a.rs", false),
        (r#" = "needs etcd""#, "src/a.rs", false),
        (r#" = "lag""#, "src/a.rs", false),
        (r#" = "slow and weekly unknown""#, "src/a.rs", false),
        (r#" = "weekly pages""#, "src/a.rs", false),
        (r#" = "weekly large""#, "src/a.rs", false),
        (r#" = "weekly traces""#, "src/a.rs", false),
        (r#" = "slow""#, "tests/clients/tests/a.rs", false),
        (r#" = "slow""#, "simulator/tests/simulation/a.rs", false),
    ] {
        assert_eq!(fault(&format!("#[ignore{mark}]"), file, scripts).is_none(), is_run, "{mark} in {file}");
    }
}

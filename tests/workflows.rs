//! The scheduled workflow runs every step of `.ci/all`.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, missing_docs)]

use std::path::Path;

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

fn sorted<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut names: Vec<_> = names.collect();
    names.sort_unstable();
    names
}

/// Returns the steps that the script implements, which are the patterns of its `case`.
fn steps(script: &str) -> Vec<&str> {
    let (_, cases) = script.split_once("case $name in\n").unwrap();
    let (cases, _) = cases.split_once("    *)").unwrap();
    sorted(cases.split(";;").filter_map(|case| Some(case.split_once(')')?.0.trim())))
}

#[test]
fn each_step_is_in_exactly_one_part() {
    let workflow: serde_json::Value = serde_saphyr::from_str(&read(".github/workflows/all.yml")).unwrap();
    let parts = workflow.pointer("/jobs/part/strategy/matrix/steps").unwrap().as_array().unwrap();
    let scheduled = sorted(parts.iter().flat_map(|part| part.as_str().unwrap().split_whitespace()));
    assert_eq!(scheduled, steps(&read(".ci/all")));
}

#[test]
fn without_arguments_the_script_runs_every_step() {
    let script = read(".ci/all");
    let defaults = script.lines().find_map(|line| line.strip_prefix("[ $# -gt 0 ] || set -- ")).unwrap();
    assert_eq!(sorted(defaults.split_whitespace()), steps(&script));
}

#[test]
fn each_version_of_a_language_is_the_same_everywhere() {
    let action: serde_json::Value =
        serde_saphyr::from_str(&read(".github/actions/prepare/action.yml")).unwrap();
    let steps = action.pointer("/runs/steps").unwrap().as_array().unwrap();
    let version = |name: &str| steps.iter().find_map(|step| step["with"][name].as_str()).unwrap();
    let modules = ["benches/in-use", "tests/clients/go", "tests/collector", "tests/tools/apiserver"];
    for module in
        modules.into_iter().chain(["tests/tools/etcd", "tests/tools/etcd/3.5", "tests/tools/etcd/3.6"])
    {
        let expected = format!("\ngo {}.0\n", version("go-version"));
        assert!(read(&format!("{module}/go.mod")).contains(&expected), "{module}");
    }
    assert!(read("tests/clients/java/pom.xml").contains(&format!("release>{}<", version("java-version"))));
    let rust = env!("CARGO_PKG_RUST_VERSION");
    let dockerfile = read("Dockerfile");
    let images: Vec<_> =
        dockerfile.split_whitespace().filter_map(|word| word.strip_prefix("rust:")).collect();
    assert_eq!(images, [rust; 2]);
    for workflow in ["all", "ci", "release"] {
        let text = read(&format!(".github/workflows/{workflow}.yml"));
        assert!(!text.contains("actions/setup-") && !text.contains("rustup"), "{workflow}");
    }
}

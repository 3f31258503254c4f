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

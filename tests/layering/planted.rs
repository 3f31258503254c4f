//! No planted bug stands in the product, and each variant of `Bug` stands at a seam, has a patch, or is replaced by a test.

use std::path::{Path, PathBuf};

use super::{code, sources};

const PATCHES: &str = "tests/planted";
const BUGS: &str = "src/simulation/bugs.rs";
const SCENARIOS: &str = "simulator/src/scenarios/mod.rs";
const PLANTING: &str = "simulator/src/planting.rs";

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// Returns the code of each file in a folder, with its path from the root of the repository.
fn code_in(folder: &str) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    sources(&root().join(folder), &mut files);
    let with_code = |file: &PathBuf| {
        (file.strip_prefix(root()).unwrap().to_owned(), code(&std::fs::read_to_string(file).unwrap()))
    };
    files.iter().map(with_code).collect()
}

/// Returns the names that follow `Bug::`.
fn named_bugs(code: &str) -> impl Iterator<Item = &str> {
    code.split("Bug::").skip(1).filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric()).next())
}

/// Returns the name and the text of each patch.
fn patches() -> Vec<(String, String)> {
    let names = std::fs::read_dir(root().join(PATCHES)).unwrap().map(|file| file.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap());
    names.map(|name| (name.replace(".patch", ""), read(&format!("{PATCHES}/{name}")))).collect()
}

#[test]
fn the_product_contains_no_planted_bug() {
    for (file, code) in [code_in("src"), code_in("crates")].concat() {
        if !file.starts_with("src/simulation") {
            for word in ["Bug::", "Cure::"] {
                assert!(!code.contains(word), "{}: move `{word}…` to a patch", file.display());
            }
        }
    }
}

#[test]
fn every_patch_applies() {
    for (name, patch) in patches() {
        for file in patch.split("\n--- a/").skip(1) {
            let source = read(file.lines().next().unwrap());
            for hunk in file.split("\n@@").skip(1) {
                let lines = hunk.lines().skip(1).filter(|line| !line.starts_with('+'));
                let before =
                    lines.map(|line| line.get(1..).unwrap_or_default()).collect::<Vec<_>>().join("\n");
                assert!(source.contains(&before), "{PATCHES}/{name}.patch expects:\n{before}");
            }
        }
    }
}

#[test]
fn every_bug_is_planted_or_retired() {
    let (mut files, patches) = ([code_in("src"), code_in("simulator/src")].concat(), patches());
    files.retain(|(file, _)| [PLANTING, BUGS, SCENARIOS].iter().all(|list| file != Path::new(list)));
    let at_seams: Vec<&str> = files.iter().flat_map(|(_, code)| named_bugs(code)).collect();
    let (declared, planting) = (code(&read(BUGS)), read(PLANTING));
    let (patched, retired) = planting.split_once("const RETIRED").unwrap();
    let scenarios = read(SCENARIOS);
    let variants = declared.split("\nbugs! {").nth(1).unwrap().split('}').next().unwrap();
    let bugs: Vec<&str> = variants.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    assert!(bugs.len() > 20, "the bugs were not found: {bugs:?}");
    for bug in bugs {
        let has_patch = patches.iter().any(|(name, _)| name == bug);
        assert_eq!(has_patch, named_bugs(patched).any(|name| name == bug), "{bug} in {PLANTING}");
        let is_planted = has_patch || at_seams.contains(&bug);
        assert_ne!(is_planted, named_bugs(retired).any(|name| name == bug), "{bug}: plant or retire it");
        assert_eq!(is_planted, named_bugs(&scenarios).any(|name| name == bug), "{bug} in {SCENARIOS}");
    }
}

#[test]
fn every_patch_has_a_scenario() {
    let scenarios = read(SCENARIOS);
    for (name, _) in patches().iter().filter(|(name, _)| name != "_base") {
        assert!(scenarios.contains(&format!("::{name}) =>")), "{name} in {SCENARIOS}");
    }
}

#[test]
fn the_tests_that_replace_retired_bugs_exist() {
    let files = [code_in("src"), code_in("crates"), code_in("tests/members")].concat();
    let planting = read(PLANTING);
    let retired = planting.split_once("const RETIRED").unwrap().1.split_once("];").unwrap().0;
    for test in retired.split('"').skip(1).step_by(2) {
        let head = format!("fn {test}(");
        assert!(files.iter().any(|(_, code)| code.contains(&head)), "{PLANTING} names {test}, which is gone");
    }
}

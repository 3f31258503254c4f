//! Where planted bugs may stand, and that each variant of `Bug` is either planted or replaced by a test.

use std::path::{Path, PathBuf};

use super::{code, sources};

/// Files and folders whose rules contain no planted bug.
const CLEAN: [&str; 5] =
    ["client/src", "src/core/mvcc", "src/client", "src/core/raft/machine.rs", "src/core/raft/machine"];
/// The one reverted cure in these folders. No seam reaches every comparison of digests.
const EXCEPTION: (&str, &str) = ("src/core/mvcc/digest.rs", "reverted(Cure::WholeTree)");
const BUGS: &str = "src/core/env/simulated/bugs.rs";
const RETIRED: &str = "src/lab/simulation/retired.rs";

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

#[test]
fn the_state_machine_and_the_client_contain_no_planted_bug() {
    for clean in CLEAN {
        assert!(root().join(clean).exists(), "{clean} has moved");
    }
    for (file, code) in [code_in("src"), code_in("client/src")].concat() {
        if CLEAN.iter().any(|clean| file.starts_with(clean)) {
            let code = if file == Path::new(EXCEPTION.0) { code.replacen(EXCEPTION.1, "", 1) } else { code };
            for call in ["planted(", "reverted("] {
                assert!(!code.contains(call), "{}: move `{call}…)` to a seam", file.display());
            }
        }
    }
}

#[test]
fn every_bug_is_planted_or_retired_and_is_documented() {
    let mut files = code_in("src");
    files.retain(|(file, _)| file != Path::new(RETIRED) && file != Path::new(BUGS));
    let planted: Vec<&str> = files.iter().flat_map(|(_, code)| named_bugs(code)).collect();
    let (declared, retired) = (code(&read(BUGS)), read(RETIRED));
    let (seeds, page) = (read("tests/simulation.rs"), read("docs/simulation.md"));
    let (planted_rows, retired_rows) = page.split_once("### Retired bugs").unwrap();
    let variants = declared.split("\nbugs! {").nth(1).unwrap().split('}').next().unwrap();
    let bugs: Vec<&str> = variants.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    assert!(bugs.len() > 20, "the bugs were not found: {bugs:?}");
    for bug in bugs {
        let is_planted = planted.contains(&bug);
        assert_ne!(is_planted, named_bugs(&retired).any(|name| name == bug), "{bug}: plant or retire it");
        assert_eq!(is_planted, named_bugs(&seeds).any(|name| name == bug), "{bug} in tests/simulation.rs");
        let row = format!("| `{bug}` |");
        let rows = (planted_rows.contains(&row), retired_rows.contains(&row));
        assert_eq!(rows, (is_planted, !is_planted), "{bug} in docs/simulation.md");
    }
}

#[test]
fn the_tests_that_replace_retired_bugs_exist() {
    let files = [code_in("src"), code_in("tests/members")].concat();
    for test in code(&read(RETIRED)).split('"').skip(1).step_by(2) {
        let head = format!("fn {test}(");
        assert!(files.iter().any(|(_, code)| code.contains(&head)), "{RETIRED} names {test}, which is gone");
    }
}

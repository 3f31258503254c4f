//! Which folder may import which, read from the source. Cargo checks that for the parts in `crates`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod circles;
mod parts;
mod planted;
mod spawns;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Everyone may import these.
const LEAVES: [&str; 13] = [
    "env",
    "limits",
    "budget",
    "dismissal",
    "error",
    "metrics",
    "identity",
    "status",
    "problems",
    "supervisor",
    "compression",
    "sha256",
    "json",
];

/// What each part may import beside the leaves.
type Allowed = BTreeMap<&'static str, Vec<&'static str>>;

/// The parts that are packages of their own.
const CRATES: [&str; 7] = ["types", "env", "proto", "mvcc", "storage", "backups", "playground"];
/// The folder of the command line.
const PROGRAM: &str = "src/bin/setstone";
/// Test tools look into everything. Only `seams`, `internal` and tests may name them.
const TOOLS: [&str; 6] = ["fuzzing", "playground", "simulation", "stories", "testing", "world"];

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The sources of each package that has several parts, with their rules.
fn packages() -> [(PathBuf, Allowed); 2] {
    [(repository().join("src"), allowed()), (repository().join("crates/client/src"), allowed_in_client())]
}

fn allowed_in_client() -> Allowed {
    BTreeMap::from([
        // The public error names the refusals of the state machine.
        ("error", vec!["mvcc"]),
        ("proto", vec![]),
        ("transport", vec![]),
        ("client", vec!["mvcc", "proto", "transport"]),
        ("prelude", vec!["client"]),
        // Exports parts to the package `setstone`; macros are at the root of the crate.
        ("internal", vec!["client", "proto", "transport", "through_lists", "through_oneof"]),
    ])
}

fn allowed() -> Allowed {
    BTreeMap::from([
        ("env", vec![]),
        ("error", vec![]),
        ("identity", vec![]),
        ("json", vec![]),
        ("status", vec![]),
        ("problems", vec![]),
        ("supervisor", vec![]),
        ("budget", vec![]),
        ("dismissal", vec![]),
        ("metrics", vec![]),
        ("audit", vec!["mvcc"]),
        ("transport", vec![]),
        // Of transport, what TLS is to be like. Of backups, their places. Of storage, the choice of an engine.
        ("config", vec!["transport", "backups", "storage"]),
        ("raft", vec!["mvcc", "storage", "backups", "discovery", "proto", "config", "seams", "audit"]),
        ("discovery", vec!["transport"]),
        ("uploads", vec!["raft", "mvcc", "config", "backups"]),
        ("duties", vec!["raft", "uploads", "mvcc", "config", "proto", "storage"]),
        ("membership", vec!["discovery", "mvcc", "proto"]),
        ("watch", vec!["mvcc"]),
        // Of the configuration, where traces go.
        ("traces", vec!["config", "proto", "transport"]),
        // Of the configuration, the limits on requests.
        (
            "api",
            vec!["raft", "membership", "mvcc", "proto", "transport", "watch", "config", "traces", "audit"],
        ),
        ("embedded", vec!["backups", "client", "mvcc", "proto", "raft", "watch", "audit"]),
        ("client", vec!["embedded"]),
        (
            "node",
            vec![
                "mvcc",
                "storage",
                "raft",
                "discovery",
                "membership",
                "transport",
                "api",
                "client",
                "embedded",
                "config",
                "proto",
                "watch",
                "duties",
                "uploads",
                "settings",
                "backups",
                "traces",
                "audit",
            ],
        ),
        // Of raft, the codec.
        ("standby", vec!["backups", "client", "embedded", "mvcc", "proto", "raft"]),
        ("settings", vec!["client", "config", "transport"]),
        ("seams", vec!["simulation", "raft"]),
    ])
}

fn sources(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs")
            // Unit tests set up peers of their own.
            && !path.to_string_lossy().ends_with("_tests.rs")
        {
            found.push(path);
        }
    }
}

/// The part that a file belongs to: the first folder or the file's name below `root`.
fn part_of(path: &Path, root: &Path) -> String {
    let first = path.strip_prefix(root).unwrap().components().next().unwrap();
    first.as_os_str().to_string_lossy().trim_end_matches(".rs").to_string()
}

/// Parts named by `crate::…` in code, also within `use crate::{a, b::c}`. Comments do not count.
fn imports(source: &str) -> Vec<String> {
    let mut found: Vec<String> = circles::paths(&code(source))
        .iter()
        .filter_map(|path| path.strip_prefix("crate::")?.split("::").next())
        .filter(|name| name.starts_with(|c: char| c.is_lowercase()))
        .map(ToOwned::to_owned)
        .collect();
    found.dedup();
    found
}

/// The source without its comments.
fn code(source: &str) -> String {
    source.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Returns the source files of all packages, each with its part. That of the command line is `bin`.
fn all_sources() -> Vec<(PathBuf, String)> {
    let mut all: Vec<_> = packages().iter().flat_map(|(root, _)| sources_with_parts(root)).collect();
    for part in CRATES {
        let files = sources_with_parts(&repository().join("crates").join(part).join("src"));
        all.extend(files.into_iter().map(|(file, _)| (file, part.to_owned())));
    }
    all
}

fn sources_with_parts(root: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    sources(root, &mut files);
    assert!(files.len() > 10, "the source was not found: {files:?}");
    files.iter().map(|file| (file.clone(), part_of(file, root))).collect()
}

#[test]
fn every_part_imports_only_what_it_may() {
    let mut wrong = Vec::new();
    for (root, allowed) in packages() {
        for (file, part) in sources_with_parts(&root) {
            let is_in_library = root == repository().join("src");
            let sees_all = ["bin", "internal"].contains(&part.as_str()) || TOOLS.contains(&part.as_str());
            if part == "lib" || is_in_library && sees_all {
                continue;
            }
            let may = allowed.get(part.as_str()).unwrap_or_else(|| panic!("{part} is not in the table"));
            for import in imports(&std::fs::read_to_string(&file).unwrap()) {
                let fine =
                    import == part || LEAVES.contains(&import.as_str()) || may.contains(&import.as_str());
                let is_test = file.parent().is_some_and(|folder| folder.ends_with("tests"));
                if !(fine || is_test && TOOLS.contains(&import.as_str())) {
                    wrong.push(format!("{}: {part} may not import {import}", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Returns the names of all crates that a build of this package needs.
fn dependencies(package: &str) -> BTreeSet<String> {
    let mut tree = std::process::Command::new(env!("CARGO"));
    tree.args(["tree", "--frozen", "--edges=normal,build", "--prefix=none", "--package", package]);
    let output = tree.current_dir(repository()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).unwrap();
    tree.lines().filter_map(|line| line.split(' ').next()).map(ToOwned::to_owned).collect()
}

#[test]
fn the_lower_crates_depend_on_nothing_above_them() {
    let network = ["setstone-client", "setstone-proto", "hyper", "rustls", "tonic"];
    let runtime = ["setstone-env", "futures-core", "tokio"];
    let client = dependencies("setstone-client");
    assert!(["tokio", "tonic", "rustls"].iter().all(|name| client.contains(*name)), "{client:?}");
    for (package, forbidden) in [
        ("setstone-types", [&network[..], &runtime, &["prost"]].concat()),
        ("setstone-mvcc", [&network[..], &runtime].concat()),
        ("setstone-env", network.to_vec()),
        ("setstone-storage", [&network[..], &["setstone-mvcc"]].concat()),
    ] {
        let needed = dependencies(package);
        let wrong: Vec<_> = forbidden.iter().filter(|name| needed.contains(**name)).collect();
        assert!(needed.contains(package) && wrong.is_empty(), "{package} depends on {wrong:?}");
    }
}

#[test]
fn a_release_builds_no_test_tool() {
    let needed = dependencies("setstone");
    let tools = ["setstone-fakes", "setstone-harness", "setstone-simulator", "setstone-world", "turmoil"];
    let wrong: Vec<_> = tools.iter().filter(|name| needed.contains(**name)).collect();
    assert!(needed.contains("setstone-mvcc") && wrong.is_empty(), "setstone depends on {wrong:?}");
}

/// A permission that nothing uses would hide the next tangle.
#[test]
fn every_permission_is_used() {
    for (root, allowed) in packages() {
        let used: BTreeSet<(String, String)> = sources_with_parts(&root)
            .into_iter()
            .flat_map(|(file, part)| {
                let found = imports(&std::fs::read_to_string(file).unwrap());
                found.into_iter().map(move |import| (part.clone(), import))
            })
            .collect();
        let unused: Vec<String> = allowed
            .iter()
            .flat_map(|(part, may)| may.iter().map(move |import| ((*part).to_owned(), (*import).to_owned())))
            .filter(|grant| !used.contains(grant))
            .map(|(part, import)| format!("{part} imports nothing of {import}"))
            .collect();
        assert!(unused.is_empty(), "{}: {unused:#?}", root.display());
    }
}

/// Otherwise a part could get past the table by naming the client's package.
#[test]
fn the_table_also_holds_for_imports_from_the_client() {
    let [(root, allowed), ..] = packages();
    let mut wrong = Vec::new();
    for (file, part) in sources_with_parts(&root) {
        let code = code(&std::fs::read_to_string(&file).unwrap());
        for rest in code.split("setstone_client::").skip(1) {
            let folder = rest.split(|c: char| !c.is_alphanumeric()).next().unwrap();
            // These export values that have no other path in the client's package.
            let exports = folder == "client" && (file.ends_with("raft/store.rs") || part == "transport");
            let may = allowed.get(part.as_str()).is_none_or(|may| may.contains(&folder));
            if !(may || exports || folder == part || folder == "internal") {
                wrong.push(format!("{}: {part} may not import {folder}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_two_ways_of_the_standby_know_neither_each_other_nor_consensus() {
    for (file, _) in all_sources().iter().filter(|(_, part)| part == "standby") {
        for path in circles::paths(&code(&std::fs::read_to_string(file).unwrap())) {
            let crosses = |from, to| file.parent().unwrap().ends_with(from) && path.contains(to);
            let is_consensus = path.contains("::raft") && !path.contains("::raft::codec");
            assert!(
                !(crosses("feed", "::etcd::") || crosses("etcd", "::feed::") || is_consensus),
                "{}: {path}",
                file.display()
            );
        }
    }
}

/// Crates that only one part may name.
#[test]
fn sled_openraft_and_the_client_protobufs_each_have_one_home() {
    let homes: [(&str, &[&str]); 5] = [
        ("sled::", &["storage"]),
        ("openraft::", &["raft"]),
        ("etcdserverpb", &["api", "client", "embedded", "bin", "standby", "proto", "metrics", "internal"]),
        ("hickory_resolver", &["env"]),
        ("rustls", &["transport"]),
    ];
    let mut wrong = Vec::new();
    for (file, part) in all_sources().into_iter().filter(|(_, part)| !TOOLS.contains(&part.as_str())) {
        let source = std::fs::read_to_string(&file).unwrap();
        let code: Vec<&str> = source.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        for (name, may) in homes {
            if code.iter().any(|line| line.contains(name)) && !may.contains(&part.as_str()) {
                wrong.push(format!("{}: {part} may not name {name}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn imports_are_found_in_every_form() {
    let source = "use crate::mvcc::State;\nuse crate::{api::{A, b}, raft, error::Error};\n// use crate::wrong;\nlet x = crate::node::f();";
    assert_eq!(imports(source), ["mvcc", "api", "raft", "error", "node"]);
}

/// Fields that a log call formats as debug output, except durations. Fields come before the text.
fn debug_fields(source: &str) -> Vec<String> {
    const DURATIONS: [&str; 3] = ["took", "pause", "longest"];
    let levels = ["error!(", "warn!(", "info!(", "debug!("];
    let calls = source.split("tracing::").filter(|call| levels.iter().any(|level| call.starts_with(level)));
    let mut found = Vec::new();
    for call in calls {
        let fields = call.split('"').next().unwrap();
        for (at, _) in fields.match_indices('?') {
            let (before, after) = (fields[..at].trim_end(), &fields[at + 1..]);
            let name = match before.strip_suffix('=') {
                Some(before) => before.rsplit([',', '(']).next().unwrap().trim(),
                // `f()?` is no field.
                None if !before.ends_with([',', '(']) => continue,
                None => after.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap(),
            };
            if !DURATIONS.contains(&name) {
                found.push(name.to_owned());
            }
        }
    }
    found
}

/// People read the log, so it contains no `Some(…)`.
#[test]
fn logs_have_no_debug_output() {
    let call = |fields: &str| debug_fields(&format!("tracing::info!({fields} \"a text\");"));
    assert_eq!(call("port = ?port, ?last, %error, took = ?since(1), ?pause,"), ["port", "last"]);
    let mut wrong = Vec::new();
    for (file, _) in all_sources().iter().filter(|(_, part)| !TOOLS.contains(&part.as_str())) {
        let fields = debug_fields(&code(&std::fs::read_to_string(file).unwrap()));
        wrong.extend(fields.iter().map(|field| format!("{}: {field}", file.display())));
    }
    assert!(wrong.is_empty(), "log a text (%) instead of debug output (?):\n{}", wrong.join("\n"));
}

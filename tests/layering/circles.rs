//! Inside a folder, modules import each other one way. The nodes are the top-level modules of a folder; what a `mod.rs` re-exports
//! counts for the module that has it. Unit tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{CRATES, PROGRAM, TOOLS, code, packages, repository, sources};

/// The paths of a `use` tree: `a::{b, c::d}` is `a::b` and `a::c::d`.
fn flatten(prefix: &str, tree: &str, paths: &mut Vec<String>) {
    let mut depth = 0;
    let parts = tree.split(|c| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == ',' && depth == 0
    });
    for part in parts.map(str::trim).filter(|part| !part.is_empty()) {
        match part.split_once('{') {
            Some((before, rest)) => {
                let inner = rest.strip_suffix('}').unwrap_or(rest);
                flatten(&format!("{prefix}{before}"), inner, paths);
            }
            None => paths.push(format!("{prefix}{}", part.split(" as ").next().unwrap())),
        }
    }
}

/// All paths that code names: those of `use` declarations, and those that begin with `super::` or `crate::`.
pub fn paths(code: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = String::new();
    for (number, statement) in code.split(';').enumerate() {
        let import = statement.rsplit_once("use ").filter(|(before, _)| {
            let before = before.trim_end();
            before.is_empty()
                || before.ends_with(['}', ')', ']', '{'])
                || before.ends_with("pub")
                || number == 0
        });
        match import {
            Some((before, tree)) => {
                flatten("", tree, &mut found);
                rest += before;
            }
            None => rest += statement,
        }
        rest.push('\n');
    }
    for start in ["super::", "crate::"] {
        for (at, _) in rest.match_indices(start) {
            if rest[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == ':' || c == '$') {
                continue;
            }
            found.push(
                rest[at..].chars().take_while(|c| c.is_alphanumeric() || *c == '_' || *c == ':').collect(),
            );
        }
    }
    found
}

/// The client's folders only group its files by job, so there each file is a node.
const GROUPED: &str = "client";

struct Room {
    /// By module: the paths that it names, from the folder on.
    named: BTreeMap<String, Vec<String>>,
    /// By name: the path that a `pub use` of the folder takes it from.
    exported: BTreeMap<String, String>,
}

/// Returns a path as seen from `folder`, for a file whose module below the folder is `names`. `None` if it leads outside.
fn inside(folder: &str, names: &[String], path: &str) -> Option<String> {
    let own = format!("crate::{}::", folder.replace('/', "::")).replace("::::", "::");
    path.strip_prefix(&own).map(str::to_owned).or_else(|| {
        let supers = path.starts_with("super::").then(|| path.matches("super::").count())?;
        let above = &names[..names.len().checked_sub(supers)?];
        Some([above, &[path.trim_start_matches("super::").to_owned()]].concat().join("::"))
    })
}

fn read(package: &Path, folder: &str) -> Room {
    let root = package.join(folder);
    // The module of a folder is in `mod.rs`, or beside the folder.
    let mut files: Vec<_> =
        Some(root.with_extension("rs")).into_iter().filter(|file| file.exists()).collect();
    sources(&root, &mut files);
    let mut room = Room { named: BTreeMap::new(), exported: BTreeMap::new() };
    for file in files {
        let below = file.strip_prefix(&root).unwrap_or(Path::new("mod.rs")).with_extension("");
        let names: Vec<String> = below
            .iter()
            .map(|name| name.to_string_lossy().into_owned())
            .filter(|name| name != "mod" && !(folder.is_empty() && ["lib", "main"].contains(&name.as_str())))
            .collect();
        if names.iter().any(|name| name.starts_with("tests") || name.ends_with("_fake")) {
            continue;
        }
        let source = std::fs::read_to_string(&file).unwrap();
        let found = paths(&code(source.split("#[cfg(test)]\nmod tests {").next().unwrap()));
        if names.is_empty() {
            for path in found {
                let path = path.trim_start_matches("self::");
                if let Some((_, name)) = path.rsplit_once("::") {
                    room.exported.insert(name.to_owned(), path.to_owned());
                }
            }
        } else {
            let depth = if folder == GROUPED { names.len().min(2) } else { 1 };
            let paths = found.iter().filter_map(|path| inside(folder, &names, path));
            room.named.entry(names[..depth].join("::")).or_default().extend(paths);
        }
    }
    room
}

impl Room {
    /// The module of this folder that a path leads to.
    fn target(&self, path: &str) -> Option<String> {
        let module = |path: &str| {
            let start = |depth| path.split("::").take(depth).collect::<Vec<_>>().join("::");
            [start(2), start(1)].into_iter().find(|module| self.named.contains_key(module))
        };
        module(path).or_else(|| module(self.exported.get(path.split("::").next()?)?))
    }
}

/// Returns the modules of a folder, each with those that it imports.
fn imports(package: &Path, folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let room = read(package, folder);
    let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (module, paths) in &room.named {
        let targets = paths.iter().filter_map(|path| room.target(path));
        edges.insert(module.clone(), targets.filter(|target| target != module).collect());
    }
    edges
}

/// The modules that import each other in circles, or stand between two circles.
fn circles(package: &Path, folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut edges = imports(package, folder);
    // What imports nothing that is left, or is imported by nothing that is left, is in no circle.
    loop {
        let before = edges.len();
        let left: BTreeSet<String> = edges.keys().cloned().collect();
        for targets in edges.values_mut() {
            targets.retain(|target| left.contains(target));
        }
        let imported: BTreeSet<String> = edges.values().flatten().cloned().collect();
        edges.retain(|module, targets| !targets.is_empty() && imported.contains(module));
        if edges.len() == before {
            return edges;
        }
    }
}

#[test]
fn modules_of_a_folder_import_each_other_one_way() {
    for (root, _) in packages() {
        let folders = std::fs::read_dir(&root).unwrap().map(|entry| entry.unwrap().path());
        let is_apart = |path: &Path| TOOLS.iter().chain(&["bin"]).any(|name| path.ends_with(name));
        let folders: Vec<_> = folders.filter(|path| path.is_dir() && !is_apart(path)).collect();
        assert!(folders.len() > 2, "the folders were not found: {folders:?}");
        for folder in folders {
            let circles = circles(&root, &folder.strip_prefix(&root).unwrap().to_string_lossy());
            assert!(circles.is_empty(), "{} has circles: {circles:#?}", folder.display());
        }
    }
    for part in CRATES.iter().filter(|part| !TOOLS.contains(part)) {
        let circles = circles(&repository().join("crates").join(part).join("src"), "");
        assert!(circles.is_empty(), "{part} has circles: {circles:#?}");
    }
}

/// The parts that have a map with the modules in its first column: the crate's sources, the folder, and the map's file.
const MAPPED: [(&str, &str, &str); 5] = [
    ("crates/mvcc/src", "", "lib.rs"),
    ("src", "membership", "mod.rs"),
    ("src", "raft", "mod.rs"),
    ("src", "api", "mod.rs"),
    (PROGRAM, "", "main.rs"),
];

#[test]
fn files_in_the_folders_of_a_part_import_each_other_one_way() {
    for (package, part, _) in MAPPED {
        let root = repository().join(package);
        let folders = std::fs::read_dir(root.join(part)).unwrap().map(|entry| entry.unwrap().path());
        let folders: Vec<_> =
            folders.filter(|path| path.join("mod.rs").exists() && !path.ends_with("tests")).collect();
        assert!(folders.len() > 5, "the folders were not found: {folders:?}");
        for folder in folders {
            let circles = circles(&root, &folder.strip_prefix(&root).unwrap().to_string_lossy());
            // One exception: a command tallies the stored form of what it touches, and `stored` writes what was touched.
            let is_known = folder.ends_with("mvcc/src/auth") && circles.keys().eq(["command", "stored"]);
            assert!(circles.is_empty() || is_known, "{} has circles: {circles:#?}", folder.display());
        }
    }
}

#[test]
fn imports_follow_the_map_of_their_part() {
    for (package, part, map) in MAPPED {
        let root = repository().join(package);
        let source = std::fs::read_to_string(root.join(part).join(map)).unwrap();
        let cells = source.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
        let map: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        let mut imports = imports(&root, part);
        imports.retain(|module, _| !source.contains(&format!("#[cfg(test)]\nmod {module};")));
        let modules: BTreeSet<&str> = imports.keys().map(String::as_str).collect();
        assert_eq!(modules, map.iter().copied().collect(), "the modules of {package}/{part}, and its map");
        for (at, module) in map.iter().enumerate() {
            let later = map[at..].iter().find(|later| imports[*module].contains(**later));
            assert_eq!(later, None, "{package}/{part}: {module} imports a module that follows it in the map");
        }
    }
}

#[test]
fn paths_are_found_in_every_form() {
    let code = "use super::a::{B, c::D as E};\npub(crate) use crate::x::Y;\nfn f() { super::g::h(); let x = crate::i::J; }";
    let mut found = paths(code);
    found.sort();
    assert_eq!(found, ["crate::i::J", "crate::x::Y", "super::a::B", "super::a::c::D", "super::g::h"]);
}

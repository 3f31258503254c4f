//! Inside a folder, modules import each other one way. The nodes are the top-level modules of a folder; what a `mod.rs` re-exports
//! counts for the module that has it. Unit tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{code, packages, sources};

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

struct Room {
    /// By module: the paths that it names, each with how deep below the folder it stands.
    named: BTreeMap<String, Vec<(usize, String)>>,
    /// By name: the module that a `pub use` of the folder takes it from.
    exported: BTreeMap<String, String>,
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
        let mut names: Vec<String> = below
            .iter()
            .map(|name| name.to_string_lossy().into_owned())
            .filter(|name| name != "mod")
            .collect();
        if names.iter().any(|name| name.starts_with("tests") || name.ends_with("_fake")) {
            continue;
        }
        let source = std::fs::read_to_string(&file).unwrap();
        let found = paths(&code(source.split("#[cfg(test)]\nmod tests {").next().unwrap()));
        if names.is_empty() {
            for path in found {
                let path = path.trim_start_matches("self::").to_owned();
                if let (Some((module, _)), Some(name)) = (path.split_once("::"), path.rsplit("::").next()) {
                    room.exported.insert(name.to_owned(), module.to_owned());
                }
            }
        } else {
            let depth = names.len();
            let module = names.swap_remove(0);
            room.named.entry(module).or_default().extend(found.into_iter().map(|path| (depth, path)));
        }
    }
    room
}

impl Room {
    /// The module of this folder that a path leads to.
    fn target(&self, folder: &str, depth: usize, path: &str) -> Option<String> {
        let inside = path.strip_prefix(&format!("crate::{}::", folder.replace('/', "::"))).or_else(|| {
            let supers = path.matches("super::").count();
            (supers == depth && path.starts_with("super::")).then(|| path.trim_start_matches("super::"))
        })?;
        let name = inside.split("::").next()?;
        if self.named.contains_key(name) { Some(name.to_owned()) } else { self.exported.get(name).cloned() }
    }
}

/// Returns the modules of a folder, each with those that it imports.
fn imports(package: &Path, folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let room = read(package, folder);
    let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (module, paths) in &room.named {
        let targets = paths.iter().filter_map(|(depth, path)| room.target(folder, *depth, path));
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
        // The table of `layering.rs` has the rules between the parts of the core.
        let parents = [root.clone(), root.join("core")].into_iter().filter(|parent| parent.exists());
        let folders = parents.flat_map(|parent| std::fs::read_dir(parent).unwrap());
        let folders = folders.map(|entry| entry.unwrap().path());
        let folders: Vec<_> = folders.filter(|path| path.is_dir() && !path.ends_with("core")).collect();
        assert!(folders.len() > 5, "the folders were not found: {folders:?}");
        for folder in folders {
            let circles = circles(&root, &folder.strip_prefix(&root).unwrap().to_string_lossy());
            assert!(circles.is_empty(), "{} has circles: {circles:#?}", folder.display());
        }
    }
}

/// The parts whose `mod.rs` has a map with the modules in its first column.
const MAPPED: [&str; 4] = ["core/mvcc", "core/membership", "core/api", "cli"];

#[test]
fn files_in_the_folders_of_a_part_import_each_other_one_way() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for part in MAPPED.into_iter().chain(["core/raft"]) {
        let folders = std::fs::read_dir(root.join(part)).unwrap().map(|entry| entry.unwrap().path());
        let folders: Vec<_> =
            folders.filter(|path| path.join("mod.rs").exists() && !path.ends_with("tests")).collect();
        assert!(folders.len() > 5, "the folders were not found: {folders:?}");
        for folder in folders {
            let folder = format!("{part}/{}", folder.file_name().unwrap().to_string_lossy());
            let circles = circles(&root, &folder);
            // One exception: a command tallies the stored form of what it touches, and `stored` writes what was touched.
            let is_known = folder == "core/mvcc/auth" && circles.keys().eq(["command", "stored"]);
            assert!(circles.is_empty() || is_known, "{folder} has circles: {circles:#?}");
        }
    }
}

#[test]
fn imports_follow_the_map_of_their_part() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for part in MAPPED {
        let source = std::fs::read_to_string(root.join(part).join("mod.rs")).unwrap();
        let cells = source.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
        let map: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        let mut imports = imports(&root, part);
        imports.retain(|module, _| !source.contains(&format!("#[cfg(test)]\nmod {module};")));
        let modules: BTreeSet<&str> = imports.keys().map(String::as_str).collect();
        assert_eq!(modules, map.iter().copied().collect(), "the modules of {part}, and its map");
        for (at, module) in map.iter().enumerate() {
            let later = map[at..].iter().find(|later| imports[*module].contains(**later));
            assert_eq!(later, None, "{part}/{module} imports a module that follows it in the map");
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

//! Checks the pages against each other and against the code: links, versions, metrics, unsafe code and module names.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod manual;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use setstone_types::identity::Level;

fn is_page(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|extension| extension == "md")
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Adds all files below a folder that have the extension, except those that a build made.
fn files(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && !["target", "node_modules", "corpus"].contains(&&*name)
        {
            files(&path, extension, found);
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
}

/// Lines outside of code blocks.
fn prose(text: &str) -> Vec<&str> {
    let mut fenced = false;
    text.lines()
        .filter(|line| {
            fenced ^= line.trim_start().starts_with("```");
            !fenced && !line.starts_with("    ")
        })
        .collect()
}

/// Targets of `[text](target)`.
fn links(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in prose(text) {
        for part in line.split("](").skip(1) {
            found.extend(part.split_once(')').map(|(target, _)| target.to_owned()));
        }
    }
    found
}

/// The anchor that GitHub gives to a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
    kept.collect::<String>().trim().to_lowercase().replace(' ', "-")
}

fn anchors(text: &str) -> BTreeSet<String> {
    let headings = prose(text).into_iter().filter(|line| line.starts_with('#'));
    headings.map(|line| anchor(line.trim_start_matches('#'))).collect()
}

#[test]
fn every_link_leads_somewhere() {
    let mut all = Vec::new();
    files(root(), "md", &mut all);
    assert!(all.len() > 15, "{all:?}");
    let mut broken = Vec::new();
    for page in &all {
        let text = std::fs::read_to_string(page).unwrap();
        for link in links(&text) {
            if link.starts_with("https://") {
                continue;
            }
            let (file, section) = link.split_once('#').unwrap_or((&link, ""));
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            let leads = target.exists()
                && (section.is_empty()
                    || anchors(&std::fs::read_to_string(&target).unwrap()).contains(section));
            if !leads {
                broken.push(format!("{}: {link}", page.strip_prefix(root()).unwrap().display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_readme_leads_to_every_page() {
    let mut reached = BTreeSet::new();
    let mut next = vec![root().join("README.md").canonicalize().unwrap()];
    while let Some(page) = next.pop() {
        if !reached.insert(page.clone()) {
            continue;
        }
        for link in links(&std::fs::read_to_string(&page).unwrap()) {
            let file = link.split('#').next().unwrap();
            let target = page.parent().unwrap().join(file);
            if is_page(file) && target.exists() {
                next.push(target.canonicalize().unwrap());
            }
        }
    }
    let mut all = Vec::new();
    files(&root().join("docs"), "md", &mut all);
    let lonely: Vec<_> =
        all.into_iter().filter(|page| !reached.contains(&page.canonicalize().unwrap())).collect();
    assert!(lonely.is_empty(), "no page links to {lonely:?}");
}

/// Documents outside of the repository are cited nowhere.
#[test]
fn the_source_cites_only_what_is_here() {
    let mut sources = Vec::new();
    files(&root().join("src"), "rs", &mut sources);
    files(&root().join("crates"), "rs", &mut sources);
    files(&root().join("simulator"), "rs", &mut sources);
    files(&root().join("tests"), "rs", &mut sources);
    let mut wrong = Vec::new();
    for path in sources {
        let text = std::fs::read_to_string(&path).unwrap();
        for cited in text.split("docs/").skip(1) {
            let name: String =
                cited.chars().take_while(|c| c.is_alphanumeric() || ['/', '-', '.'].contains(c)).collect();
            let name = name.trim_end_matches('.');
            if is_page(name) && !root().join("docs").join(name).exists() {
                wrong.push(format!("{}: docs/{name}", path.display()));
            }
        }
        if text.contains(concat!("DESIGN", " section")) || text.contains(concat!("DESIGN", ",")) {
            wrong.push(format!("{}: a document that is not here", path.display()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// A row of the table of versions.
struct Version {
    number: String,
    commit: String,
    level: Level,
}

/// Returns the releases in the table of docs/upgrading.md, and its last row, which describes this code.
fn versions() -> (Vec<Version>, Version) {
    let page = std::fs::read_to_string(root().join("docs/upgrading.md")).unwrap();
    let table = page.lines().skip_while(|line| !line.starts_with("| Version | Commit | Highest level |"));
    let rows = table.skip(2).take_while(|line| line.starts_with('|')).map(|row| {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim_matches([' ', '`'])).collect();
        Version { number: cells[1].into(), commit: cells[2].into(), level: Level(cells[3].parse().unwrap()) }
    });
    let mut releases: Vec<_> = rows.collect();
    let this = releases.pop().expect("docs/upgrading.md has no table of versions");
    (releases, this)
}

#[test]
fn the_table_of_versions_ends_with_this_version_and_its_level() {
    let (releases, this) = versions();
    assert_eq!((&*this.number, this.level), (env!("CARGO_PKG_VERSION"), Level::NEWEST));
    for release in releases {
        assert_ne!(release.number, this.number, "{} has this version: raise it", release.commit);
        assert!(release.level <= this.level, "{} reads {}", release.commit, release.level);
    }
    let chart = std::fs::read_to_string(root().join("k8s/chart/Chart.yaml")).unwrap();
    for field in ["version", "appVersion"] {
        assert!(chart.contains(&format!("\n{field}: {}\n", this.number)), "{field} of the chart:\n{chart}");
    }
}

#[test]
fn every_release_is_in_the_table_and_is_tested() {
    let (table, list) = (versions().0, harness::releases::all());
    let documented: Vec<_> = table.iter().map(|row| (&*row.commit, &*row.number, row.level.0)).collect();
    let listed: Vec<_> =
        list.iter().map(|release| (release.commit, release.version, release.level)).collect();
    assert_eq!(documented, listed, "docs/upgrading.md and tests/fixtures/releases/list.txt differ");

    let commits: BTreeSet<_> = list.iter().map(|release| release.commit.to_owned()).collect();
    let stores = std::fs::read_dir(root().join("tests/fixtures/releases")).unwrap();
    let names = stores.map(|store| store.unwrap().file_name().into_string().unwrap());
    assert_eq!(commits, names.filter(|name| name != "list.txt").collect());
}

#[test]
#[cfg(feature = "cli")]
fn the_program_names_its_version_and_levels_as_documented() {
    let print = |arguments: &[&str]| {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_setstone")).args(arguments).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    let Version { number, level: Level(level), .. } = versions().1;
    let long = format!("{number} (reads levels 1 to {level})\n");
    assert_eq!(print(&["--version"]), format!("setstone {long}"));
    assert_eq!(print(&["-V"]), format!("setstone {number}\n"));
    let page = std::fs::read_to_string(root().join("docs/installing.md")).unwrap();
    assert!(page.contains(&long), "docs/installing.md shows another version");
    // Scripts for etcd and etcdctl find the lines that they know.
    let etcd = print(&["etcd", "--version"]);
    assert!(
        etcd.starts_with("etcd Version: ") && etcd.contains(&format!("\nSetstone Version: {number}\n")),
        "{etcd}"
    );
    assert!(
        print(&["etcdctl", "version"]).starts_with(&format!("setstone version: {number}\nAPI version: "))
    );
}

/// Returns every page with its path from the root.
fn pages() -> Vec<(String, String)> {
    sources(&[""], "md")
}

/// Returns the files below these folders that have the extension, each with its path from the root.
fn sources(folders: &[&str], extension: &str) -> Vec<(String, String)> {
    let mut paths = Vec::new();
    for folder in folders {
        files(&root().join(folder), extension, &mut paths);
    }
    let name = |path: &Path| path.strip_prefix(root()).unwrap().to_str().unwrap().to_owned();
    paths.iter().map(|path| (name(path), std::fs::read_to_string(path).unwrap())).collect()
}

/// Returns the parts of a text that stand in backticks.
fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

#[test]
fn commit_hashes_are_only_in_the_upgrade_guide() {
    let is_hash = |word: &str| {
        [7, 8, 40].contains(&word.len())
            && word.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
            && word.contains(char::is_alphabetic)
            && word.contains(char::is_numeric)
    };
    let releases = versions().0;
    let mut wrong = Vec::new();
    for (page, text) in pages() {
        if page != "docs/upgrading.md" {
            // Examples have other hexadecimal numbers, so only a release's hash counts there.
            let quoted = prose(&text).into_iter().flat_map(code_spans).filter(|span| is_hash(span));
            let known = releases.iter().map(|release| &*release.commit).filter(|hash| text.contains(hash));
            wrong.extend(quoted.chain(known).map(|hash| format!("{page}: {hash}")));
        }
    }
    assert!(wrong.is_empty(), "name the version or the level instead: {wrong:#?}");
}

/// `tests/manifests` compares the metrics that have etcd's names with etcd's.
#[test]
fn every_metric_of_our_own_is_in_a_page() {
    let manual = std::fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let documented: BTreeSet<&str> = words(&manual).collect();
    let sources = sources(&["src"], "rs");
    let registries = sources
        .iter()
        .filter(|(path, _)| path.starts_with("src/metrics") && !path.ends_with("documentation_tests.rs"));
    let names: BTreeSet<&str> = registries
        .flat_map(|(_, text)| text.split("\nmod tests {").next().unwrap().split('"'))
        .filter(|literal| literal.starts_with("setstone_") && words(literal).count() == 1)
        .collect();
    assert!(names.len() > 40, "{names:?}");
    // The registry appends these suffixes to the names of counters and infos.
    let is_documented = |name: &str| {
        ["", "_total", "_info"].iter().any(|suffix| documented.contains(&*format!("{name}{suffix}")))
    };
    let missing: Vec<_> = names.into_iter().filter(|name| !is_documented(name)).collect();
    assert!(
        missing.is_empty(),
        "give these a series in metrics::documentation_tests, and run it: {missing:#?}"
    );
}

#[test]
fn the_security_page_lists_the_files_with_unsafe_code() {
    let page = std::fs::read_to_string(root().join("SECURITY.md")).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with("Unsafe code\n")).unwrap();
    let listed: BTreeSet<_> = code_spans(section).filter(|span| span.contains("src/")).collect();
    // The workspace denies unsafe code, so a file that has some must name the lint.
    let sources = sources(&["src", "crates", "harness/world", "simulator"], "rs");
    let found = sources.iter().filter(|(_, text)| words(text).any(|word| word == "unsafe_code"));
    assert_eq!(listed, found.map(|(path, _)| &**path).collect());
}

/// Returns the path of a file's module, such as `/src/raft` or `/crates/mvcc/auth`.
fn module(file: &str) -> String {
    let path = file.trim_end_matches(".rs").replace("/src/", "/");
    let is_folder = |name: &str| ["mod", "lib", "main"].contains(&name);
    format!(
        "/{}",
        path.rsplit_once('/').filter(|(_, name)| is_folder(name)).map_or(&*path, |(folder, _)| folder)
    )
}

/// The source of every module of all packages, by its path.
struct Modules(BTreeMap<String, String>);

impl Modules {
    fn read() -> Self {
        let sources = sources(&["src", "crates", "harness/world", "simulator"], "rs");
        let mut all: BTreeMap<_, _> = sources.into_iter().map(|(file, text)| (module(&file), text)).collect();
        // Folders re-export the client's modules, and list them with their own.
        let clients = all.keys().filter_map(|path| path.strip_prefix("/crates/client"));
        for path in
            clients.flat_map(|path| ["/src", "/crates"].map(|to| format!("{to}{path}"))).collect::<Vec<_>>()
        {
            all.entry(path).or_default();
        }
        Self(all)
    }

    /// Returns the sources of the modules whose paths end with these segments.
    fn ending_with(&self, segments: &[&str]) -> Vec<&str> {
        let suffix = format!("/{}", segments.join("/"));
        self.0.iter().filter(|(path, _)| path.ends_with(&suffix)).map(|(_, text)| &**text).collect()
    }

    /// Returns whether a span such as `raft::machine::Applied` starts at one of our modules, and then leads nowhere.
    fn is_dead_path(&self, span: &str) -> bool {
        let segments =
            span.split("::").skip_while(|segment| ["crate", "super", "self", "setstone"].contains(segment));
        let segments: Vec<_> = segments.take_while(|segment| is_snake_case(segment)).collect();
        let [first, .., last] = segments[..] else { return false };
        let parents = self.ending_with(&segments[..segments.len() - 1]);
        let declares = |text: &&str| {
            [format!("fn {last}("), format!("fn {last}<"), format!("mod {last} {{")]
                .iter()
                .any(|item| text.contains(item))
        };
        !self.ending_with(&[first]).is_empty()
            && self.ending_with(&segments).is_empty()
            && !parents.iter().any(declares)
    }

    /// Returns the names that are no modules, in a list or table whose other names are modules below `module`.
    fn dead_entries<'a>(&self, module: &str, paragraph: &'a str) -> Vec<&'a str> {
        let rows = paragraph.lines().filter_map(|line| line.strip_prefix("* ").or(line.strip_prefix("| ")));
        // An entry is "`name`, `name`: text", also after a semicolon, or a cell that has only names.
        let entries =
            rows.flat_map(|row| row.split([';', '|'])).map(|entry| entry.split(": ").next().unwrap());
        let only_names =
            |entry: &&str| entry.split('`').step_by(2).all(|gap| gap.trim_matches([' ', ',']).is_empty());
        let names = entries.filter(only_names).flat_map(code_spans).filter(|name| is_snake_case(name));
        let is_below = |name: &&str| {
            self.0
                .keys()
                .any(|path| path.starts_with(&format!("{module}/")) && path.ends_with(&format!("/{name}")))
        };
        let (found, dead): (Vec<_>, Vec<_>) = names.filter(|name| *name != "mod").partition(is_below);
        if found.len() > dead.len() { dead } else { Vec::new() }
    }
}

fn is_snake_case(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_'))
}

#[test]
fn module_comments_name_only_modules_that_exist() {
    let modules = Modules::read();
    assert!(modules.is_dead_path("machine::no_such_module") && !modules.is_dead_path("raft::machine"));
    assert_eq!(modules.dead_entries("/src", "* `api`, `raft`: two; `gone`: the third"), ["gone"]);
    let mut wrong = Vec::new();
    for (module, text) in &modules.0 {
        let lines = text.lines().filter_map(|line| line.strip_prefix("//!"));
        let comment = lines.map(str::trim).collect::<Vec<_>>().join("\n");
        let paths = comment.lines().flat_map(code_spans).filter(|span| modules.is_dead_path(span));
        let entries = comment.split("\n\n").flat_map(|paragraph| modules.dead_entries(module, paragraph));
        wrong.extend(paths.chain(entries).map(|name| format!("{module}: {name}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

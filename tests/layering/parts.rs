//! The parts of consensus own their state. A method needs no import, so the rules for imports do not show that.

use super::{code, repository, sources};

/// Each part, and the file or folder in `src/raft` that has all its methods.
const PARTS: [(&str, &str); 13] = [
    ("Core", "core"),
    ("Peers", "peers"),
    ("Reads", "reads"),
    ("QuotaKeeper", "quota"),
    ("Writes", "writes"),
    ("Leases", "leases"),
    ("LogKeeper", "log_keeper"),
    ("StateKeeper", "state_keeper"),
    ("Backups", "backups"),
    ("Members", "membership"),
    ("Leadership", "leadership"),
    ("Repairer", "disk"),
    ("Consensus", "member"),
];

/// Returns the code of each file in `src/raft` outside the tests, with the name of its module there.
fn modules() -> Vec<(String, String)> {
    let root = repository().join("src/raft");
    let mut files = Vec::new();
    sources(&root, &mut files);
    let with_module = |file: &std::path::PathBuf| {
        let first = file.strip_prefix(&root).unwrap().iter().next().unwrap().to_string_lossy();
        (first.trim_end_matches(".rs").to_owned(), code(&std::fs::read_to_string(file).unwrap()))
    };
    files.iter().map(with_module).filter(|(module, _)| module != "tests").collect()
}

#[test]
fn a_part_has_methods_only_in_its_own_module_and_private_fields() {
    let modules = modules();
    for (part, home) in PARTS {
        let with_methods = modules.iter().filter(|(_, code)| code.contains(&format!("\nimpl {part} {{")));
        let mut homes: Vec<&str> = with_methods.map(|(module, _)| module.as_str()).collect();
        homes.dedup();
        assert_eq!(homes, [home], "the modules with methods of {part}");
        let declared = modules.iter().find_map(|(_, code)| code.split_once(&format!(" struct {part} {{")));
        let (fields, _) = declared.unwrap().1.split_once("\n}").unwrap();
        assert!(part == "Consensus" || !fields.contains(" pub"), "{part} has a public field");
    }
}

#[test]
fn no_part_holds_the_whole() {
    let entrances = ["mod", "member", "gate", "service"];
    for (module, code) in modules() {
        assert!(
            !code.contains("Consensus") || entrances.contains(&module.as_str()),
            "{module} names Consensus"
        );
    }
}

//! The files from which users build and run the program outside Kubernetes.

use super::root;

fn lines(path: &str) -> Vec<String> {
    std::fs::read_to_string(root().join(path)).unwrap().lines().map(Into::into).collect()
}

#[test]
fn systemd_never_gives_a_member_up() {
    let unit = lines("packages/setstone.service");
    // systemd reads this setting only in the first section.
    assert!(
        unit.iter().take_while(|line| *line != "[Service]").any(|line| line == "StartLimitIntervalSec=0")
    );
}

#[test]
fn no_checkout_converts_the_ends_of_lines() {
    assert!(lines(".gitattributes").contains(&"* -text".into()));
}

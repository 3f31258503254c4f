//! Checks where the manual says things: the places that released messages name, and the talk of versions.

use super::{anchors, pages, prose, root, versions};

/// The page that a message, an alert or a manifest of a release names, the heading, and words of the answer.
/// Installed releases keep naming these places, so never remove a row.
const NAMED: [(&str, &str, &str); 24] = [
    ("docs/backup.md", "Automatic backups", "--backup-to"),
    ("docs/configuration.md", "A member", "SETSTONE_"),
    ("docs/disasters.md", "A lost majority", "setstone recover"),
    ("docs/disasters.md", "A member that differs", "empty volume"),
    ("docs/disasters.md", "A total loss", "setstone bootstrap"),
    ("docs/disasters.md", "Members that started alone", "--peers"),
    ("docs/errors.md", "A full store", "alarm disarm"),
    ("docs/errors.md", "Problem codes", "no_leader"),
    ("docs/export.md", "", "jq"),
    ("docs/operating.md", "A full volume", "volume_short"),
    ("docs/operating.md", "Alarms", "Cleared by"),
    ("docs/operating.md", "Compaction near the quota", "--compact-near-quota"),
    ("docs/operating.md", "Memory for keys and history", "memory_short"),
    ("docs/operating.md", "Repair", "damaged on every member"),
    ("docs/production.md", "Sizing", "256 MiB"),
    ("docs/reference/kubernetes.md", "Add peer TLS", "auth.peer.secureTransport"),
    ("docs/reference/kubernetes.md", "Data outside the claim", "data_not_on_volume"),
    ("docs/upgrading.md", "A standby below level 5", "CORRUPT"),
    ("docs/upgrading.md", "Skipped deletions", "Repeat the deletions"),
    ("docs/zones.md", "", "kubectl delete"),
    ("docs/zones.md", "", "standby"),
    ("docs/zones.md", "When one node or zone holds the quorum", "kubectl delete"),
    ("k8s/README.md", "Settings", "settings per revision"),
    ("k8s/README.md", "Switch to Parallel", "--cascade=orphan"),
];

#[test]
fn the_places_that_releases_name_have_the_answer() {
    for (page, heading, answer) in NAMED {
        let text = std::fs::read_to_string(root().join(page)).unwrap();
        let title = format!(" {heading}\n");
        let is_named =
            |section: &&str| heading.is_empty() || section.trim_start_matches('#').starts_with(&title);
        let has_answer = text.split("\n##").filter(is_named).any(|section| section.contains(answer));
        assert!(has_answer, "{page}, {heading:?} must exist and mention {answer:?}");
    }
}

#[test]
fn each_alert_links_to_a_heading() {
    let read = |path: &str| std::fs::read_to_string(root().join(path)).unwrap();
    let file: serde_json::Value = serde_saphyr::from_str(&read("k8s/chart/files/alerts.yaml")).unwrap();
    for rule in file["groups"][0]["rules"].as_array().unwrap() {
        let link = rule["annotations"]["runbook"].as_str().and_then(|link| link.split_once('#'));
        assert!(
            link.is_some_and(|(page, heading)| anchors(&read(page)).contains(heading)),
            "{}",
            rule["alert"]
        );
    }
}

#[test]
fn only_the_upgrade_guide_names_versions_and_levels() {
    let (releases, this) = versions();
    let levels = (1..=this.level.0).map(|level| format!("level {level}"));
    let names: Vec<_> =
        releases.into_iter().map(|release| release.number).chain([this.number]).chain(levels).collect();
    // The design and the life test describe how versions work together.
    let exempt = ["docs/upgrading.md", "docs/older-versions.md", "docs/design/", "docs/life.md"];
    let is_manual = |page: &str| {
        ["README.md", "docs/", "k8s/"].iter().any(|start| page.starts_with(start))
            && !exempt.iter().any(|start| page.starts_with(start))
    };
    let mut wrong = Vec::new();
    for (page, text) in pages().into_iter().filter(|(page, _)| is_manual(page)) {
        let text = prose(&text).join(" ").replace(['[', '('], " ");
        let found = names.iter().filter(|name| text.contains(&format!(" {name}")));
        wrong.extend(found.map(|name| format!("{page}: {name}")));
    }
    assert!(wrong.is_empty(), "move this to docs/upgrading.md: {wrong:#?}");
}

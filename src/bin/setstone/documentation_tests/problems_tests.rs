//! Generates the tables of problem codes and of alerts.

#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use serde_json::Value;
use setstone::internal::problems::Code;

use super::{assert_generated, root, row, table};

#[test]
fn the_table_of_problems_is_what_the_codes_say() {
    let mut text = table(["Code", "Severity", "Meaning", "Usual next step"], &[]);
    for code in Code::ALL {
        assert!(!code.meaning().is_empty(), "the row of {code:?} needs a comment with its meaning");
        let step = code.at("", "").next_step;
        text += &row(&[&format!("`{}`", code.name()), code.severity().name(), code.meaning(), &step]);
    }
    assert_generated("docs/errors.md", &[("problems", text)]);
}

#[test]
fn the_table_of_alerts_is_what_the_rules_say() {
    let source = std::fs::read_to_string(root().join("k8s/chart/files/alerts.yaml")).unwrap();
    let file: Value = serde_saphyr::from_str(&source).unwrap();
    let mut rules = file["groups"][0]["rules"].as_array().unwrap().clone();
    rules.sort_by_key(|rule| ["critical", "warning", "info"].map(|name| rule["labels"]["severity"] != name));
    let mut text = table(["Alert", "Severity", "After", "Condition"], &[]);
    for rule in &rules {
        let name = rule["alert"].as_str().unwrap();
        let comment = source.split_once(&format!("- alert: {name}\n        # Fires when "));
        let (_, rest) = comment.unwrap_or_else(|| panic!("{name} must begin with `# Fires when …`"));
        text += &row(&[
            &format!("[`{name}`](../../{})", rule["annotations"]["runbook"].as_str().unwrap()),
            rule["labels"]["severity"].as_str().unwrap(),
            rule["for"].as_str().unwrap_or_default(),
            rest.lines().next().unwrap().trim_end_matches('.'),
        ]);
    }
    assert_generated("docs/reference/monitoring.md", &[("alerts", text)]);
}

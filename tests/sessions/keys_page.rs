//! The keys page in a real browser. The scenarios are in `tests/clients/browser/keys`.
//!
//! `KEYS_BROWSER=/usr/bin/firefox-esr` runs it in Firefox, and `SCREENSHOTS` names a folder for pictures.

use std::time::Duration;

use super::session::{prepare, run};
use super::{chromium, languages, support};

/// Timeout of a run. It only catches a hang.
const DEADLINE: Duration = Duration::from_mins(15);

/// Runs the scenarios with these names, or all ordinary ones.
fn scenarios(name: &str, filters: &[&str]) {
    let (commands, mut script) = languages::node("browser", "keys");
    let log = prepare(name, commands).join("session.log");
    let browser = std::env::var_os("KEYS_BROWSER").map(Into::into).or_else(chromium);
    script.env("KEYS_BROWSER", browser.expect("Chromium must be on the PATH"));
    run(script.env("SETSTONE_BIN", support::measured_binary()).args(filters), &log, DEADLINE);
    let text = harness::files::text(&log);
    assert!(text.lines().any(|line| line.starts_with("ok ")), "{text}");
    print!("{text}");
}

#[test]
#[ignore = "weekly clients: needs npm, chromium, openssl"]
fn the_keys_page_stays_true() {
    scenarios("keys-page", &[]);
}

#[test]
#[ignore = "weekly pages: needs npm, chromium"]
fn the_keys_page_with_a_million_keys() {
    scenarios("keys-page-large", &["large_store"]);
}

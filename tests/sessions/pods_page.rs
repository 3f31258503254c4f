//! The pods page in a real browser. The scenarios are in `tests/clients/browser/pods.js`.

use std::time::Duration;

use super::session::{prepare, run};
use super::{chromium, languages, support};

/// Timeout of all scenarios, each of which starts a cluster. It only catches a hang.
const DEADLINE: Duration = Duration::from_mins(15);

#[test]
#[ignore = "weekly clients: needs npm, chromium"]
fn the_pods_page_stays_true() {
    let (commands, mut script) = languages::node("browser", "pods.js");
    let log = prepare("pods-page", commands).join("session.log");
    script.env("CHROMIUM", chromium().expect("Chromium must be on the PATH"));
    run(script.env("SETSTONE_BIN", support::measured_binary()), &log, DEADLINE);
    let text = harness::files::text(&log);
    assert!(text.lines().any(|line| line.starts_with("done ")), "{text}");
    print!("{text}");
}

//! The released versions, from `tests/fixtures/releases/list.txt`.
//!
//! Tests run only the binary of the [`last`] one. What the others have stored is beside the list.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::command::{command, succeeds};

const LIST: &str = include_str!("../../tests/fixtures/releases/list.txt");

/// A line of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Release {
    /// The abbreviated hash, which also names the release's folders.
    pub commit: &'static str,
    /// The version that its binary reports. Two releases have 0.2.0.
    pub version: &'static str,
    /// The highest level that it reads.
    pub level: u32,
}

impl Release {
    fn parse(line: &'static str) -> Self {
        let [commit, version, level] = line.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("tests/fixtures/releases/list.txt: {line:?} is not a commit, a version and a level");
        };
        Self { commit, version, level: level.parse().unwrap() }
    }

    /// Unpacks the release's binary into a folder, and returns its path.
    ///
    /// `SETSTONE_RELEASES` names the folder of the archives, which `.ci/releases` fills.
    #[must_use]
    pub fn unpack(self, folder: &Path) -> PathBuf {
        let archives = std::env::var("SETSTONE_RELEASES")
            .expect("SETSTONE_RELEASES must name the folder that .ci/releases prints");
        let archive = format!("{archives}/{}/setstone-{}-linux.xz", self.commit, std::env::consts::ARCH);
        let program = folder.join(self.commit);
        succeeds(command("sh", &["-c", r#"xz -dc "$0" > "$1" && chmod +x "$1""#, &archive]).arg(&program));
        program
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.version, self.commit)
    }
}

/// Returns all releases, oldest first.
#[must_use]
pub fn all() -> Vec<Release> {
    LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(Release::parse).collect()
}

/// Returns the last release.
#[must_use]
pub fn last() -> Release {
    all().pop().unwrap()
}

/// Returns the first release with this version and all later ones.
#[must_use]
pub fn since(number: &str) -> Vec<Release> {
    let found: Vec<_> = all().into_iter().skip_while(|release| release.version != number).collect();
    assert!(!found.is_empty(), "tests/fixtures/releases/list.txt lacks the version {number}");
    found
}

//! Whether a new cluster may start beside the folder of `--backup-to` (docs/design/start.md). Pure.
//!
//! A setting never gives up data, because it may have been forgotten. Only `setstone bootstrap` does, once.
//!
//! That command's request ends with the first leader or with the volume. It does not overrule a folder that is also the
//! seed and cannot be listed, or a slow listing for which a seed still waits.

use crate::backups::folder::names::time;
use crate::backups::folder::{Catalog, Wanted};
use crate::backups::place::Place;
use crate::backups::place::name::Name;
use crate::config::Seeding;
use crate::membership::{Objection, Obstacle};

/// What a new cluster would start from.
#[derive(Clone, Debug)]
pub(super) enum Source {
    Nothing,
    /// The folder of `--backup-to`.
    OwnFolder,
    /// A file, or another folder.
    Elsewhere(Place),
}

/// What a list of the folder has shown.
#[derive(Clone, Debug)]
pub(super) enum Listing {
    /// No list has ended yet.
    Pending,
    /// The first list takes long, and goes on.
    Slow,
    /// The reason.
    Failed(String),
    NoBackups,
    Backups {
        /// Highest uploaded revision.
        revision: i64,
        /// Time of the latest full backup.
        millis: u64,
    },
}

impl Listing {
    pub(super) fn of(catalog: &Catalog) -> Self {
        let latest = catalog.backups.iter().map(Name::millis).max();
        latest.map_or(Self::NoBackups, |millis| Self::Backups { revision: catalog.highest(None), millis })
    }
}

/// The settings of a first start.
#[derive(Clone, Debug)]
pub(super) struct FirstStart {
    /// The folder of `--backup-to`.
    pub(super) folder: Place,
    pub(super) source: Source,
    pub(super) seeding: Seeding,
}

impl FirstStart {
    /// Returns whether the folder has no say. A new standby takes no writes, and an operator has put the files of an etcd
    /// into the data directory.
    pub(super) fn is_exempt(&self) -> bool {
        // The role stays in the settings of a promoted standby, and its uploads would make the past the folder's newest state.
        let returns_to_past =
            matches!(self.source, Source::OwnFolder) && self.seeding.wanted != Wanted::default();
        self.seeding.is_standby && !returns_to_past || self.seeding.is_takeover
    }

    /// Returns why the founders must wait.
    pub(super) fn obstacle(&self, listing: &Listing) -> Option<Obstacle> {
        let folder = &self.folder;
        let list = format!("the list of its own backups in {folder}");
        let (differences, cures): (Vec<_>, Vec<_>) = self.differences().into_iter().unzip();
        let another_folder = "or give all members another folder as --backup-to";
        let unlisted = |reason: &str| Objection {
            waiting_for: format!(
                "{list}, which may hold later writes and higher revisions of a lost cluster: {reason}"
            ),
            hint: format!("correct the access to that folder, or create it if it is new; {another_folder}"),
        };
        match listing {
            _ if self.is_exempt() => None,
            Listing::NoBackups => None,
            Listing::Pending => Some(Obstacle::Firm(Objection { waiting_for: list, hint: String::new() })),
            // A seed jumps above the folder's revisions, so it waits for a list that may still come.
            Listing::Slow if matches!(self.source, Source::Nothing) => {
                Some(Obstacle::Overrulable(unlisted("it has not answered yet")))
            }
            Listing::Slow => Some(Obstacle::Firm(unlisted("it has not answered yet"))),
            // No command replaces a seed that cannot be fetched.
            Listing::Failed(reason) if matches!(self.source, Source::OwnFolder) => {
                Some(Obstacle::Firm(unlisted(reason)))
            }
            Listing::Failed(reason) => Some(Obstacle::Overrulable(unlisted(reason))),
            Listing::Backups { .. } if differences.is_empty() => None,
            Listing::Backups { revision, millis } => Some(Obstacle::Overrulable(Objection {
                waiting_for: format!(
                    "permission to start behind its backups: {folder} has backups up to revision {revision}, with the \
                     latest full one from {}, but the cluster would {}",
                    time(*millis),
                    differences.join(" and ")
                ),
                hint: format!(
                    "for the newest data, start all members {}; {another_folder}",
                    cures.join(" and ")
                ),
            })),
        }
    }

    /// Returns how this start differs from one with the folder's newest state, each with the change that ends it.
    fn differences(&self) -> Vec<(String, String)> {
        let from_folder = format!("with --seed {}", self.folder);
        let mut found = match &self.source {
            Source::Nothing => vec![("start empty".into(), from_folder)],
            Source::Elsewhere(seed) => vec![(format!("start from {seed}"), from_folder)],
            Source::OwnFolder => Vec::new(),
        };
        let Wanted { at, only } = self.seeding.wanted;
        let settings = [
            (at.is_some(), "take a chosen time or revision", "--seed-at"),
            (
                only.is_some(),
                "take a chosen history",
                "--seed-cluster, unless the folder has several histories",
            ),
            // Clients may have seen revisions that were never uploaded.
            (self.seeding.jumps == Some(false), "give out revisions again", "--seed-revision keep"),
        ];
        for (_, effect, setting) in settings.into_iter().filter(|(is_set, ..)| *is_set) {
            found.push((effect.into(), format!("without {setting}")));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::backups::folder::{At, Only};
    use crate::identity::ClusterId;

    const BACKUPS: Listing = Listing::Backups { revision: 9, millis: 0 };

    fn start(source: Source, change: fn(&mut Seeding)) -> FirstStart {
        let mut seeding = Seeding::default();
        change(&mut seeding);
        FirstStart { folder: "/backups".parse().unwrap(), source, seeding }
    }

    fn file() -> Source {
        Source::Elsewhere("/old.db".parse().unwrap())
    }

    fn earlier(seeding: &mut Seeding) {
        seeding.wanted.at = Some(At::Revision(3));
    }

    fn earlier_standby(seeding: &mut Seeding) {
        earlier(seeding);
        seeding.is_standby = true;
    }

    fn one_history(seeding: &mut Seeding) {
        seeding.wanted.only = Some(Only { cluster: ClusterId(1), timeline: None });
    }

    #[test]
    fn members_start_only_beside_no_backups_or_from_the_newest_state() {
        use Source::{Nothing, OwnFolder};
        let folders =
            [Listing::NoBackups, BACKUPS, Listing::Failed("denied".into()), Listing::Slow, Listing::Pending];
        // `ask`: they wait until `setstone bootstrap`. `wait`: that command does not help.
        for (start, expected) in [
            (start(OwnFolder, |_| ()), ["start", "start", "wait", "wait", "wait"]),
            (
                start(OwnFolder, |seeding| seeding.may_be_empty = true),
                ["start", "start", "wait", "wait", "wait"],
            ),
            (
                start(OwnFolder, |seeding| seeding.jumps = Some(true)),
                ["start", "start", "wait", "wait", "wait"],
            ),
            (
                start(OwnFolder, |seeding| seeding.jumps = Some(false)),
                ["start", "ask", "wait", "wait", "wait"],
            ),
            (start(OwnFolder, earlier), ["start", "ask", "wait", "wait", "wait"]),
            (start(OwnFolder, one_history), ["start", "ask", "wait", "wait", "wait"]),
            (start(Nothing, |_| ()), ["start", "ask", "ask", "ask", "wait"]),
            (start(file(), |_| ()), ["start", "ask", "ask", "wait", "wait"]),
            (start(file(), |seeding| seeding.may_be_empty = true), ["start", "ask", "ask", "wait", "wait"]),
            (start(Nothing, |seeding| seeding.is_standby = true), ["start"; 5]),
            (start(file(), |seeding| seeding.is_standby = true), ["start"; 5]),
            (start(OwnFolder, |seeding| seeding.is_standby = true), ["start"; 5]),
            (start(OwnFolder, earlier_standby), ["start", "ask", "wait", "wait", "wait"]),
            (start(file(), |seeding| seeding.is_takeover = true), ["start"; 5]),
        ] {
            let found = folders.each_ref().map(|listing| match start.obstacle(listing) {
                None => "start",
                Some(Obstacle::Overrulable(_)) => "ask",
                Some(Obstacle::Firm(_)) => "wait",
            });
            assert_eq!(found, expected, "{start:?}");
        }
    }

    #[test]
    fn the_hint_names_every_setting_to_change_before_another_folder() {
        let forgotten = start(file(), |seeding| {
            earlier(seeding);
            seeding.jumps = Some(false);
        });
        let Some(Obstacle::Overrulable(objection)) = forgotten.obstacle(&BACKUPS) else {
            panic!("it starts")
        };
        assert_eq!(
            objection.hint,
            "for the newest data, start all members with --seed /backups and without --seed-at and without \
             --seed-revision keep; or give all members another folder as --backup-to"
        );
    }
}

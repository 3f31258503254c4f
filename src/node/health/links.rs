//! Which links between members are broken, and for how long (docs/design/links.md). Pure.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::identity::Ordinal;
use crate::status::Link;

/// A link, as the member that opens connections and the member that should accept them.
pub(in crate::node) type Ends = (Ordinal, Ordinal);

/// Returns the broken links. `views` has the links of each member that has answered, as that member sees them.
///
/// A member that no view shows as reached may be down, so no link to it counts.
pub(in crate::node) fn broken(views: &BTreeMap<Ordinal, &[Link]>) -> BTreeSet<Ends> {
    let links = || views.iter().flat_map(|(from, view)| view.iter().map(|link| (*from, link)));
    let reached = links().filter(|(_, link)| link.reached).map(|(_, link)| link.ordinal);
    let running: BTreeSet<Ordinal> = views.keys().copied().chain(reached).collect();
    let failed = links().filter(|(_, link)| !link.reached && running.contains(&link.ordinal));
    failed.map(|(from, link)| (from, link.ordinal)).collect()
}

/// Since when each link has been broken in every survey.
#[derive(Debug, Default)]
pub(super) struct Breaks(BTreeMap<Ends, Instant>);

impl Breaks {
    /// Notes the broken links of a survey.
    pub(super) fn note(&mut self, broken: &BTreeSet<Ends>, now: Instant) {
        self.0 = broken.iter().map(|ends| (*ends, self.0.get(ends).copied().unwrap_or(now))).collect();
    }

    /// Iterates over the broken links, each with its age in seconds.
    pub(super) fn ages(&self, now: Instant) -> impl Iterator<Item = (Ends, u64)> {
        self.0.iter().map(move |(ends, since)| (*ends, now.duration_since(*since).as_secs()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Each view has `+` for a member that was reached, `-` for one that was not, and `.` for one that was not asked.
    /// `?` stands for a member that has not answered.
    fn broken_in(views: &str) -> Vec<Ends> {
        let links = |view: &str| -> Vec<Link> {
            let asked = (0..).zip(view.chars()).filter(|(_, mark)| *mark != '.');
            asked.map(|(ordinal, mark)| Link { ordinal, reached: mark == '+' }).collect()
        };
        let answered = (0..).zip(views.split(' ')).filter(|(_, view)| *view != "?");
        let views: Vec<_> = answered.map(|(from, view)| (from, links(view))).collect();
        broken(&views.iter().map(|(from, view)| (*from, &view[..])).collect()).into_iter().collect()
    }

    #[test]
    fn a_link_is_broken_only_if_its_target_is_known_to_run() {
        for (case, views, expected) in [
            ("sound", ".++ +.+ ++.", &[][..]),
            ("down", ".+- +.- ?", &[]),
            ("older versions report no links", ".++ ... ...", &[]),
            ("one member does not know a new one yet", ".++ +.. ++.", &[]),
            ("seen by the third member", ".++ +.- +-.", &[(1, 2), (2, 1)]),
            ("seen by one end", ".++ +.- ?", &[(1, 2)]),
            ("one direction", ".++ +.- ++.", &[(1, 2)]),
            ("no member reaches the one that asks", ".+- +.- ++.", &[(0, 2), (1, 2)]),
            ("one member reaches none", ".++ +.+ --.", &[(2, 0), (2, 1)]),
            ("alone", ".-- ? ?", &[]),
        ] {
            assert_eq!(broken_in(views), expected, "{case}");
        }
    }

    #[test]
    fn one_sound_survey_restarts_the_age() {
        let mut breaks = Breaks::default();
        let begin = Instant::now();
        for (second, broken, expected) in [
            (0, &[(0, 1)][..], &[0][..]),
            (30, &[(0, 1), (1, 0)], &[30, 0]),
            (40, &[(1, 0)], &[10]),
            (90, &[(0, 1), (1, 0)], &[0, 60]),
        ] {
            let now = begin + Duration::from_secs(second);
            breaks.note(&broken.iter().copied().collect(), now);
            assert_eq!(breaks.ages(now).map(|(_, age)| age).collect::<Vec<_>>(), expected, "at {second} s");
        }
    }
}

//! The crate's pure functions as the model calls them, and mistakes that can replace them. The model must
//! find each mistake.

use std::collections::BTreeMap;

use setstone::internal::membership::{
    Action, Answer, Answers, Change, Desired, Disk, Facts, Leading, Needed, decide, needed,
};
use setstone::internal::membership::{Observed, next_step};
use setstone::internal::status::Location;
use setstone_types::identity::Ordinal;

/// A mistake.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mistake {
    /// No mistake: the crate's own functions.
    #[default]
    None,
    /// A pod without any answer acts as if all had answered.
    SilenceIsEverybody,
    /// A member's disk takes part again without a quorum's answer.
    ResumeWithoutQuorum,
    /// Marks and boots are ignored.
    IgnoreMarks,
    /// A voter that does not answer is removed.
    SilenceIsRemoval,
    /// Every member counts as answering and caught up.
    EverybodyIsFit,
    /// A size that cannot be read counts as one pod.
    SizeUnknownIsOne,
    /// A pod without a leader is never ready.
    NeverReadyWithoutLeader,
    /// A pod without a leader is ready for any missing pod, even one that Kubernetes does not create, as in 0.3.0.
    ReadyForAnyPod,
}

/// The functions, with at most one mistake.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules(pub Mistake);

impl Rules {
    pub fn decide(self, disk: &Disk, answers: &Answers, facts: &Facts) -> Action {
        match self.0 {
            Mistake::SilenceIsEverybody => {
                let mut answers = answers.clone();
                answers.pods.retain(|_, asked| matches!(asked.answer, Answer::Described(_)));
                let alone = Facts { expected: 1, may_found_alone: true, ..facts.clone() };
                decide(disk, &answers, &Facts { desired: Desired::NotUsed, ..alone })
            }
            Mistake::IgnoreMarks => {
                let mut answers = answers.clone();
                for described in described(&mut answers) {
                    described.marks.clear();
                    described.seen.clear();
                }
                decide(disk, &answers, facts)
            }
            Mistake::ResumeWithoutQuorum => match decide(disk, answers, facts) {
                Action::HoldResume { .. } => Action::Release,
                action => action,
            },
            _ => decide(disk, answers, facts),
        }
    }

    pub fn plan(self, mut view: Leading, zones: &str) -> Option<Change> {
        match self.0 {
            Mistake::SilenceIsRemoval => {
                let voters = view.configs.last()?;
                let answering = voters & &view.answering;
                if answering != *voters && view.configs.len() == 1 && view.committed {
                    return Some(Change::Voters(answering));
                }
            }
            Mistake::EverybodyIsFit => {
                view.answering.clone_from(&view.members);
                view.caught_up.clone_from(&view.members);
            }
            Mistake::SizeUnknownIsOne => {
                if matches!(view.desired, Desired::Unknown(_)) {
                    view.desired =
                        Desired::Known(setstone_types::identity::OrdinalRange { start: 0, size: 1 });
                }
            }
            _ => {}
        }
        // Any time may have passed, so a member that answers may be steady.
        let observed =
            Observed { steady: view.answering.clone(), locations: locations(zones), ..Observed::default() };
        next_step(&view, &observed).map(|(change, _)| change)
    }

    pub fn needed(self, disk: &Disk, answers: &Answers, facts: &Facts) -> Needed {
        if self.0 == Mistake::ReadyForAnyPod {
            missing(disk, answers, facts)
        } else {
            needed(disk, answers, facts)
        }
    }

    pub fn ready_without_leader(self) -> bool {
        self.0 != Mistake::NeverReadyWithoutLeader
    }
}

/// Returns the locations of the pods: a letter for each zone, and `?` for an unknown one.
pub fn locations(zones: &str) -> BTreeMap<Ordinal, Location> {
    let location = |zone: char| Location { node: None, zone: (zone != '?').then(|| zone.into()) };
    (0..).zip(zones.chars().map(location)).collect()
}

/// Returns the pods that a cluster without a leader needs, whatever the StatefulSet requests.
pub fn missing(disk: &Disk, answers: &Answers, facts: &Facts) -> Needed {
    needed(disk, answers, &Facts { requested: None, ..facts.clone() })
}

fn described(answers: &mut Answers) -> impl Iterator<Item = &mut Disk> {
    answers.pods.values_mut().filter_map(|asked| match &mut asked.answer {
        Answer::Described(described) => Some(&mut described.disk),
        _ => None,
    })
}

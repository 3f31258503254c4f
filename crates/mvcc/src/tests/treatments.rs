//! Members treat the same request in different ways, and must stay equal.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::generators::command;
use super::model::Model;
use super::scans::complete;
use super::{AT, Store, delete, put};
use crate::command::{Command, LogPosition, Rejection, Request};
use crate::lease::Granted;
use crate::limits::Threshold;
use crate::{EntryResult, Treatment};

/// The treatments that run a command.
const RUNNING: [Treatment; 3] = [Treatment::Whole, Treatment::Bounded, Treatment::Silent];

/// Returns more keys than a bounded answer reads, between those of the random commands.
fn crowd() -> Vec<Command> {
    (0..=Threshold::ApplyReadKeys.get()).map(|number| put(&format!("b{number}"), "v")).collect()
}

fn apply(store: &mut Store, commands: &[Command], treatments: &[Treatment]) -> EntryResult {
    let requests: Vec<_> = commands.iter().cloned().map(Request::anonymous).collect();
    store.entries += 1;
    let at = LogPosition { index: store.entries, ..AT };
    let applied =
        store.state.apply_entry(&store.engine, at, &requests, treatments, &crate::Frames::default());
    store.engine.write(&applied.changes);
    applied
}

fn check_equal(one: (&Store, &EntryResult), other: (&Store, &EntryResult)) -> Result<(), TestCaseError> {
    prop_assert_eq!(&one.1.changes, &other.1.changes);
    prop_assert_eq!(&one.1.events, &other.1.events);
    prop_assert_eq!(&one.0.state.index, &other.0.state.index);
    prop_assert_eq!(one.0.state.leases(), other.0.state.leases());
    prop_assert_eq!(one.0.state.small_state(), other.0.state.small_state());
    prop_assert_eq!(one.0.state.digest(), other.0.state.digest());
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_treatment_gives_the_state_of_the_model(
        thresholds in super::any_thresholds(),
        entries in vec(vec((command(), select(&RUNNING[..])), 1..8), 1..8),
    ) {
        let _entered = thresholds.enter();
        let (mut model, mut members) = (Model::new(), <[Store; 4]>::default());
        let first = crowd().into_iter().map(|command| (command, Treatment::Whole)).collect();
        for (entry, index) in std::iter::once(first).chain(entries).zip(1..) {
            let (commands, mixed): (Vec<_>, Vec<_>) = entry.into_iter().unzip();
            let run = |(command, position)| model.apply(command, Granted { index, position });
            let (replies, events): (Vec<_>, Vec<_>) = commands.iter().zip(0..).map(run).unzip();
            let replies: Vec<_> = replies.into_iter().map(|reply| reply.map_err(Rejection::from)).collect();

            let [whole, bounded, silent, mixing] = &mut members;
            let alike = |treatment| vec![treatment; commands.len()];
            let expected = apply(whole, &commands, &alike(Treatment::Whole));
            prop_assert_eq!((&expected.replies, &expected.events), (&replies, &events.concat()));
            let mut lacking = apply(bounded, &commands, &alike(Treatment::Bounded));
            check_equal((bounded, &lacking), (whole, &expected))?;
            complete(bounded, &mut lacking);
            prop_assert_eq!(&lacking.replies, &replies);
            for (store, treatments) in [(silent, alike(Treatment::Silent)), (mixing, mixed)] {
                let applied = apply(store, &commands, &treatments);
                check_equal((store, &applied), (whole, &expected))?;
            }
        }
    }

    #[test]
    fn a_void_command_is_as_if_it_were_left_out(
        thresholds in super::any_thresholds(),
        entries in vec(vec((command(), any::<bool>()), 1..8), 1..8),
    ) {
        let _entered = thresholds.enter();
        let (mut voiding, mut without) = (Store::default(), Store::default());
        for entry in entries {
            let (commands, are_void): (Vec<_>, Vec<_>) = entry.iter().cloned().unzip();
            let treatment = |is_void: &bool| if *is_void { Treatment::Void } else { Treatment::Whole };
            let applied = apply(&mut voiding, &commands, &are_void.iter().map(treatment).collect::<Vec<_>>());
            // A lease records its position in the entry. So the delete of a missing key holds the place.
            let rest = entry.into_iter().map(|(command, is_void)| if is_void { delete("missing", "") } else { command });
            let mut expected = without.apply(rest);
            check_equal((&voiding, &applied), (&without, &expected))?;
            for (reply, _) in expected.replies.iter_mut().zip(are_void).filter(|(_, is_void)| *is_void) {
                *reply = Err(Rejection::Unanswered);
            }
            prop_assert_eq!(applied.replies, expected.replies);
        }
    }
}

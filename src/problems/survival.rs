//! What a cluster survives in words, and the problems that follow from it.

use std::collections::BTreeSet;

use super::codes::Code;
use crate::status::{Problem, QuorumRisk, Survival};

/// Says what a cluster survives, as the words after "survives".
pub fn survives(survival: &Survival) -> String {
    if survival.members == 0 {
        return "no loss of a voter".into();
    }
    let counts = [("member", Some(survival.members)), ("node", survival.nodes), ("zone", survival.zones)];
    let (mut borne, mut fatal, mut unknown) = (Vec::new(), Vec::new(), Vec::new());
    for (kind, count) in counts {
        match count {
            None => unknown.push(format!("{kind}s")),
            Some(0) => fatal.push(kind),
            Some(1) => borne.push(format!("1 {kind}")),
            Some(count) => borne.push(format!("{count} {kind}s")),
        }
    }
    let last = borne.pop().unwrap_or_default();
    let or = if borne.is_empty() { "" } else { " or " };
    let mut text = format!("the loss of {}{or}{last}", borne.join(", "));
    if !fatal.is_empty() {
        text = format!("{text}, but not of every {}", fatal.join(" or "));
    }
    if !unknown.is_empty() {
        text = format!("{text} ({} unknown)", unknown.join(" and "));
    }
    text
}

pub(super) fn of_survival(survival: &Survival, own: &str) -> Vec<Problem> {
    let down = survival.locations.iter().filter(|member| !member.well && member.name != own);
    let down = down.map(|member| {
        Code::MemberDown.at(&member.name, "it does not answer, does not serve, or has a sick disk")
    });
    down.chain(survival.risks.iter().map(|risk| of_risk(risk, survival))).collect()
}

fn of_risk(QuorumRisk { kind, name, member }: &QuorumRisk, survival: &Survival) -> Problem {
    const DETAILS: &str = "(docs/zones.md, \"When one node or zone holds the quorum\")";
    let text = format!("the loss of {kind} {name} would stop all writes");
    let zones: Option<BTreeSet<_>> =
        survival.locations.iter().map(|one| one.location.zone.as_ref()).collect();
    if kind == "zone" && zones.is_some_and(|zones| zones.len() == 2) {
        let pod = if member.is_empty() { "a voter" } else { member };
        let next_step = format!(
            "add a third zone for {pod}, or accept the risk with `setstone status --check --accept \
             quorum_in_one_location` {DETAILS}"
        );
        let text = format!("the members run in only two zones, so {text}");
        return Problem { next_step, ..Code::QuorumInOneLocation.at("", text) };
    }
    let mut problem = Code::QuorumInOneLocation.at(member, text);
    if !member.is_empty() {
        problem.next_step = format!(
            "move {member}, so that no {kind} has half of the voters; that takes three {kind}s {DETAILS}"
        );
    }
    problem
}

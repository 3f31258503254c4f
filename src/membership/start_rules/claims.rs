//! Volume claims that forbid a first bootstrap: the last condition of row 9 (docs/design/start.md). Pure.
//!
//! Blank founders prove nothing about the volume of a pod that does not run. It may hold the cluster.
//!
//! The pod lists all claims in its namespace, because those that were restored or made by hand have no label, and waits
//! if that fails. The permission is optional: if the API server has never granted it to this process and refuses it
//! four times in a row, the pod assumes that there are none. Several pods with `--expected` then bootstrap, and others
//! only at generation 1. Pods without a service account token, or with another `--size-from`, list no claims. A single
//! pod without a token always needs `setstone bootstrap`.
//!
//! Pods that may not list claims also need `--expected` if the `StatefulSet` was recreated with fewer pods beside old
//! volumes.
//!
//! A single pod goes by the generation of its `StatefulSet`, because no other field would help: `uid` and
//! `creationTimestamp` change when the set is recreated, a `ControllerRevision` lacks the number of pods, and a claim
//! does not show whether it was used.

use super::evidence::all_are_fresh;
use crate::env::kubernetes::Claims;
use crate::membership::values::action::Action;
use crate::membership::values::answers::Answers;
use crate::membership::values::disk::Disk;
use crate::membership::values::facts::Facts;
use crate::membership::values::text::list;

/// Maximum number of claims that a message names.
const NAMED: usize = 10;

/// Returns what blank founders do instead of a first bootstrap; `None` if the claims do not stand in their way. `claims` is
/// `None` while their list is not known.
pub(in crate::membership) fn objection(
    disk: &Disk,
    answers: &Answers,
    facts: &Facts,
    claims: Option<&Claims>,
) -> Option<Action> {
    let is_swapped = disk.has_identity() && disk.ordinal != facts.ordinal;
    if facts.requested.is_none() || is_swapped || !disk.is_fresh() || !all_are_fresh(disk, answers, facts) {
        return None;
    }
    let founders = answers.pods.values().map(|asked| asked.ordinal).chain([facts.ordinal]);
    let (waiting_for, cure) = match claims {
        None => ("the list of volume claims".into(), "if this lasts, the log says why the list fails"),
        Some(claims) => {
            let is_answered = |claimed: u32| founders.clone().any(|ordinal| u32::from(ordinal) == claimed);
            let others: Vec<_> =
                claims.iter().filter(|(_, of)| !is_answered(**of)).map(|(name, _)| name).collect();
            let more = match others.len() {
                0 => return None,
                1..=NAMED => String::new(),
                count => format!(" and {} more", count - NAMED),
            };
            (
                format!(
                    "the pods of the volume claims {}{more}, which may hold a cluster",
                    list(others.iter().take(NAMED))
                ),
                "set replicas and ordinals.start so that these pods run",
            )
        }
    };
    // The pods of those claims may be running behind the service.
    Some(Action::Wait { waiting_for, hint: Some(cure.into()), ask_service: true })
}

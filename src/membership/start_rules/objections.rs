//! All that the lowest founder objects to before a first bootstrap, as one message (docs/design/start.md). Pure.
//!
//! One `setstone bootstrap` overrules every objection that it can, so the operator must have seen them all.
//!
//! The pod fetches the seed only when no other objection remains, so the content is not older than the person's
//! decision.

use super::recovery::{Site, pod_name};
use crate::membership::values::action::Action;
use crate::membership::values::answers::{Answers, Described};
use crate::membership::values::objection::{Objection, Obstacle};
use crate::membership::values::own::Own;
use crate::membership::values::text::shell_word;

const STILL_REQUESTED: &str = "`setstone bootstrap` was run and still counts, also with other settings, until the file `request` leaves the data directory";

/// Objects to each protecting setting that only other founders have. The lowest founder alone writes the first state, so
/// theirs would have no effect on it.
pub(in crate::membership) fn lacking_settings(own: &Own, answers: &Answers) -> Vec<Obstacle> {
    let others_have =
        |has: fn(&Described) -> bool| answers.described().any(|(_, _, described)| has(described));
    let mut obstacles = Vec::new();
    if !own.has_root_password && others_have(|other| other.has_root_password) {
        obstacles.push(Obstacle::Firm(Objection {
            waiting_for: format!(
                "a root password at {}: other initial members have one, and refuse a cluster without authentication",
                label(own)
            ),
            hint: "give all members the same --root-password-file".into(),
        }));
    }
    if !own.has_backup_folder && others_have(|other| other.has_backup_folder) {
        obstacles.push(Obstacle::Overrulable(Objection {
            waiting_for: format!(
                "a folder of backups at {}: other initial members have one, which may hold a lost cluster",
                label(own)
            ),
            hint: "give all members the same --backup-to and --seed".into(),
        }));
    }
    obstacles
}

/// Returns the name and the address by which an operator knows a member.
fn label(own: &Own) -> String {
    format!("{} ({})", own.member_name, own.peer_address)
}

/// Returns the obstacle of a pod that waits only because no operator has requested the bootstrap.
pub(in crate::membership) fn lacking_request(action: &Action) -> Option<Obstacle> {
    let Action::Wait { waiting_for, hint, .. } = action.clone() else { return None };
    Some(Obstacle::Overrulable(Objection { waiting_for, hint: hint.unwrap_or_default() }))
}

/// Returns the command that overrules this member; `None` if it has no directory to take the request.
pub(in crate::membership) fn command(own: &Own, site: &Site) -> Option<String> {
    match site {
        Site::Pod => Some(format!("`kubectl exec {} -- setstone bootstrap --yes`", pod_name(&own.name))),
        Site::Machine(directory) => {
            let directory = shell_word(&directory.as_ref()?.to_string_lossy());
            Some(format!(
                "`setstone bootstrap --yes --data-dir {directory}` on the machine of {}",
                label(own)
            ))
        }
    }
}

/// Joins the obstacles that still stand, in their order, and names `command` last. `is_requested` tells whether an
/// operator has already run it.
pub(in crate::membership) fn joined(
    obstacles: Vec<Obstacle>,
    is_requested: bool,
    command: Option<&str>,
) -> Option<Objection> {
    let mut standing = Vec::new();
    let mut last_resort = None;
    for obstacle in obstacles {
        match obstacle {
            Obstacle::Overrulable(_) if is_requested => {}
            Obstacle::Overrulable(objection) => {
                standing.push(objection);
                last_resort = command;
            }
            Obstacle::Firm(objection) => standing.push(objection),
        }
    }
    let reasons: Vec<_> = standing.iter().map(|objection| objection.waiting_for.as_str()).collect();
    let mut hints: Vec<_> = standing.iter().map(|objection| objection.hint.clone()).collect();
    hints.retain(|hint| !hint.is_empty());
    if is_requested && !hints.is_empty() {
        hints.push(STILL_REQUESTED.into());
    }
    hints
        .extend(last_resort.map(|command| {
            format!("to create this cluster all the same, and delete nothing, run {command}")
        }));
    (!standing.is_empty())
        .then(|| Objection { waiting_for: reasons.join("; and for "), hint: hints.join("; ") })
}

/// Returns the action of a founder that waits because of an objection.
pub(in crate::membership) fn wait(Objection { waiting_for, hint }: Objection, ask_service: bool) -> Action {
    Action::Wait { waiting_for, hint: (!hint.is_empty()).then_some(hint), ask_service }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objection(waiting_for: &str, hint: &str) -> Objection {
        Objection { waiting_for: waiting_for.into(), hint: hint.into() }
    }

    #[test]
    fn the_command_fits_the_place_of_the_member() {
        let own = Own {
            name: "s-0.peers".into(),
            member_name: "a".into(),
            peer_address: "10.0.0.1:2380".into(),
            ..Own::default()
        };
        for (site, expected) in [
            (Site::Pod, Some("`kubectl exec s-0 -- setstone bootstrap --yes`")),
            (
                Site::Machine(Some("/a b".into())),
                Some("`setstone bootstrap --yes --data-dir '/a b'` on the machine of a (10.0.0.1:2380)"),
            ),
            (Site::Machine(None), None),
        ] {
            assert_eq!(command(&own, &site).as_deref(), expected);
        }
    }

    #[test]
    fn all_obstacles_are_named_and_a_request_ends_only_the_overrulable_ones() {
        let all = vec![
            Obstacle::Overrulable(objection("claims", "scale")),
            Obstacle::Firm(objection("a list", "")),
            Obstacle::Firm(objection("a password", "set it")),
        ];
        let reasons = "claims; and for a list; and for a password";
        let hints = "scale; set it; to create this cluster all the same, and delete nothing, run X";
        assert_eq!(joined(all.clone(), false, Some("X")), Some(objection(reasons, hints)));
        assert_eq!(joined(all.clone(), false, None), Some(objection(reasons, "scale; set it")));
        assert_eq!(
            joined(all, true, Some("X")),
            Some(objection("a list; and for a password", &format!("set it; {STILL_REQUESTED}")))
        );
        assert_eq!(joined(vec![Obstacle::Overrulable(objection("claims", ""))], true, Some("X")), None);
    }
}

//! What the founders say while backups keep them from founding a cluster (docs/design/start.md).

use crate::membership::ports::backups::Objection;
use crate::membership::start_rules::recovery::{Site, pod_name};
use crate::membership::values::action::Action;
use crate::membership::values::text::shell_word;

/// Adds the command that overrules an objection of the member `name`. A member without a directory takes no request.
pub(super) fn with_bootstrap(objection: Objection, name: &str, site: &Site) -> Objection {
    let command = match site {
        Site::Pod => format!("`kubectl exec {} -- setstone bootstrap --yes`", pod_name(name)),
        Site::Machine(Some(directory)) => {
            let directory = shell_word(&directory.to_string_lossy());
            format!("`setstone bootstrap --yes --data-dir {directory}` on the machine of {name}")
        }
        Site::Machine(None) => return objection,
    };
    Objection {
        hint: format!("{}. To found this cluster all the same, run {command}", objection.hint),
        ..objection
    }
}

/// Returns the action of a founder that waits because of an objection.
pub(super) fn wait(Objection { waiting_for, hint }: Objection) -> Action {
    Action::Wait { waiting_for, hint: Some(hint), ask_service: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_fits_the_place_of_the_member() {
        for (site, end) in [
            (Site::Pod, "run `kubectl exec s-0 -- setstone bootstrap --yes`"),
            (Site::Machine(Some("/a b".into())), "--yes --data-dir '/a b'` on the machine of s-0.peers"),
            (Site::Machine(None), "another folder"),
        ] {
            let objection = Objection { waiting_for: String::new(), hint: "another folder".into() };
            let hint = with_bootstrap(objection, "s-0.peers", &site).hint;
            assert!(hint.ends_with(end), "{hint}");
        }
    }
}

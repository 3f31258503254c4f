//! Ways in which a stranger gets at the data, although the operator has asked for users.

use super::codes::Code;
use crate::status::{MemberStatus, Problem, Protection, Users};

pub(super) fn of_protection(status: &MemberStatus) -> Vec<Problem> {
    let Protection { has_root_password, peer_port_open, users } = status.protection;
    let Some(users) = users else { return Vec::new() };
    let mut found = Vec::new();
    if has_root_password && !users.enabled {
        found.push(of_open_store(status, users));
    }
    if peer_port_open && (has_root_password || users.enabled) {
        let text = "users protect only the client port: every process that reaches its peer port can read and change all data";
        found.push(Code::PeerPortOpen.at(&status.name, text));
    }
    found
}

fn of_open_store(status: &MemberStatus, users: Users) -> Problem {
    let text = "it has a root password, but authentication is off: every client can read and write all keys";
    let problem = Code::AuthenticationOff.at(&status.name, text);
    let step = if status.follows.is_some() {
        "enable authentication at the source, from which this cluster takes its users"
    } else if users.has_root {
        return problem;
    } else {
        "give all voters --root-password-file. The leader then creates root and enables authentication, once the \
         cluster is at level 6"
    };
    Problem { next_step: step.into(), ..problem }
}

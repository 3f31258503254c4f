//! Ways in which a stranger gets at the data, although the operator has asked for users, and a root password that does not work.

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
    if users.enabled && users.root_password_differs {
        found.push(of_other_password(status));
    }
    found
}

fn of_other_password(status: &MemberStatus) -> Problem {
    let text = "its --root-password-file does not have the password of root, so logins with that file fail";
    let problem = Code::RootPasswordDiffers.at(&status.name, text);
    if status.follows.is_none() {
        return problem;
    }
    Problem {
        next_step:
            "put the source's password of root into that file, and check that the copier runs: a standby \
                    takes its users from there"
                .into(),
        ..problem
    }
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

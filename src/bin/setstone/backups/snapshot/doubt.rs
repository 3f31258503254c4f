//! Whether a member is known to have the newest writes, before `snapshot save` replaces a backup with its state.

use setstone::Error;
use setstone::client::{Client as _, Connection};
use setstone::internal::problems::Code;
use setstone::internal::status::MemberStatus;
use setstone_client::internal;
use setstone_proto::status::{MemberRequest, MemberResponse};

use crate::printing::text;

/// The problems of a cluster that does not keep up with the primary.
const BEHIND: [Code; 5] =
    [Code::StandbyLags, Code::StandbyHalted, Code::NoPrimary, Code::Demoted, Code::Drill];

/// Why a member may lack acknowledged writes.
pub(super) struct Doubt {
    pub(super) reason: String,
    /// Where a newer backup may come from.
    pub(super) instead: &'static str,
}

impl Doubt {
    /// Asks a member. Returns `None` if it has every acknowledged write, or belongs to a standby that keeps up.
    pub(super) async fn about(member: &Connection) -> Option<Self> {
        let of_member = |reason| Self { reason, instead: "another member" };
        // A linearizable read that needs no permission. After it, the member has every write of its own cluster.
        if let Err(error) = member.members().await {
            return Some(of_member(format!("no quorum has confirmed the member's state ({error})")));
        }
        let answer =
            internal::ask_member(member, "/setstone.status.v1.Status/Member", MemberRequest {}).await;
        let status = match answer {
            Ok(MemberResponse { status }) => serde_json::from_str(&status).map_err(|error| error.to_string()),
            // An etcd has no standby.
            Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => return None,
            Err(error) => Err(error.to_string()),
        };
        match status {
            Ok(status) => Self::of_role(&status),
            Err(why) => {
                Some(of_member(format!("it is unknown whether it belongs to a standby that lags ({why})")))
            }
        }
    }

    fn of_role(status: &MemberStatus) -> Option<Self> {
        let problem = status.problems.iter().find(|problem| BEHIND.iter().any(|code| code.is(problem)))?;
        Some(Self { reason: text::name(&problem.text), instead: "the primary" })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use setstone::internal::problems::added_to;

    use super::*;

    #[test]
    fn only_a_primary_and_a_standby_that_keeps_up_are_confirmed() {
        for (status, is_confirmed) in [
            (json!({ "role": "primary" }), true),
            (json!({ "lag": { "seconds": 30 } }), true),
            (json!({ "lag": { "seconds": 31 } }), false),
            (json!({ "lag": {} }), false),
            (json!({ "lag": { "seconds": 0, "halted": true } }), false),
            (json!({ "lag": { "seconds": 31, "revisions": 0 }, "sourceDemoted": true }), false),
            (json!({ "primary": "elsewhere" }), false),
            (json!({ "role": "drill" }), false),
        ] {
            let whole = MemberStatus::of(&status).unwrap();
            for seen in [whole.clone(), whole.for_any_user()] {
                assert_eq!(Doubt::of_role(&added_to(seen)).is_none(), is_confirmed, "{status}");
            }
        }
    }
}

//! The names of a member: that of its pod, `1#1`, its hexadecimal id, and its addresses. Commands take each of them.

use clap::Args;
use setstone::client::{Consistency, MemberInfo, Remote};
use setstone::internal::status::{ListedMember, MemberStatus};
use setstone_client::internal;
use setstone_proto::status::{MemberRequest, MemberResponse};
use setstone_types::identity::{NodeId, is_name_of};

use crate::exit::Failure;
use crate::printing::{output, text};

/// A member, as the user has named it.
#[derive(Args, Clone, Debug)]
pub(crate) struct Named {
    /// Name, id or address of the member, such as setstone-1, 1#1, 1000000000001 or 10.0.0.2:2380
    #[arg(value_name = "MEMBER")]
    member: String,
}

impl Named {
    /// Returns the id of the member, and its name for people.
    pub(crate) async fn find(&self, client: &Remote) -> Result<(NodeId, String), Failure> {
        let members = client.members_with(Consistency::Serializable).await?.value;
        match choose(&self.member, &members, &[]) {
            Err(_) => choose(&self.member, &members, &listed_in_status(client).await.unwrap_or_default()),
            chosen => chosen,
        }
    }
}

/// Returns the members with their node ids. In a cluster with member ids of its own, only the status has both.
async fn listed_in_status(client: &Remote) -> Option<Vec<ListedMember>> {
    let answer: MemberResponse =
        internal::call(client, "/setstone.status.v1.Status/Member", false, MemberRequest {}).await.ok()?;
    let status: MemberStatus = serde_json::from_str(&answer.status).ok()?;
    Some(status.members)
}

fn choose(given: &str, members: &[MemberInfo], listed: &[ListedMember]) -> Result<(NodeId, String), Failure> {
    let node = |member: &MemberInfo| {
        let found = listed.iter().find(|one| one.member_id == output::id(member.id.0));
        found.map_or_else(|| member.id.to_string(), |one| text::name(&one.id))
    };
    let shown = |member: &MemberInfo| {
        if member.name.is_empty() { output::id(member.id.0) } else { text::name(&member.name) }
    };
    let id = output::parse_id(given).ok().map(NodeId);
    // Scripts name ids, so an id wins over a name that looks like one.
    if let Some(member) = members.iter().find(|member| Some(member.id) == id) {
        return Ok((member.id, shown(member)));
    }
    let is_meant = |member: &&MemberInfo| {
        let urls = member.peer_urls.iter().chain(&member.client_urls);
        node(member) == given || is_name_of(given, member.id, &member.name, urls)
    };
    let all = |members: &[&MemberInfo]| {
        members
            .iter()
            .map(|member| format!("{} ({})", shown(member), node(member)))
            .collect::<Vec<_>>()
            .join(", ")
    };
    match (&members.iter().filter(is_meant).collect::<Vec<_>>()[..], id) {
        ([member], _) => Ok((member.id, shown(member))),
        // The list may be old. The leader knows.
        ([], Some(id)) => Ok((id, given.to_owned())),
        ([], None) => Err(Failure::usage(format!(
            "no member is called {given:?}; there are {}",
            all(&Vec::from_iter(members))
        ))),
        (several, _) => {
            Err(Failure::usage(format!("{given:?} may mean {}; name one by its id", all(several))))
        }
    }
}

/// Puts the name of its pod before each id in a text, as in `setstone-2 (2#47)`, unless it stands there already.
pub(crate) fn with_names(text: &str, name_of: impl Fn(&str) -> Option<String>) -> String {
    let named = |word: &str| {
        let (id, rest) =
            word.split_at(word.find(|c: char| !c.is_ascii_digit() && c != '#').unwrap_or(word.len()));
        let name = id
            .split_once('#')
            .filter(|(ordinal, disk)| !ordinal.is_empty() && !disk.is_empty())
            .and_then(|(ordinal, _)| name_of(ordinal));
        name.map_or_else(
            || word.to_owned(),
            |name| format!("{} ({id}){rest}", crate::printing::text::name(&name)),
        )
    };
    text.split(' ').map(named).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_of_a_member_finds_it() {
        let member = |ordinal: u16| MemberInfo {
            id: NodeId::new(ordinal, 1),
            name: format!("s-{ordinal}"),
            peer_urls: vec![format!("http://s-{ordinal}.peers.svc:2380")],
            client_urls: vec![format!("https://10.0.0.{ordinal}:2379"), "http://lb:2379".into()],
            is_learner: false,
        };
        let find = |given| choose(given, &[member(0), member(1)], &[]).map_err(|failure| failure.text);
        for given in
            ["s-1", "1#1", "1000000000001", "s-1.peers.svc", "http://s-1.peers.svc:2380/", "10.0.0.1:2379"]
        {
            assert_eq!(find(given), Ok((NodeId::new(1, 1), "s-1".into())), "{given}");
        }
        assert!(find("lb:2379").unwrap_err().contains("may mean s-0 (0#1), s-1 (1#1)"));
        assert!(find("1#2").unwrap_err().contains("no member is called"));
    }

    #[test]
    fn an_id_in_a_text_gets_its_name_once() {
        let name = |ordinal: &str| (ordinal != "9").then(|| format!("s-{ordinal}"));
        let text = with_names("voters: 0#1, 9#1; s-1 (1#7) is #1, 3 vote", name);
        assert_eq!(text, "voters: s-0 (0#1), 9#1; s-1 (1#7) is #1, 3 vote");
    }
}

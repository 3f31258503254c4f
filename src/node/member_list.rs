//! The members as clients see them before each has published its present addresses. Pure.
//!
//! The membership on a copied volume names the original cluster. A client that followed that list would work on the original.

use crate::discovery::{Directory, Peer};
use crate::membership::Own;
use crate::raft::store::MemberInfo;

/// Replaces what this process knows to be outdated in a member's entry. `directory` is `None` for a single node.
pub(super) fn correct(member: &mut MemberInfo, own: &Own, directory: Option<&Directory>) {
    let ordinal = member.id.ordinal();
    let present = match directory {
        None => (ordinal == own.ordinal).then(|| own.peer_address.clone()),
        Some(Directory::Members { .. }) => None,
        Some(directory) => directory.peer(ordinal).map(|peer| peer.to_string()),
    };
    let recorded = member.peer_urls.first().map(|url| split(url));
    if let (Some(present), Some((scheme, recorded))) = (present, recorded)
        && present != recorded
    {
        // Only the name of a pod shows where its clients' URLs are now. Any other URL may lead to the original.
        let pod = match directory {
            Some(Directory::Pods(pod)) => Some(pod),
            _ => None,
        };
        let moved = |url: &String| {
            let (scheme, address) = split(url);
            let (client, peer) = (Peer::parse(ordinal, address).ok()?, Peer::parse(ordinal, recorded).ok()?);
            let host = pod.filter(|_| client.fqdn == peer.fqdn)?.fqdn_of(ordinal);
            Some(format!("{scheme}{host}:{}", client.port))
        };
        member.client_urls = member.client_urls.iter().filter_map(moved).collect();
        member.peer_urls = vec![if present.contains("://") { present } else { format!("{scheme}{present}") }];
    }
    if ordinal == own.ordinal {
        member.name.clone_from(&own.member_name);
        member.client_urls.clone_from(&own.client_urls);
    }
}

/// Splits a URL into its scheme and the address that a membership records. That of a Unix socket is the whole URL.
fn split(url: &str) -> (&str, &str) {
    let mut schemes = ["http://", "https://"].into_iter();
    schemes.find_map(|scheme| Some((scheme, url.strip_prefix(scheme)?))).unwrap_or(("http://", url))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::identity::{NodeId, PodFacts};

    /// Returns the URLs that member 0 lists for a member with these: first that for peers, then those for clients.
    fn listed(directory: Option<&Directory>, ordinal: u16, urls: &str) -> String {
        let own =
            Own { peer_address: "own:2".into(), client_urls: vec!["https://own:1".into()], ..Own::default() };
        let mut peer_urls: Vec<String> = urls.split(' ').map(Into::into).collect();
        let client_urls = peer_urls.split_off(1);
        let id = NodeId::new(ordinal, 1);
        let mut member = MemberInfo { id, name: String::new(), peer_urls, client_urls, is_learner: false };
        correct(&mut member, &own, directory);
        [member.peer_urls, member.client_urls].concat().join(" ")
    }

    #[test]
    fn a_copy_in_another_namespace_lists_its_own_pods() {
        let variable = |name: &str| match name {
            "SETSTONE_POD_NAME" => Some("s-0".into()),
            "SETSTONE_POD_NAMESPACE" => Some("copy".into()),
            "SETSTONE_SERVICE_NAME" | "SETSTONE_CLUSTER_DOMAIN" => Some("x".into()),
            _ => None,
        };
        let pods = Directory::Pods(PodFacts::from(variable, "").unwrap());
        let original = "https://s-1.x.shop.svc.x:2380 http://s-1.x.shop.svc.x:9 https://shop.example:2379";
        assert_eq!(
            listed(Some(&pods), 1, original),
            "https://s-1.x.copy.svc.x:2380 http://s-1.x.copy.svc.x:9"
        );
        let published = original.replace("shop", "copy");
        assert_eq!(listed(Some(&pods), 1, &published), published);
    }

    #[test]
    fn a_member_that_has_moved_has_no_client_url_until_it_publishes_one() {
        let fixed = Directory::fixed(0, &["a:10".into(), "a:11".into(), "unix:///s".into()]).unwrap();
        assert_eq!(listed(Some(&fixed), 1, "http://a:21 http://a:31"), "http://a:11");
        assert_eq!(listed(Some(&fixed), 0, "http://a:20 http://a:30"), "http://a:10 https://own:1");
        assert_eq!(listed(Some(&fixed), 2, "unix:///s http://a:32"), "unix:///s http://a:32");
        assert_eq!(listed(None, 0, "http://a:20 http://a:30"), "http://own:2 https://own:1");
    }

    #[test]
    fn members_that_move_by_hand_keep_their_peer_urls() {
        let own = Peer::parse(0, "new:2").unwrap();
        let members = Directory::Members { own: own.clone(), peers: vec![own] };
        assert_eq!(listed(Some(&members), 0, "http://old:2 http://old:1"), "http://old:2 https://own:1");
    }
}

//! The initial cluster of `setstone etcd`: its founders, and the rules for members that are added or removed
//! later.

use crate::limits;

/// An initial cluster, as etcd's flags describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    /// Name and peer address (`host:port`) of each founder. At the first bootstrap, the position of a name in
    /// sorted order becomes its ordinal. The list has no effect on ordinals later.
    pub members: Vec<(String, String)>,
    /// Address of the peer service of this member, as `host:port`.
    pub own: String,
    /// Whether this member joins an existing cluster, to which `MemberAdd` has added it. Has no effect if the
    /// disk has data.
    pub existing: bool,
    /// Distinguishes unrelated clusters at their first bootstrap.
    pub token: String,
    /// Whether to start a new cluster of this member alone from the data on its disk. Use it only if all
    /// other members are lost for good.
    pub force_new: bool,
    /// Whether to refuse membership changes that would endanger the quorum, as etcd does.
    pub strict: bool,
    /// Maximum number of learners.
    pub max_learners: u32,
}

impl InitialCluster {
    /// Returns the members with their addresses, sorted by name. The first one has ordinal 0.
    pub fn by_ordinal(&self) -> Vec<(String, String)> {
        let mut members = self.members.clone();
        members.sort();
        members
    }

    /// Returns the ordinal that the member with this name has at the first bootstrap.
    pub fn ordinal_of(&self, name: &str) -> Option<u16> {
        let at = self.by_ordinal().iter().position(|(member, _)| member == name)?;
        u16::try_from(at).ok()
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        if self.members.len() > limits::PEERS {
            return Err(format!(
                "the initial cluster has {} members; the maximum is {}",
                self.members.len(),
                limits::PEERS
            ));
        }
        let members = self.by_ordinal();
        for ((one, at), (other, also)) in members.iter().zip(members.iter().skip(1)) {
            if one == other {
                return Err(format!(
                    "the initial cluster has {one} at {at} and at {also}; give each member one peer URL"
                ));
            }
        }
        let mut addresses: Vec<&String> = members.iter().map(|(_, address)| address).collect();
        addresses.sort();
        match addresses.iter().zip(addresses.iter().skip(1)).find(|(one, other)| one == other) {
            Some((twice, _)) => Err(format!(
                "the initial cluster has two members at {twice}; give each member its own peer URL"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn initial(members: &[(&str, &str)]) -> InitialCluster {
        let members = members.iter().map(|(name, at)| ((*name).to_owned(), (*at).to_owned())).collect();
        let token = "etcd-cluster".into();
        InitialCluster {
            members,
            own: "a:1".into(),
            existing: false,
            token,
            force_new: false,
            strict: true,
            max_learners: 1,
        }
    }

    #[test]
    fn the_order_of_names_is_that_of_ordinals() {
        let cluster = initial(&[("c", "z:1"), ("a", "y:1"), ("b", "x:1")]);
        assert_eq!(cluster.validate(), Ok(()));
        assert_eq!(
            ["a", "b", "c", "d"].map(|name| cluster.ordinal_of(name)),
            [Some(0), Some(1), Some(2), None]
        );
    }

    #[test]
    fn what_is_there_twice_is_named() {
        let twice = initial(&[("a", "y:1"), ("b", "y:1")]).validate();
        assert!(twice.is_err_and(|said| said.contains("two members at y:1")));
        let twice = initial(&[("a", "y:1"), ("a", "z:1")]).validate();
        assert!(twice.is_err_and(|said| said.contains("a at y:1 and at z:1")));
    }
}

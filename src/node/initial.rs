//! The place of this process in an initial cluster outside a `StatefulSet` (docs/design/scale.md), and the
//! request that `--force-new-cluster` makes.
//!
//! The identity on a disk takes precedence over the flags. A blank disk takes its place from the initial
//! cluster. If it joins an existing cluster, it asks the leader which member was added at its peer URL. A
//! disk that has not joined yet or is lost asks too, because its member may have been removed meanwhile.
//!
//! An initial member's ordinal is its position in the sorted `--initial-cluster`.

use std::collections::BTreeSet;

use super::{Addresses, Neighbourhood};
use crate::config::{Cluster, Config, InitialCluster};
use crate::discovery::{AddressBook, Directory, Peer, PeerChannels};
use crate::env::Env;
use crate::error::{Error, StartError};
use crate::identity::{DiskIdentity, DiskState, IdentityFile, Ordinal, REQUEST_FILE, Recovery, Request};
use crate::limits;
use crate::membership::{self, Own, Rules};
use crate::storage::{DataDirectory, replace_file};
use crate::transport::tls::Connector;

/// Returns the rules for adding members by hand; `None` in a `StatefulSet`.
pub(super) fn rules(config: &Config) -> Option<Rules> {
    match &config.cluster {
        Cluster::Initial(initial) => {
            Some(Rules { strict: initial.strict, max_learners: initial.max_learners })
        }
        _ => None,
    }
}

/// Source of this process's ordinal.
#[derive(Clone, Debug, PartialEq, Eq)]
enum OrdinalSource {
    /// A founder: its ordinal is its place in the initial cluster.
    Founder(Ordinal),
    /// The disk has this ordinal; no request is necessary.
    Disk(Ordinal),
    /// The cluster decides. If the disk has an ordinal, it must match.
    Cluster(Option<Ordinal>),
}

fn ordinal_source(
    name: &str,
    initial: &InitialCluster,
    identity: Option<&DiskIdentity>,
) -> Result<OrdinalSource, String> {
    match identity.map(|identity| (identity.ordinal, &identity.state)) {
        Some((ordinal, DiskState::Prepared { .. })) => Ok(OrdinalSource::Founder(ordinal)),
        Some((ordinal, DiskState::Member)) => Ok(OrdinalSource::Disk(ordinal)),
        Some((ordinal, DiskState::Lost { .. })) if initial.force_new => Ok(OrdinalSource::Disk(ordinal)),
        Some((ordinal, DiskState::Joining { .. } | DiskState::Lost { .. })) => {
            Ok(OrdinalSource::Cluster(Some(ordinal)))
        }
        None if initial.existing => Ok(OrdinalSource::Cluster(None)),
        None => initial
            .ordinal_of(name)
            // SRV records have no names, so their members are named by their addresses.
            .or_else(|| initial.ordinal_of(&initial.own))
            .map(OrdinalSource::Founder)
            .ok_or_else(|| format!("couldn't find local name {name:?} in the initial cluster configuration")),
    }
}

/// Determines the ordinal of this process and its peers.
pub(super) async fn place(
    config: &Config,
    initial: &InitialCluster,
    env: &Env,
    tls: Option<Connector>,
    directory: &DataDirectory,
    addresses: Addresses,
) -> Result<Neighbourhood, StartError> {
    let file = IdentityFile::new(env.files.clone(), directory.root());
    let identity = super::owner::identify(&file, directory, config)?;
    if initial.force_new {
        if identity.as_ref().is_some_and(|identity| matches!(identity.state, DiskState::Lost { .. })) {
            check_no_leader(initial, env, tls.clone()).await?;
        }
        request_recovery(env, directory, identity.as_ref())?;
    } else {
        drop_stale_request(directory)?;
    }
    let founders: Vec<Peer> = (0..)
        .zip(initial.by_ordinal())
        .map(|(ordinal, (_, address))| Peer::parse(ordinal, &address))
        .collect::<Result<_, _>>()
        .map_err(|error| Error::Start(error.to_string()))?;
    let (ordinal, expected, peers) =
        match ordinal_source(&config.name, initial, identity.as_ref()).map_err(StartError::Setting)? {
            OrdinalSource::Founder(ordinal) => (ordinal, founders.len() as u16, founders),
            OrdinalSource::Disk(ordinal) => {
                tracing::info!(
                    "the data directory names the members, so the --initial-cluster flags have no effect"
                );
                (ordinal, 0, Vec::new())
            }
            OrdinalSource::Cluster(own) => {
                let named: Vec<String> = founders.iter().map(ToString::to_string).collect();
                let located = membership::locate(
                    |directory| AddressBook::over(env, directory, tls.clone()),
                    &named,
                    &initial.own,
                )
                .await
                .map_err(Error::Start)?;
                if let Some(own) = own.filter(|own| *own != located.ordinal) {
                    return Err(StartError::Disk(format!(
                        "{} belongs to the member with ordinal {own}, but the member at {} has ordinal {}: \
                     it was removed and added again. Nothing was changed. \
                     Give this member an empty directory",
                        directory.root().display(),
                        initial.own,
                        located.ordinal
                    )));
                }
                (located.ordinal, 0, located.members)
            }
        };
    let own = Peer::parse(ordinal, &initial.own).map_err(|error| Error::Start(error.to_string()))?;
    let named: BTreeSet<Ordinal> =
        peers.iter().map(|peer| peer.ordinal).filter(|other| *other != ordinal).collect();
    let directory = Directory::Members { own: own.clone(), peers };
    let own = Own {
        name: directory.name_of(&own),
        member_name: config.name.clone(),
        token: initial.token.clone(),
        ..Own::new(&directory, config.client_urls(addresses.client))
    };
    let channels = PeerChannels::new(AddressBook::over(env, directory, tls));
    Ok(Neighbourhood { ordinal, own, expected, named, channels: Some(channels) })
}

/// Refuses to recover a lost disk while a leader expects its member. Such a disk names no members, so the guard of the
/// recovery asks none. This asks those in the flags.
async fn check_no_leader(initial: &InitialCluster, env: &Env, tls: Option<Connector>) -> Result<(), Error> {
    let named: Vec<String> = initial.members.iter().map(|(_, address)| address.clone()).collect();
    let located =
        membership::locate(|directory| AddressBook::over(env, directory, tls), &named, &initial.own);
    match tokio::time::timeout(limits::HELLO_TIMEOUT + limits::RESUME_PATIENCE, located).await {
        Ok(Ok(_)) => Err(Error::Disk(
            "the disk is lost, and its cluster has a leader. Nothing was changed. Start without \
             --force-new-cluster, and the member joins anew"
                .into(),
        )),
        Ok(Err(_)) | Err(_) => Ok(()),
    }
}

/// Leaves the same request as `setstone recover`, with every silent member declared gone. The same guard
/// decides: no member that answers knows a leader or has newer data, and there is no majority.
fn request_recovery(
    env: &Env,
    directory: &DataDirectory,
    identity: Option<&DiskIdentity>,
) -> Result<(), Error> {
    let Some(identity) = identity else {
        tracing::warn!("--force-new-cluster: there is no data; bootstrapping a cluster from the flags");
        return Ok(());
    };
    if !matches!(identity.state, DiskState::Member | DiskState::Lost { .. }) {
        tracing::warn!("--force-new-cluster: there is no data, because the disk belongs to no member yet");
        return Ok(());
    }
    let recovery =
        Recovery { cluster: identity.cluster, node: identity.node_id, gone: BTreeSet::new(), everyone: true };
    let path = directory.root().join(REQUEST_FILE);
    replace_file(&*env.files, &path, &Request::Recover(recovery).encode())
        .map_err(|error| Error::Disk(format!("{}: {error}", path.display())))
}

/// Removes the request of an earlier start with `--force-new-cluster` that was killed before the decision. It
/// must not affect a start without the flag.
fn drop_stale_request(directory: &DataDirectory) -> Result<(), Error> {
    let disk = |error: crate::storage::directory::DirectoryError| Error::Disk(error.to_string());
    let request = directory.request().map_err(disk)?.and_then(|bytes| Request::decode(&bytes).ok());
    if matches!(request, Some(Request::Recover(Recovery { everyone: true, .. }))) {
        tracing::warn!("discarded the unfinished --force-new-cluster of an earlier start");
        directory.remove_request().map_err(disk)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{ClusterId, Membership, NodeId};

    fn initial() -> InitialCluster {
        InitialCluster {
            members: vec![("b".into(), "y:1".into()), ("a".into(), "x:1".into())],
            own: "y:1".into(),
            existing: false,
            token: "t".into(),
            force_new: false,
            strict: true,
            max_learners: 1,
        }
    }

    fn disk(state: DiskState) -> DiskIdentity {
        DiskIdentity {
            cluster: ClusterId(7),
            supersedes: Vec::new(),
            node_id: NodeId::new(4, 1),
            ordinal: 4,
            state,
            boot: 1,
            last_stop: None,
        }
    }

    #[test]
    fn the_flags_count_for_a_blank_disk_only() {
        let lost = || DiskState::Lost { reason: "x".into(), successor: None };
        let prepared = || DiskState::Prepared { voters: Membership::default() };
        let existing = InitialCluster { existing: true, ..initial() };
        let forced = InitialCluster { force_new: true, ..initial() };
        for (initial, state, expected) in [
            (&initial(), None, OrdinalSource::Founder(1)),
            (&existing, None, OrdinalSource::Cluster(None)),
            (&initial(), Some(DiskState::Member), OrdinalSource::Disk(4)),
            (&existing, Some(DiskState::Member), OrdinalSource::Disk(4)),
            (&existing, Some(prepared()), OrdinalSource::Founder(4)),
            (&initial(), Some(DiskState::Joining { nonce: 3 }), OrdinalSource::Cluster(Some(4))),
            (&initial(), Some(lost()), OrdinalSource::Cluster(Some(4))),
            (&forced, Some(lost()), OrdinalSource::Disk(4)),
        ] {
            assert_eq!(ordinal_source("b", initial, state.map(disk).as_ref()), Ok(expected));
        }
        let discovered = ["y:1", "x:1"].map(|at| (at.into(), at.into())).into();
        let discovered = InitialCluster { members: discovered, ..initial() };
        assert_eq!(ordinal_source("a", &discovered, None), Ok(OrdinalSource::Founder(1)));
        let unknown = ordinal_source("c", &initial(), None);
        assert!(unknown.is_err_and(|said| said.contains("couldn't find local name \"c\"")));
    }
}

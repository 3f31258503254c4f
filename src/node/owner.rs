//! Whose volume a data directory is, also if its identity file is damaged or missing (docs/design/identity.md).
//!
//! `identity.spare` is written before `identity` whenever its facts change, and at a start that finds it missing or
//! damaged. A member with a damaged identity refuses to start if that file is unusable too, or if it has no peer to
//! rejoin.
//!
//! The spare proves only who owns the volume, because a version before 0.4.0 may have used the volume without updating
//! it.

use crate::config::{Cluster, Config};
use crate::error::Error;
use crate::identity::{DiskIdentity, DiskState, IdentityError, IdentityFile, SPARE_IDENTITY};
use crate::storage::DataDirectory;
use crate::storage::directory::Contents;

/// Returns the identity of a directory; `None` if it is blank. If only the second record is left, the disk is lost. Writes
/// nothing. Blocks.
///
/// # Errors
/// [`Error::Disk`] with the next step, if nothing proves whose volume it is, or a newer version has written it. Also if
/// the member has no cluster to return to.
pub(super) fn identify(
    file: &IdentityFile,
    directory: &DataDirectory,
    config: &Config,
) -> Result<Option<DiskIdentity>, Error> {
    let root = directory.root().display();
    let (reason, advice, may_be_own) = match file.load() {
        Ok(Some(identity)) => return Ok(Some(identity)),
        Ok(None) => {
            let contents = directory.contents().map_err(|error| Error::Disk(error.to_string()))?;
            let Contents::Remains(names) = contents else { return Ok(None) };
            let reason = format!(
                "{root} has no identity file, but it is not empty: a store may have files in {}",
                names.join(", ")
            );
            let advice = "If they are this member's, correct --data-dir or the mount, or restore the missing files. \
                          If not, move just these out of the directory";
            // The second record says nothing about a store in another folder.
            (reason, advice.to_owned(), names.iter().any(|name| name == "log" || name == "state"))
        }
        Err(error @ IdentityError::Format { .. }) if !file.is_damage(&error) => {
            return Err(Error::Disk(error.to_string()));
        }
        Err(error) if error.is_denied() => return Err(Error::Disk(format!("{error}. Nothing was changed"))),
        Err(error) => {
            let advice = format!(
                "If the cluster runs without this member, give it an empty volume, and it joins anew. Otherwise save \
                 its data: setstone snapshot save --data-dir {root} --salvage FILE"
            );
            let reason = match error {
                IdentityError::Format { ref path, .. } => format!("{}: damaged (its level)", path.display()),
                _ => error.to_string(),
            };
            (reason, advice, file.is_damage(&error))
        }
    };
    match file.load_spare().filter(|_| may_be_own) {
        // The first member of a cluster that has grown has these flags, too.
        Some(_) if is_alone(config) && matches!(config.cluster, Cluster::Initial(_)) => {
            Err(Error::Disk(format!(
                "{reason}. Nothing was changed. If the cluster has other members, name them in --initial-cluster, and \
             this one joins anew. Only if it has none, start once with --force-new-cluster"
            )))
        }
        Some(spare) if is_alone(config) => Err(Error::Disk(format!(
            "{reason}. Nothing was changed. To continue with this data, copy {SPARE_IDENTITY} to identity in that \
             directory, start the member, and run: setstone recover --data-dir {root} --cluster {} --yes",
            spare.cluster
        ))),
        Some(spare) => Ok(Some(DiskIdentity { state: DiskState::Lost { reason, successor: None }, ..spare })),
        None => Err(Error::Disk(format!("{reason}. Nothing was changed. {advice}"))),
    }
}

/// Returns whether the settings name no other member, and no recovery.
fn is_alone(config: &Config) -> bool {
    match &config.cluster {
        Cluster::Single => true,
        Cluster::Initial(initial) => initial.by_ordinal().len() <= 1 && !initial.force_new,
        Cluster::StatefulSet { .. } | Cluster::Fixed { .. } => false,
    }
}

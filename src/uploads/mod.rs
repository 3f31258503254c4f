//! Automatic backups (`docs/design/changes.md`). These files act. The decisions are pure, and stand beside the format in
//! `backups::folder`; those of a leader are the state machine `backups::folder::uploader`.
//!
//! * `turns`: which member makes the next full backup, and when. Pure
//! * `member`: what the tasks of a member share
//! * `role_notes`: what the folder must know about the role of the cluster
//! * `missing_key`: a member without a key beside encrypted backups
//! * `proof`: whether changes are uploaded; on every member
//! * `full_backups`: writes a backup, reads it back, and removes old ones
//! * `leader`: drives the state machine: it begins a timeline, and carries out the actions
//! * `changes`: reads the changes from the history, and uploads them
//! * `inspection`: finds out what a restore would give
//!
//! While the folder fails, a member tries again after 15 to 45 seconds, once its request has timed out. A problem shows
//! the latest cause, at most 30 seconds and one attempt late.

mod changes;
mod full_backups;
mod inspection;
mod leader;
mod member;
mod missing_key;
mod proof;
mod role_notes;
mod turns;

use std::sync::Arc;

pub(crate) use self::member::{Surroundings, Uploading};
use crate::backups::folder::Folder;
use crate::config::Backups;
use crate::raft::Consensus;
use crate::supervisor::Task;

/// Starts the automatic backups, if there are `settings`. They end with consensus.
pub(crate) fn start(
    consensus: &Consensus,
    settings: Option<&Backups>,
    world: Surroundings,
) -> Option<Uploading> {
    let Consensus { core, peers, reads, writes, backups, leadership, .. } = consensus.clone();
    let Some(settings) = settings else {
        member::end_reports(&core, &reads, &writes);
        return None;
    };
    let folder = Folder { places: world.places.clone(), place: settings.to.clone() };
    let member = Uploading {
        core,
        peers,
        reads,
        writes,
        backups,
        leadership,
        world,
        folder,
        progress: Arc::default(),
    };
    if member.has_changes() {
        member.core.spawn(Task::FolderWatch, member.clone().keep_looking());
    }
    let leading = leader::run(member.clone());
    let key = member.clone().watch_key();
    member.core.spawn(Task::FolderLeader, async {
        tokio::select! {
            () = leading => {}
            () = key => {}
        }
    });
    member.core.spawn(Task::Backups, full_backups::run(member.clone(), settings.clone()));
    Some(member)
}

//! Recovery after the permanent loss of a majority of the disks (docs/design/scale.md, `setstone recover`).
//! Pure.
//!
//! Decides which survivor holds the newest data, which command helps, and whether this disk may continue
//! alone. Only an administrator can state that the missing disks are lost. Silence never proves it.
//!
//! `--gone` must also name a pod whose log is damaged or missing, because it may have acknowledged the newest writes.
//! If a disk holds more but is too damaged to recover, stop its pod and name it too. `setstone etcd
//! --force-new-cluster` names the pods with damaged logs by itself.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::evidence::last_membership;
use crate::identity::{ClusterId, Lineage, Membership, NodeId, Ordinal, Recovery, is_address_of, is_name_of};
use crate::limits;
use crate::membership::values::answers::{Answers, Asked, Described};
use crate::membership::values::disk::{Disk, LogId, What};
use crate::membership::values::facts::Facts;
use crate::membership::values::text::{list, name_in, shell_word};

/// Where the disk of a member is.
enum Found<'a> {
    /// This pod answers with the disk, which is sound.
    Sound,
    /// This pod answers with the disk, which is lost. It may still hold entries that no other disk has.
    Lost,
    /// This pod answers with the disk, which is lost and cannot tell how much it holds. It may hold the newest data.
    Unreadable(&'a str),
    /// The pod with the disk's ordinal answers with another disk, or with none.
    Gone,
    /// The pod with the disk's ordinal does not answer; the pod's name.
    Silent(String),
}

fn find_disk(cluster: ClusterId, id: NodeId, answers: &Answers) -> Found<'_> {
    for (name, _, described) in answers.described() {
        let peer = &described.disk;
        if peer.has_identity() && peer.cluster == cluster && peer.node_id == id {
            return match peer.what {
                What::Lost { .. } if peer.holds_unknown() => Found::Unreadable(name),
                What::Lost { .. } => Found::Lost,
                _ => Found::Sound,
            };
        }
    }
    match answers.pods.iter().find(|(_, asked)| asked.ordinal == id.ordinal()) {
        Some((_, asked)) if asked.described().is_some() => Found::Gone,
        Some((name, _)) => Found::Silent(pod_name(name).to_owned()),
        None => Found::Silent(format!("ordinal {}", id.ordinal())),
    }
}

/// Returns a pod whose disk belongs to an unrelated cluster. An administrator must examine it first.
fn foreign_pod<'a>(lineage: &Lineage, answers: &'a Answers) -> Option<(&'a str, ClusterId)> {
    let mut others = answers.described().map(|(name, _, described)| (name, &described.disk));
    let (name, disk) = others.find(|(_, disk)| disk.has_identity() && !lineage.includes(disk.cluster))?;
    Some((name, disk.cluster))
}

/// Checks whether this disk may continue as the only member of a new cluster, as `asked`.
///
/// # Errors
/// Returns the reason for a refusal, for people.
pub(in crate::membership) fn may_recover(
    asked: &Recovery,
    disk: &Disk,
    answers: &Answers,
) -> Result<(), String> {
    if asked.cluster != disk.cluster || asked.node != disk.node_id {
        return Err(format!(
            "it is for disk {} of cluster {}, and this disk is {} of cluster {}",
            asked.node, asked.cluster, disk.node_id, disk.cluster
        ));
    }
    if !matches!(disk.what, What::Member | What::Lost { .. }) {
        return Err(format!("the disk is {}", disk.what));
    }
    if disk.holds_unknown() {
        return Err("the log of this disk cannot be read: recover on another member".into());
    }
    let lineage = Lineage { cluster: disk.cluster, supersedes: disk.supersedes.clone() };
    if let Some((name, other)) = foreign_pod(&lineage, answers) {
        return Err(format!("{name} is of cluster {other}, which this one did not replace"));
    }
    let led = |of: &&(&str, &Asked, &Described)| of.2.disk.cluster == disk.cluster && of.2.leader().is_some();
    if let Some((name, ..)) = answers.described().find(|of| led(&of)) {
        return Err(format!("{name} knows a leader: the cluster works"));
    }
    // No membership decides this: the last entries of a disk may be those that remove it.
    let holds_more =
        |peer: &Disk| peer.has_identity() && peer.cluster == disk.cluster && peer.held.last > disk.held.last;
    if let Some((name, ..)) = answers.described().find(|(.., described)| holds_more(&described.disk)) {
        return Err(format!("{name} holds more than this disk: recover there"));
    }
    let membership = last_membership(disk, answers);
    let mut sound: BTreeSet<NodeId> = BTreeSet::new();
    if disk.what == What::Member {
        sound.insert(disk.node_id);
    }
    // A spare may have become a voter in a change that this disk has missed.
    let mut members = membership.ids();
    if members.is_empty() {
        // Lost disks name no membership, so any pod may have held a voter.
        members.extend(answers.pods.values().map(|asked| match asked.described() {
            Some(described) if described.disk.has_identity() => described.disk.node_id,
            _ => NodeId::new(asked.ordinal, NodeId::FIRST_INCARNATION),
        }));
    }
    let is_given_up = |id: NodeId, pod: &str| {
        let is_only = |text: &String| {
            let mut meant = membership.members.iter().filter(|member| {
                let urls = member.client_urls.iter().chain([&member.peer_address]);
                is_name_of(text, member.node_id, &member.name, urls)
            });
            meant.next().is_some_and(|member| member.node_id == id) && meant.next().is_none()
        };
        is_named_gone(asked, pod, answers) || asked.gone.iter().any(is_only)
    };
    // An older disk of this pod's ordinal cannot be on another pod.
    for id in members.into_iter().filter(|id| id.ordinal() != disk.ordinal) {
        match find_disk(disk.cluster, id, answers) {
            Found::Unreadable(name) if !asked.everyone && !is_given_up(id, pod_name(name)) => {
                return Err(format!(
                    "{name} cannot read its log and may hold more than this disk, and the request does not name it as gone"
                ));
            }
            Found::Sound => {
                sound.insert(id);
            }
            Found::Silent(_) if asked.everyone && was_silent_for(answers, id, limits::RESUME_PATIENCE) => {}
            Found::Silent(pod) if !is_given_up(id, &pod) => {
                return Err(format!("{pod} does not answer, and the request does not name it as gone"));
            }
            Found::Lost | Found::Unreadable(_) | Found::Gone | Found::Silent(_) => {}
        }
    }
    if membership.has_quorum(|id| sound.contains(&id)) {
        return Err("a majority of the disks is there: it elects a leader without help".into());
    }
    Ok(())
}

/// Returns whether the request names a pod as gone. The first label of a host stands for it, if no other pod has that label.
fn is_named_gone(asked: &Recovery, pod: &str, answers: &Answers) -> bool {
    let label = first_label(pod);
    let namesakes = answers.pods.keys().filter(|name| first_label(name) == label).count();
    asked.gone.contains(pod) || namesakes == 1 && asked.gone.contains(label)
}

/// Returns whether this disk has carried out the recovery.
pub(in crate::membership) fn is_done(asked: &Recovery, disk: &Disk) -> bool {
    disk.supersedes(asked.cluster)
}

/// Returns whether the recovery that this disk has just carried out names the pod with this ordinal as gone.
pub(super) fn was_given_up(ordinal: Ordinal, disk: &Disk, answers: &Answers, facts: &Facts) -> bool {
    let Some(asked) = facts.recovery.as_ref().filter(|asked| is_done(asked, disk)) else { return false };
    // The disk no longer has the old members, but a name and an id show their ordinal.
    let is_its_name = |text: &String| {
        text.ends_with(&format!("-{ordinal}"))
            || text.starts_with(&format!("{ordinal}#"))
            || u64::from_str_radix(text, 16).is_ok_and(|id| NodeId(id).ordinal() == ordinal)
    };
    let mut addresses = answers.pods.iter().filter(|(_, pod)| pod.ordinal == ordinal).map(|(name, _)| name);
    asked.gone.iter().any(is_its_name)
        || addresses.any(|name| {
            is_named_gone(asked, pod_name(name), answers)
                || asked.gone.iter().any(|text| is_address_of(text, name))
        })
}

/// Where an administrator runs commands for this member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Site {
    /// In a pod, whose variables name the data directory.
    Pod,
    /// On a machine; the member's data directory, if it has one.
    Machine(Option<PathBuf>),
}

/// Returns the step for pods that have the disk of another member. Such a disk is not opened, so it looks lost, but it is
/// intact.
pub(in crate::membership) fn misplaced(disk: &Disk, answers: &Answers, facts: &Facts) -> Option<String> {
    let peers = answers.described().map(|(name, asked, described)| (asked.ordinal, (name, &described.disk)));
    let pods: BTreeMap<Ordinal, (&str, &Disk)> =
        peers.chain([(facts.ordinal, (facts.name.as_str(), disk))]).collect();
    let memberships: Vec<_> =
        pods.values().map(|(_, disk)| *disk).filter(|disk| !disk.membership.is_empty()).collect();
    let is_needed = |disk: &Disk| {
        let is_listed = |by: &&Disk| by.cluster == disk.cluster && by.membership.contains(disk.node_id);
        let is_copy = pods.get(&disk.ordinal).is_some_and(|(_, home)| {
            home.has_identity() && home.ordinal == disk.ordinal && home.node_id >= disk.node_id
        });
        !is_copy && (memberships.is_empty() || memberships.iter().any(is_listed))
    };
    let name = |ordinal: Ordinal| {
        pods.get(&ordinal).map_or_else(|| format!("ordinal {ordinal}"), |(name, _)| pod_name(name).to_owned())
    };
    let wrong =
        pods.iter().filter(|(at, (_, disk))| disk.has_identity() && disk.ordinal != **at && is_needed(disk));
    let wrong: Vec<_> = wrong.map(|(at, (_, disk))| (*at, disk.ordinal)).collect();
    let step = match wrong[..] {
        [] => return None,
        [(one, other), back] if back == (other, one) => {
            format!("swap the volumes of {} and {} back", name(one), name(other))
        }
        _ => {
            let moves =
                wrong.iter().map(|(at, home)| format!("the volume of {} back to {}", name(*at), name(*home)));
            format!("give {}", moves.collect::<Vec<_>>().join(", and "))
        }
    };
    Some(format!("{step}. The disks are intact: do not delete them, and run no recovery"))
}

/// Returns the command with which the cluster continues from its newest surviving disk. `None` while a
/// majority of the disks may still return.
pub(in crate::membership) fn advice(
    disk: &Disk,
    answers: &Answers,
    facts: &Facts,
    site: &Site,
) -> Option<String> {
    let peers = answers.described().map(|(name, _, described)| (name, &described.disk));
    let disks: Vec<(&str, &Disk)> = peers.chain([(facts.name.as_str(), disk)]).collect();
    if answers.described().any(|(_, _, described)| described.leader().is_some()) {
        return None;
    }
    // The newest disk of each cluster. All pods must break a tie alike, or each would name another.
    let rank = |disk: &Disk| (disk.held.last, disk.what == What::Member, Reverse(disk.ordinal));
    let mut newest: BTreeMap<ClusterId, (&str, &Disk)> = BTreeMap::new();
    for (name, disk) in disks.iter().copied() {
        if matches!(disk.what, What::Member | What::Lost { .. }) && !disk.held.is_nothing() {
            let best = newest.entry(disk.cluster).or_insert((name, disk));
            if rank(disk) > rank(best.1) {
                *best = (name, disk);
            }
        }
    }
    let mut clusters = newest.into_iter();
    let ((cluster, (name, survivor)), None) = (clusters.next()?, clusters.next()) else { return None };
    if foreign_pod(&Lineage { cluster, supersedes: survivor.supersedes.clone() }, answers).is_some() {
        return None;
    }
    // A lost disk names no membership.
    let known = disks.iter().map(|(_, disk)| *disk).filter(|disk| disk.cluster == cluster);
    let known = known.filter(|disk| !disk.membership.is_empty()).max_by_key(|disk| disk.held.last)?;
    let membership = if survivor.membership.is_empty() { &known.membership } else { &survivor.membership };
    let mut missing = BTreeMap::new();
    for id in membership.ids() {
        let is_own = disk.cluster == cluster && disk.node_id == id;
        let why = match find_disk(cluster, id, answers) {
            _ if is_own && disk.holds_unknown() => Missing::Unreadable(pod_name(&facts.name).to_owned()),
            _ if is_own && !matches!(disk.what, What::Lost { .. }) => continue,
            Found::Silent(_) if id.ordinal() == facts.ordinal => Missing::Gone,
            Found::Silent(pod) if was_silent_for_long(answers, id) => Missing::Silent(pod),
            Found::Unreadable(name) => Missing::Unreadable(pod_name(name).to_owned()),
            Found::Lost | Found::Gone => Missing::Gone,
            Found::Sound | Found::Silent(_) => continue,
        };
        missing.insert(id, why);
    }
    if membership.has_quorum(|id| !missing.contains_key(&id)) {
        return None;
    }
    // A blank pod does not ask a member that was scaled away, but the survivor demands its name too.
    for member in &membership.members {
        let ordinal = member.node_id.ordinal();
        if ordinal != facts.ordinal && answers.of(ordinal).is_none() {
            missing.insert(member.node_id, Missing::Silent(format!("{:x}", member.node_id.0)));
        }
    }
    let address = membership.member(survivor.node_id).map(|member| member.peer_address.as_str());
    let shown = address.filter(|address| *site != Site::Pod && !address.is_empty()).unwrap_or(pod_name(name));
    let survivor = Survivor { name: shown, is_own: name == facts.name, last: survivor.held.last };
    Some(describe(cluster, membership, &missing, &survivor, site))
}

/// Why the disk of a member does not count. A recovery must name the pods of the last two kinds.
enum Missing {
    Gone,
    Silent(String),
    Unreadable(String),
}

/// The member with the newest data.
struct Survivor<'a> {
    name: &'a str,
    /// Whether it is the member that gives the advice.
    is_own: bool,
    last: LogId,
}

fn describe(
    cluster: ClusterId,
    membership: &Membership,
    disks: &BTreeMap<NodeId, Missing>,
    survivor: &Survivor<'_>,
    site: &Site,
) -> String {
    let (mut missing, mut flags) = (Vec::new(), Vec::new());
    for (id, why) in disks {
        let (what, pod) = match why {
            Missing::Gone => ("has lost its disk", None),
            Missing::Silent(pod) => ("does not answer", Some(pod)),
            Missing::Unreadable(pod) => ("cannot read its log and may hold newer data", Some(pod)),
        };
        missing.push(format!("{} {what}", name_in(membership, *id)));
        flags.extend(pod.map(|pod| format!(" --gone {}", shell_word(pod))));
    }
    // Two disks of one pod may be members.
    flags.dedup();
    let Survivor { name, is_own, last } = survivor;
    let command = format!("setstone recover --cluster {cluster}{} --yes", flags.concat());
    let command = match site {
        Site::Pod => format!("`kubectl exec {name} -- {command}`"),
        Site::Machine(Some(directory)) if *is_own => {
            format!("`{command} --data-dir {}` on its machine", shell_word(&directory.to_string_lossy()))
        }
        // Only the survivor knows its data directory.
        Site::Machine(_) => "`setstone status` on its machine prints the command that".into(),
    };
    format!(
        "bring the missing members back with their disks ({}). Recover only if these are gone for good, because that can \
         lose acknowledged writes: {name} has the newest data of those that answer (entry {} of term {}), and {command} continues the cluster \
         from it",
        list(&missing),
        last.index,
        last.term,
    )
}

fn was_silent_for_long(answers: &Answers, id: NodeId) -> bool {
    was_silent_for(answers, id, limits::LEADERLESS_PATIENCE)
}

fn was_silent_for(answers: &Answers, id: NodeId, time: std::time::Duration) -> bool {
    answers.of(id.ordinal()).is_some_and(|asked| asked.asked_for >= time)
}

/// Returns the pod's name, which is the first label of its FQDN. An address with a port stays whole: its first label may
/// stand for other members, too.
pub(in crate::membership) fn pod_name(name: &str) -> &str {
    if name.contains(':') { name } else { first_label(name) }
}

fn first_label(name: &str) -> &str {
    name.split_once('.').map_or(name, |(label, _)| label)
}

#[cfg(test)]
#[path = "recovery_tests.rs"]
mod tests;

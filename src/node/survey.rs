//! The task that learns where the members run, which of them are well (docs/design/scale.md), and which reach
//! each other (docs/design/links.md).
//!
//! Nodes and zones come from the API server's list of pods, or else from each member's status (`--zone`). They are
//! neither stored nor replicated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::health::{Health, links};
use crate::env::kubernetes::Kubernetes;
use crate::identity::{Membership, NodeId, Ordinal};
use crate::limits;
use crate::membership::Survey;
use crate::metrics::Metrics;
use crate::raft::Gate;
use crate::status::{Link, Location, MemberStatus};
use crate::supervisor::Duty;

/// The same after a change. It doubles with each survey that finds none.
const SURVEY_INTERVAL_CHANGED: Duration = Duration::from_secs(1);

/// Task that keeps the survey in [`Health`] up to date.
pub(super) struct Surveyor {
    pub(super) gate: Gate,
    pub(super) health: Arc<Health>,
    pub(super) kubernetes: Option<Arc<dyn Kubernetes>>,
    pub(super) metrics: Metrics,
    pub(super) duty: Duty,
}

impl Drop for Surveyor {
    /// After a panic, no vote may move because of an old survey.
    fn drop(&mut self) {
        self.health.survey.send_replace(Survey::default());
        self.health.note_links(&BTreeMap::new());
    }
}

impl Surveyor {
    /// Runs until it is dropped.
    pub(super) async fn run(self) {
        self.gate.opened().await;
        let (mut pause, mut processes) = (SURVEY_INTERVAL_CHANGED, Vec::new());
        let (mut listed, mut listed_at) = (BTreeMap::new(), Instant::now());
        loop {
            let membership =
                self.gate.consensus().and_then(|consensus| consensus.core.membership()).unwrap_or_default();
            let statuses = self.health.statuses(&membership).await;
            let process =
                |status: &MemberStatus| (status.disk.node.clone(), status.disk.boot, status.serving);
            let before = std::mem::replace(&mut processes, statuses.values().map(process).collect());
            pause = if before == processes { 2 * pause } else { SURVEY_INTERVAL_CHANGED };
            pause = pause.min(limits::SURVEY_INTERVAL);
            // The list may lag behind a pod that has moved, so it is read several times after a change.
            if pause < limits::SURVEY_INTERVAL || listed_at.elapsed() >= limits::OWNER_INTERVAL_FOLLOWER {
                (listed, listed_at) = (self.list().await.unwrap_or_default(), Instant::now());
            }
            let own = self.gate.position().member.ordinal();
            let links = self.links(own, &membership, &statuses);
            let broken_links = broken_links(own, &links, &statuses);
            self.health.survey.send_modify(|survey| {
                *survey = Survey { links, broken_links, ..next(survey, &membership, &statuses, &listed) };
            });
            self.health.note_arrivals(&membership);
            self.health.note_links(&statuses);
            self.metrics.survival.set(self.health.survival());
            self.duty.succeeded(pause);
            // Nothing announces that a member has fallen silent or sick.
            sleep(pause).await;
        }
    }

    /// Returns which peers have answered this member.
    fn links(
        &self,
        own: Ordinal,
        membership: &Membership,
        statuses: &BTreeMap<Ordinal, MemberStatus>,
    ) -> Vec<Link> {
        // On a narrow link, the request for a status can wait behind entries. Heartbeats have their own connection.
        let followers = self
            .gate
            .consensus()
            .and_then(|consensus| consensus.members.members_seen())
            .unwrap_or_default()
            .answering;
        let has_answered =
            |peer| statuses.contains_key(&peer) || followers.iter().any(|id| id.ordinal() == peer);
        let members: BTreeSet<Ordinal> = membership.ids().iter().map(|id| id.ordinal()).collect();
        let peers = members.into_iter().filter(|ordinal| *ordinal != own);
        peers.map(|ordinal| Link { ordinal, reached: has_answered(ordinal) }).collect()
    }

    /// Returns where Kubernetes runs the pods; `None` if they cannot be listed.
    async fn list(&self) -> Option<BTreeMap<Ordinal, Location>> {
        Some(timeout(limits::SURVEY_TIMEOUT, self.kubernetes.as_ref()?.pods()).await.ok()?.ok()?.locations)
    }
}

/// Joins this member's `links` with those of the members that have answered.
fn broken_links(
    own: Ordinal,
    links: &[Link],
    statuses: &BTreeMap<Ordinal, MemberStatus>,
) -> BTreeSet<links::Ends> {
    let mut views: BTreeMap<_, _> =
        statuses.iter().map(|(ordinal, status)| (*ordinal, &status.links[..])).collect();
    // This member's status has the links of the survey before.
    views.insert(own, links);
    links::broken(&views)
}

/// Returns the survey after `last`, without links. A location is the listed one, and else the member's own; a silent member has its last.
fn next(
    last: &Survey,
    membership: &Membership,
    statuses: &BTreeMap<Ordinal, MemberStatus>,
    listed: &BTreeMap<Ordinal, Location>,
) -> Survey {
    let locate = |ordinal: Ordinal| {
        let own = statuses.get(&ordinal).map(|status| &status.location).or(last.locations.get(&ordinal));
        let [listed, own] = [listed.get(&ordinal), own].map(|location| location.cloned().unwrap_or_default());
        (ordinal, Location { node: listed.node.or(own.node), zone: listed.zone.or(own.zone) })
    };
    let is_well = |id: &NodeId| {
        let status = statuses.get(&id.ordinal());
        status.is_some_and(|status| {
            status.disk.node == id.to_string() && status.serving && status.disk.sick.is_none()
        })
    };
    let prefers_itself = |id: &NodeId| {
        statuses.get(&id.ordinal()).is_some_and(|status| {
            let is_in_zone = status
                .location
                .zone
                .as_ref()
                .is_some_and(|zone| status.preferred_leader_zones.contains(zone));
            // A leader without its key for backups, or short of space, would hand over again.
            is_in_zone && status.backup_key_error.is_none() && status.disk.shortage.is_none()
        })
    };
    let has_root_password = |id: &NodeId| {
        let status = statuses.get(&id.ordinal());
        status.is_some_and(|status| status.disk.node == id.to_string() && status.protection.has_root_password)
    };
    let holds_key = |id: &NodeId| {
        let keys = statuses.get(&id.ordinal()).and_then(|status| status.backup_keys.as_ref());
        keys.is_some_and(|keys| !keys.is_empty())
    };
    let ids = membership.ids();
    let with_keys =
        statuses.values().filter(|status| status.serving && status.backup_keys != Some(Vec::new()));
    Survey {
        backup_keys: with_keys
            .map(|status| (status.name.clone(), status.backup_keys.clone().unwrap_or_default()))
            .collect(),
        backups: statuses
            .values()
            .filter_map(|status| Some((status.name.clone(), status.own_backups?)))
            .collect(),
        key_holders: ids.iter().copied().filter(holds_key).collect(),
        locations: ids.iter().map(|id| locate(id.ordinal())).collect(),
        self_preferred: ids.iter().copied().filter(prefers_itself).collect(),
        with_root_password: ids.iter().copied().filter(has_root_password).collect(),
        well: ids.into_iter().filter(is_well).collect(),
        ..Survey::default()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn kubernetes_locates_a_member_before_its_setting_and_only_a_serving_disk_is_well() {
        let zone = |name: &str| Location { node: None, zone: Some(name.into()) };
        let id = |ordinal| NodeId::new(ordinal, 1);
        let membership = Membership { configs: vec![(0..5).map(id).collect()], members: Vec::new() };
        let last = Survey { locations: (0..9).map(|at| (at, zone("last"))).collect(), ..Survey::default() };
        let statuses = [
            json!({ "serving": true, "disk": { "node": "0#1" }, "location": { "zone": "own" } }),
            json!({ "serving": true, "disk": { "node": "1#1", "sick": "slow" }, "location": { "zone": "own" } }),
            json!({ "serving": true, "disk": { "node": "2#9" } }),
            json!({ "serving": false, "disk": { "node": "3#1" } }),
        ];
        let statuses = (0..).zip(statuses.iter().filter_map(MemberStatus::of)).collect();
        let survey = next(&last, &membership, &statuses, &[(0, zone("listed")), (3, zone("listed"))].into());
        let zones: Vec<_> = survey.locations.values().map(|location| location.zone.as_deref()).collect();
        assert_eq!(zones, [Some("listed"), Some("own"), None, Some("listed"), Some("last")]);
        assert_eq!(survey.well, [id(0)].into());
        assert!(survey.self_preferred.is_empty(), "an older status has no preferred zones");
    }

    #[test]
    fn a_member_that_is_short_of_space_is_no_preferred_leader() {
        let id = |ordinal| NodeId::new(ordinal, 1);
        let membership = Membership { configs: vec![vec![id(0), id(1)]], members: Vec::new() };
        let status =
            |disk| json!({ "disk": disk, "location": { "zone": "a" }, "preferredLeaderZones": ["a"] });
        let statuses = [status(json!({})), status(json!({ "shortage": "bytes" }))];
        let statuses = (0..).zip(statuses.iter().filter_map(MemberStatus::of)).collect();
        let survey = next(&Survey::default(), &membership, &statuses, &BTreeMap::new());
        assert_eq!(survey.self_preferred, [id(0)].into());
    }
}

//! Fills the status of a member.

use std::time::Duration;

use super::Health;
use crate::env::kubernetes::PodManagement;
use crate::identity::{Level, NodeId};
use crate::membership::probes::ready;
use crate::membership::{Local as _, Readiness, What};
use crate::mvcc::alarm::{Alarm, AlarmKind};
use crate::mvcc::auth::{Auth, ROOT};
use crate::mvcc::conditions::{Conditions, Lag, Uploads};
use crate::mvcc::role::{self, Succession};
use crate::raft::store::MemberInfo;
use crate::status::{self, MemberStatus};
use crate::{limits, problems};

/// What `setstone status` says in a set with `OrderedReady`.
const ORDERED_READY: &str = "OrderedReady: while one pod is down, as on a dead node, Kubernetes recreates none after it. To \
    switch, delete the StatefulSet with --cascade=orphan, and create it with podManagementPolicy: Parallel \
    (k8s/README.md, \"Switch to Parallel\")";

fn failing_uploads(conditions: &Conditions) -> status::FailingUploads {
    let [backups, changes, restore, retention] = Uploads::ALL.map(|uploads| {
        let failing = conditions.failures.get(&uploads)?;
        Some(status::UploadFailure { member: failing.member.clone(), text: failing.text(uploads) })
    });
    status::FailingUploads { backups, changes, restore, retention }
}

fn lag(conditions: &Conditions, now: i64) -> status::Lag {
    let Lag { seconds, revisions, halted } = conditions.standby.lag(now);
    status::Lag { seconds, revisions, halted }
}

impl Health {
    /// Returns the status without the rows of the duties. Peers ask for it every few seconds, and need only the problems.
    pub(in crate::node) fn status_for_peers(&self) -> MemberStatus {
        MemberStatus { duties: Vec::new(), ..self.status(&self.evaluate()) }
    }

    pub(super) fn status(&self, readiness: &Readiness) -> MemberStatus {
        let (position, start) = (self.gate.position(), self.start.borrow());
        let member = |member: MemberInfo| status::ListedMember {
            id: member.id.to_string(),
            member_id: format!("{:x}", self.gate.member_ids().member(member.id)),
            name: member.name,
            peer_urls: member.peer_urls,
            client_urls: member.client_urls,
            learner: member.is_learner,
            leader: position.leader == Some(member.id),
        };
        let condition = |clause: &ready::Clause| status::Condition {
            name: clause.name.into(),
            holds: clause.holds,
            detail: clause.detail.clone(),
        };
        let (decided, hint) = self.decision(&start);
        let audit_loss = self.disk.metrics.sharing.audit_loss.lock().clone();
        let missing_members = self.arrivals.lock().missing(tokio::time::Instant::now());
        let last_stop = self.disk.last_stop();
        let size = self.size.borrow().clone();
        let members = self.gate.members();
        let broken_links = self.broken_links(&members);
        let lagging_voters = self.lagging_voters(&members);
        let links = self.survey.borrow().links.clone();
        let is_ordered = size.management == PodManagement::OrderedReady;
        problems::added_to(MemberStatus {
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            ready: readiness.ready,
            serving: readiness.serving,
            starting: !self.gate.is_caught_up() && self.leaderless_for() < limits::ARRIVAL_PATIENCE,
            clauses: readiness.clauses.iter().map(condition).collect(),
            start: status::StartDecision { decided, hint },
            request: self.disk.unfulfilled_request(),
            unreached: self.connection_errors(&start),
            last_stop: last_stop.map(|stop| status::StopDecision { start: stop.boot, decided: stop.decided }),
            scale: self.scale.borrow().clone(),
            pod_management: (is_ordered && !start.answers.pods.is_empty()).then(|| ORDERED_READY.into()),
            unreadable_stateful_set: size.unreadable,
            data_outside_claim: size.data_outside_claim,
            disk: self.disk_status(),
            memory: self.memory_status(),
            quota: self.gate.consensus().and_then(|consensus| consensus.quota.quota_status()),
            standby_full: self.gate.consensus().and_then(|consensus| consensus.quota.standby_excess()),
            times: self.gate.consensus().map(timing),
            members: members.into_iter().map(member).collect(),
            location: self.location(position.member.ordinal()),
            preferred_leader_zones: self.preferred_leader_zones.clone(),
            survival: self.survival(),
            links,
            broken_links,
            followers: self
                .gate
                .consensus()
                .map_or_default(|consensus| consensus.members.progress_of_voters()),
            lagging_voters,
            certificates: self.disk.metrics.certificates.status(self.now()),
            duties: self.supervisor.duties(),
            failed_tasks: self.supervisor.failed_tasks(),
            unusable_certificates: self.disk.metrics.certificates.unusable(),
            protection: self.protection(),
            audit_loss,
            missing_members,
            newest_level: Level::NEWEST.0,
            consensus: status::ConsensusStatus {
                leader: position.leader.map(|id| id.to_string()),
                term: position.term,
                purged_index: self
                    .gate
                    .consensus()
                    .and_then(|consensus| Some(consensus.core.log().purged()?.index)),
                last_index: position.last_index,
                committed_index: position.committed_index,
                applied_index: position.applied_index,
                revision: position.revision,
                compacted_revision: position.compacted,
                failure: position.failure,
            },
            ..self.cluster_status(position.leader.map(|_| position.term))
        })
    }

    /// Returns the fields of the status that come from the replicated state. `led` is the term of the leader, if one is known.
    fn cluster_status(&self, led: Option<u64>) -> MemberStatus {
        let machine = self.gate.consensus().map(|consensus| consensus.core.machine());
        let (figures, conditions) =
            machine.map_or_default(|machine| (machine.figures(), machine.conditions()));
        let folder_note = {
            let inner = self.inner.lock();
            inner.leaderless_since.and(inner.folder_note.clone())
        };
        let Succession { demotion, obstacle, handover, .. } = conditions.succession.clone();
        let obstacle =
            obstacle.filter(|it| it.at.abs_diff(self.now() as i64) <= limits::STANDBY_REPORT_SECONDS);
        let raised = |alarm: Alarm| status::RaisedAlarm {
            kind: alarm.kind.name().into(),
            member: alarm.member.to_string(),
            full_volume: machine.is_some_and(|machine| machine.full_volumes().contains(&alarm.member)),
            quarantine: self.is_quarantine(alarm),
            text: self.describe(alarm),
        };
        let raised_alarms: Vec<_> =
            self.gate.alarms().into_iter().map(|alarm| raised(self.as_raised(alarm))).collect();
        let failures = conditions.failures.iter().map(|(uploads, failing)| failing.text(*uploads));
        let backup_keys = self.places.key_names();
        let own_backups = *self.disk.metrics.changes.times.lock();
        MemberStatus {
            alarms: raised_alarms.iter().map(|alarm| alarm.text.clone()).collect(),
            raised_alarms,
            backup_failures: failures.chain(folder_note.clone()).collect(),
            failing_uploads: failing_uploads(&conditions),
            backups: own_backups.map(|own| own.joined(&self.backups_of_peers())),
            own_backups,
            backup_removal_error: self.disk.metrics.changes.removal_error.lock().clone(),
            backup_keys_lacked_by: self.members_without(&self.places.key_names_in_file()),
            backup_keys,
            backup_key_file_replaced: self.places.is_key_file_replaced(),
            backup_key_error: self
                .places
                .key_error()
                .or_else(|| self.disk.metrics.changes.missing_key.lock().clone()),
            folder_note,
            level: figures.level.0,
            level_held_back: led.and_then(|term| conditions.level_held_back(term)).map(Into::into),
            follows: figures.follows.map(|cluster| format!("{cluster:x}")),
            awaits_source: figures.follows == Some(role::NO_SOURCE),
            role: machine
                .map(|machine| conditions.succession.role_name(machine.watch_role().borrow().0).into()),
            primary: demotion.map(|it| role::describe(it.primary, &it.address)),
            obstacle: obstacle
                .map(|it| status::FollowerObstacle { two_primaries: it.two_primaries, text: it.text }),
            source_demoted: handover.is_some(),
            lag: figures.follows.map(|_| lag(&conditions, self.now() as i64)),
            ..MemberStatus::default()
        }
    }

    fn protection(&self) -> status::Protection {
        let other = self.other_root_hash.lock().clone();
        let of = |auth: &Auth| status::Users {
            enabled: auth.is_enabled(),
            has_root: auth.user(ROOT).is_some(),
            root_password_differs: other.is_some()
                && auth.user(ROOT).is_some_and(|root| root.password == other),
        };
        let consensus = self.gate.consensus().filter(|_| self.gate.is_caught_up());
        let users = consensus.map(|consensus| consensus.core.machine().with_state(|state| of(state.auth())));
        status::Protection { users, ..self.disk.protection }
    }

    fn broken_links(&self, members: &[MemberInfo]) -> Vec<status::BrokenLink> {
        let name = |ordinal| members.iter().rfind(|member| member.id.ordinal() == ordinal).map(name_of);
        let named =
            |((from, to), seconds)| Some(status::BrokenLink { from: name(from)?, to: name(to)?, seconds });
        self.breaks.lock().ages(tokio::time::Instant::now()).filter_map(named).collect()
    }

    fn lagging_voters(&self, members: &[MemberInfo]) -> Vec<String> {
        let name = |id: &str| members.iter().find(|member| member.id.to_string() == id).map(name_of);
        self.lags.lock().stuck().filter_map(name).collect()
    }

    /// Returns what the other members know of the full backups.
    fn backups_of_peers(&self) -> Vec<status::BackupTimes> {
        let survey = self.survey.borrow();
        survey.backups.iter().filter(|(name, _)| **name != self.name).map(|(_, times)| *times).collect()
    }

    /// Returns the names of the peers that cannot decrypt what is encrypted to these keys.
    fn members_without(&self, keys: &[String]) -> Vec<String> {
        let survey = self.survey.borrow();
        let peers = survey.backup_keys.iter().filter(|(name, _)| !keys.is_empty() && **name != self.name);
        peers
            .filter(|(_, theirs)| !keys.iter().any(|key| theirs.contains(key)))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Returns an alarm with the number that its client gave, unless that names a present or former member.
    fn as_raised(&self, alarm: Alarm) -> Alarm {
        let cluster = self.gate.consensus().map_or_default(|consensus| consensus.core.machine().cluster());
        match cluster.admissions.get(&alarm.member.ordinal()) {
            Some(newest) if alarm.member <= newest.id => alarm,
            _ => Alarm { member: NodeId(self.gate.member_ids().member(alarm.member)), ..alarm },
        }
    }

    /// Returns the seconds since 1970.
    fn now(&self) -> u64 {
        self.disk.env.clock.unix_millis() / 1_000
    }

    fn is_quarantine(&self, alarm: Alarm) -> bool {
        let stops_all = self.gate.consensus().is_none_or(|consensus| consensus.core.machine().is_corrupt());
        alarm.kind == AlarmKind::Corrupt && !stops_all
    }

    /// Returns an alarm with its effect.
    fn describe(&self, alarm: Alarm) -> String {
        if self.is_quarantine(alarm) {
            return format!("CORRUPT of {}: that member serves no client until it is replaced", alarm.member);
        }
        alarm.to_string()
    }

    fn memory_status(&self) -> Option<status::MemoryStatus> {
        let machine = self.gate.consensus()?.core.machine();
        Some(status::MemoryStatus {
            index_bytes: machine.figures().index_bytes,
            index_room_bytes: machine.index_room()?,
        })
    }

    fn disk_status(&self) -> status::DiskStatus {
        let (disk, used) = (self.disk.disk(), self.gate.disk_use());
        let plan = self.gate.consensus().map_or_default(|consensus| consensus.free_space.plan());
        status::DiskStatus {
            is: if self.disk.is_loading() { "being opened".into() } else { disk.what.to_string() },
            lost: matches!(disk.what, What::Lost { .. }),
            cluster: disk.cluster.to_string(),
            replaced_clusters: disk.supersedes.iter().map(ToString::to_string).collect(),
            node: disk.node_id.to_string(),
            boot: disk.boot.number,
            state_bytes: self.gate.consensus().map_or(0, |consensus| consensus.core.machine().file_bytes()),
            log_bytes: used.log,
            snapshot_bytes: used.snapshots,
            free_bytes: plan.watched.map_or(0, |(free, _)| i64::try_from(free).unwrap_or(i64::MAX)),
            shortage: plan.shortage.map(|shortage| shortage.to_string()),
            sick: self.gate.sick_disk(),
            damaged: self.disk.metrics.damage.damaged.get() != 0,
        }
    }
}

/// Returns the name of a member, or its id if it has published none.
fn name_of(member: &MemberInfo) -> String {
    if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
}

/// Returns the measurements and timeouts of a member.
fn timing(consensus: &crate::raft::Consensus) -> status::Timing {
    let times = consensus.peers.times();
    let millis = |time: Duration| (time.as_secs_f64() * 1e4).round() / 10.0;
    let peers = times.peers.iter().map(|peer| status::PeerTiming {
        id: peer.id.to_string(),
        round_trip_millis: (!peer.round_trip.is_zero()).then(|| millis(peer.round_trip)),
        timeout_millis: millis(peer.timeout),
    });
    status::Timing {
        flush_millis: millis(times.flush),
        election_step_millis: millis(times.election_step),
        peers: peers.collect(),
    }
}

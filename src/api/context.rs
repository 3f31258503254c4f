//! What all calls share: the store, the hub, the limits and the counters of this member.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::credentials::authenticator::Authenticator;
use super::credentials::paced_barrier::PacedBarrier;
use super::probe::Probe;
use super::queue::Queues;
use super::telemetry::load::LoadTables;
use super::telemetry::slow::SlowLog;
use super::wire::header::Headers;
use super::wire::method_list::MethodCounters;
use crate::audit::Audit;
use crate::budget::Pool;
use crate::config::RequestLimits;
use crate::dismissal::Dismissal;
use crate::limits;
use crate::membership::Operate;
use crate::metrics::Metrics;
use crate::proto::etcdserverpb::ResponseHeader;
use crate::raft::Gate;
use crate::raft::store::Origin;
use crate::traces::Tracer;
use crate::transport::Inbound;
use crate::transport::addresses::Addresses;
use crate::transport::held_settings::Dependents;
use crate::transport::phases::Phases;
use crate::watch::Hub;

/// Returns the time for which the lack of a leader may still be a hand-over.
pub(crate) type HandOverLeft = Box<dyn Fn() -> Duration + Send + Sync>;

/// The parts of a member that calls use.
#[allow(clippy::struct_excessive_bools)] // Each is a setting.
pub(super) struct Context {
    pub(super) store: Gate,
    pub(super) hub: Hub,
    pub(super) operator: Arc<dyn Operate>,
    pub(super) probe: Arc<dyn Probe>,
    pub(super) metrics: Metrics,
    pub(super) counters: MethodCounters,
    pub(super) headers: Headers,
    pub(super) queues: Queues,
    /// Places for renewals and questions about leases, on their way to the leader.
    pub(super) lease_questions: Pool,
    /// Services that tonic serves: health and reflection.
    pub(super) streams: tonic::service::Routes,
    pub(super) quota_bytes: i64,
    pub(super) compact_near_quota: bool,
    pub(super) auth: Authenticator,
    pub(super) paced_barrier: PacedBarrier,
    pub(super) requests: RequestLimits,
    /// Names slow requests.
    pub(super) slow: SlowLog,
    /// Traces calls.
    pub(super) tracer: Option<Tracer>,
    pub(super) audit: Option<Audit>,
    /// The recent calls, by their time since `started`.
    pub(super) load: Mutex<LoadTables>,
    pub(super) started: Instant,
    pub(super) compacts_near_quota: bool,
    /// Whether the admin port is etcd's metrics port.
    pub(super) replaces_etcd: bool,
    /// Whether a standby answers linearizable reads.
    pub(super) allows_stale_reads: bool,
    /// Limits for the messages of clients, which follow from `requests`.
    pub(super) inbound: Inbound,
    /// Client addresses, with their limits on all client ports together.
    pub(super) addresses: Addresses,
    /// Ends connections and streams, also when the member stops.
    pub(super) dismissal: Dismissal,
    pub(super) dependents: Dependents,
    pub(super) phases: Phases,
    pub(super) hand_over_left: HandOverLeft,
    pub(super) stopping: CancellationToken,
}

impl Context {
    /// Returns whether this member has dismissed its clients, and ends their reads, because its disk is sick.
    pub(super) fn has_dismissed_for_disk(&self) -> bool {
        self.dismissal.is_active() && self.store.sick_disk().is_some()
    }

    /// Waits until the member has started, but only in its first seconds. Later, the reason helps a client more.
    pub(super) async fn wait_for_short_start(&self) {
        if !self.store.is_caught_up() {
            let started = self.stopping.run_until_cancelled(self.phases.started.cancelled());
            tokio::time::timeout_at(self.started + limits::REQUEST_TIMEOUT, started).await.ok();
        }
    }

    /// Returns the header of an answer made at `revision`. `term` is the term of the log entry behind the
    /// answer, or 0 if there is none.
    pub(super) fn header(&self, revision: i64, term: u64) -> ResponseHeader {
        self.headers.at(self.store.origin(), self.store.member_ids(), revision, term)
    }

    /// Returns the header of an answer that shows the current state.
    pub(super) fn header_now(&self) -> ResponseHeader {
        let position = self.store.position();
        self.headers.at(Origin::from(&position), self.store.member_ids(), position.revision, 0)
    }

    /// Returns the header of an answer about members. As in etcd, it has no revision.
    pub(super) fn header_of_members(&self) -> ResponseHeader {
        self.header(0, 0)
    }
}

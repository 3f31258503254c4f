//! The feed: all changes of the store as a stream, for a standby (docs/design/standby.md). It reads the history as the
//! uploads of changes do, so no write waits for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::time::{Instant, sleep_until, timeout};

use super::Backups;
use crate::backups::folder::Ledger;
use crate::backups::folder::piece::{self, Piece};
use crate::error::Error;
use crate::limits;
use crate::mvcc::State;
use crate::mvcc::auth::{Principal, User};
use crate::mvcc::checks::fingerprint::Fingerprint;
use crate::mvcc::command::Refusal;
use crate::mvcc::role::Purpose;
use crate::proto::changes::Rest;
use crate::proto::content::Lease;
use crate::proto::standby::{self as pb, FeedRequest, FeedResponse, RoleState};
use crate::raft::machine::View;

/// Shortest time between two looks of a feed at the state.
const FEED_PAUSE: Duration = Duration::from_millis(5);
/// Further time for each lease. A look may compare all leases under the lock of the state, in a fiftieth of this time.
const FEED_PAUSE_PER_LEASE: Duration = Duration::from_nanos(500);
/// Time without a log entry after which a feed checks that its member is not cut off.
const FEED_IDLE: Duration = Duration::from_secs(1);

impl Backups {
    /// Returns the role with all that was acknowledged before the call.
    pub(in crate::raft) async fn role(&self) -> Result<RoleState, Error> {
        self.reads.barrier().await?;
        self.core.machine().wait_idle().await;
        let (cluster, index) = (self.core.mine().cluster.0, applied_index(self));
        let full = Some(self.quota.standby_excess().is_some());
        Ok(RoleState { cluster, index, full, ..self.core.machine().with_state(role_of) })
    }

    /// Opens a feed, as `Gate::feed` describes.
    pub(in crate::raft) async fn feed(
        self: &Arc<Self>,
        by: Principal,
        FeedRequest { after, standby }: FeedRequest,
    ) -> Result<BoxStream<'static, Result<FeedResponse, Error>>, Error> {
        let machine = self.core.machine();
        machine.wait_idle().await;
        let mut hold = machine.hold_after(0, Instant::now() + limits::PIECE_HOLD);
        let state = self.role().await?;
        // A command that does not know drills must not load one either.
        if standby.is_some() && machine.with_state(State::is_drill) {
            return Err(Error::Invalid("the cluster is open for a drill, so it feeds no standby".into()));
        }
        let (content, login) = machine.with_state(|state| {
            state.auth().may_administer(by.by()).map(|()| (state.restored(), login(state, &by.user)))
        })?;
        let (mut sent, mut fingerprint) = (state.revision, None);
        if (state.compacted.max(1)..=state.revision).contains(&after) {
            hold = machine.hold_after(after, Instant::now() + limits::VIEW_TIME);
            let mut print = Fingerprint::default();
            while fingerprint.is_none() {
                let machine = machine.clone();
                let step =
                    move || machine.fingerprint_step(&hold, &mut print).map(|done| (done, hold, print));
                (fingerprint, hold, print) = self.core.blocking(step).await?.map_err(overtaken)?;
            }
            (sent, hold) = (after, machine.hold_after(after, Instant::now() + limits::PIECE_HOLD));
        }
        let first =
            stream::iter([Ok(FeedResponse { state: Some(state), fingerprint, ..FeedResponse::default() })]);
        let Some(standby) = standby else { return Ok(first.boxed()) };
        self.note_standby(standby, sent).await;
        let (backups, user, ledger, look) = (self.clone(), by.user, Ledger::default(), Look::default());
        let feed =
            Feed { backups, user, login, standby, content, sent, hold, ledger, look, looked: Instant::now() };
        let next = |mut feed: Feed| async move { Ok(Some((feed.next().await?, feed))) };
        Ok(first.chain(stream::try_unfold(feed, next)).boxed())
    }
}

/// Returns the index of an entry that the state includes from now on.
fn applied_index(backups: &Backups) -> u64 {
    backups.core.machine().applied().map_or(0, |id| id.index)
}

fn role_of(state: &State) -> RoleState {
    let now = state.succession().cloned().unwrap_or_default();
    RoleState {
        revision: state.revision(),
        compacted: state.compacted().max(0),
        follows: state.following().map_or(0, |source| source.cluster),
        found: state.standby().map(crate::raft::codec::findings_to_wire),
        turn: now.turn,
        demotion: now.demotion.clone().map(|it| pb::Demotion {
            primary: it.primary,
            address: it.address,
            seal: it.seal,
        }),
        promotion: now.promotion.map(|it| pb::Promotion {
            turn: it.turn,
            from: it.from,
            last_revision: it.last_revision,
            revision: it.revision,
            synced: it.synced,
            clean: it.is_clean,
            drill: it.purpose == Some(Purpose::Drill),
            failover: it.purpose == Some(Purpose::Failover),
        }),
        cursor: now.cursor,
        handover: now.handover,
        loading: state.restoring().map(|(_, pieces)| pieces),
        corrupt: state.cluster().alarms.stop_all(),
        level: state.cluster().level.0,
        move_target: now.is_move_target,
        replaced_at: now.replaced_at,
        ..RoleState::default()
    }
}

/// Whether authentication is enabled, and the user that reads a feed.
type Login = (bool, Option<User>);

fn login(state: &State, user: &str) -> Login {
    (state.auth().is_enabled(), state.auth().user(user).cloned())
}

/// Returns the end of a feed that its reader may open again.
fn ended(why: &str) -> Error {
    let text = format!("etcdserver: the feed has ended, because {why}");
    Error::Remote { code: tonic::Code::Aborted as i32, text, outcome_unknown: false }
}

fn overtaken(error: Error) -> Error {
    if error == Refusal::Compacted.into() {
        ended("its next changes were compacted or replaced")
    } else {
        error
    }
}

/// The store at one moment.
#[derive(Default)]
struct Look {
    index: u64,
    revision: i64,
    compacted: i64,
    handover: Option<u64>,
    rest: Rest,
    /// Leases that its changes name, and that had ended by then.
    ended: BTreeSet<i64>,
    /// Whether the feed ends with it.
    is_last: bool,
}

struct Feed {
    backups: Arc<Backups>,
    user: String,
    login: Login,
    /// Id of the cluster that takes the changes.
    standby: u64,
    /// Number of the restore that brought the content.
    content: u64,
    /// Revision up to which changes were sent.
    sent: i64,
    /// Keeps compaction from removing the next changes, for some seconds.
    hold: View,
    ledger: Ledger,
    look: Look,
    looked: Instant,
}

impl Feed {
    async fn next(&mut self) -> Result<FeedResponse, Error> {
        if self.sent >= self.look.revision {
            self.wait_for_change().await?;
            let (machine, index) = (self.backups.core.machine().clone(), applied_index(&self.backups));
            self.look = machine.with_state(|state| self.look_at(state, index))?;
            self.looked = Instant::now();
        }
        let mut piece = self.read().await.map_err(overtaken)?;
        self.backups.core.check_quarantine()?;
        self.backups.core.machine().wait_idle().await;
        self.hold = self.backups.core.machine().hold_after(self.sent, self.looked + limits::PIECE_HOLD);
        let (look, mut response) = (&mut self.look, FeedResponse::default());
        let mut portion = pb::Portion { compacted: look.compacted.min(self.sent), ..pb::Portion::default() };
        if self.sent >= look.revision {
            look.rest.ended.extend(std::mem::take(&mut look.ended));
            (piece.rest, portion.handover, response.index) =
                (Some(std::mem::take(&mut look.rest)), look.handover, look.index);
        }
        response.portion = Some(pb::Portion { piece: Some(piece), ..portion });
        Ok(response)
    }

    async fn wait_for_change(&self) -> Result<(), Error> {
        if self.look.is_last {
            return Err(ended("its user has changed"));
        }
        let (machine, seen) = (self.backups.core.machine(), self.look.index);
        // The pause is the purpose: it gathers changes, and leaves the lock of the state to the writes.
        sleep_until(self.looked + FEED_PAUSE + FEED_PAUSE_PER_LEASE * machine.figures().leases as u32).await;
        let mut applied = machine.watch_applied();
        let is_idle =
            timeout(FEED_IDLE, applied.wait_for(|id| id.is_some_and(|id| id.index > seen))).await.is_err();
        if is_idle {
            self.backups.reads.barrier().await?;
        }
        machine.wait_idle().await;
        Ok(())
    }

    fn look_at(&mut self, state: &State, index: u64) -> Result<Look, Error> {
        if state.cluster().alarms.stop_all() {
            return Err(Refusal::Corrupt.into());
        }
        if state.restored() != self.content
            || state.revision() - self.sent >= i64::from(limits::RECOVERY_REVISIONS)
        {
            return Err(ended("the content was replaced"));
        }
        let (rest, _) = self.ledger.look(state);
        if login(state, &self.user) != self.login {
            // The standby must learn of this very change: a new password has to work on both sides. A reader that has
            // stalled would get later changes of users too.
            let users = rest.users.filter(|_| self.looked.elapsed() < limits::PIECE_HOLD);
            return Ok(Look { rest: Rest { users, ..Rest::default() }, is_last: true, ..Look::default() });
        }
        let handover = state.demotion().filter(|it| it.primary == self.standby).map(|_| state.turn());
        Ok(Look {
            index,
            revision: state.revision(),
            compacted: state.compacted(),
            handover,
            rest,
            ..Look::default()
        })
    }

    /// Reads the next changes of keys up to the look.
    async fn read(&mut self) -> Result<Piece, Error> {
        let (machine, content, from, to) =
            (self.backups.core.machine().clone(), self.content, self.sent, self.look.revision);
        if from >= to {
            return Ok(Piece::default());
        }
        let step = self.backups.core.blocking(move || machine.changes_after(content, from, to)).await??;
        let changes = piece::changes(step.events);
        if !piece::covers(&changes, from, step.up_to) {
            // Above the compacted revision, this is a skipped deletion. Another feed would end there too.
            let is_gap = self.backups.core.machine().with_state(State::compacted) <= from;
            return Err(if is_gap { Refusal::NotContinued } else { Refusal::Compacted }.into());
        }
        let ids: BTreeSet<i64> = changes.iter().map(|change| change.lease).filter(|id| *id != 0).collect();
        self.look.ended.extend(ids.iter().filter(|id| self.ledger.ttl(**id).is_none()));
        let named = ids.into_iter().map(|id| Lease { id, ttl: self.ledger.ttl(id).unwrap_or(1) }).collect();
        self.sent = step.up_to;
        Ok(Piece { changes, named, ..Piece::default() })
    }
}

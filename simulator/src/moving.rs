//! Some clusters begin by following another store, as `setstone migrate` has them do. They load its content and repeat
//! its changes, some as the portions of a standby, while the usual clients read, try to write, and the usual faults
//! happen. Then they are opened, and the clients go on.
//!
//! The writes of the followed store are calls in the history. So the usual checks compare every revision with them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use setstone::simulation::access;
use setstone_types::hash::mix;
use tokio::time::{sleep, timeout};

use super::history::{Action, Operation, Outcome};
use super::later::Backup;
use super::origin::{CALLER, Origin, SOURCE, accepted};
use super::shared::Shared;
use super::watching::Observer;
use super::workload::{Caller, patience};
use super::world::{Dice, Pod};
use crate::client::{Client as _, Refusal, Remote};
use crate::error::Error;
use crate::proto::changes::Piece;
use crate::proto::content::item::Item as Kind;
use crate::proto::content::{Head, Repeat};
use crate::proto::standby::Portion;

/// Pause between two attempts.
const AGAIN: Duration = Duration::from_millis(100);
/// Time that one attempt to load the content may take.
const LONGEST: Duration = Duration::from_secs(10);
/// Maximum number of revisions that the cluster loads.
const LOADED: u64 = 20;
/// Minimum number of revisions that it repeats.
const REPEATED: i64 = 30;

/// What the processes that move the store share.
struct Move<'a> {
    shared: &'a Shared,
    dice: Dice,
    origin: RefCell<Origin>,
    /// Revisions that the cluster was sent.
    sent: RefCell<BTreeSet<i64>>,
    /// Revision that the cluster certainly has.
    reached: Cell<i64>,
    /// The cursors that a portion has continued.
    continued: RefCell<BTreeSet<u64>>,
    progress: Cell<Progress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    /// The cluster follows.
    Following,
    /// A process asks the cluster to accept writes.
    Opening,
    /// The cluster accepts writes.
    Open,
}

/// Moves the store. The clients wait until the cluster follows.
pub(super) async fn run(shared: &Shared, place: &Pod) -> Result<(), Error> {
    let Some(Backup::Follow { until }) = shared.plan.backup else { return Ok(()) };
    let moving = Move::new(shared);
    for _ in 0..moving.dice.within(1, LOADED) {
        moving.write();
    }
    moving.begin(place).await;
    let remote = |name: &str| Ok::<_, Error>(Observer::new(name, shared.clone(), place)?.into_remote());
    let (one, other, last) = (remote("move0")?, remote("move1")?, remote("move2")?);
    futures::join!(moving.repeat(&one), moving.repeat(&other), async {
        moving.write_until(until).await;
        moving.open(&last).await;
    });
    Ok(())
}

/// Loads a store, runs `meanwhile` with the id and the time to live of one of its leases, and opens the cluster.
pub(super) async fn follow_while(
    shared: &Shared,
    place: &Pod,
    meanwhile: impl AsyncFnOnce(i64, i64),
) -> Result<(), Error> {
    let moving = Move::new(shared);
    let (lease, ttl) = loop {
        moving.write();
        // A leader notices the opening within a second, so it could end no shorter lease early.
        if let Some(found) = moving.origin.borrow().leases().into_iter().find(|(_, ttl)| *ttl > 1) {
            break found;
        }
    };
    moving.begin(place).await;
    meanwhile(lease, ttl).await;
    moving.open(&Observer::new("move0", shared.clone(), place)?.into_remote()).await;
    Ok(())
}

impl<'a> Move<'a> {
    fn new(shared: &'a Shared) -> Self {
        let dice = |salt: u64| Dice::new(mix(shared.plan.seed) ^ salt);
        Self {
            shared,
            dice: dice(0x6d6f_7665),
            origin: RefCell::new(Origin::new(dice(0x6f72_6967), shared.plan.keys)),
            sent: RefCell::default(),
            reached: Cell::new(0),
            continued: RefCell::default(),
            progress: Cell::new(Progress::Following),
        }
    }

    /// Makes the cluster follow, and lets the clients begin.
    async fn begin(&self, place: &Pod) {
        self.load(Caller::new("move", self.shared.clone(), place, patience())).await;
        self.shared.leases.borrow_mut().follows(true);
        self.shared.may_call.set(true);
    }

    /// Makes a revision of the followed store, and a call of the history.
    fn write(&self) {
        let mut origin = self.origin.borrow_mut();
        let (action, answer) = origin.write();
        let revision = origin.revision();
        let invoked = self.shared.trace.add(&format!("{CALLER} is at {revision}: {action:?}"));
        let outcome = Outcome::Done { revision, answer };
        let operation = Operation { caller: CALLER.into(), action, invoked, returned: None, outcome };
        self.shared.operations.borrow_mut().push(operation);
    }

    async fn write_until(&self, until: u64) {
        let enough = self.reached.get() + REPEATED;
        while self.shared.now.millis() < until || self.origin.borrow().revision() < enough {
            self.write();
            // On slow ground, the small messages of `repeat` would otherwise need minutes for the backlog.
            sleep(self.shared.ground.stretched(Duration::from_millis(self.dice.within(5, 100)))).await;
        }
    }

    /// Loads the content through one member after another.
    async fn load(&self, mut caller: Caller) {
        self.shared.waiting_for.replace("the content of the store to follow".into());
        let (revision, items) = (self.origin.borrow().revision(), self.origin.borrow().content());
        let head = Head { revision, auth_revision: 1, ..Head::default() };
        for member in (0..usize::from(self.shared.plan.size)).cycle() {
            let Ok(connection) = caller.member(member) else { return };
            let items = futures::stream::iter(items.chunks(3).map(|some| Ok(some.to_vec())));
            let loaded = timeout(
                self.shared.ground.stretched(LONGEST),
                connection.restore(head, Some(SOURCE), items.boxed_local()),
            )
            .await;
            match loaded.unwrap_or(Err(Error::TimedOut)) {
                Ok(_) => return self.note_reached(revision),
                Err(error) => self.shared.trace.add(&format!("move@{member} loads nothing: {error}")),
            };
            caller.forget(member);
            sleep(AGAIN).await;
        }
    }

    /// Notes that the cluster has a revision, with all before it.
    fn note_reached(&self, revision: i64) {
        let at = self.shared.trace.add(&format!("the cluster has revision {revision} of {CALLER}"));
        self.reached.set(self.reached.get().max(revision));
        self.sent.borrow_mut().extend(1..=revision);
        let mut operations = self.shared.operations.borrow_mut();
        let is_there = |operation: &&mut Operation| {
            operation.caller == CALLER && operation.revision().is_some_and(|made| made <= revision)
        };
        for operation in operations.iter_mut().filter(is_there) {
            operation.returned.get_or_insert(at);
        }
    }

    /// Repeats changes until the cluster is open. Some messages are out of date, and some come too early. They must
    /// change nothing.
    async fn repeat(&self, to: &Remote) {
        while self.progress.get() != Progress::Open {
            let (reached, newest) = (self.reached.get(), self.origin.borrow().revision());
            let after = if self.dice.chance(10) {
                reached + self.dice.within(1, 4) as i64
            } else {
                reached - self.dice.below(6) as i64
            };
            let (first, last) =
                (after.max(1) + 1, (after.max(1) + self.dice.within(1, 8) as i64).min(newest));
            if first <= last {
                self.repeat_revisions(to, first, last).await;
            }
            sleep(Duration::from_millis(self.dice.within(0, 60))).await;
        }
        // Nothing is repeated any more.
        let old = self.origin.borrow().after(1, 1);
        while let Err(error) = to.repeat(old.clone()).await {
            if error.is_remote_refusal(Refusal::NotFollowing) {
                return;
            }
            sleep(AGAIN).await;
        }
        self.shared.complain("FOLLOW: changes were repeated after the cluster was opened".into());
    }

    async fn repeat_revisions(&self, to: &Remote, first: i64, last: i64) {
        let reached = self.reached.get();
        self.sent.borrow_mut().extend(first..=last);
        let repeat = self.origin.borrow().after(first - 1, last + 1 - first);
        let answer = if self.dice.chance(50) {
            self.send_portion(to, repeat).await
        } else {
            to.repeat(repeat).await.map(drop)
        };
        let outcome = answer.as_ref().map_or_else(ToString::to_string, |()| "done".into());
        self.shared.trace.add(&format!("the cluster repeats {first} to {last}: {outcome}"));
        match answer {
            Ok(()) => {
                let missing = (1..first).find(|revision| !self.sent.borrow().contains(revision));
                if let Some(missing) = missing {
                    self.complain_of_clients();
                    let text = format!("FOLLOW: the cluster took revision {first}, and never got {missing}");
                    return self.shared.complain(text);
                }
                self.note_reached(last);
            }
            Err(error) if error.is_remote_refusal(Refusal::NotContinued) && first <= reached + 1 => {
                self.complain_of_refusal(&format!("the changes from revision {first} on"), reached);
            }
            Err(error)
                if error.is_remote_refusal(Refusal::NotFollowing)
                    && self.progress.get() == Progress::Following =>
            {
                self.complain_of_refusal("to follow", reached);
            }
            Err(_) => {}
        }
    }

    /// Sends changes as the follower of a standby does. Of two portions with one cursor, only one may be taken.
    async fn send_portion(&self, to: &Remote, repeat: Repeat) -> Result<(), Error> {
        let mut piece = Piece::default();
        for item in repeat.items.into_iter().filter_map(|item| item.item) {
            match item {
                Kind::Lease(lease) => piece.named.push(lease),
                Kind::Change(change) => piece.changes.push(change),
                Kind::User(_) | Kind::Role(_) => {}
            }
        }
        let (cursor, next) = (access::cursor(to).await?, self.dice.next());
        let portion = Portion { cursor, next, source: SOURCE, piece: Some(piece), ..Portion::default() };
        if let Err(error) = access::apply(to, portion).await {
            let is_overtaken =
                error.is_remote_refusal(Refusal::NotFollowing) && access::cursor(to).await? != cursor;
            return Err(if is_overtaken {
                Error::NotServing("another portion came first".into())
            } else {
                error
            });
        }
        self.shared.count("portions");
        if !self.continued.borrow_mut().insert(cursor) {
            self.shared.complain(format!("FOLLOW: two portions have continued the cursor {cursor}"));
        }
        Ok(())
    }

    /// Compares the keys as a follower does, if the cluster answers.
    async fn compare_fingerprints(&self, to: &Remote, newest: i64) {
        let answer = timeout(self.shared.ground.stretched(LONGEST), access::fingerprint(to, newest)).await;
        let Ok(Ok(fingerprint)) = answer else { return };
        self.shared.count("fingerprints");
        if fingerprint != Some(self.origin.borrow().fingerprint()) {
            self.shared
                .complain(format!("FOLLOW: the fingerprint at revision {newest} is not that of {CALLER}"));
        }
    }

    /// Complains about a refusal, and about what may have caused it.
    fn complain_of_refusal(&self, what: &str, reached: i64) {
        self.complain_of_clients();
        self.shared.complain(format!("FOLLOW: the cluster refused {what}, and was at {reached} before"));
    }

    /// Complains about each write of a client that was accepted until now.
    fn complain_of_clients(&self) {
        for wrong in accepted(&self.shared.operations.borrow()) {
            self.shared.complain(wrong);
        }
    }

    /// Has the cluster accept writes, once it has everything.
    async fn open(&self, to: &Remote) {
        let newest = self.origin.borrow().revision();
        self.shared.waiting_for.replace(format!("revision {newest} of {CALLER}"));
        while self.reached.get() < newest {
            sleep(AGAIN).await;
        }
        self.compare_fingerprints(to, newest).await;
        self.compare_leases(to).await;
        self.compact(to).await;
        self.complain_of_clients();
        // From here on it may be open.
        self.progress.set(Progress::Opening);
        {
            let (mut leases, now) = (self.shared.leases.borrow_mut(), self.shared.now.millis());
            leases.follows(false);
            self.origin.borrow().leases().iter().for_each(|(id, ttl)| leases.promised(*id, now, *ttl));
        }
        self.shared.waiting_for.replace("a cluster that accepts writes".into());
        while let Err(error) = to.open_for_writes(newest).await {
            if error.is_remote_refusal(Refusal::NotContinued) {
                self.complain_of_refusal("to be opened", newest);
            }
            self.shared.trace.add(&format!("the cluster is not open: {error}"));
            sleep(AGAIN).await;
        }
        self.shared.trace.add(&format!("the cluster is open at {newest}"));
        self.shared.count("stores moved");
        self.progress.set(Progress::Open);
    }

    /// Waits until the cluster has the same leases.
    async fn compare_leases(&self, to: &Remote) {
        self.shared.waiting_for.replace(format!("the leases of {CALLER}"));
        loop {
            if let Ok(known) = to.leases().await {
                let known: BTreeSet<i64> = known.value.into_iter().collect();
                let Some(repeat) = self.origin.borrow().compare_leases(&known) else { return };
                self.shared.trace.add(&format!("the cluster has the leases {known:?}"));
                let _ = to.repeat(repeat).await;
            }
            sleep(AGAIN).await;
        }
    }

    /// Compacts the cluster as the followed store is, where the archivist has read everything.
    async fn compact(&self, to: &Remote) {
        let read = self.shared.states.borrow().keys().next_back().copied().unwrap_or_default();
        let compacted = read.min(self.reached.get()) - self.dice.below(9) as i64;
        if compacted < 2 || !self.dice.chance(50) {
            return;
        }
        let invoked = self.shared.trace.add(&format!("{CALLER} is compacted at {compacted}"));
        self.shared.operations.borrow_mut().push(Operation {
            caller: CALLER.into(),
            action: Action::Compact(compacted),
            invoked,
            returned: None,
            outcome: Outcome::Unknown,
        });
        while to.repeat(Repeat { source: SOURCE, compacted, ..Repeat::default() }).await.is_err() {
            sleep(AGAIN).await;
        }
    }
}

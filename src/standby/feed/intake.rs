//! The source's side of a copier: reads a feed into the backlog, and measures the lag.

use std::cell::RefCell;
use std::convert::Infallible;

use futures::TryStreamExt as _;
use tokio::time::{sleep, timeout};

use super::backlog::Writer;
use crate::error::Error;
use crate::limits;
use crate::mvcc::conditions::{Contact, Standby};
use crate::proto::standby::RoleState;
use crate::standby::sides::errors::{PAUSE, cannot, may_pass, needs_snapshot};
use crate::standby::sides::roles::Feed;
use crate::standby::sides::samples::Samples;
use crate::standby::sides::source_cluster::SourceCluster;
use crate::standby::sides::verdict;

/// The looks at the source. They go by its log index, which also counts the changes that have no revision.
#[derive(Default)]
pub(super) struct Lag {
    samples: Samples,
    at: i64,
    /// The newest state of the source.
    pub theirs: RoleState,
    /// Revision after which the cluster would need the changes, if the backlog were lost.
    pub delivered: i64,
}

impl Lag {
    /// Adds a state that was read after the time `at`.
    pub(super) fn add(&mut self, at: i64, theirs: RoleState) {
        // A source that is a standby itself is only as new as its own lag says. A demoted one gives no sample, so a
        // promotion that does not end lets the lag of the cluster grow.
        let is_newest = theirs.is_primary();
        if let Some(time) = if is_newest { Some(at) } else { theirs.found.and_then(|found| found.synced) } {
            self.samples.add(time.min(at), theirs.index as i64);
        }
        (self.at, self.theirs) = (at, theirs);
    }

    /// Returns the findings about a cluster that has everything up to this log index, and this revision.
    pub(super) fn findings(&mut self, index: u64, revision: i64) -> Standby {
        let contact =
            Some(Contact { at: self.at, behind: self.theirs.revision.saturating_sub(revision).max(0) });
        Standby { contact, ..self.samples.findings(index as i64) }
    }
}

/// Runs until the feed breaks, or the cluster must not follow the source any more. `ours` is the state of the cluster.
pub(super) async fn run(
    source: &SourceCluster,
    ours: &RoleState,
    mut feed: Feed,
    mut backlog: Writer,
    lag: &RefCell<Lag>,
) -> Error {
    let ours = RoleState { cluster: ours.cluster, follows: feed.state.cluster, ..RoleState::default() };
    let unreadable =
        |error| if needs_snapshot(&error) { error } else { cannot("read the feed of the source")(error) };
    let read = async {
        // The source sends a message each second, and pings find a dead connection. One revision may take long.
        while let Ok(message) = timeout(limits::CALLER_LONG_TIMEOUT, feed.messages.try_next()).await
            && let Some(message) = message.map_err(unreadable)?
        {
            backlog.push(&message).await?;
        }
        Err(Error::NotServing("the feed of the source has ended".into()))
    };
    let Err(error): Result<Infallible, Error> = tokio::select! {
        ended = read => ended,
        ended = keep_looking(source, &ours, lag) => ended,
    };
    error
}

async fn keep_looking(
    source: &SourceCluster,
    ours: &RoleState,
    lag: &RefCell<Lag>,
) -> Result<Infallible, Error> {
    loop {
        sleep(limits::STANDBY_LOOK).await;
        let at = source.local().now();
        let delivered = lag.borrow().delivered;
        match source.role_for(ours, delivered).await {
            Ok(theirs)
                if theirs.cluster != ours.follows || theirs.revision < lag.borrow().theirs.revision =>
            {
                return Err(Error::NotServing("another store answers in the place of the source".into()));
            }
            Ok(theirs) => {
                verdict::check_source(ours, &theirs)?;
                lag.borrow_mut().add(at, theirs);
            }
            // The lag grows meanwhile.
            Err(error) if may_pass(&error) => {}
            Err(error) => {
                // If the user has changed, the feed is about to deliver that.
                sleep(PAUSE).await;
                return Err(error);
            }
        }
    }
}

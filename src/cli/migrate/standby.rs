//! A standby: follows its source without an end, and is promoted by hand (`docs/design/standby.md`).

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::errors::{PAUSE, failure};
use super::load;
use super::mover::Mover;
use super::old::Old;
use super::progress::Progress;
use super::target::{NO_SOURCE, Target};
use crate::client::Refusal;
use crate::core::backups::Empty;
use crate::core::backups::folder::names::time;
use crate::core::error::Error;
use crate::core::identity::ClusterId;
use crate::core::limits;

/// Follows, and starts again after every error. It also outlives a promotion, or a supervisor would restart it forever.
pub(super) async fn run(old: &Old, to: &mut Target) -> Infallible {
    let (mut said, mut pause, mut opened) = (String::new(), PAUSE, None);
    loop {
        let started = Instant::now();
        let text = match Box::pin(follow(old, to, &mut opened)).await {
            Ok(revision) => format!("the cluster was opened for writes at revision {revision}"),
            Err(error) => failure(error).text,
        };
        if text != said || started.elapsed() > limits::STANDBY_PAUSE {
            Progress::new().tell(&text);
        }
        pause = if text == said { (pause * 2).min(limits::STANDBY_PAUSE) } else { PAUSE };
        said = text;
        sleep(pause).await;
    }
}

/// `opened` is the cluster that this process has seen promoted.
async fn follow(old: &Old, to: &mut Target, opened: &mut Option<ClusterId>) -> Result<i64, Error> {
    let state = to.state().await?;
    if state.value.source.is_none() {
        to.check_takes_a_snapshot().await?;
        if *opened == Some(state.header.cluster) {
            return Err(Error::Invalid("the cluster is empty, but was promoted; it stays open".into()));
        }
        // From now on the cluster refuses writes and reports an unknown lag, also if the source never answers.
        load::replace(to, Box::new(Empty::default()), NO_SOURCE, &state, &Progress::new()).await?;
    }
    let mut mover = Mover::new(old.clone(), to.clone()).await?;
    let ended = mover.retry(Duration::MAX, Mover::follow_to_the_end).await;
    mover.progress.clear();
    if ended.is_ok() {
        *opened = Some(state.header.cluster);
    }
    ended
}

/// The newest state of its source that a standby has.
pub(super) struct Last {
    pub revision: i64,
    /// Time up to which it has every write; `None` if that is unknown.
    pub time: Option<String>,
}

impl Last {
    /// Reads it from a cluster, which must follow.
    pub(super) async fn of(to: &mut Target) -> Result<Self, Error> {
        if to.state().await?.value.source.is_none() {
            return Err(Error::Invalid("the cluster follows no other store; nothing was changed".into()));
        }
        let seconds = to.findings().await?.synced.map(i64::unsigned_abs);
        let revision = to.state().await?.header.revision;
        Ok(Self { revision, time: seconds.map(|seconds| time(seconds.saturating_mul(1_000))) })
    }

    pub(super) fn text(&self) -> String {
        let time = self.time.as_deref().unwrap_or("an unknown time");
        format!("the writes of its source up to revision {}, and all until {time}", self.revision)
    }
}

/// Opens the cluster far above the revision `used`, the highest one that is known of either side. Returns its revision.
pub(super) async fn force(to: &Target, used: i64) -> Result<i64, Error> {
    let least = used.saturating_add(limits::STANDBY_JUMP);
    match to.remote().open_for_writes(-least).await {
        Ok(answer) if answer.header.revision >= least => Ok(answer.header.revision),
        Ok(answer) => Err(Error::Invalid(format!(
            "another command has opened the cluster without a jump; it is at revision {}",
            answer.header.revision
        ))),
        Err(error) if error.is_remote_refusal(Refusal::NotContinued) => Err(Error::Invalid(
            "the cluster did not open. Upgrade its members if they are older than this command, and try again".into(),
        )),
        Err(error) => Err(error),
    }
}

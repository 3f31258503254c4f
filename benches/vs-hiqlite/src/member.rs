//! The process of one member. It ends with its standard input, so that it cannot outlive the benchmark.

use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::sync::mpsc;

use crate::protocol::{Alone, Load, Measurement, Request, Start};
use crate::store::Store;
use crate::{POLL_INTERVAL, Result, load};

/// Maximum time for a cluster to form, or for a follower to catch up.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn run() -> Result<()> {
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let _ = std::io::stdin()
            .lines()
            .map_while(|line| line.ok())
            .try_for_each(|line| sender.blocking_send(line));
        std::process::exit(0);
    });
    let start: Start = serde_json::from_str(&lines.recv().await.ok_or("the benchmark has ended")?)?;
    let store = Arc::new(Store::start(&start).await?);
    eventually(async || store.check_formed().await).await?;
    answer(())?;
    while let Some(line) = lines.recv().await {
        match serde_json::from_str(&line)? {
            Request::IsLeader => answer(store.is_leader().await?),
            Request::Fill => load::fill(&store).await.and_then(answer),
            Request::Verify => eventually(async || load::verify(&store).await).await.and_then(answer),
            Request::Measure(load, duration) => answer(load::measure(&store, load, duration).await?),
            Request::MeasureAlone(alone, callers, duration) => {
                answer(measure_alone(&start, alone, callers, duration).await?)
            }
        }?;
    }
    Ok(())
}

async fn measure_alone(
    start: &Start,
    alone: Alone,
    callers: usize,
    duration: Duration,
) -> Result<Measurement> {
    let directory = tempfile::tempdir_in(start.directory.parent().ok_or("the directory has no parent")?)?;
    let store = Arc::new(Store::alone(alone, directory.path(), start.variant).await?);
    load::fill(&store).await?;
    load::verify(&store).await?;
    let measurement = load::measure(&store, Load::LocalRead(callers), duration).await?;
    store.close().await;
    Ok(measurement)
}

fn answer(value: impl Serialize) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{}", serde_json::to_string(&value)?)?)
}

/// Repeats a check until it succeeds. Returns its last error at the deadline.
async fn eventually(check: impl AsyncFn() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + CONDITION_TIMEOUT;
    loop {
        let result = check().await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
        // The conditions are queries, which give no notice when their result changes.
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

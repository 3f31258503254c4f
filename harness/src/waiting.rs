//! Polling for conditions, with a deadline.

use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};

/// Long enough for a busy machine. Tests wait that long only if they fail.
pub const DEADLINE: Duration = Duration::from_secs(40);
/// Interval between two checks.
pub const LOOK: Duration = Duration::from_millis(10);

/// Checks of a condition until a deadline.
pub struct Looks {
    ticks: tokio::time::Interval,
    deadline: Instant,
}

impl Looks {
    /// Starts checks that may take `patience` in all.
    pub fn within(patience: Duration) -> Self {
        let mut ticks = tokio::time::interval(LOOK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { ticks, deadline: Instant::now() + patience }
    }

    /// Waits until the next check is due. Panics at the deadline.
    pub async fn next(&mut self, what: impl std::fmt::Display) {
        assert!(Instant::now() < self.deadline, "not in time: {what}");
        self.ticks.tick().await;
    }
}

/// Polls until there is an answer.
pub async fn until<T>(what: &str, look: impl AsyncFnMut() -> Option<T>) -> T {
    within(DEADLINE, what, look).await
}

/// Polls until there is an answer, for at most `patience`.
pub async fn within<T>(patience: Duration, what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let mut looks = Looks::within(patience);
    loop {
        if let Some(found) = look().await {
            return found;
        }
        looks.next(what).await;
    }
}

/// Polls until a condition of this process itself holds.
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    within(Duration::from_secs(20), what, async || holds().then_some(())).await;
}

/// Waits for a future, for at most 30 seconds.
pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), future).await.expect("not in time")
}

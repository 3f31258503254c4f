//! One task for many short duties. Their rounds begin on a common clock, so an idle member wakes once for all of them.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

use super::duty::Duty;
use super::registry::Supervisor;
use super::tasks::ShortDuty;

/// Handle with which the parts add their short duties.
pub(crate) struct Ticker {
    supervisor: Supervisor,
    began: Instant,
    added: mpsc::Sender<BoxFuture<'static, ()>>,
}

/// The times of one duty's rounds, and its row in the status.
pub(crate) struct Rounds {
    began: Instant,
    period: Duration,
    pub(crate) duty: Duty,
}

impl Ticker {
    /// Returns a ticker, and the work of its task. Dropping that ends all duties.
    pub(crate) fn new(supervisor: Supervisor) -> (Self, BoxFuture<'static, ()>) {
        let (added, duties) = mpsc::channel(ShortDuty::ALL.len());
        // A round that waits for a peer or a commit holds up no other duty.
        let work = ReceiverStream::new(duties).for_each_concurrent(None, |duty| duty);
        (Self { supervisor, began: Instant::now(), added }, work.boxed())
    }

    /// Adds a duty with a round in each `period`. Its panic ends no other duty. Call it once for each duty.
    pub(crate) fn add<F>(&self, name: ShortDuty, period: Duration, run: impl FnOnce(Rounds) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let duty = self.supervisor.duty(name);
        duty.rests(period);
        let work = run(Rounds { began: self.began, period, duty }).boxed();
        let supervisor = self.supervisor.clone();
        let guarded = async move { supervisor.guard(name.into(), work).await.unwrap_or_default() };
        // The queue has room for all duties, so this fails only after a stop.
        let _ = self.added.try_send(guarded.boxed());
    }
}

impl Rounds {
    /// Waits for the next multiple of the period. Rounds that were missed are not made up.
    pub(crate) async fn wait(&self) {
        let now = Instant::now();
        let into_period = (now - self.began).as_nanos() % self.period.as_nanos().max(1);
        sleep_until(now + self.period.saturating_sub(Duration::from_nanos(into_period as u64))).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn rounds_share_a_clock_and_no_duty_holds_up_another() {
        let supervisor = Supervisor::default();
        let (ticker, work) = Ticker::new(supervisor.clone());
        let begin = Instant::now();
        let add = |name, period, length| {
            let times = Arc::new(Mutex::new(Vec::new()));
            let noted = times.clone();
            ticker.add(name, period, async move |rounds| {
                loop {
                    rounds.wait().await;
                    noted.lock().push(begin.elapsed().as_millis());
                    sleep(length).await;
                }
            });
            times
        };
        let slow = add(ShortDuty::Marks, SECOND, 5 * SECOND / 2);
        ticker.add(ShortDuty::Level, SECOND, async |_| std::panic::resume_unwind(Box::new("on purpose")));
        sleep(SECOND / 3).await;
        let late = add(ShortDuty::Cache, 2 * SECOND, Duration::ZERO);
        timeout(6 * SECOND, work).await.unwrap_err();

        assert_eq!(
            [slow.lock().clone(), late.lock().clone()],
            [vec![1_000, 4_000], vec![2_000, 4_000, 6_000]]
        );
        let failed: Vec<_> = supervisor.failed_tasks().into_iter().map(|task| task.name).collect();
        assert_eq!(failed, ["level"]);
        let rows: Vec<_> = supervisor.duties().into_iter().map(|row| row.name).collect();
        assert_eq!(rows, ["cache-trim", "marks", "level"]);
    }
}

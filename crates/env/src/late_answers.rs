//! Lookups that outlast their callers. A caller must soon go on, with the addresses that it has. But a slow name server is
//! not dead, so its answer is kept for the callers that ask again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::names::Lookup;
use crate::limits;

/// Time after which our resolvers let their caller go on, while the lookup continues. It is below `limits::DNS_TIMEOUT`.
const DNS_PATIENCE: Duration = Duration::from_secs(2);
/// Time for which an answer stands in for a slow one. A caller that lacks an answer asks again within it.
const DNS_LATE_ANSWER: Duration = Duration::from_secs(5);
/// Maximum number of running lookups of one name. A caller starts one every few seconds, and each takes some sockets.
const DNS_LOOKUPS_PER_NAME: usize = 4;

/// The running lookups and the late answers, by name.
#[derive(Clone, Debug, Default)]
pub(super) struct LateAnswers(Arc<Mutex<BTreeMap<String, Lookups>>>);

#[derive(Debug, Default)]
struct Lookups {
    running: JoinSet<()>,
    /// The last definite answer, and when it came.
    last: watch::Sender<Option<(Instant, Lookup)>>,
}

impl LateAnswers {
    /// Runs `query`, which must have a deadline. If it takes longer than `DNS_PATIENCE`, returns a recent answer to
    /// an earlier one.
    pub(super) async fn ask(
        &self,
        name: &str,
        query: impl Future<Output = Lookup> + Send + 'static,
    ) -> Lookup {
        let (sender, answer) = tokio::sync::oneshot::channel();
        let last = {
            let mut names = self.0.lock();
            if names.len() >= limits::PEERS && !names.contains_key(name) {
                names.pop_first();
            }
            let Lookups { running, last } = names.entry(name.to_owned()).or_default();
            while running.try_join_next().is_some() {}
            if running.len() < DNS_LOOKUPS_PER_NAME {
                let last = last.clone();
                running.spawn(async move {
                    let found = query.await;
                    if !matches!(found, Lookup::Unknown(_)) {
                        last.send_replace(Some((Instant::now(), found.clone())));
                    }
                    // The caller may have gone on.
                    let _ = sender.send(found);
                });
            }
            last.subscribe()
        };
        let began = Instant::now();
        if let Ok(Ok(found)) = timeout(DNS_PATIENCE, answer).await {
            return found;
        }
        let recent = last.borrow().clone().filter(|(came, _)| began <= *came + DNS_LATE_ANSWER);
        recent.map_or_else(
            || Lookup::Unknown("the name servers have not answered yet".into()),
            |(_, found)| found,
        )
    }
}

#[cfg(test)]
mod tests {

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_serves_later_callers_until_it_is_old_or_replaced() {
        let (late, at) = (LateAnswers::default(), Lookup::At(vec![[10, 0, 0, 1].into()]));
        let ask = |name, seconds, answer: &Lookup| {
            let answer = answer.clone();
            late.ask(name, async move {
                sleep(Duration::from_secs(seconds)).await;
                answer
            })
        };
        let began = Instant::now();
        assert!(matches!(ask("a", 9, &at).await, Lookup::Unknown(_)));
        assert_eq!(began.elapsed(), DNS_PATIENCE);
        sleep(Duration::from_secs(8)).await;
        assert_eq!(ask("a", 900, &at).await, at);
        assert!(matches!(ask("b", 900, &at).await, Lookup::Unknown(_)));
        assert_eq!(ask("a", 0, &Lookup::Absent).await, Lookup::Absent);
        sleep(2 * DNS_LATE_ANSWER).await;
        assert!(matches!(ask("a", 900, &at).await, Lookup::Unknown(_)));
    }
}

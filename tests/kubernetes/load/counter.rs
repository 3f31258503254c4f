//! A load for `examples/service`: it increments one counter through every pod.
//!
//! Each pod has one writer, which keeps its connection until that breaks. So every outcome belongs to a known pod,
//! and a pod that stops gets requests until its process ends.
//!
//! An acknowledged increment returns the sum. That must differ from all other sums, and exceed every sum that was
//! acknowledged before the request was sent. This finds a lost increment even if an unknown one makes up for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use harness::history::{Kind, Outcome};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Failure;
use super::connection::Connection;
use super::record::{self, Record};

const PATH: &str = "/counters/load";
/// Pause of a writer between two calls. It limits the rate, because each increment also causes a write of the audit.
const PAUSE: Duration = Duration::from_millis(40);
/// Interval between two connections that look for a pod without a writer.
const SEARCH: Duration = Duration::from_millis(150);
/// Time for a pod to tell its name. A frozen pod accepts connections, but does not answer.
const NAMING: Duration = Duration::from_secs(3);
/// Maximum number of attempts of the last increment.
const LAST_ATTEMPTS: usize = 5;

/// Numbers of increments, by outcome.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Tally {
    acknowledged: i64,
    failed: i64,
    unknown: i64,
}

/// The load, and what it saw.
pub struct Counter {
    /// Address of the Service.
    address: String,
    record: Arc<Record>,
    /// Outcomes by the name of the pod.
    tallies: Mutex<BTreeMap<String, Tally>>,
    stop: CancellationToken,
}

impl Counter {
    pub fn new(address: &str, record: Arc<Record>) -> Arc<Self> {
        let (tallies, stop) = Default::default();
        Arc::new(Self { address: address.to_owned(), record, tallies, stop })
    }

    /// Gives a writer to every pod that the Service leads to. Returns after [`Counter::finish`], when all writers have
    /// ended.
    pub async fn run(self: Arc<Self>) {
        let mut writers: BTreeMap<String, JoinHandle<()>> = BTreeMap::new();
        while !self.stop.is_cancelled() {
            if let Ok((pod, connection)) = self.connect().await
                && writers.get(&pod).is_none_or(JoinHandle::is_finished)
            {
                writers.insert(pod.clone(), tokio::spawn(self.clone().write(pod, connection)));
            }
            sleep(SEARCH).await;
        }
        futures::future::join_all(writers.into_values()).await;
    }

    /// Connects through the Service. Returns the name of the pod that it chose.
    async fn connect(&self) -> Result<(String, Connection), Failure> {
        let mut connection = Connection::open(&self.address).await?;
        let (_, status) = timeout(NAMING, connection.call("GET", "/admin/status")).await??;
        let status: Value = serde_json::from_str(&status)?;
        let name = status.get("name").and_then(Value::as_str).ok_or("the status has no name")?;
        Ok((name.to_owned(), connection))
    }

    async fn write(self: Arc<Self>, pod: String, mut connection: Connection) {
        while !self.stop.is_cancelled() && connection.is_open().await {
            if self.increment(&pod, &mut connection).await.is_err() {
                return;
            }
            sleep(PAUSE).await;
        }
    }

    /// Increments the counter once, and records the outcome. Returns the sum if it was acknowledged, and an error if
    /// the connection broke.
    async fn increment(&self, pod: &str, connection: &mut Connection) -> Result<Option<i64>, Failure> {
        let call = self.record.history.begin();
        let asked = record::now();
        let answer = connection.call("POST", PATH).await;
        let outcome = match &answer {
            Ok((200, text)) if text.parse::<i64>().is_ok() => Outcome::Acknowledged(text.parse()?),
            Ok((503, text)) => Outcome::Failed(format!("{pod}: 503 {text}")),
            Ok((504, text)) => Outcome::Unknown(format!("{pod}: 504 {text}")),
            Ok((status, text)) => {
                let detail = format!("{pod} answered an increment with {status} {text}");
                self.record.history.violated(Kind::UnexpectedAnswer, detail);
                Outcome::Unknown(format!("{pod}: {status} {text}"))
            }
            Err(error) => Outcome::Unknown(format!("{pod}: no answer: {error}")),
        };
        self.record.write_ended(asked, &outcome);
        let mut tallies = self.tallies.lock();
        let tally = tallies.entry(pod.to_owned()).or_default();
        match outcome {
            Outcome::Acknowledged(sum) => {
                tally.acknowledged += 1;
                self.record.history.acknowledged(call, &format!("an increment at {pod}"), sum);
                return Ok(Some(sum));
            }
            Outcome::Failed(_) => tally.failed += 1,
            Outcome::Unknown(_) => tally.unknown += 1,
        }
        answer.map(|_| None)
    }

    pub fn tallies(&self) -> BTreeMap<String, Tally> {
        self.tallies.lock().clone()
    }

    /// Stops the writers, and waits for `running`, the task of [`Counter::run`]. Returns the final value of the counter
    /// (`null` if no pod tells it), the outcomes, and the violations.
    pub async fn finish(&self, running: Option<JoinHandle<()>>) -> Value {
        self.stop.cancel();
        if let Some(running) = running {
            let _ = running.await;
        }
        // The service reads from a view, which may lag. Only an increment returns the present value.
        let mut counter = None;
        for _ in 0..LAST_ATTEMPTS {
            if counter.is_none()
                && let Ok((pod, mut connection)) = self.connect().await
            {
                counter = self.increment(&pod, &mut connection).await.ok().flatten();
            }
        }
        json!({ "counter": counter, "pods": self.tallies(), "violations": self.record.violations() })
    }
}

//! Writers and readers, and the check of what they saw. [`harness::history`] has the rules.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use harness::history::{History, Outcome, Pair, Read, Violation, Write};
use setstone::client::{
    Client, ClientTls, Connector, Consistency, KeyPair, KeyValue, Kv, Options, Put, Range, Remote,
};
use tokio::task::JoinHandle;

use super::Failure;
use super::record::{self, Record};

/// Number of writers. Each has its own connection, for which the Service chooses a pod.
const WRITERS: usize = 6;
const READERS: usize = 3;
/// Pause of a worker between two calls. The result is a write every 10 ms, which does not occupy the whole
/// machine.
const PAUSE: Duration = Duration::from_millis(60);
/// Maximum number of attempts to read the store at the end. A new connection may lead to a deleted pod, until
/// the Service removes it.
const LAST_LOOKS: usize = 5;
/// Number of writes over one connection with TLS. New connections are needed to test replaced certificates.
const WRITES_PER_CONNECTION: u64 = 25;

pub struct Workers {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
}

/// The store and the way to reach it.
#[derive(Clone)]
pub struct Target {
    endpoint: String,
    tls: Option<Connector>,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.endpoint, if self.tls.is_some() { " over TLS" } else { "" })
    }
}

impl Target {
    /// Returns a target. With a folder, it uses TLS with the folder's files, and reads them again when they
    /// change.
    pub fn new(endpoint: &str, folder: Option<&str>) -> Result<Self, Failure> {
        let connector = |folder: &str| {
            let file = |name| Path::new(folder).join(name);
            let identity = KeyPair { certificate: file("tls.crt"), key: file("tls.key") };
            Connector::new(ClientTls {
                trusted_ca: Some(file("ca.crt")),
                identity: Some(identity),
                takes_any_server: false,
            })
        };
        Ok(Self { endpoint: endpoint.to_owned(), tls: folder.map(connector).transpose()? })
    }

    fn connect(&self) -> Result<Remote, Failure> {
        Ok(Remote::new(&self.endpoint, &Options { tls: self.tls.clone(), ..Options::default() })?)
    }
}

pub fn start(target: &Target, record: &Arc<Record>) -> Result<Workers, Failure> {
    let stop = Arc::new(AtomicBool::new(false));
    let mut workers = Workers { stop: stop.clone(), tasks: Vec::new() };
    // Each load has its own prefix, so that consecutive loads in one store do not interfere.
    let name = format!("load/{}", record::now());
    for number in 0..WRITERS {
        let prefix = format!("{name}/{number}");
        workers.tasks.push(tokio::spawn(write(target.clone(), prefix, record.clone(), stop.clone())));
    }
    for number in 0..READERS {
        let key = Bytes::from(format!("{name}/{number}/now"));
        workers.tasks.push(tokio::spawn(read(target.connect()?, key, record.clone(), stop.clone())));
    }
    Ok(workers)
}

impl Workers {
    /// Stops the workers after their running calls.
    pub async fn finish(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        for task in self.tasks.drain(..) {
            let _ = task.await;
        }
    }
}

fn plain(pair: KeyValue) -> Pair {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = pair;
    Pair { key, create_revision, mod_revision, version, value, lease }
}

async fn write(target: Target, prefix: String, record: Arc<Record>, stop: Arc<AtomicBool>) {
    let Ok(mut store) = target.connect() else { return };
    for number in 0u64.. {
        if stop.load(Ordering::SeqCst) {
            break;
        }
        if target.tls.is_some()
            && number % WRITES_PER_CONNECTION == 0
            && let Ok(another) = target.connect()
        {
            store = another;
        }
        // Every other write has a key of its own. The rest overwrite one key again and again.
        let key = if number % 2 == 0 { format!("{prefix}/{number:08}") } else { format!("{prefix}/now") };
        let key = Bytes::from(key);
        let value = Bytes::from(format!("{prefix} {number:0100}"));
        let call = record.history.begin();
        let asked = record::now();
        let put = Put { key: key.clone(), value: value.clone(), ..Put::default() };
        let outcome = match Client::put(&store, put).await {
            Ok(answer) => Outcome::Acknowledged(answer.header.revision),
            Err(error) if error.is_outcome_unknown() => Outcome::Unknown(error.to_string()),
            Err(error) => Outcome::Failed(error.to_string()),
        };
        record.write_ended(asked, &outcome);
        record.history.wrote(call, Write { key, value, outcome });
        // Keeps the rate constant.
        tokio::time::sleep(PAUSE).await;
    }
}

async fn read(store: Remote, key: Bytes, record: Arc<Record>, stop: Arc<AtomicBool>) {
    while !stop.load(Ordering::SeqCst) {
        let call = record.history.begin();
        let range = Range { key: key.clone(), ..Range::default() };
        match Client::get(&store, range, Consistency::Linearizable).await {
            Ok(answer) => {
                let revision = answer.header.revision;
                let found = answer.value.kvs.into_iter().next().map(plain);
                record.history.read(call, "the Service", Read { key: key.clone(), revision, found });
            }
            Err(error) => record.read_failed(error.to_string()),
        }
        // Keeps the rate constant.
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns all violations in what the workers saw.
pub async fn check(target: &Target, record: &Record) -> Vec<String> {
    let mut found = looked_up(target, &record.history).await;
    for _ in 1..LAST_LOOKS {
        if found.is_err() {
            found = looked_up(target, &record.history).await;
        }
    }
    match found {
        Ok(found) => found.iter().map(ToString::to_string).collect(),
        Err(error) => [record.violations(), vec![format!("the store could not be read: {error}")]].concat(),
    }
}

async fn looked_up(target: &Target, history: &History) -> Result<Vec<Violation>, Failure> {
    let store = target.connect()?;
    let pairs: Vec<Pair> = Kv::get_prefix(&store, "load/").await?.into_iter().map(plain).collect();
    let mut wrong = history.check(&pairs);
    for read in history.sampled_reads() {
        let range = Range { key: read.key.clone(), revision: read.revision, ..Range::default() };
        let held = match Client::get(&store, range, Consistency::Linearizable).await {
            Ok(answer) => answer.value.kvs.into_iter().next().map(plain),
            // The revision was compacted.
            Err(error) if error.to_string().contains("has been compacted") => continue,
            Err(error) => return Err(error.into()),
        };
        wrong.extend(read.check(held.as_ref()));
    }
    Ok(wrong)
}

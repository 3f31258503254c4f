//! A load that runs in its own pod. Its writers and readers use the client Service and record every answer.
//! Another process in the same pod controls it and requests reports.
//!
//! ```text
//! setstone-load run ENDPOINT [FOLDER]    runs until `finish`; with FOLDER over TLS, with its ca.crt,
//! tls.crt, tls.key
//! setstone-load count ADDRESS            increments a counter of `examples/service` until `finish`
//! setstone-load tallies                  prints as JSON the outcomes of `count`, by pod
//! setstone-load call ADDRESS METHOD PATH makes one HTTP call; prints the status and the body
//! setstone-load mark                     prints the time of this pod's clock, in milliseconds
//! setstone-load report SINCE             prints as JSON what the load saw since that time
//! setstone-load finish                   stops the load and checks all data; prints JSON, exits with 1 on
//! errors
//! setstone-load fill ENDPOINT            writes 1 GiB
//! setstone-load list ENDPOINT CLIENTS    lists that data from all clients at once; fails if a list is incomplete
//! setstone-load show FILE                prints a file, because the image holds no other program that can
//! ```

#![allow(clippy::pedantic)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod connection;
mod counter;
mod lists;
mod record;
mod workers;

use std::sync::Arc;
use std::time::Duration;

use connection::Connection;
use counter::Counter;
use record::Record;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use workers::Target;

/// Address on which the load accepts commands.
const CONTROL: (&str, u16) = ("127.0.0.1", 7070);
/// Timeout for an answer. `finish` reads the whole store.
const ANSWER: Duration = Duration::from_secs(60);

type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Failure> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words[..] {
        ["run", endpoint] => run(Target::new(endpoint, None)?).await,
        ["run", endpoint, folder] => run(Target::new(endpoint, Some(folder))?).await,
        ["count", address] => count(address).await,
        ["call", address, method, path] => {
            let (status, body) = Connection::open(address).await?.call(method, path).await?;
            println!("{status} {body}");
            Ok(())
        }
        ["fill", endpoint] => lists::fill(endpoint).await,
        ["list", endpoint, clients] => lists::list_all(endpoint, clients.parse()?).await,
        ["show", file] => {
            print!("{}", std::fs::read_to_string(file)?);
            Ok(())
        }
        ["mark" | "tallies" | "finish"] | ["report", _] => ask(&words.join(" ")).await,
        _ => {
            Err("usage: setstone-load run ENDPOINT [FOLDER] | mark | report SINCE | finish | fill ENDPOINT \
                 | list ENDPOINT CLIENTS | show FILE | count ADDRESS | tallies | call ADDRESS METHOD PATH"
                .into())
        }
    }
}

async fn run(target: Target) -> Result<(), Failure> {
    let record = Arc::new(Record::default());
    let mut workers = workers::start(&target, &record)?;
    println!("writing to {target}");
    control(&record, async |command| match command {
        "finish" => {
            workers.finish().await;
            let wrong = workers::check(&target, &record).await;
            let history = &record.history;
            Some(json!({ "writes": history.writes().len(), "reads": history.read_count(), "wrong": wrong }))
        }
        _ => None,
    })
    .await
}

async fn count(address: &str) -> Result<(), Failure> {
    let record = Arc::new(Record::default());
    let counter = Counter::new(address, record.clone());
    let mut running = Some(tokio::spawn(counter.clone().run()));
    println!("counting at {address}");
    control(&record, async |command| match command {
        "tallies" => Some(json!(counter.tallies())),
        "finish" => Some(counter.finish(running.take()).await),
        _ => None,
    })
    .await
}

/// Answers commands until SIGTERM. `own` answers those that depend on the kind of load.
async fn control(record: &Record, mut own: impl AsyncFnMut(&str) -> Option<Value>) -> Result<(), Failure> {
    let listener = TcpListener::bind(CONTROL).await?;
    // The first process in a container has no default action for SIGTERM.
    let mut stop = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => accepted?.0,
            _ = stop.recv() => return Ok(()),
        };
        let mut stream = BufReader::new(stream);
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        let answer = match line.trim().split(' ').collect::<Vec<_>>()[..] {
            ["mark"] => record::now().to_string(),
            ["report", since] => serde_json::to_string(&record.report(since.parse()?))?,
            _ => own(line.trim()).await.map_or("not understood".into(), |answer| answer.to_string()),
        };
        stream.get_mut().write_all(answer.as_bytes()).await?;
        stream.get_mut().shutdown().await?;
    }
}

async fn ask(question: &str) -> Result<(), Failure> {
    let asked = async {
        let mut stream = TcpStream::connect(CONTROL).await?;
        stream.write_all(format!("{question}\n").as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        Ok::<_, Failure>(answer)
    };
    println!("{}", tokio::time::timeout(ANSWER, asked).await??);
    Ok(())
}

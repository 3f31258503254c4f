//! `setstone bench`: puts a load on etcd v3 endpoints, including those of a real etcd.
//!
//! The load generator often shares a machine with the servers, so it uses few resources. Each thread has its
//! own runtime, and threads share only two counters. Many concurrent requests share few connections, and all
//! values are slices of one random buffer.
//!
//! * `options`: command line and plan
//! * `payload`: keys and values
//! * `worker`: the clients of one thread
//! * `tickets`: number, rate and duration of the requests
//! * `cleanup`: deletes the keys that a run has written
//! * `report`: results

mod cleanup;
mod options;
mod payload;
mod report;
mod tickets;
mod worker;

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use cleanup::Cleanup;
use indicatif::{ProgressBar, ProgressStyle};
use setstone::client::{Endpoint, Options};

use super::Global;
use super::exit::{Exit, Failure};
use super::signals::Signals;
pub(super) use options::{Arguments, Operation, Plan};
use report::Report;
use tickets::Tickets;
pub(super) use worker::Measured;
use worker::Worker;

/// Interval at which the progress bar moves.
const TICK: Duration = Duration::from_millis(200);

pub(super) fn run(arguments: &Arguments, global: &Global, out: &mut dyn Write) -> Result<Exit, Failure> {
    let plan = arguments.plan().map_err(Failure::usage)?;
    let endpoints = global.endpoint_list()?;
    let plan = Arc::new(plan);
    let measured = measure(&plan, &endpoints, &global.options()?)?;
    let report = Report::new(&plan, endpoints.len(), &measured);
    if global.json {
        super::printing::output::print_json(out, &report.json())?;
    } else {
        report.print(out)?;
    }
    if let Some(path) = &plan.json_file {
        let mut text = report.json().to_string();
        text.push('\n');
        std::fs::write(path, text)
            .map_err(|error| Failure::new(Exit::Failed, format!("{}: {error}", path.display())))?;
    }
    Ok(if measured.done == 0 { Exit::Failed } else { Exit::Ok })
}

/// Carries out a plan, and then deletes the keys that it wrote, also after an interruption.
pub(super) fn measure(
    plan: &Arc<Plan>,
    endpoints: &[Endpoint],
    options: &Options,
) -> Result<Measured, Failure> {
    measure_and(plan, endpoints, options, std::future::ready(())).map(|(measured, ())| measured)
}

/// Like [`measure`], but runs `look` while the keys still exist, and returns its result, too.
pub(super) fn measure_and<T>(
    plan: &Arc<Plan>,
    endpoints: &[Endpoint],
    options: &Options,
    look: impl Future<Output = T>,
) -> Result<(Measured, T), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = Signals::new(false)?;
        let prepared = tokio::select! {
            prepared = Cleanup::prepare(plan, endpoints, options) => prepared,
            _ = signals.next() => return Err(Failure::new(Exit::Failed, "interrupted before the measurement")),
        };
        let cleanup = match prepared {
            Ok(cleanup) => cleanup,
            Err(error) => return Ok((Measured::failed(&error)?, look.await)),
        };
        let measured = loads(plan, endpoints, options, &mut signals).await;
        let seen = look.await;
        cleanup.run(&mut signals).await;
        Ok((measured?, seen))
    })
}

/// Runs the load, after the one that writes every key if the plan has it.
async fn loads(
    plan: &Arc<Plan>,
    endpoints: &[Endpoint],
    options: &Options,
    signals: &mut Signals,
) -> Result<Measured, Failure> {
    if plan.prefill {
        let fill = Arc::new(plan.prefill_plan());
        let (measured, is_complete) = load(&fill, endpoints, options, "prefill", signals).await?;
        if measured.errors.total() > 0 {
            let text = format!("prefill failed: {}", measured.errors.summary());
            return Err(Failure::new(Exit::Failed, text));
        }
        if !is_complete {
            return Err(Failure::new(Exit::Failed, "interrupted before the measurement"));
        }
    }
    Ok(load(plan, endpoints, options, plan.operation.name(), signals).await?.0)
}

/// Runs one load: starts the threads, shows the progress, and merges the results. Also returns whether the load
/// ran to its end.
async fn load(
    plan: &Arc<Plan>,
    endpoints: &[Endpoint],
    options: &Options,
    what: &str,
    signals: &mut Signals,
) -> Result<(Measured, bool), Failure> {
    let tickets = Arc::new(Tickets::new(plan));
    let threads: Vec<_> = (0..plan.threads)
        .map(|thread| {
            let worker = Worker {
                thread,
                plan: Arc::clone(plan),
                tickets: Arc::clone(&tickets),
                endpoints: endpoints.to_vec(),
                options: options.clone(),
            };
            std::thread::Builder::new().name(format!("bench-{thread}")).spawn(move || worker.run())
        })
        .collect::<Result<_, _>>()?;
    let bar = progress_bar(plan, what);
    let mut ticks = tokio::time::interval(TICK.min(plan.duration.unwrap_or(TICK)));
    while !threads.iter().all(std::thread::JoinHandle::is_finished) {
        show(&bar, &tickets);
        tokio::select! {
            _ = ticks.tick() => {}
            _ = signals.next() => tickets.stop(),
        }
    }
    bar.finish_and_clear();
    let mut measured = Measured::new()?;
    for thread in threads {
        let part = thread.join().map_err(|_| {
            Failure::new(Exit::Failed, "a thread of the load generator panicked; this is a bug")
        })??;
        measured.merge(&part)?;
    }
    Ok((measured, !tickets.is_stopped()))
}

fn progress_bar(plan: &Plan, what: &str) -> ProgressBar {
    let length =
        plan.total.unwrap_or_else(|| plan.duration.map_or(0, |duration| duration.as_millis() as u64));
    let bar = ProgressBar::new(length);
    if let Ok(style) = ProgressStyle::with_template("{prefix} {wide_bar} {msg}") {
        bar.set_style(style);
    }
    bar.set_prefix(what.to_owned());
    bar
}

fn show(bar: &ProgressBar, tickets: &Tickets) {
    let (position, rate) = tickets.progress();
    bar.set_position(position);
    bar.set_message(format!("{rate:.0}/s"));
}

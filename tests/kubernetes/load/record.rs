//! Record of what the load saw: the history of its calls, and the times for its reports.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use harness::history::{History, Outcome};
use parking_lot::Mutex;
use serde::Serialize;

/// Returns this pod's clock in milliseconds.
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// The end of a call, with or without an answer.
struct Moment {
    asked: u64,
    answered: u64,
    failure: Option<(bool, String)>,
}

#[derive(Default)]
pub struct Record {
    pub history: History,
    moments: Mutex<Vec<Moment>>,
    failed_reads: Mutex<Vec<(u64, String)>>,
}

/// Summary of the calls since a certain time.
#[derive(Serialize)]
pub struct Report {
    acknowledged: usize,
    failed: usize,
    unknown: usize,
    failed_reads: usize,
    /// Longest time without an acknowledged write, in milliseconds, including the present one.
    gap: u64,
    /// Latency of the slowest acknowledged write, in milliseconds.
    slowest: u64,
    violations: Vec<String>,
    errors: BTreeMap<String, usize>,
}

impl Record {
    /// Notes that a write, which began at the time `asked`, ends now.
    pub fn write_ended(&self, asked: u64, outcome: &Outcome) {
        let failure = match outcome {
            Outcome::Acknowledged(_) => None,
            Outcome::Failed(why) => Some((false, why.clone())),
            Outcome::Unknown(why) => Some((true, why.clone())),
        };
        self.moments.lock().push(Moment { asked, answered: now(), failure });
    }

    pub fn read_failed(&self, why: String) {
        self.failed_reads.lock().push((now(), why));
    }

    /// Returns the violations that the calls have shown by themselves.
    pub fn violations(&self) -> Vec<String> {
        self.history.violations().iter().map(ToString::to_string).collect()
    }

    pub fn report(&self, since: u64) -> Report {
        let moments = self.moments.lock();
        let mut report = Report {
            acknowledged: 0,
            failed: 0,
            unknown: 0,
            failed_reads: 0,
            gap: 0,
            slowest: 0,
            violations: self.violations(),
            errors: BTreeMap::new(),
        };
        let mut last = since;
        for moment in moments.iter().filter(|moment| moment.answered >= since) {
            match &moment.failure {
                None => {
                    report.acknowledged += 1;
                    report.gap = report.gap.max(moment.answered.saturating_sub(last));
                    report.slowest = report.slowest.max(moment.answered - moment.asked.min(moment.answered));
                    last = last.max(moment.answered);
                }
                Some((unknown, why)) => {
                    let counter = if *unknown { &mut report.unknown } else { &mut report.failed };
                    *counter += 1;
                    *report.errors.entry(why.clone()).or_default() += 1;
                }
            }
        }
        report.gap = report.gap.max(now().saturating_sub(last));
        for (_, why) in self.failed_reads.lock().iter().filter(|(at, _)| *at >= since) {
            report.failed_reads += 1;
            *report.errors.entry(format!("read: {why}")).or_default() += 1;
        }
        report
    }
}

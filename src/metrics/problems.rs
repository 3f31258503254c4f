//! The problems in a member's status, counted by their codes.

use std::fmt;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::cluster::write;
use crate::problems::{Code, Scope};
use crate::status::Problem;

/// Writes a series for every code that a member can find, so that a missing one never means "fine".
#[derive(Debug, Default)]
pub(crate) struct ProblemMetrics(Mutex<Vec<Problem>>);

impl ProblemMetrics {
    pub(crate) fn set(&self, problems: Vec<Problem>) {
        *self.0.lock() = problems;
    }
}

impl Collector for ProblemMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let problems = self.0.lock().clone();
        let series = Code::ALL.iter().filter(|code| code.scope() != Scope::Caller).map(|code| {
            let labels = [("code", code.name().to_owned()), ("severity", code.severity().name().to_owned())];
            (labels, problems.iter().filter(|problem| code.is(problem)).count() as u64)
        });
        write(
            &mut encoder,
            "setstone_problems",
            "By code: the number of problems in this member's status",
            series,
        )
    }
}

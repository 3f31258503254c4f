//! Metrics of the process, with the names that all Prometheus clients use, two that only etcd has, and one for its log.

use std::fmt;
use std::sync::atomic::Ordering;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::env::log_filter::LOST_LINES;
use crate::env::process::{self, ProcessUse};

/// Reads the values when the metrics are written.
#[derive(Debug)]
pub(super) struct Process;

/// Writes one metric.
fn write(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: Option<impl EncodeMetric>,
) -> fmt::Result {
    match metric {
        Some(metric) => metric.encode(encoder.encode_descriptor(name, help, None, metric.metric_type())?),
        None => Ok(()),
    }
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let used: ProcessUse = process::usage();
        let e = &mut encoder;
        let gauge = |value: Option<u64>| value.map(ConstGauge::new);
        let counter = |value: Option<u64>| value.map(ConstCounter::new);
        write(
            e,
            "process_cpu_seconds",
            "Processor time, in seconds",
            used.cpu_seconds.map(ConstCounter::new),
        )?;
        write(
            e,
            "process_start_time_seconds",
            "Start of the process, in seconds since 1970",
            used.started_at.map(ConstGauge::new),
        )?;
        write(e, "process_resident_memory_bytes", "Memory in RAM, in bytes", gauge(used.resident_bytes))?;
        write(e, "process_virtual_memory_bytes", "Address space, in bytes", gauge(used.virtual_bytes))?;
        write(
            e,
            "process_virtual_memory_max_bytes",
            "Limit of the address space, in bytes",
            gauge(used.max_virtual_bytes),
        )?;
        let lost = Some(LOST_LINES.load(Ordering::Relaxed));
        write(e, "setstone_log_lines_lost", "Log lines that could not be written", counter(lost))?;
        write(e, "process_open_fds", "Open file descriptors", gauge(used.open_files))?;
        write(e, "process_max_fds", "Maximum number of open file descriptors", gauge(used.max_open_files))?;
        write(e, "os_fd_used", "Open file descriptors", gauge(used.open_files))?;
        write(e, "os_fd_limit", "Maximum number of open file descriptors", gauge(used.max_open_files))?;
        write(
            e,
            "process_network_receive_bytes",
            "Bytes that the pod has received",
            counter(used.received_bytes),
        )?;
        write(e, "process_network_transmit_bytes", "Bytes that the pod has sent", counter(used.sent_bytes))
    }
}

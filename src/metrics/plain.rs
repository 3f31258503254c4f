//! Counters whose names in etcd do not end with `_total`.

use std::fmt;

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::{MetricType, TypedMetric};

/// A counter that keeps its name. It is registered without a type, because the encoder adds `_total` to a counter.
#[derive(Clone, Debug, Default)]
pub struct Plain(pub Counter);

impl EncodeMetric for Plain {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_counter::<NoLabelSet, _, f64>(&self.0.get(), None)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

impl TypedMetric for Plain {}

/// Gives these counters their type in encoded metrics. Some collectors drop a metric that has none.
pub(super) fn typed(text: &str) -> String {
    text.replace(" untyped\n", " counter\n")
}

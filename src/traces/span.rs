//! A call that has ended, as a span of its trace. Names and meaning are those of etcd's spans (otelgrpc 0.68), with the
//! stages of the request in addition.

use std::net::SocketAddr;
use std::time::Duration;

use tonic::Code;

use super::Context;
use crate::metrics::running::{STAGES, Stages};
use crate::proto::traces::any_value::Value;
use crate::proto::traces::{self as otlp, AnyValue, KeyValue, SpanKind, StatusCode};

/// A unary call that has ended.
#[derive(Clone, Debug)]
pub struct Call {
    /// gRPC service and method.
    pub method: (&'static str, &'static str),
    /// Address of the client.
    pub client: SocketAddr,
    /// Time from the arrival of the call until its answer.
    pub took: Duration,
    /// Time in each stage.
    pub stages: Stages,
    /// The result.
    pub code: Code,
    /// The message of a failure.
    pub failure: String,
}

/// A call and its place in a trace.
#[derive(Debug)]
pub(super) struct Span {
    pub(super) context: Context,
    pub(super) ended_unix_nanos: u64,
    pub(super) call: Call,
}

impl Span {
    /// Returns the span as a message for the collector.
    pub(super) fn encoded(self) -> otlp::Span {
        let Self { context, ended_unix_nanos, call } = self;
        let (service, method) = call.method;
        let name = format!("{service}/{method}");
        let took = u64::try_from(call.took.as_nanos()).unwrap_or(u64::MAX);
        let mut attributes = vec![
            text("rpc.system.name", "grpc"),
            text("rpc.method", name.clone()),
            text("rpc.response.status_code", code_name(call.code)),
            text("client.address", call.client.ip().to_canonical().to_string()),
            attribute("client.port", Value::IntValue(call.client.port().into())),
        ];
        let stages = STAGES.iter().map(|(stage, name)| (name, call.stages.of(*stage)));
        attributes.extend(stages.filter(|(_, time)| !time.is_zero()).map(|(name, time)| {
            let key = format!("setstone.{}_seconds", name.replace(' ', "_"));
            attribute(key, Value::DoubleValue(time.as_secs_f64()))
        }));
        otlp::Span {
            trace_id: context.trace.to_vec().into(),
            span_id: context.span.to_vec().into(),
            parent_span_id: context.parent.map_or_default(|span| span.to_vec().into()),
            name,
            kind: SpanKind::Server.into(),
            start_time_unix_nano: ended_unix_nanos.saturating_sub(took),
            end_time_unix_nano: ended_unix_nanos,
            attributes,
            status: is_fault(call.code)
                .then(|| otlp::Status { message: call.failure, code: StatusCode::Error.into() }),
        }
    }
}

/// Returns whether a result is a fault of the server, and not of the call.
fn is_fault(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

/// Returns a code in the spelling of the gRPC specification, such as `INVALID_ARGUMENT`.
fn code_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Returns an attribute with a text.
pub(super) fn text(key: impl Into<String>, value: impl Into<String>) -> KeyValue {
    attribute(key, Value::StringValue(value.into()))
}

fn attribute(key: impl Into<String>, value: Value) -> KeyValue {
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(value) }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_spelled_as_in_the_specification() {
        let codes = [Code::Ok, Code::Cancelled, Code::InvalidArgument, Code::DataLoss].map(code_name);
        assert_eq!(codes, ["OK", "CANCELLED", "INVALID_ARGUMENT", "DATA_LOSS"]);
    }

    #[test]
    fn only_faults_of_the_server_are_errors() {
        assert!(is_fault(Code::Unavailable) && !is_fault(Code::Ok) && !is_fault(Code::InvalidArgument));
    }
}

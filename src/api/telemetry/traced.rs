//! Spans of unary calls.

use tonic::Code;

use crate::api::wire::method_list::Unary;
use crate::metrics::running;
use crate::traces::{Call, Context, Tracer};
use crate::transport::Failure;

/// A call that belongs to a sampled trace, or to none. Its span ends with the call, or when it is dropped because the
/// client has given up.
pub(in crate::api) struct Traced<'a> {
    open: Option<(&'a Tracer, Context)>,
    method: Unary,
}

impl<'a> Traced<'a> {
    pub(in crate::api) fn new(tracer: Option<&'a Tracer>, headers: &http::HeaderMap, method: Unary) -> Self {
        let open = tracer.and_then(|tracer| Some((tracer, tracer.begin(headers)?)));
        Self { open, method }
    }

    /// Ends the span of a call, which has succeeded or failed.
    pub(in crate::api) fn ends(&mut self, failure: Option<&Failure>) {
        let Some((tracer, context)) = self.open.take() else { return };
        running::look(|running| {
            let call = Call {
                method: self.method.names(),
                client: running.client,
                took: running.since.elapsed(),
                stages: running.stages(),
                code: failure.map_or(Code::Ok, |failure| failure.code),
                failure: failure.map_or_default(|failure| failure.text.to_string()),
            };
            tracer.end(context, call);
        });
    }
}

impl Drop for Traced<'_> {
    fn drop(&mut self) {
        self.ends(Some(&Failure::new(Code::Cancelled, "")));
    }
}

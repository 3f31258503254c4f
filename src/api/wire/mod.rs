//! etcd's messages, codes and texts.
//!
//! * `texts`, `version`: error texts and codes, and the version of etcd whose API this is
//! * `convert`: protobuf to and from the state machine's values, with every check of a request's form
//! * `request`: decodes a request after its lists are counted
//! * `header`, `deadline`: response headers; deadlines of clients
//! * `method_list`: the methods, and their counters
//! * `response`, `watch_encoding`: long answers, read while they are sent; responses with events

pub(crate) mod convert;
pub(super) mod deadline;
pub(super) mod header;
pub(super) mod method_list;
pub(super) mod request;
pub(super) mod response;
pub mod texts;
pub(super) mod version;
pub(super) mod watch_encoding;

//! Decodes log entries with nested transactions, as the client decodes messages of etcd's API.

use bytes::Buf;
use prost::DecodeError;
pub use setstone_client::internal::{Deep, Depth, Nested};
use setstone_client::internal::{through_lists, through_oneof};

use super::log;

through_oneof!(log::Payload, 2 => payload: log::payload::Payload::Batch);
through_lists!(log::Batch, 1 => requests);
through_oneof!(log::Request, 5 => command: log::request::Command::Txn);
through_lists!(log::Txn, 2 => success, 3 => failure);
through_oneof!(log::Op, 4 => op: log::op::Op::Txn);

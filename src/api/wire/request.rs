//! Decodes the requests of clients, after their lists are counted.

use bytes::Bytes;
use prost::Message;
use tonic::Code;

use super::texts;
use crate::config::RequestLimits;
use crate::limits;
use crate::proto::etcdserverpb::TxnRequest;
use crate::proto::lists::{self, Allowance, ListError, Listed};
use crate::transport::messages::Messages;
use crate::transport::{Failure, RequestBody, grpc};

/// A decoded request.
pub(in crate::api) struct Decoded<M> {
    pub message: M,
    /// Encoded size in bytes.
    pub size: usize,
    /// Number of elements in its lists; 0 for a short request.
    pub elements: usize,
}

/// Returns how many elements the lists of a request may have, in gRPC and in JSON.
pub(in crate::api) fn most_elements(limits: &RequestLimits) -> usize {
    limits::list_elements(limits.request_bytes, limits.txn_operations)
}

/// Returns [`most_elements`] as an allowance.
pub(in crate::api) fn allowance(limits: &RequestLimits) -> Allowance {
    Allowance::Elements(most_elements(limits))
}

/// Decodes a request, unless its lists exceed `allowance`.
pub(in crate::api) fn decode<M: Message + Default + Listed>(
    encoded: Bytes,
    allowance: Allowance,
) -> Result<Decoded<M>, Failure> {
    let elements = lists::count::<M>(&encoded, allowance).map_err(|error| match error {
        ListError::TooMany => too_many_elements(M::NAME),
        ListError::Malformed(error) => grpc::malformed(&error),
    })?;
    let size = encoded.len();
    Ok(Decoded { message: grpc::decode(encoded)?, size, elements })
}

/// Returns the next request of a stream and its size in bytes, or `None` if the client sends no more. Cancel safe.
pub(in crate::api) async fn next<M: Message + Default + Listed>(
    messages: &mut Messages<RequestBody>,
    allowance: Allowance,
) -> Result<Option<(M, usize)>, Failure> {
    let Some(encoded) = messages.next_encoded().await? else { return Ok(None) };
    decode(encoded, allowance).map(|request| Some((request.message, request.size)))
}

/// Returns the failure for a request of this protobuf type whose lists are too long. A transaction gets etcd's.
pub(in crate::api) fn too_many_elements(name: &str) -> Failure {
    if name == TxnRequest::NAME {
        return texts::TOO_MANY_OPERATIONS.into();
    }
    Failure::new(Code::InvalidArgument, format!("etcdserver: {}", ListError::TooMany))
}

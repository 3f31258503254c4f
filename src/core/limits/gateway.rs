//! Limits of the JSON gateway and its websockets.

use std::time::Duration;

#[cfg(doc)]
use super::TXN_OPERATIONS;

/// Maximum size of a JSON value, in sizes of the largest message. Base64 makes a message a third larger, and
/// JSON may be indented.
pub const GATEWAY_VALUE_SHARE: usize = 2;
/// Size up to which a JSON value does not count towards the memory budget, in bytes. Almost all
/// values are smaller.
pub const GATEWAY_UNCOUNTED_BYTES: usize = 64 << 10;
/// Maximum number of messages and list elements in one JSON value. It is far above that of a transaction with
/// [`TXN_OPERATIONS`] nested transactions. A limit is needed because three bytes of JSON can allocate a whole
/// element. It rises with a configured limit on the operations of a transaction.
pub const GATEWAY_ELEMENTS: usize = 100_000;
/// Number of messages and list elements for each operation that a transaction may have: two for a condition, and three
/// for an operation in each branch.
pub(crate) const GATEWAY_ELEMENTS_PER_OPERATION: usize = 8;
/// Maximum size of a websocket message, in bytes. Requests on streams contain only keys and leases. Larger
/// messages would have to count towards the memory budget.
pub const WEBSOCKET_MESSAGE_BYTES: usize = GATEWAY_UNCOUNTED_BYTES;
/// Number of bytes that one read from a websocket returns at most.
pub const WEBSOCKET_READ_BYTES: usize = 4 << 10;
/// Time to wait for the client's close frame when a websocket ends.
pub const WEBSOCKET_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

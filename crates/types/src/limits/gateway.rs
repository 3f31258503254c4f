//! Limits of the JSON gateway and its websockets.

use std::time::Duration;

/// Maximum size of a JSON value, in sizes of the largest message. Base64 makes a message a third larger, and
/// JSON may be indented.
pub const GATEWAY_VALUE_SHARE: usize = 2;
/// Size up to which a JSON value does not count towards the memory budget, in bytes. Almost all
/// values are smaller.
pub const GATEWAY_UNCOUNTED_BYTES: usize = 64 << 10;
/// Maximum size of a websocket message, in bytes. Requests on streams contain only keys and leases. Larger
/// messages would have to count towards the memory budget.
pub const WEBSOCKET_MESSAGE_BYTES: usize = GATEWAY_UNCOUNTED_BYTES;
/// Number of bytes that one read from a websocket returns at most.
pub const WEBSOCKET_READ_BYTES: usize = 4 << 10;
/// Time to wait for the client's close frame when a websocket ends.
pub const WEBSOCKET_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

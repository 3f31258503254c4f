//! Limits of the JSON gateway and its websockets.

/// Maximum size of a JSON value, in sizes of the largest message. Base64 makes a message a third larger, and
/// JSON may be indented.
pub const GATEWAY_VALUE_SHARE: usize = 2;
/// Size up to which a JSON value does not count towards the memory budget, in bytes. Almost all
/// values are smaller.
pub const GATEWAY_UNCOUNTED_BYTES: usize = 64 << 10;
/// Maximum size of a websocket message, in bytes. Requests on streams contain only keys and leases. Larger
/// messages would have to count towards the memory budget.
pub const WEBSOCKET_MESSAGE_BYTES: usize = GATEWAY_UNCOUNTED_BYTES;

//! The client side of connections.
//!
//! * `tls`: certificates and handshakes
//! * `channel`: gRPC channels
//! * `broken_off`: answers that end within a message
//! * `ended`: requests that end with their last data frame

mod broken_off;
mod channel;
mod ended;
pub(crate) mod tls;

pub use channel::{channel, over_socket, over_tls};
pub use ended::{Ended, ended};

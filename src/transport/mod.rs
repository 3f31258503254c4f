//! Connections: ports with TLS, gRPC and plain HTTP, and the client side of them. Uses only `env`, limits,
//! `budget`, `dismissal`, metrics and small crates.
//!
//! One port carries gRPC and plain HTTP/1 and HTTP/2. The first bytes tell HTTP/2 from HTTP/1; the content
//! type tells gRPC from other requests, before any router. A port speaks TLS with every client or with none.
//!
//! A module uses only modules of the rows above its own:
//!
//! | Modules | Task |
//! |---|---|
//! | `status`, `request` | the status of a failed call; the body of a request |
//! | `refusals`, `phases` | connections that are refused, by reason; when connections begin and end |
//! | `addresses`, `unread` | limits for each client address; answers that clients have not read |
//! | `first_bytes`, `afterwards` | the protocol and first request of a new connection; the protocol that follows HTTP/1 |
//! | `header_table`, `header_timeout` | HTTP/2's header blocks; the deadline for HTTP/1's headers |
//! | `writes_through` | a macro for wrappers of connections |
//! | `held_settings` | when a member that sends its clients away accepts a new connection |
//! | `wrong_protocol` | the answer to a client that uses TLS where the port does not, or the reverse |
//! | `gathered`, `calls` | what a connection writes, in fewer writes; its calls, and when it runs |
//! | `encoded` | an encoded message, in pieces if it is long |
//! | `authority`, `gzip`, `inbound` | requests with any `:authority`; compressed messages; limits for messages |
//! | `body`, `connection_limit`, `tls` | the body of an answer; admission of connections; certificates and handshakes |
//! | `descriptors` | the share of each port in the file descriptors |
//! | `grpc` | one unary call: the message in, the message or the failure out |
//! | `messages`, `server` | the messages of a streaming call; a port with its connections and their tasks |
//! | `http1` | the client side of HTTP/1.1; that of gRPC is in `crates/client/src/transport` |

pub mod addresses;
mod afterwards;
mod authority;
pub mod body;
mod calls;
pub mod connection_limit;
pub(crate) mod descriptors;
pub mod encoded;
mod first_bytes;
mod gathered;
pub mod grpc;
pub mod gzip;
mod header_table;
mod header_timeout;
pub(crate) mod held_settings;
pub mod http1;
mod inbound;
pub mod messages;
pub(crate) mod phases;
mod refusals;
pub mod request;
pub mod server;
pub mod status;
pub mod tls;
pub mod unread;
pub(crate) mod writes_through;
mod wrong_protocol;

pub use afterwards::Afterwards;
pub use body::AnswerBody;
pub use connection_limit::ConnectionLimit;
pub use inbound::Inbound;
pub use refusals::{Refusal, Refusals};
pub use request::RequestBody;
pub use server::Port;
pub use setstone_client::internal::channel;
pub use status::Failure;

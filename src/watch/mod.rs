//! Delivery of events to watchers: each event once, in order.
//!
//! Apply publishes its changes to the [`Hub`]. The hub queues each event, as one shared and encoded
//! [`SharedEvent`](event::SharedEvent), for every stream that watches its key. A [`Session`] is one stream with its watchers. The
//! hub never waits for a stream. Events that a stream does not take are queued up to a limit. Beyond the
//! limit the queue is dropped, and the stream reads the history ([`Source`]) from where it was.
//!
//! Invariants for each watcher:
//! * Revisions increase. No event is delivered twice, because a watcher stores the revision that it expects
//!   next. No event is skipped, because a stream knows the revision up to which it has handled everything,
//!   and reads dropped events from the history.
//! * All events of a revision are in one [`Delivery`].
//! * A progress notification carries only a revision up to which every event has been delivered.
//!
//! The module uses values of `mvcc`, and a function that encodes events ([`Encode`]). It must not depend on
//! consensus, the engine or the wire format. `node` binds it to the applied state; `api` and `client` hold
//! sessions.
//!
//! From bottom to top:
//! * `event`: one event, encoded once
//! * `source`: the queries that the module makes to the applied state
//! * `hub`: distribution of events from apply to the streams
//! * `delivery`: outgoing events, split into messages
//! * `table`: the watchers of a session
//! * `session`: one stream: its requests, and its next update
//! * `catch_up`: reading of the history by a session

mod catch_up;
mod delivery;
mod event;
mod hub;
mod session;
mod source;
mod table;
#[cfg(test)]
mod tests;

pub use delivery::{Delivery, Message, Outgoing, Receiver};
pub use event::Encode;
#[cfg(test)]
pub(crate) use event::SharedEvent;
#[cfg(test)]
use hub::WatcherLimit;
pub use hub::{Hub, Settings};
pub use session::{Create, Refused, Session, Update};
pub(crate) use source::Earlier;
pub use source::{ReadFailure, Source};

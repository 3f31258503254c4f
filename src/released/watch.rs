//! The released module `setstone::watch`.

pub use crate::core::watch::{
    Budget, Create, Delivery, Encode, Hub, Message, Outgoing, ReadFailure, Receiver, Refused, Session,
    Settings, SharedEvent, Source, Update, WeakHub,
};

//! The released module `setstone::watch`.

use crate::core::env::Random;
use crate::core::metrics::Metrics;
pub use crate::core::watch::WatcherLimit as Budget;
pub use crate::core::watch::{
    Create, Delivery, Encode, Hub, Message, Outgoing, ReadFailure, Receiver, Refused, Session, Settings,
    SharedEvent, Source, Update, WeakHub,
};
use std::sync::Arc;

impl Budget {
    pub fn of_connection() -> Self {
        Self::new(usize::MAX)
    }
}

impl Hub {
    pub fn new(encode: Encode, settings: Settings, random: Arc<dyn Random>, metrics: Metrics) -> Self {
        Self::within(crate::core::budget::Budget::default(), encode, settings, random, metrics)
    }

    pub fn open(&self, connection: Budget) -> Option<Session> {
        self.open_within(connection, self.budget().share())
    }
}

//! The outside world as traits, which a simulation can replace. A client needs them only with
//! [`Dial::Env`](crate::client::Dial::Env). The package `setstone` has the implementations that members use.
//!
//! * `clock`: wall-clock time
//! * `random`: random numbers
//! * `files`: the file system; `inputs`: files and pipes that the user names
//! * `network`: sockets; `unix_sockets`: connections to Unix sockets
//! * `names`: DNS
//! * `tasks`: blocking work

pub mod clock;
pub mod files;
pub(crate) mod inputs;
pub mod names;
pub mod network;
pub mod random;
pub mod tasks;
pub mod unix_sockets;

use std::sync::Arc;

pub use clock::Clock;
pub use files::{File, Files};
pub use names::{Lookup, Names};
pub use network::{Listener, Network, Stream};
pub use random::Random;
pub use tasks::{Tasks, Work};

/// One environment: an implementation of each trait. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// Wall-clock time.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Arc<dyn Random>,
    /// The file system.
    pub files: Arc<dyn Files>,
    /// Sockets.
    pub network: Arc<dyn Network>,
    /// DNS.
    pub names: Arc<dyn Names>,
    /// Blocking work.
    pub tasks: Arc<dyn Tasks>,
}

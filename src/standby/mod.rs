//! Makes a cluster follow another store, its source, and take its place (`docs/design/standby.md`). This part is a client
//! of both. It runs in `setstone standby` and `setstone migrate`, and spawns no task.
//!
//! | Module | Purpose |
//! |---|---|
//! | `request` | what an operator can ask for |
//! | `actions` | what the commands do. They choose between the two ways |
//! | `losses` | what a forced promotion or a reload would give up |
//! | `forced` | opens a cluster beside its source, for a drill or a failover |
//! | `copier` | the process that follows without an end |
//! | `feed` | the way between two Setstone clusters |
//! | `etcd` | the way from an etcd, and for a copy that leaves its source open |
//! | `sides` | what both ways share |

pub mod actions;
mod copier;
pub mod etcd;
mod feed;
mod forced;
mod losses;
pub mod request;
pub mod sides;

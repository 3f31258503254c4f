//! Makes a cluster follow another store, its source, and take its place (`docs/design/standby.md`). This part is a client
//! of both. It runs in `setstone standby` and `setstone migrate`, and spawns no task.
//!
//! | Module | Purpose |
//! |---|---|
//! | `actions` | what the commands do. They choose between the two ways |
//! | `losses` | what a forced promotion or a reload would give up |
//! | `forced` | opens a cluster beside its source, for a drill or a failover |
//! | `copier` | the process that follows without an end |
//! | `feed` | the way between two clusters that have roles |
//! | `etcd` | the way from an etcd, below level 5, and for a copy that leaves its source open |
//! | `sides` | what both ways share |

pub(crate) mod actions;
pub(crate) mod copier;
pub(crate) mod etcd;
mod feed;
mod forced;
pub(crate) mod losses;
pub(crate) mod sides;

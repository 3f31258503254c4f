//! What the starter asks its member before a first bootstrap.

use crate::membership::values::objection::{Objection, Obstacle};

/// The settings, the folder of backups and the seed of a founder. No method waits.
pub(crate) trait FoundingCheck: Send + Sync {
    /// Returns what the settings and the folder object to. The folder is listed for as long as this is called.
    fn obstacles(&self) -> Vec<Obstacle>;

    /// Returns why the seed is not at hand. The first call begins to fetch it.
    fn missing_seed(&self) -> Option<Objection>;
}

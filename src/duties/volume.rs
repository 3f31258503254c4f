//! Where duties keep their files.

use std::path::PathBuf;
use std::sync::Arc;

use crate::env::{Files, Tasks};

/// Volume of a member's data.
#[derive(Clone)]
pub(crate) struct Volume {
    /// File system.
    pub(crate) files: Arc<dyn Files>,
    /// Executor for file system calls, which may block.
    pub(crate) tasks: Arc<dyn Tasks>,
    /// A directory on the volume.
    pub(crate) directory: PathBuf,
}

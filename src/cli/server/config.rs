//! The configuration of `setstone serve`: flags, variables and a file, applied to the defaults.
//!
//! Pure: the caller provides the variables and the files.

use std::path::Path;

use crate::cli::inputs::settings::{Flags, gather};
use crate::config::MemberConfig;
use crate::core::settings::{self, Resolved, Surroundings};

/// Sources of the configuration other than the flags.
pub(in crate::cli) struct Inputs<'a> {
    /// Returns the value of an environment variable.
    pub variables: &'a dyn Fn(&str) -> Option<String>,
    /// Returns the text of a file.
    pub read: &'a dyn Fn(&Path) -> std::io::Result<String>,
    /// Text of `/etc/resolv.conf`. Empty if there is no such file.
    pub resolv_conf: &'a str,
}

/// Reads the configuration.
///
/// # Errors
/// A setting is invalid, and the message has its source and its value; or settings contradict each other.
pub(super) fn resolve(flags: &Flags, inputs: &Inputs<'_>) -> Result<Resolved, String> {
    let given = gather(flags, inputs.variables, inputs.read)?;
    let surroundings = Surroundings { variables: inputs.variables, resolv_conf: inputs.resolv_conf };
    settings::resolve(|setting| given.get(setting.name).cloned(), &surroundings, MemberConfig::default())
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;

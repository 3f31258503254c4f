//! The configuration of `setstone serve`: flags, variables and a file, applied to the defaults.
//!
//! Pure: the caller provides the variables and the files.

use std::path::Path;

use setstone::config::Config;
use setstone::internal::settings::variables::{Runner, without_effect};
use setstone::internal::settings::{self, Resolved, Surroundings, protection};

use crate::inputs::settings::{Flags, Gathered, gather};

/// Sources of the configuration other than the flags.
pub(crate) struct Inputs<'a> {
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
    let Gathered { given, warnings } = gather(flags, inputs.variables, inputs.read)?;
    let surroundings = Surroundings { variables: inputs.variables, resolv_conf: inputs.resolv_conf };
    let mut base = Config::on_disk("");
    base.internal.compact_near_quota = true;
    let mut resolved = settings::resolve(|setting| given.get(setting.name).cloned(), &surroundings, base)?;
    resolved.warnings.extend(warnings);
    Ok(resolved)
}

/// Reads the configuration, with a warning for each of these variables that has no effect.
///
/// # Errors
/// Those of [`resolve`], and a setting that should protect the data has no effect.
pub(super) fn resolve_and_check(
    flags: &Flags,
    inputs: &Inputs<'_>,
    variables: &[(String, String)],
) -> Result<Resolved, String> {
    let mut settings = resolve(flags, inputs)?;
    let surroundings = Surroundings { variables: inputs.variables, resolv_conf: inputs.resolv_conf };
    protection::check(Runner::Serve, &settings, variables, &surroundings)?;
    settings.warnings.extend(without_effect(Runner::Serve, variables));
    Ok(settings)
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;

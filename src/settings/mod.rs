//! The settings of a member. Each is declared once, in `table`. The flags, variables and file keys of both command
//! lines, [`Builder::set`](crate::node::Builder::set) and `docs/configuration.md` follow from it. Pure.
//!
//! * `setting`: what the table says about a setting
//! * `table`: the settings
//! * `values`: parsers for their values
//! * `draft`: a configuration to which settings are applied; `tls`: its parts about TLS
//! * `defaults`: the configuration that the settings change, which depends on the pod
//! * `variables`: environment variables
//! * `protection`: settings that were meant to protect, and have no effect

// Help texts, and the names in etcd's command line, have no use without the command lines.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports))]

mod defaults;
mod draft;
pub mod protection;
mod setting;
mod table;
#[cfg(test)]
mod tests;
mod tls;
pub mod values;
pub mod variables;

pub use defaults::{ADMIN_PORT, GRACE_PERIOD, Surroundings, resolve};
pub use draft::{Draft, Process, Resolved};
pub use setting::{InEtcd, Setting};
pub use table::{GROUPS, all, find};

/// The value of a setting as text, and where it comes from.
#[derive(Clone, Debug)]
pub struct Given {
    pub text: String,
    /// The flag, variable or key, for messages.
    pub source: String,
}

/// Returns the value of the flag `name` for a message. That of `auth-token` may have a key in place of its path.
pub fn shown(name: &str, text: &str) -> String {
    if name.ends_with("-token") { "<not shown>".into() } else { crate::error::urls_without_passwords(text) }
}

/// Applies the settings for which `given` has a value. The order is the table's, because some depend on earlier ones.
///
/// # Errors
/// A value is invalid. The message has its source, and no password.
pub fn apply(mut draft: Draft, given: impl Fn(&'static Setting) -> Option<Given>) -> Result<Draft, String> {
    for setting in all() {
        let Some(Given { text, source }) = given(setting) else { continue };
        let is_path = matches!(setting.value, "DIR" | "FILE" | "FILE|stdout" | "WHERE");
        let text = if is_path { crate::env::real_files::in_home(&text) } else { text };
        setting
            .apply(&mut draft, &text)
            .map_err(|reason| format!("{source}={:?}: {reason}", shown(setting.name, &text)))?;
    }
    Ok(draft)
}

//! The declaration of one setting.

use super::draft::Draft;

/// Parses a value, and puts it into a configuration.
type Set = fn(&mut Draft, &str) -> Result<(), String>;

/// One setting.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The flag without its dashes, which is also the key in a file.
    pub name: &'static str,
    /// Placeholder for the value in the help. Empty for a switch.
    pub value: &'static str,
    /// The value that applies if none is given. Empty if there is none, or the help describes it.
    pub default: &'static str,
    pub help: &'static str,
    pub in_etcd: InEtcd,
    /// Whether it is about the whole process, so that an embedded member does not have it.
    pub is_of_process: bool,
    set: Set,
}

/// How `setstone etcd` takes a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InEtcd {
    /// As a flag with this name and default. An empty default stands for that of `serve`.
    Flag { name: &'static str, default: &'static str },
    /// Not at all. The text says why, or what it has instead.
    Instead(&'static str),
}

impl Setting {
    /// Declares a setting that applies everywhere, under one name.
    pub(super) const fn new(name: &'static str, value: &'static str, set: Set) -> Self {
        let in_etcd = InEtcd::Flag { name, default: "" };
        Self { name, value, default: "", help: "", in_etcd, is_of_process: false, set }
    }

    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(super) const fn by_default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    pub(super) const fn in_etcd(self, name: &'static str, default: &'static str) -> Self {
        Self { in_etcd: InEtcd::Flag { name, default }, ..self }
    }

    pub(super) const fn not_in_etcd(self, instead: &'static str) -> Self {
        Self { in_etcd: InEtcd::Instead(instead), ..self }
    }

    pub(super) const fn of_process(self) -> Self {
        Self { is_of_process: true, ..self }
    }

    /// Returns the name of the environment variable.
    pub fn variable(&self) -> String {
        format!("SETSTONE_{}", self.name.to_ascii_uppercase().replace('-', "_"))
    }

    /// Returns the help with the default.
    pub fn described(&self) -> String {
        match self.default {
            "" => self.help.to_owned(),
            default => format!("{} (default: {default})", self.help),
        }
    }

    /// Applies a value. The reason for a refusal has no password.
    pub fn apply(&self, draft: &mut Draft, text: &str) -> Result<(), String> {
        (self.set)(draft, text).map_err(|reason| match crate::error::urls_without_passwords(text) {
            hidden if hidden == text => reason,
            // The reason may quote a part of the password, so take the one for the value without it.
            hidden => {
                (self.set)(draft, &hidden).err().unwrap_or_else(|| "percent-encode the password".into())
            }
        })
    }
}

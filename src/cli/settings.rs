//! Settings of `setstone serve`. One table defines the flags, the variables, the file's keys and the help.
//!
//! A setting's value comes from its flag, else its variable, else the file, else its default.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, Command, FromArgMatches};

mod list;

pub(super) use list::SETTINGS;

/// Values of the flags on the command line, by key.
#[derive(Clone, Debug, Default)]
pub(super) struct Flags(BTreeMap<&'static str, String>);

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        SETTINGS.iter().fold(command, |command, setting| {
            let mut arg = Arg::new(setting.key)
                .long(setting.key)
                .action(ArgAction::Set)
                .help(format!("{} [env: {}]", setting.help, setting.variable));
            arg = if setting.value_name.is_empty() {
                arg.num_args(0..=1).require_equals(true).default_missing_value("true").value_name("BOOL")
            } else {
                arg.value_name(setting.value_name)
            };
            command.arg(arg)
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = SETTINGS.iter().filter_map(|setting| {
            matches.get_one::<String>(setting.key).map(|text| (setting.key, text.clone()))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Where the value of a setting comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// This flag.
    Flag(&'static str),
    /// This environment variable.
    Variable(&'static str),
    /// This key of this file.
    File(PathBuf, &'static str),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(key) => write!(f, "--{key}"),
            Self::Variable(variable) => f.write_str(variable),
            Self::File(path, key) => write!(f, "{}: {key}", path.display()),
        }
    }
}

/// Error in the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A setting has an invalid value.
    #[error("{place}={value:?}: {reason}")]
    Invalid {
        /// Where the value comes from.
        place: Source,
        /// The value.
        value: String,
        /// Why it is invalid.
        reason: String,
    },
    /// A required setting is missing.
    #[error("{variable} (or --{key}) is not set: {reason}")]
    Missing {
        /// Its environment variable.
        variable: &'static str,
        /// Its flag.
        key: &'static str,
        /// Why it is required.
        reason: &'static str,
    },
    /// The environment variables do not describe a pod.
    #[error(transparent)]
    Pod(#[from] crate::identity::PodError),
    /// The configuration file cannot be used.
    #[error("{path}: {reason}")]
    File {
        /// Path of the file.
        path: String,
        /// Why it cannot be used.
        reason: String,
    },
    /// Settings that are valid by themselves contradict each other.
    #[error("{0}")]
    Contradiction(String),
}

/// The values of all settings as text, from every source.
pub(super) struct Texts<'a> {
    flags: &'a Flags,
    variables: &'a dyn Fn(&str) -> Option<String>,
    file: Option<(PathBuf, toml::Table)>,
}

impl<'a> Texts<'a> {
    /// Reads the configuration file if a flag or a variable names one.
    ///
    /// # Errors
    /// The file cannot be read, is not valid TOML, or has an unknown key.
    pub fn new(
        flags: &'a Flags,
        variables: &'a dyn Fn(&str) -> Option<String>,
        read: &dyn Fn(&std::path::Path) -> std::io::Result<String>,
    ) -> Result<Self, ConfigError> {
        let mut texts = Self { flags, variables, file: None };
        if let Some((path, _)) = texts.find("config")? {
            let fail = |reason: String| ConfigError::File { path: path.clone(), reason };
            let text = read(path.as_ref()).map_err(|error| fail(error.to_string()))?;
            let table: toml::Table =
                text.parse().map_err(|error: toml::de::Error| fail(error.to_string()))?;
            let unknown =
                table.keys().find(|key| !SETTINGS.iter().any(|s| s.key == *key && s.key != "config"));
            if let Some(key) = unknown {
                return Err(fail(format!(
                    "unknown setting {key:?}; `setstone serve --help` lists the settings"
                )));
            }
            texts.file = Some((path.into(), table));
        }
        Ok(texts)
    }

    /// Returns the text of a setting and its source. An empty variable counts as unset.
    pub fn find(&self, key: &'static str) -> Result<Option<(String, Source)>, ConfigError> {
        if let Some(text) = self.flags.0.get(key) {
            return Ok(Some((text.clone(), Source::Flag(key))));
        }
        let variable =
            SETTINGS.iter().find(|setting| setting.key == key).map_or("", |setting| setting.variable);
        if let Some(text) = (self.variables)(variable).filter(|text| !text.is_empty()) {
            return Ok(Some((text, Source::Variable(variable))));
        }
        let Some((path, table)) = &self.file else { return Ok(None) };
        let Some(value) = table.get(key) else { return Ok(None) };
        let place = Source::File(path.clone(), key);
        match to_text(value) {
            Some(text) => Ok(Some((text, place))),
            None => Err(ConfigError::Invalid {
                place,
                value: value.to_string(),
                reason: "not a string, an integer, a boolean or a list of strings".into(),
            }),
        }
    }

    /// Returns a setting parsed by `parse`. An error of `parse` is returned with the source and the value.
    pub fn get<T>(
        &self,
        key: &'static str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, ConfigError> {
        let Some((value, place)) = self.find(key)? else { return Ok(None) };
        match parse(&value) {
            Ok(parsed) => Ok(Some(parsed)),
            Err(reason) => Err(match crate::error::urls_without_passwords(&value) {
                hidden if hidden == value => ConfigError::Invalid { place, value, reason },
                // The reason may quote a part of the password, so take the one for the value without it.
                hidden => {
                    let reason = parse(&hidden).err().unwrap_or_else(|| "percent-encode the password".into());
                    ConfigError::Invalid { place, value: hidden, reason }
                }
            }),
        }
    }
}

/// Converts a TOML value to the text that a flag would have.
fn to_text(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Boolean(boolean) => Some(boolean.to_string()),
        toml::Value::Array(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
            texts.map(|texts| texts.join(","))
        }
        _ => None,
    }
}

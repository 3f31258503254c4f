//! Parser for the command line and the variables of `setstone etcd`. Pure.
//!
//! Flags follow the rules of Go's flag package, variables those of etcd.

use std::collections::BTreeMap;

use super::flags::{self, FLAGS, Flag, Kind};
use super::values;

/// Flags that are set, with their values and sources. Each value is valid for its flag's type.
#[derive(Clone, Debug, Default)]
pub(super) struct Values(BTreeMap<&'static str, Set>);

#[derive(Clone, Debug)]
struct Set {
    text: String,
    origin: Origin,
}

/// Source of a flag's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The command line, with the flag as the user wrote it.
    Flag(String),
    /// An environment variable.
    Variable(String),
    /// A key of the configuration file.
    File(String),
}

impl std::fmt::Display for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "flag -{name}"),
            Self::Variable(name) => f.write_str(name),
            Self::File(key) => write!(f, "the key {key} of the configuration file"),
        }
    }
}

/// Error on the command line or in a variable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ParseError {
    /// Unknown flag.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// Argument that is not a flag.
    #[error("{0:?} is not a valid flag")]
    NotAFlag(String),
    /// Invalid syntax of a flag.
    #[error("bad flag syntax: {0}")]
    Syntax(String),
    /// Flag without its value.
    #[error("flag needs an argument: -{0}")]
    MissingValue(String),
    /// Invalid value.
    #[error("invalid value {value:?} for {origin}: {reason}")]
    Value {
        /// The value.
        value: String,
        /// Source of the value.
        origin: Origin,
        /// Reason why it is invalid.
        reason: String,
    },
    /// Variable for a flag that is also on the command line. etcd refuses to start in this case, so no script
    /// relies on either value.
    #[error(
        "conflicting environment variable {0:?} is shadowed by corresponding command-line flag (either unset environment variable or \
         disable flag)"
    )]
    Shadowed(String),
}

/// Action that the command line requests.
#[derive(Clone, Debug)]
pub(super) enum Invocation {
    /// Run a member with these values.
    Serve(Values),
    /// Print the version.
    Version,
    /// Print the list of flags.
    Help,
}

impl Values {
    /// Sets a flag. A later value replaces an earlier one.
    pub fn set(&mut self, flag: &'static Flag, value: &str, origin: Origin) -> Result<(), ParseError> {
        let value = if flag.kind == Kind::Duration && value.is_empty() { flag.default } else { value };
        values::check(flag, value).map_err(|reason| ParseError::Value {
            value: setstone::internal::settings::shown(flag.name, value),
            origin: origin.clone(),
            reason,
        })?;
        self.0.insert(flag.name, Set { text: value.to_owned(), origin });
        Ok(())
    }

    /// Returns whether a flag is set.
    pub fn is_set(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns where a flag is set.
    pub fn origin(&self, name: &str) -> Option<&Origin> {
        self.0.get(name).map(|set| &set.origin)
    }

    /// Returns the value of a flag, or its default. The name must be in the table of flags.
    pub fn text(&self, name: &str) -> &str {
        match self.0.get(name) {
            Some(set) => &set.text,
            None => flags::find(name).map_or("", |flag| flag.default),
        }
    }

    /// Returns the data directory, which by default follows from the name.
    pub fn data_dir(&self) -> String {
        match self.text("data-dir") {
            "" => format!("{}.etcd", self.text("name")),
            path => setstone_env::real_files::in_home(path),
        }
    }

    /// Returns the flags that are set, with values and sources, in the order of their names.
    pub fn all(&self) -> impl Iterator<Item = (&'static Flag, &str, &Origin)> {
        self.0.iter().filter_map(|(name, set)| Some((flags::find(name)?, set.text.as_str(), &set.origin)))
    }
}

/// Parses the arguments of the command.
pub(super) fn command_line(words: &[String]) -> Result<Invocation, ParseError> {
    let mut values = Values::default();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let Some(name) = word.strip_prefix('-').filter(|name| !name.is_empty()) else {
            return Err(ParseError::NotAFlag(word.clone()));
        };
        let name = name.strip_prefix('-').unwrap_or(name);
        if name.is_empty() {
            // Two hyphens end the flags, and etcd takes no other arguments.
            return match words.next() {
                Some(word) => Err(ParseError::NotAFlag(word.clone())),
                None => Ok(Invocation::Serve(values)),
            };
        }
        if name.starts_with(['-', '=']) {
            return Err(ParseError::Syntax(word.clone()));
        }
        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (name, None),
        };
        if name == "help" || name == "h" {
            return Ok(Invocation::Help);
        }
        let flag = flags::find(name).ok_or_else(|| ParseError::Unknown(name.to_owned()))?;
        let value = match (value, flag.kind) {
            (Some(value), _) => value,
            (None, Kind::Bool) => "true".into(),
            (None, _) => words.next().cloned().ok_or_else(|| ParseError::MissingValue(name.to_owned()))?,
        };
        values.set(flag, &value, Origin::Flag(name.to_owned()))?;
    }
    if values.text("version") == "true" {
        return Ok(Invocation::Version);
    }
    Ok(Invocation::Serve(values))
}

/// Adds the values of variables. An empty variable counts as unset. As in etcd, a variable for a flag that is
/// already set is an error.
pub(super) fn variables(
    mut values: Values,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Result<Values, ParseError> {
    for flag in FLAGS.iter().filter(|flag| flag.name != "version" && flag.name != "config-file") {
        for name in flags::names(flag) {
            let name = flags::variable(&name);
            let Some(value) = lookup(&name) else { continue };
            if matches!(values.0.get(flag.name), Some(Set { origin: Origin::Flag(_), .. })) {
                return Err(ParseError::Shadowed(name));
            }
            if !value.is_empty() {
                values.set(flag, &value, Origin::Variable(name))?;
            }
        }
    }
    Ok(values)
}

/// Returns whether a variable sets a flag.
pub(super) fn is_variable(name: &str) -> bool {
    FLAGS.iter().any(|flag| flags::names(flag).iter().any(|spelling| flags::variable(spelling) == name))
}

//! Parser for etcd's configuration file, which is YAML or JSON. Pure.
//!
//! The keys are the names of the flags, in any case. Some keys are in sections.

use std::collections::BTreeMap;

use serde_json::{Number, Value};

use super::flags::{self, Kind};
use super::parse::{Origin, ParseError, Values};

/// Error in a configuration file.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    /// The file is not valid YAML, or has the wrong structure.
    #[error("{0}")]
    Form(String),
    /// A value is invalid.
    #[error(transparent)]
    Value(#[from] ParseError),
}

/// Sections of the file. Each maps its keys to flags.
const SECTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "client-transport-security",
        &[
            ("cert-file", "cert-file"),
            ("key-file", "key-file"),
            ("client-cert-file", "client-cert-file"),
            ("client-key-file", "client-key-file"),
            ("client-cert-auth", "client-cert-auth"),
            ("trusted-ca-file", "trusted-ca-file"),
            ("auto-tls", "auto-tls"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
        ],
    ),
    (
        "peer-transport-security",
        &[
            ("cert-file", "peer-cert-file"),
            ("key-file", "peer-key-file"),
            ("client-cert-file", "peer-client-cert-file"),
            ("client-key-file", "peer-client-key-file"),
            ("client-cert-auth", "peer-client-cert-auth"),
            ("trusted-ca-file", "peer-trusted-ca-file"),
            ("auto-tls", "peer-auto-tls"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
            ("skip-client-san-verification", "peer-skip-client-san-verification"),
        ],
    ),
    ("socket-options", &[("reuse-port", "socket-reuse-port"), ("reuse-address", "socket-reuse-address")]),
    (
        "discovery-config",
        &[("discovery-endpoints", "discovery-endpoints"), ("discovery-token", "discovery-token")],
    ),
];

/// The content of a configuration file.
#[derive(Debug)]
pub(super) struct File {
    pub values: Values,
    /// Unknown keys. etcd ignores them, so the caller only warns about them.
    pub unknown: Vec<String>,
    /// The data directory if only keys in lower case count, as they did up to Setstone 0.7.0.
    pub former_data_dir: String,
}

/// Parses the text of a file.
pub(super) fn read(text: &str) -> Result<File, FileError> {
    // As in etcd, the last of several equal keys counts, and the first of several documents. An error has no snippet,
    // because the lines around it may be secret.
    let options = serde_saphyr::options! {
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        with_snippet: false,
    };
    let documents = serde_saphyr::from_multiple_with_options(text, options);
    let documents: Vec<Value> = documents.map_err(|error| FileError::Form(error.to_string()))?;
    let document = documents.into_iter().next().unwrap_or_default();
    let table = match document {
        Value::Object(table) => table,
        Value::Null => serde_json::Map::new(),
        _ => return Err(FileError::Form("the file must contain a mapping of keys to values".into())),
    };
    let (mut values, mut unknown) = (Values::default(), Vec::new());
    for (key, value) in sorted(&table) {
        let lower = key.to_ascii_lowercase();
        let section = SECTIONS.iter().find(|(name, _)| *name == lower);
        match (section, value) {
            (Some((_, keys)), Value::Object(section)) => {
                for (inner, value) in sorted(section) {
                    let path = format!("{key}.{inner}");
                    match keys.iter().find(|(name, _)| name.eq_ignore_ascii_case(inner)) {
                        Some((_, flag)) => set(&mut values, flag, value, &path)?,
                        None => unknown.push(path),
                    }
                }
            }
            (Some(_), Value::Null) => {}
            (Some(_), _) => return Err(FileError::Form(format!("invalid {key}"))),
            (None, _)
                if flags::find(&lower)
                    .is_some_and(|flag| !["version", "config-file"].contains(&flag.name)) =>
            {
                set(&mut values, &lower, value, key)?;
            }
            (None, _) => unknown.push(key.clone()),
        }
    }
    let mut in_lower_case = Values::default();
    for key in ["name", "data-dir"] {
        set(&mut in_lower_case, key, table.get(key).unwrap_or(&Value::Null), key)?;
    }
    Ok(File { values, unknown, former_data_dir: in_lower_case.data_dir() })
}

/// Returns the entries in the order in which etcd applies them. So of several spellings, that in lower case counts.
fn sorted(table: &serde_json::Map<String, Value>) -> BTreeMap<&String, &Value> {
    table.iter().collect()
}

fn set(values: &mut Values, name: &str, value: &Value, path: &str) -> Result<(), FileError> {
    let Some(flag) = flags::find(name) else { return Ok(()) };
    let text = match value {
        // As in etcd, null means that the key is not set.
        Value::Null => return Ok(()),
        Value::Bool(boolean) => boolean.to_string(),
        // A plain number is a duration in nanoseconds.
        Value::Number(number) if flag.kind == Kind::Duration => format!("{}ns", decimal(number)),
        Value::Number(number) => decimal(number),
        Value::String(text) => text.clone(),
        Value::Array(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            let texts =
                texts.ok_or_else(|| FileError::Form(format!("{path}: expected a list of strings")))?;
            texts.join(",")
        }
        Value::Object(_) => return Err(FileError::Form(format!("{path}: a section is not expected here"))),
    };
    // As in etcd, an empty value means that the key is not set.
    if text.is_empty() {
        return Ok(());
    }
    Ok(values.set(flag, &text, Origin::File(path.to_owned()))?)
}

/// Returns a number without an exponent, which Helm gives to large ones.
fn decimal(number: &Number) -> String {
    number.as_f64().filter(|_| number.is_f64()).map_or_else(|| number.to_string(), |float| float.to_string())
}

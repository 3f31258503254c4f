//! The sources of the settings of `setstone serve`: flags, variables and a file. A flag overrides a variable, which
//! overrides the file.

use std::collections::BTreeMap;
use std::path::Path;

use clap::builder::ArgAction;
use clap::{Arg, ArgMatches, Command, FromArgMatches};
use setstone::internal::settings::variables::of_variable;
use setstone::internal::settings::{self, GROUPS, Given, Setting};
use setstone_env::real_files;
use setstone_types::limits;

use crate::manual::help::first_sentence;

/// Values of the flags on the command line, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flags(BTreeMap<&'static str, String>);

/// Settings that `serve -h` shows. `serve --help` shows all.
const COMMON: [&str; 18] = [
    "config",
    "data-dir",
    "memory",
    "peers",
    "ordinal",
    "listen-client",
    "listen-peer",
    "listen-admin",
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "root-password-file",
    "quota-backend-bytes",
    "compact-near-quota",
    "backup-to",
    "backup-changes",
    "seed",
    "log",
];

/// Settings that few installations change. `serve --help` lists them last, under a heading of their own.
const RARE: &[&str] = &[
    "api-server",
    "dns-server",
    "exit-with-stdin",
    "listen-client-plain",
    "listen-admin-tls",
    "max-concurrent-streams",
    "max-open-files",
    "serve-when-slow",
    "allow-stale-reads",
    "watch-progress-notify-interval",
    "auto-tls",
    "peer-auto-tls",
    "self-signed-cert-validity",
    "peer-client-cert-file",
    "peer-client-key-file",
    "peer-skip-client-san-verification",
    "tls-max-version",
    "cipher-suites",
    "bcrypt-cost",
    "engine-cache",
    "log-segment",
    "log-cache",
    "log-before-snapshot",
    "log-entries-kept",
    "unsafe-no-fsync",
    "disk-reserve",
    "reserve-file",
    "initial-corrupt-check",
    "corrupt-check-time",
    "seed-revision",
    "warning-apply-duration",
];

fn flag(setting: &Setting) -> Arg {
    let short = match (first_sentence(setting.help), setting.default) {
        (sentence, "") => sentence.to_owned(),
        (sentence, default) => format!("{sentence} (default: {default})"),
    };
    let long = format!("{} [env: {}]", setting.described(), setting.variable());
    let arg = Arg::new(setting.name).long(setting.name).action(ArgAction::Set);
    let arg = arg.help(short).long_help(long).hide_short_help(!COMMON.contains(&setting.name));
    match setting.value {
        "" => arg.num_args(0..=1).require_equals(true).default_missing_value("true").value_name("BOOL"),
        value => arg.value_name(value).allow_negative_numbers(true),
    }
}

impl clap::Args for Flags {
    fn augment_args(command: Command) -> Command {
        let is_rare = |setting: &&Setting| RARE.contains(&setting.name);
        let command = GROUPS.into_iter().fold(command, |command, (heading, settings)| {
            let usual = settings.iter().filter(|setting| !is_rare(setting));
            command.args(usual.map(|setting| flag(setting).help_heading(heading)))
        });
        command.args(settings::all().filter(is_rare).map(|setting| flag(setting).help_heading("Advanced")))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given =
            |setting: &Setting| Some((setting.name, matches.get_one::<String>(setting.name)?.clone()));
        Ok(Self(settings::all().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Reads a file of settings, which may be a pipe.
pub(crate) fn read_file(path: &Path) -> std::io::Result<String> {
    setstone_env::text::decode(&real_files::read_input(path, limits::SETTINGS_FILE_BYTES)?)
}

/// Describes an error in TOML by its position. The parser's own text repeats the line, which may be long or secret.
fn describe(error: &toml::de::Error, text: &str) -> String {
    let Some(before) = error.span().and_then(|span| text.get(..span.start)) else {
        return error.message().to_owned();
    };
    let (line, column) =
        (before.split('\n').count(), before.chars().rev().take_while(|c| *c != '\n').count() + 1);
    format!("line {line}, column {column}: {}", error.message())
}

/// The values of all sources.
#[derive(Debug)]
pub(crate) struct Gathered {
    /// The value that counts, by the name of its setting.
    pub given: BTreeMap<&'static str, Given>,
    pub warnings: Vec<String>,
}

/// Returns the values of all sources. Reads the file if a flag or a variable names one.
///
/// # Errors
/// The file cannot be read, is not valid TOML, or has an unknown key.
pub(crate) fn gather(
    flags: &Flags,
    variables: &dyn Fn(&str) -> Option<String>,
    read: &dyn Fn(&Path) -> std::io::Result<String>,
) -> Result<Gathered, String> {
    let mut all: BTreeMap<_, _> = settings::all()
        .filter_map(|setting| Some((setting.name, of_variable(setting, variables)?)))
        .collect();
    all.extend(
        flags.0.iter().map(|(name, text)| (*name, Given { text: text.clone(), source: format!("--{name}") })),
    );
    let mut warnings = Vec::new();
    let Some(path) = all.get("config").map(|given| given.text.clone()) else {
        return Ok(Gathered { given: all, warnings });
    };
    let text = read(path.as_ref())
        .map_err(|error| format!("{}: {error}", real_files::shown_key_path(path.as_ref())))?;
    let table =
        text.parse::<toml::Table>().map_err(|error| format!("{path}: {}", describe(&error, &text)))?;
    for (key, value) in table {
        let setting = settings::find(&key).filter(|_| key != "config").ok_or_else(|| {
            format!("{path}: unknown setting {key:?}; `setstone serve --help` lists the settings")
        })?;
        let source = format!("{path}: {key}");
        let text = to_text(&value)
            .ok_or_else(|| format!("{source}: not a string, a number, a boolean or a list of strings"))?;
        let given = all.entry(setting.name).or_insert_with(|| Given { text: text.clone(), source });
        // The systemd unit sets this variable, so the author of the file may not know of it.
        if key == "data-dir"
            && given.source == setting.variable()
            && Path::new(&given.text) != Path::new(&text)
        {
            let Given { source, text: used } = given;
            warnings.push(format!(
                "{source}={used} overrides data-dir = {text:?} in {path}, so the data is in {used}; to use the other \
                 directory, move the data there and change the variable"
            ));
        }
    }
    Ok(Gathered { given: all, warnings })
}

/// Converts a TOML value to the text that a flag would have.
fn to_text(value: &toml::Value) -> Option<String> {
    match value {
        toml::Value::String(text) => Some(text.clone()),
        toml::Value::Integer(number) => Some(number.to_string()),
        toml::Value::Float(number) => Some(number.to_string()),
        toml::Value::Boolean(boolean) => Some(boolean.to_string()),
        toml::Value::Array(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(toml::Value::as_str).collect();
            texts.map(|texts| texts.join(","))
        }
        toml::Value::Datetime(_) | toml::Value::Table(_) => None,
    }
}

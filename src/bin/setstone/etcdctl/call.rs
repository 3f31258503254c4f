//! How the program was called: as `setstone` or as `etcdctl`, and with which of etcdctl's variables.

use std::ffi::{OsStr, OsString};
use std::io::Write as _;
use std::path::Path;

use clap::builder::BoolishValueParser;
use clap::error::{ContextKind, ErrorKind};
use clap::{ArgAction, ArgMatches, Command};

use crate::exit::Exit;

/// Variables of etcdctl for global flags: the id of the argument, Setstone's variable, and etcdctl's.
const VARIABLES: [(&str, &str, &str); 14] = [
    ("endpoints", "SETSTONE_ENDPOINTS", "ETCDCTL_ENDPOINTS"),
    ("timeout", "SETSTONE_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT"),
    ("user", "SETSTONE_USER", "ETCDCTL_USER"),
    ("password", "SETSTONE_PASSWORD", "ETCDCTL_PASSWORD"),
    ("cacert", "SETSTONE_CACERT", "ETCDCTL_CACERT"),
    ("cert", "SETSTONE_CERT", "ETCDCTL_CERT"),
    ("tls_key", "SETSTONE_KEY", "ETCDCTL_KEY"),
    ("insecure_skip_tls_verify", "SETSTONE_INSECURE_SKIP_TLS_VERIFY", "ETCDCTL_INSECURE_SKIP_TLS_VERIFY"),
    ("write_out", "", "ETCDCTL_WRITE_OUT"),
    ("dial_timeout", "", "ETCDCTL_DIAL_TIMEOUT"),
    ("discovery_srv", "", "ETCDCTL_DISCOVERY_SRV"),
    ("discovery_srv_name", "", "ETCDCTL_DISCOVERY_SRV_NAME"),
    ("insecure_discovery", "", "ETCDCTL_INSECURE_DISCOVERY"),
    ("auth_jwt_token", "", "ETCDCTL_AUTH_JWT_TOKEN"),
];

const STRAY_SECRET: &str = "error: unexpected argument, which is not shown because it may be a secret\n\n\
    Give a key by the path of its file. Write a value that begins with a dash as --FLAG=VALUE, or after `--`.\n";

/// The command line of the process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    /// Words for the parser, without the word `etcdctl`.
    words: Vec<OsString>,
    /// Whether the program stands in for etcdctl.
    pub is_etcdctl: bool,
}

impl Call {
    /// Reads the words of the process. `setstone etcdctl get k` and `etcdctl get k` are the same.
    pub fn new(words: impl IntoIterator<Item = OsString>) -> Self {
        let mut words: Vec<OsString> = words.into_iter().collect();
        let is_named = |word: &OsStr| Path::new(word).file_name() == Some(OsStr::new("etcdctl"));
        let is_link = words.first().is_some_and(|program| is_named(program));
        if !is_link {
            if words.get(1).is_none_or(|word| word != "etcdctl") {
                return Self { words, is_etcdctl: false };
            }
            words.remove(1);
        }
        let asks_for_help =
            |word: &OsString| word == "help" || word == "options" || word == "--help" || word == "-h";
        if words.len() < 2 || words.len() == 2 && words.last().is_some_and(asks_for_help) {
            words.truncate(1);
            words.extend(["help".into(), "etcdctl".into()]);
        }
        Self { words, is_etcdctl: true }
    }

    /// Parses the words. A switch may have a value, as in Go: `--prefix=true`.
    pub fn parse(&self, command: impl Fn() -> Command) -> Result<ArgMatches, clap::Error> {
        let command = || {
            let command = with_variables(without_paths_in_help(command()), &|name| std::env::var_os(name));
            if self.is_etcdctl { as_etcdctl(command) } else { command }
        };
        let parse = |words: &[OsString]| match command().try_get_matches_from(words) {
            Err(error) if error.kind() == ErrorKind::TooManyValues => {
                with_switch_values(command()).try_get_matches_from(words)
            }
            result => result,
        };
        match parse(&self.words) {
            Err(error) if self.is_etcdctl && error.kind() == ErrorKind::UnknownArgument => {
                parse(&command_first(&command(), &self.words))
            }
            result => result,
        }
    }

    /// Prints an error or the help of the parser, and ends the process.
    pub fn end(&self, error: &clap::Error) -> ! {
        // The parser quotes arguments, and its help has the values of variables.
        let text = error.render().to_string();
        let hidden = if self.may_quote_secret(error) {
            STRAY_SECRET.to_owned()
        } else {
            setstone::internal::error::without_passwords(&text)
        };
        // If this fails, the reader has left.
        let _ = match (hidden == text, error.use_stderr()) {
            (true, _) => error.print(),
            (false, true) => std::io::stderr().write_all(hidden.as_bytes()),
            (false, false) => std::io::stdout().write_all(hidden.as_bytes()),
        };
        let exit = if error.use_stderr() { Exit::Usage } else { Exit::Ok };
        std::process::exit(self.exit_code(exit).into())
    }

    /// Returns whether the parser has stumbled over a key in PEM, which the shell may have split, or over a password that
    /// begins with a dash or follows the name of a user.
    fn may_quote_secret(&self, error: &clap::Error) -> bool {
        let stray = match error.kind() {
            ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg),
            ErrorKind::InvalidValue | ErrorKind::ValueValidation => error.get(ContextKind::InvalidValue),
            _ => None,
        };
        let Some(stray) = stray.map(ToString::to_string).filter(|stray| !stray.is_empty()) else {
            return false;
        };
        let words = || self.words.iter().map(|word| word.to_string_lossy());
        let takes_secret = |flag: &str| {
            flag != "--no-password"
                && ["-password", "-password-file", "-user", "-token"].iter().any(|end| flag.ends_with(end))
        };
        let values = words()
            .zip(words().skip(1))
            .filter(|(flag, value)| takes_secret(flag) && value.starts_with('-'))
            .map(|(_, value)| value);
        let sets_password = words()
            .zip(words().skip(1))
            .any(|(noun, verb)| noun == "user" && (verb == "add" || verb == "passwd"));
        let is_extra_word = error.kind() == ErrorKind::UnknownArgument && !stray.starts_with('-');
        if is_extra_word && sets_password {
            return true;
        }
        words()
            .skip_while(|word| !word.contains("-----BEGIN"))
            .chain(values)
            .any(|word| word.starts_with(&stray))
    }

    /// Returns the exit code of the process.
    pub fn exit_code(&self, exit: Exit) -> u8 {
        match exit {
            _ if !self.is_etcdctl => exit as u8,
            Exit::Ok | Exit::NotFound => 0,
            Exit::Usage => 128,
            _ => 1,
        }
    }
}

/// Moves the names of the command and its subcommands before all flags. etcdctl takes a command's flags in any place.
fn command_first(root: &Command, words: &[OsString]) -> Vec<OsString> {
    let (mut sorted, mut path, mut flag) = (words.to_vec(), vec![root], None);
    for (place, word) in words.iter().enumerate().skip(1).take_while(|(_, word)| *word != "--") {
        let text = word.to_str().unwrap_or_default();
        if text.starts_with('-') {
            let has_value = text.contains('=') || !text.starts_with("--") && text.len() > 2;
            flag = (!has_value).then_some(text);
            continue;
        }
        let before = flag.take();
        // The value of a flag may look like a command, as in `--user user get k`.
        let is_name = |next: &&Command| {
            before.is_none_or(|flag| {
                has_switch_below(next, flag) || path.iter().any(|outer| has_switch(outer, flag))
            })
        };
        match path.last().copied().and_then(|last| last.find_subcommand(text)).filter(is_name) {
            Some(next) => {
                let name = sorted.remove(place);
                sorted.insert(path.len(), name);
                path.push(next);
            }
            None if before.is_none() => break,
            None => {}
        }
    }
    sorted
}

/// Returns whether a command has this flag, and the next word is not its value.
fn has_switch(command: &Command, flag: &str) -> bool {
    let mut switches =
        command.get_arguments().filter(|arg| !arg.get_action().takes_values() || arg.is_require_equals_set());
    switches.any(|arg| match flag.strip_prefix("--") {
        Some(name) => {
            arg.get_long() == Some(name) || arg.get_all_aliases().is_some_and(|all| all.contains(&name))
        }
        None => arg.get_short().is_some_and(|letter| flag.ends_with(letter)),
    })
}

fn has_switch_below(command: &Command, flag: &str) -> bool {
    has_switch(command, flag) || command.get_subcommands().any(|inner| has_switch_below(inner, flag))
}

/// Lets etcdctl's variables set the flags that no variable of Setstone sets.
pub(super) fn with_variables(command: Command, variable: &dyn Fn(&str) -> Option<OsString>) -> Command {
    let is_set = |name: &str| variable(name).is_some_and(|value| !value.is_empty());
    let command = command.mut_args(|arg| {
        let known = VARIABLES
            .iter()
            .find(|(id, ours, theirs)| arg.get_id() == id && variable(ours).is_none() && is_set(theirs));
        match known {
            Some((_, _, theirs)) => arg.env(*theirs),
            None => arg,
        }
    });
    command.mut_subcommands(|command| {
        if command.get_name() != "watch" || !is_set("ETCDCTL_WATCH_KEY") {
            return command;
        }
        command.mut_args(|arg| match arg.get_id().as_str() {
            "key" => arg.env("ETCDCTL_WATCH_KEY"),
            "range_end" if is_set("ETCDCTL_WATCH_RANGE_END") => arg.env("ETCDCTL_WATCH_RANGE_END"),
            _ => arg,
        })
    })
}

/// Keeps the help from showing the variables that name files. They may hold a secret in place of its path.
fn without_paths_in_help(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        let is_path = arg.get_value_names().is_some_and(|names| names.iter().any(|name| name == "FILE"));
        if is_path { arg.hide_env_values(true) } else { arg }
    });
    command.mut_subcommands(without_paths_in_help)
}

/// Changes the defaults to those of etcdctl. As in Go, the last of several equal flags counts.
fn as_etcdctl(command: Command) -> Command {
    command.args_override_self(true).mut_arg("write_out", |arg| arg.default_value("simple"))
}

/// Lets every switch take a value.
fn with_switch_values(command: Command) -> Command {
    let command = command.mut_args(|arg| {
        if !matches!(arg.get_action(), ArgAction::SetTrue) {
            return arg;
        }
        arg.action(ArgAction::Set)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .default_value("false")
            .value_parser(BoolishValueParser::new())
    });
    command.mut_subcommands(with_switch_values)
}

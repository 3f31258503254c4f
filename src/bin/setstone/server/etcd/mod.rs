//! `setstone etcd`: the same server with etcd's command line, so that scripts and test harnesses that start
//! `etcd` can start Setstone instead.
//!
//! The program also behaves like this if its name is `etcd`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `flags` | table of etcd's flags and their effect |
//! | `parse`, `file` | reads the command line and the variables, or the configuration file |
//! | `values` | parses numbers, times and URLs as Go does |
//! | `options` | checks the values of etcd's own flags, and gives them types |
//! | `import`, `wal` | starts from the data directory of an etcd |
//! | `founders` | finds the initial cluster |
//! | `config` | converts the options to the configuration of a node |
//! | `log` | starts the log |

mod config;
mod file;
mod flags;
mod founders;
mod import;
mod log;
mod options;
mod parse;
#[cfg(test)]
mod tests;
mod values;
mod wal;

use std::fmt::Write as _;
use std::io::Write;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use clap::Args;
use flags::{Effect, FLAGS, Kind};
use options::Options;
use parse::{Invocation, Values};
use setstone::internal::node::ETCD_VERSION;
use setstone::internal::settings::variables::{self, Runner};
use setstone::internal::settings::{Surroundings, protection};
use setstone_env::names::Lookup;
use setstone_env::real_files::RealFiles;
use setstone_env::real_names::Dns;
use setstone_env::system_names::SystemNames;
use setstone_storage::directory::{Contents, contents};

use super::serve;
use crate::exit::{Exit, Failure};

/// Run a member with etcd's command line. `setstone etcd --help` lists etcd's flags and their effect
#[derive(Args, Clone, Debug)]
#[command(
    disable_help_flag = true,
    after_help = "\
Examples:
  setstone etcd --name a --data-dir /var/lib/a
  setstone etcd --name a --initial-advertise-peer-urls http://10.0.0.1:2380 \\
    --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380
  setstone etcd --version"
)]
pub(crate) struct Arguments {
    /// Flags of etcd
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
    words: Vec<String>,
}

/// Returns the arguments for etcd's command line, if the process was started as `setstone etcd …` or through
/// a link named `etcd`.
///
/// The caller checks this before clap parses the arguments, because Go's syntax for flags differs from
/// clap's.
pub(crate) fn emulated_arguments(mut words: impl Iterator<Item = std::ffi::OsString>) -> Option<Vec<String>> {
    let text = |word: std::ffi::OsString| word.to_string_lossy().into_owned();
    let program = text(words.next()?);
    let mut words = words.map(text).peekable();
    let is_etcd = Path::new(&program).file_name().is_some_and(|name| name == "etcd");
    if is_etcd || words.next_if(|word| word == "etcd").is_some() { Some(words.collect()) } else { None }
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> Result<Exit, Failure> {
    execute(&arguments.words, out)
}

/// Runs a member with these arguments, or prints the help or the version.
pub(crate) fn execute(words: &[String], out: &mut dyn Write) -> Result<Exit, Failure> {
    let usage = |error: parse::ParseError| Failure::usage(format!("{error}\n{HINT}"));
    let values = match parse::command_line(words).map_err(usage)? {
        Invocation::Help => {
            out.write_all(help().as_bytes())?;
            return Ok(Exit::Ok);
        }
        Invocation::Version => {
            out.write_all(version().as_bytes())?;
            return Ok(Exit::Ok);
        }
        Invocation::Serve(values) => values,
    };
    let variables = serve::text_variables(&serve::PREFIXES, std::env::vars_os())?;
    let (values, mut warnings) = all_values(values)?;
    let failed = |error: String| Failure::new(Exit::Failed, error);
    let mut options = Options::new(&values).map_err(failed)?;
    let around = Surroundings { variables: &|name| std::env::var(name).ok(), resolv_conf: "" };
    let mut draft = config::draft(&options, &values, around.variables).map_err(failed)?;
    let imported =
        import::prepare(&mut options, &mut warnings).map_err(|why| Failure::new(Exit::Disk, why))?;
    if let Some(store) = imported {
        config::seed_from(&store, &mut draft).map_err(failed)?;
    }
    let world = Machine { data_dir: Path::new(&options.data_dir), dns_server: draft.config.dns_server };
    let initial =
        crate::wait(async { founders::initial(&options, &world, &mut warnings).await.map_err(failed) })?;
    let mut settings = config::finish(&options, draft, initial).map_err(failed)?;
    let runner = Runner::Etcd(&parse::is_variable);
    protection::check(runner, &settings, &variables, &around)
        .map_err(|error| Failure::new(Exit::Config, error))?;
    log::start(&options)?;
    for (flag, text, origin) in values.all() {
        if let Effect::Ignored(why) = flag.effect
            && text != flag.default
        {
            warnings.push(format!("{origin} has no effect: {why}"));
        }
    }
    warnings.extend(variables::without_effect(runner, &variables));
    settings.warnings.extend(warnings);
    serve::etcd(settings)
}

/// The disk and the names of this machine.
struct Machine<'a> {
    data_dir: &'a Path,
    dns_server: Option<SocketAddr>,
}

impl Machine<'_> {
    fn dns(&self) -> Result<Dns, String> {
        self.dns_server
            .map_or_else(Dns::system, |server| Dns::at(&[server]))
            .map_err(|error| error.to_string())
    }
}

impl founders::World for Machine<'_> {
    fn has_data(&self) -> bool {
        // A directory that cannot be read gets the stricter checks, and the member then reports it.
        matches!(contents(&RealFiles, self.data_dir), Ok(Contents::Identity))
    }

    async fn addresses(&self, name: &str) -> Vec<IpAddr> {
        let found = match self.dns_server.and_then(|_| self.dns().ok()) {
            Some(dns) => dns.resolve(name).await,
            None => SystemNames::default().resolve(name).await,
        };
        if let Lookup::At(addresses) = found { addresses } else { Vec::new() }
    }

    async fn services(&self, name: &str) -> Result<Vec<String>, String> {
        self.dns()?.services(name).await
    }
}

const HINT: &str = "run `setstone etcd --help` for a list of flags";

/// Adds the values of the configuration file or of the variables, and returns warnings about them. As in
/// etcd, a file replaces all flags and variables, and without a file, variables set the remaining flags.
fn all_values(values: Values) -> Result<(Values, Vec<String>), Failure> {
    let lookup = |name: &str| std::env::var(name).ok();
    let path = match values.text("config-file") {
        "" => lookup(&flags::variable("config-file")).unwrap_or_default(),
        path => path.to_owned(),
    };
    if path.is_empty() {
        let values = parse::variables(values, &lookup)
            .map_err(|error| Failure::new(Exit::Failed, error.to_string()))?;
        return Ok((values, Vec::new()));
    }
    let shown = setstone_env::real_files::shown_key_path(path.as_ref());
    let wrong = |error: String| Failure::new(Exit::Failed, format!("{shown}: {error}"));
    let text = crate::inputs::settings::read_file(path.as_ref()).map_err(|error| wrong(error.to_string()))?;
    let file::File { values, unknown, former_data_dir } =
        file::read(&text).map_err(|error| wrong(error.to_string()))?;
    check_former_directory(&former_data_dir, &values.data_dir())
        .map_err(|why| Failure::new(Exit::Disk, format!("{shown}: {why}")))?;
    let mut warnings: Vec<String> =
        unknown.iter().map(|key| format!("{path}: unknown key {key} is ignored")).collect();
    warnings.push(format!(
        "loaded server configuration from {path}, other configuration command line flags and environment variables will be ignored \
         if provided"
    ));
    Ok((values, warnings))
}

/// Refuses to leave a member's data behind in the directory that this file meant to Setstone 0.7.0.
fn check_former_directory(former: &str, named: &str) -> Result<(), String> {
    let resolved = |path| std::fs::canonicalize(path).ok();
    // A directory that this user cannot read was not used by this member.
    let has_data = || matches!(contents(&RealFiles, former.as_ref()), Ok(Contents::Identity));
    if former == named || resolved(former) == resolved(named) || !has_data() {
        return Ok(());
    }
    Err(format!(
        "the data directory is {named}, but {former} holds a member's data: Setstone 0.7.0 and older ignored keys \
         with capital letters, and used that directory. Nothing was changed. To keep that data, move it to {named}, \
         or write `data-dir: {former}`. To use {named} as it is, write `data-dir: {named}`"
    ))
}

/// Returns the text of `etcd --version`, as far as it can be true, followed by the version of Setstone and its levels.
fn version() -> String {
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: Not provided (Setstone, with the API of this etcd)\nGo Version: none (Rust)\nGo OS/Arch: {}/{arch}\nSetstone Version: {}\nSetstone Levels: {}\n",
        std::env::consts::OS,
        crate::VERSION,
        crate::levels(),
    )
}

/// Returns the table of etcd's own flags for the documentation.
#[cfg(test)]
pub(crate) fn reference() -> String {
    let mut table = String::from("| Flag | Default | Effect |\n|---|---|---|\n");
    let (mut ignored, mut refused) = (Vec::new(), Vec::new());
    for flag in flags::OF_ETCD {
        let name = format!("`--{}`", flag.name);
        match flag.effect {
            Effect::Ignored(_) => ignored.push(name),
            Effect::Refused(_) => refused.push(name),
            Effect::Used(why) => {
                let default = format!("`{}`", flag.default).replace("``", "");
                let _ = writeln!(table, "| {name} | {default} | {} |", why.replace('|', "\\|"));
            }
        }
    }
    let (ignored, refused) = (ignored.join(", "), refused.join(", "));
    format!("{table}\nAccepted without effect: {ignored}.\n\nAccepted only with their defaults: {refused}.\n")
}

/// Returns the help text: the table of flags.
fn help() -> String {
    let mut text = String::from(
        "Usage:\n\n  setstone etcd [flags]\n    Start a member with etcd's command line.\n\n  setstone etcd --version\n    Show the version \
         of etcd whose API this server provides.\n\nEach flag can also be set by a variable: --some-flag by ETCD_SOME_FLAG. Flags that \
         were experimental in older versions of etcd are accepted with and without the prefix experimental-. The settings that \
         `setstone serve` has too can also be set by its variables, such as SETSTONE_SEED.\n",
    );
    let kinds = [
        ("Flags", Effect::Used("")),
        ("Accepted, but without effect", Effect::Ignored("")),
        ("Not supported; only this value is accepted", Effect::Refused("")),
    ];
    // Writing into a String cannot fail.
    for (title, kind) in kinds {
        let _ = writeln!(text, "\n{title}:");
        let belongs =
            |flag: &&flags::Flag| std::mem::discriminant(&flag.effect) == std::mem::discriminant(&kind);
        for flag in FLAGS.iter().filter(belongs) {
            let choices = match flag.kind {
                Kind::Choice(choices) | Kind::Level(choices) => format!(" ({})", choices.join(", ")),
                _ => String::new(),
            };
            let _ = writeln!(text, "  --{} '{}'{choices}", flag.name, flag.default);
            let (Effect::Used(why) | Effect::Ignored(why) | Effect::Refused(why)) = flag.effect;
            if !why.is_empty() {
                let _ = writeln!(text, "    {why}");
            }
        }
    }
    text
}

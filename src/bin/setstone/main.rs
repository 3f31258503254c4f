//! The command line: one file per subcommand.
//!
//! Scripts rely on exit codes ([`exit::Exit`]) and on the output of `--json`; tables are for people. Client
//! commands call [`setstone::client`], and `serve` builds a [`setstone::config::Config`] and starts a node. Commands that read
//! data directories or backups, or print etcd's messages, also use the parts in `crates`, and `setstone::internal`.
//!
//! The modules from bottom to top. Each uses only those before it, and each folder's `mod.rs` lists its files.
//!
//! | Modules | Job |
//! |---|---|
//! | `advice`, `exit`, `signals` | errors as text, exit codes, and requests to stop |
//! | `manual` | help, manual pages and completion |
//! | `printing`, `inputs` | the output and the arguments that commands share |
//! | `server` | run a member |
//! | `cluster`, `access` | inspect and maintain a cluster; users and roles |
//! | `bench` | the load generator |
//! | `etcdctl` | commands, flags and variables of etcdctl |
//! | `data` | read and write keys, leases and locks |
//! | `backups`, `disks` | save and restore backups, and import and copy keys; verify and recover data directories |
//! | `standby`, `migrate` | keep a standby; move from etcd |
//! | `tools` | the playground and the fuzzers |

// The command line is an edge of the program: it reads files and clocks directly.
#![allow(clippy::disallowed_methods)]
// Clap represents a switch as a bool.
#![allow(clippy::struct_excessive_bools)]
// See `tools::fuzzing`.
#![cfg_attr(all(fuzzing, feature = "fuzzer"), no_main, allow(dead_code))]

mod access;
mod advice;
mod backups;
mod bench;
mod cluster;
mod data;
mod disks;
mod etcdctl;
mod exit;
mod inputs;
mod manual;
mod migrate;
mod printing;
mod server;
mod signals;
mod standby;
#[cfg(feature = "playground")]
mod tools;

use std::io::Write;
use std::process::ExitCode;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};
use etcdctl::call::Call;
use exit::{Exit, Failure};
use printing::write_out::Format;
use setstone::client::{Credentials, Endpoint, Options, Remote};
use setstone::config::duration;
use setstone_types::identity::Level;

use self::access::{auth, role, user};
use self::backups::{copy, import, snapshot};
use self::cluster::{alarm, defrag, events, log_level, members, status, top};
use self::data::{
    compact, del, du, elect, export, get, history, lease, limit, lock, lock_guard, ls, put, txn, watch,
    watch_lines,
};
use self::disks::{check, recover};
use self::inputs::{credentials, endpoint_check, tls, words};
use self::manual::{completion, help, man};
use self::printing::text;
use self::server::{etcd, log_queue, serve};
#[cfg(feature = "playground")]
use self::tools::TOOLS;

/// How many arenas it has and when it gives memory back stands in `.cargo/config.toml`.
#[cfg(all(unix, feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// A build without test tools.
#[cfg(not(feature = "playground"))]
const TOOLS: &[Tool] = &[];

/// Version of the program. `packages/binary` sets it to the tag of git, if the checkout has one.
const VERSION: &str = match option_env!("SETSTONE_VERSION") {
    Some(version) => version,
    None => env!("CARGO_PKG_VERSION"),
};

/// Text of `--version`. It is one line, in which the version stays the word after the name. `-V` prints only these two.
static LONG_VERSION: LazyLock<String> = LazyLock::new(|| format!("{VERSION} (reads levels {})", levels()));

/// Returns the levels that this binary reads, such as `1 to 3`.
fn levels() -> String {
    format!("{} to {}", Level::FIRST.0, Level::NEWEST.0)
}

/// A replicated key-value store with etcd's v3 API.
#[derive(Debug, Parser)]
#[command(name = "setstone", version = VERSION, long_version = LONG_VERSION.as_str())]
#[command(max_term_width = 110, after_help = format!("{ETCDCTL}\n\n{}", exit::HELP))]
struct Cli {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

/// Where users of etcdctl find its commands, which the help does not list.
const ETCDCTL: &str = "The commands and flags of etcdctl work, too. `setstone help etcdctl` lists them.";

/// Default of `--endpoints`.
const DEFAULT_ENDPOINTS: &str = "127.0.0.1:2379";

/// Options of all commands that connect to a cluster.
#[derive(Args, Clone, Debug)]
struct Global {
    /// Client addresses (host:port) of the members, separated by commas
    #[arg(
        long,
        global = true,
        value_name = "LIST",
        env = "SETSTONE_ENDPOINTS",
        default_value = DEFAULT_ENDPOINTS,
        help_heading = "Client options"
    )]
    endpoints: String,
    /// Print JSON instead of a table
    #[arg(long, global = true, help_heading = "Client options")]
    json: bool,
    /// Timeout for one request, including retries, such as 500ms, 5s or 1m
    #[arg(
        long,
        alias = "command-timeout",
        global = true,
        value_name = "TIME",
        env = "SETSTONE_TIMEOUT",
        default_value = "8s",
        value_parser = duration::parse,
        help_heading = "Client options"
    )]
    timeout: Duration,
    /// User name, or NAME:PASSWORD. Needed once authentication is enabled. Without a password, the command
    /// asks for it
    #[arg(
        long,
        global = true,
        value_name = "USER",
        env = "SETSTONE_USER",
        hide_env_values = true,
        help_heading = "Client options"
    )]
    user: Option<String>,
    /// Password of --user. With this option, --user is only the name, which may contain colons
    #[arg(
        long,
        global = true,
        value_name = "PASSWORD",
        env = "SETSTONE_PASSWORD",
        hide_env_values = true,
        help_heading = "Client options"
    )]
    password: Option<String>,
    /// File with the password of --user, instead of --password
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "SETSTONE_PASSWORD_FILE",
        help_heading = "Client options"
    )]
    password_file: Option<std::path::PathBuf>,
    #[command(flatten)]
    tls: tls::TlsOptions,
    #[command(flatten)]
    etcdctl: etcdctl::options::GlobalOptions,
    #[arg(skip)]
    endpoint_check: Arc<endpoint_check::EndpointCheck>,
}

impl Global {
    /// Returns the endpoints one by one, for commands that ask each member.
    fn endpoint_list(&self) -> Result<Vec<Endpoint>, Failure> {
        Endpoint::list(&self.endpoints).map_err(|error| Failure::usage(error.to_string()))
    }

    /// Returns a client for all endpoints, and warns if they belong to different clusters.
    fn client(&self) -> Result<Remote, Failure> {
        let options = self.options()?;
        let client = Remote::new(&self.endpoints, &options)?;
        self.endpoint_check.start(self.endpoint_list()?, &options);
        Ok(client)
    }

    /// Returns etcdctl's output format if the caller wants it instead of our own. Our tables serve both.
    fn etcdctl_format(&self) -> Option<Format> {
        self.etcdctl.write_out.filter(|format| !self.json && *format != Format::Table)
    }

    /// Returns the output format of a command that only etcdctl has.
    fn format(&self) -> Format {
        if self.json { Format::Json } else { self.etcdctl.write_out.unwrap_or(Format::Simple) }
    }

    /// Returns the rules for quotes in lines on standard input.
    fn dialect(&self) -> words::Dialect {
        if self.etcdctl.is_etcdctl { words::Dialect::Etcdctl } else { words::Dialect::Setstone }
    }

    fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let file = self.password_file.as_deref().filter(|_| self.user.is_some() && self.password.is_none());
        let in_file = file.map(credentials::read_password).transpose()?;
        let (user, password) = (self.user.as_deref(), self.password.as_deref().or(in_file.as_deref()));
        match self.etcdctl.auth_jwt_token.as_deref().filter(|token| !token.is_empty()) {
            Some(_) if user.is_some() || password.is_some() => {
                Err(Failure::usage("--auth-jwt-token replaces --user and --password; use only one of them"))
            }
            Some(token) => Ok(Some(Credentials::from_token(token)?)),
            None => credentials::credentials(user, password),
        }
    }

    /// Returns the options for connections, with the caller's credentials. Asks for the password if it is not
    /// given.
    fn options(&self) -> Result<Options, Failure> {
        let default = Options::default();
        Ok(Options {
            timeout: self.timeout,
            connect_timeout: self.etcdctl.dial_timeout.unwrap_or(default.connect_timeout),
            credentials: self.credentials()?,
            tls: self.tls.connector()?,
            ..default
        })
    }
}

#[derive(Debug, Subcommand)]
enum Command {
    Serve(Box<serve::Arguments>),
    Etcd(etcd::Arguments),
    Get(get::Arguments),
    Ls(ls::Arguments),
    Export(export::Arguments),
    Import(import::Arguments),
    Cp(copy::Arguments),
    Put(put::Arguments),
    Del(del::Arguments),
    Txn(txn::Arguments),
    Watch(watch::Arguments),
    #[command(alias = "compaction")]
    Compact(compact::Arguments),
    Lease(lease::Arguments),
    Lock(lock::Arguments),
    Elect(elect::Arguments),
    Alarm(alarm::Arguments),
    Defrag(defrag::Arguments),
    Snapshot(snapshot::Arguments),
    Standby(Box<standby::Arguments>),
    Migrate(Box<migrate::Arguments>),
    Auth(auth::Arguments),
    User(user::Arguments),
    Role(role::Arguments),
    Status(status::Arguments),
    Top(top::Arguments),
    Du(du::Arguments),
    Limit(limit::Arguments),
    History(history::Arguments),
    Members(members::Arguments),
    Events(events::Arguments),
    LogLevel(log_level::Arguments),
    Bench(bench::Arguments),
    Check(check::Arguments),
    Recover(recover::RecoverArguments),
    Bootstrap(recover::BootstrapArguments),
    Completion(completion::Arguments),
    Man(man::Arguments),
    #[command(hide = true)]
    Etcdctl(etcdctl::Page),
    #[command(hide = true)]
    Endpoint(etcdctl::endpoint::Arguments),
    #[command(hide = true)]
    Member(etcdctl::member::Arguments),
    #[command(hide = true)]
    MoveLeader(etcdctl::member::MoveLeader),
    #[command(hide = true)]
    Downgrade(etcdctl::downgrade::Arguments),
    #[command(hide = true)]
    MakeMirror(Box<etcdctl::mirror::Arguments>),
    /// Print the versions of the program and of the API
    #[command(hide = true, after_help = "Example:\n  setstone version")]
    Version,
}

/// A subcommand that is not part of the product, such as a test tool.
pub(crate) struct Tool {
    /// Name of the subcommand.
    pub(crate) name: &'static str,
    /// Adds the subcommand's arguments and help text to an empty command.
    pub(crate) arguments: fn(clap::Command) -> clap::Command,
    /// Runs the subcommand.
    pub(crate) run: fn(&clap::ArgMatches, &mut dyn Write) -> Result<Exit, Failure>,
}

/// Returns the complete command line: the product's commands and the tools of this build.
pub(crate) fn command() -> clap::Command {
    let command = serve::without_client_options(Cli::command());
    let add =
        |all: clap::Command, tool: &Tool| all.subcommand((tool.arguments)(clap::Command::new(tool.name)));
    help::with_groups(help::with_whole_paragraphs(TOOLS.iter().fold(command, add)))
}

/// Parses the arguments of the process, and runs the command.
fn run_parsed(call: &Call, out: &mut dyn Write) -> Result<Exit, Failure> {
    let mut matches = call.parse(command).unwrap_or_else(|error| call.end(&error));
    serve::check_options(&matches)?;
    if let Some((name, arguments)) = matches.subcommand()
        && let Some(tool) = TOOLS.iter().find(|tool| tool.name == name)
    {
        return (tool.run)(arguments, out);
    }
    let mut cli = Cli::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| call.end(&error));
    cli.global.etcdctl.is_etcdctl = call.is_etcdctl;
    run(cli, out)
}

/// Runs the command that the arguments of the process name, and returns the exit code.
fn main() -> ExitCode {
    setstone_env::system_names::use_built_in_lookups();
    // Standard output is not locked, because other threads may write there too.
    let mut out = std::io::BufWriter::with_capacity(64 << 10, std::io::stdout());
    let call = Call::new(std::env::args_os());
    let result = match etcd::emulated_arguments(std::env::args_os()) {
        Some(words) => etcd::execute(&words, &mut out),
        None if lock_guard::is_called() => wait(lock_guard::run()),
        None => run_parsed(&call, &mut out),
    };
    let result = result.and_then(|exit| {
        out.flush()?;
        Ok(exit)
    });
    let exit = result.unwrap_or_else(|failure| {
        let _ = out.flush();
        if !failure.text.is_empty() {
            let message = setstone::internal::error::without_passwords(&failure.text);
            let message = text::for_output(message.as_bytes(), true);
            log_queue::print_error(&format!("setstone: {}", String::from_utf8_lossy(&message)));
        }
        failure.exit
    });
    log_queue::flush();
    call.exit_code(exit).into()
}

fn run(cli: Cli, out: &mut dyn Write) -> Result<Exit, Failure> {
    let Cli { mut global, command } = cli;
    if let Some(found) = global.etcdctl.discovered_endpoints() {
        global.endpoints = wait(found)?;
    }
    global.endpoints = etcdctl::with_hosts(&global.endpoints);
    let global = &global;
    match command {
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Etcd(arguments) => etcd::run(&arguments, out),
        Command::Bench(arguments) => bench::run(&arguments, global, out),
        Command::Check(arguments) => check::run(&arguments, global, out),
        Command::Recover(arguments) => recover::recover(arguments, global, out),
        Command::Bootstrap(arguments) => recover::bootstrap(&arguments, global, out),
        Command::Completion(arguments) => completion::run(&arguments, out),
        Command::Man(arguments) => man::run(&arguments),
        Command::Version => etcdctl::version(out),
        // `Call` removes the word, unless help is asked for, which the parser prints.
        Command::Etcdctl(_) => Ok(writeln!(out, "{}", etcdctl::PAGE).map(|()| Exit::Ok)?),
        Command::Endpoint(arguments) => wait(etcdctl::endpoint::run(&arguments, global, out)),
        Command::Member(arguments) => wait(etcdctl::member::run(arguments, global, out)),
        Command::MoveLeader(arguments) => wait(etcdctl::member::move_leader(&arguments, global, out)),
        Command::Downgrade(arguments) => wait(etcdctl::downgrade::run(&arguments, global, out)),
        Command::MakeMirror(arguments) => wait(etcdctl::mirror::run(&arguments, global, out)),
        Command::Get(arguments) => wait(get::run(arguments, global, out)),
        Command::Ls(arguments) => wait(ls::run(&arguments, global, out)),
        Command::Export(arguments) => wait(export::run(&arguments, global, out)),
        Command::Import(arguments) => wait(import::run(arguments, global, out)),
        Command::Cp(arguments) => wait(copy::run(arguments, global, out)),
        Command::Put(arguments) => wait(put::run(arguments, global, out)),
        Command::Del(arguments) => wait(del::run(arguments, global, out)),
        Command::Txn(arguments) => wait(txn::run(arguments, global, out)),
        Command::Watch(arguments) if arguments.interactive => wait(watch_lines::run(global, out)),
        Command::Watch(arguments) => wait(watch::run(arguments, global, out)),
        Command::Compact(arguments) => wait(compact::run(&arguments, global, out)),
        Command::Lease(arguments) => wait(lease::run(&arguments, global, out)),
        Command::Lock(arguments) => wait(lock::run(&arguments, global, out)),
        Command::Elect(arguments) => wait(elect::run(&arguments, global, out)),
        Command::Alarm(arguments) => wait(alarm::run(&arguments, global, out)),
        Command::Defrag(arguments) => wait(defrag::run(&arguments, global, out)),
        Command::Snapshot(arguments) => {
            backups::store_warnings::print();
            wait(snapshot::run(arguments, global, out))
        }
        Command::Standby(arguments) => wait(standby::run(&arguments, global, out)),
        Command::Migrate(arguments) => wait(migrate::run(&arguments, global, out)),
        Command::Auth(arguments) => wait(auth::run(&arguments, global, out)),
        Command::User(arguments) => wait(user::run(arguments, global, out)),
        Command::Role(arguments) => wait(role::run(arguments, global, out)),
        Command::Status(arguments) => wait(status::run(arguments, global, out)),
        Command::Top(arguments) => wait(top::run(arguments, global, out)),
        Command::Du(arguments) => wait(du::run(&arguments, global, out)),
        Command::Limit(arguments) => wait(limit::run(&arguments, global, out)),
        Command::History(arguments) => wait(history::run(&arguments, global, out)),
        Command::Events(arguments) => wait(events::run(&arguments, global, out)),
        Command::LogLevel(arguments) => wait(log_level::run(&arguments, global, out)),
        Command::Members(arguments) => wait(members::run(&arguments, global, out)),
    }
}

/// Runs a client command in its own runtime.
fn wait<T>(command: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}

#[cfg(test)]
mod documentation_tests;
#[cfg(test)]
mod tests;

//! The subcommands of the test tools.
//!
//! * `playground`: a StatefulSet on this machine
//! * `fuzzing`: no subcommand; what this program runs when it is built as a fuzzer

#[cfg(all(feature = "simulation", any(test, fuzzing)))]
mod fuzzing;
mod playground;

use std::io::Write;

use clap::{ArgMatches, Args, FromArgMatches};

use crate::Tool;
use crate::exit::{Exit, Failure};

/// All subcommands of the test tools.
pub(crate) const TOOLS: &[Tool] =
    &[Tool { name: "playground", arguments: playground::Arguments::augment_args, run: run_playground }];

fn parsed<A: FromArgMatches>(matches: &ArgMatches) -> Result<A, Failure> {
    A::from_arg_matches(matches).map_err(|error| Failure::usage(error.to_string()))
}

fn run_playground(matches: &ArgMatches, _: &mut dyn Write) -> Result<Exit, Failure> {
    let arguments = parsed(matches)?;
    // The playground runs proxies and servers for its pods, so it uses all cores.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime
        .block_on(playground::run(arguments))
        .map(|()| Exit::Ok)
        .map_err(|error| Failure::new(Exit::Failed, error.to_string()))
}

//! `setstone man`: writes the manual pages.

use std::path::PathBuf;

use clap::Args;

use crate::exit::{Exit, Failure};

/// Write the manual pages, one for each command
#[derive(Args, Clone, Debug)]
#[command(after_help = "Example:\n  setstone man /usr/local/share/man/man1")]
pub(crate) struct Arguments {
    /// Existing directory to write the pages to
    #[arg(value_name = "DIRECTORY")]
    pub directory: PathBuf,
}

pub(crate) fn run(arguments: &Arguments) -> Result<Exit, Failure> {
    clap_mangen::generate_to(crate::command(), &arguments.directory).map_err(|error| {
        Failure::new(Exit::Failed, format!("cannot write to {}: {error}", arguments.directory.display()))
    })?;
    Ok(Exit::Ok)
}

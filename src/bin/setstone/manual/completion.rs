//! `setstone completion`: prints completion scripts for shells.

use std::io::Write;

use clap::{Args, ValueEnum};
use clap_complete::Shell;

use crate::exit::{Exit, Failure};

/// Print a completion script for a shell
#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  source <(setstone completion bash)
  setstone completion zsh > ~/.zfunc/_setstone
  setstone completion fish > ~/.config/fish/completions/setstone.fish")]
pub(crate) struct Arguments {
    /// Shell to complete commands for
    #[arg(value_enum)]
    pub shell: Supported,
}

/// Supported shells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Supported {
    Bash,
    Zsh,
    Fish,
}

pub(crate) fn run(arguments: &Arguments, out: &mut dyn Write) -> Result<Exit, Failure> {
    let shell = match arguments.shell {
        Supported::Bash => Shell::Bash,
        Supported::Zsh => Shell::Zsh,
        Supported::Fish => Shell::Fish,
    };
    // The generator panics if it cannot write its output, so it writes to memory.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut crate::command(), "setstone", &mut script);
    out.write_all(&script)?;
    Ok(Exit::Ok)
}

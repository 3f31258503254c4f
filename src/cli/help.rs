//! Prepares the texts below the options for the parser, which wraps each line to the terminal.

use clap::Command;

/// Makes each paragraph one line, in a command and all of its subcommands.
pub(super) fn with_whole_paragraphs(command: Command) -> Command {
    let command = command.mut_subcommands(with_whole_paragraphs);
    match command.get_after_help().map(|text| joined(&text.to_string())) {
        Some(text) => command.after_help(text),
        None => command,
    }
}

/// Joins consecutive lines of prose. Indented lines are examples or tables.
fn joined(text: &str) -> String {
    let is_prose = |line: &str| line.starts_with(|first| first != ' ');
    let lines: Vec<_> = text.lines().collect();
    let paragraphs = lines.chunk_by(|one, next| is_prose(one) && is_prose(next));
    paragraphs.map(|lines| lines.join(" ")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paragraphs_are_joined_and_examples_are_not() {
        assert_eq!(
            joined("Examples:\n  a\n  b\n\nOne\ntwo.\n\nThree"),
            "Examples:\n  a\n  b\n\nOne two.\n\nThree"
        );
    }

    #[test]
    fn no_help_is_wrapped_twice() {
        let mut commands = vec![crate::cli::command()];
        while let Some(command) = commands.pop() {
            let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert_eq!(text, joined(&text));
            commands.extend(command.get_subcommands().cloned());
        }
    }
}

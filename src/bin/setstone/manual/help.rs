//! Lays out `--help`: the groups of commands, and the paragraphs that the parser wraps to the terminal.

use clap::Command;

/// Headings of `setstone --help`, with their commands.
const GROUPS: [(&str, &[&str]); 7] = [
    ("Run a member", &["serve", "etcd", "playground"]),
    ("Read and write", &["get", "ls", "put", "del", "txn", "watch", "history", "lease", "lock", "elect"]),
    ("Inspect a cluster", &["status", "top", "du", "events", "log-level", "bench"]),
    ("Maintain a cluster", &["members", "compact", "defrag", "alarm", "limit"]),
    ("Back up and move", &["snapshot", "export", "import", "cp", "standby", "migrate"]),
    ("Recover", &["check", "recover", "bootstrap"]),
    ("Control access", &["auth", "user", "role"]),
];

/// The first thing that `setstone --help` shows. Each command works in every build.
const FIRST_STEPS: [(&str, &str); 3] = [
    ("setstone serve", "Run a member on this machine"),
    ("setstone put color blue", "In a second terminal, write a key"),
    ("setstone get color", "Read it"),
];

/// Returns the visible commands under their headings. The last heading has those that are in no group.
pub(crate) fn groups(root: &Command) -> Vec<(&'static str, Vec<&Command>)> {
    let named = GROUPS.map(|(heading, names)| {
        (heading, names.iter().filter_map(|name| root.find_subcommand(name)).collect::<Vec<_>>())
    });
    let is_grouped = |name: &str| GROUPS.iter().any(|(_, names)| names.contains(&name));
    let others = root.get_subcommands().filter(|sub| !sub.is_hide_set() && !is_grouped(sub.get_name()));
    named.into_iter().chain([("Other commands", others.collect())]).collect()
}

/// Lists the first steps, and then the commands in groups, each with the first sentence of its help. The parser knows
/// only one list.
pub(crate) fn with_groups(root: Command) -> Command {
    let (header, literal) = (*root.get_styles().get_header(), *root.get_styles().get_literal());
    let mut lines = vec![format!("\n{header}Try it:{header:#}")];
    lines.extend(FIRST_STEPS.map(|(line, effect)| format!("  {literal}{line:<25}{literal:#} {effect}")));
    for (heading, commands) in groups(&root) {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        for command in commands {
            let about = command.get_about().map_or_default(ToString::to_string);
            lines.push(format!(
                "  {literal}{:<11}{literal:#} {}",
                command.get_name(),
                first_sentence(&about)
            ));
        }
    }
    lines.push(format!("  {literal}{:<11}{literal:#} Print the help of a command", "help"));
    root.before_help(lines.join("\n")).help_template(format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n{{before-help}}{header}Options:{header:#}\n{{options}}{{after-help}}"
    ))
}

/// Returns the first sentence of a help text.
pub(crate) fn first_sentence(text: &str) -> &str {
    text.split_once(". ").map_or(text, |(first, _)| first)
}

/// Makes each paragraph one line, in a command and all of its subcommands.
pub(crate) fn with_whole_paragraphs(command: Command) -> Command {
    let mut command = command.mut_subcommands(with_whole_paragraphs);
    if let Some(text) = command.get_after_help().map(ToString::to_string) {
        command = command.after_help(joined(&text));
    }
    if let Some(text) = command.get_after_long_help().map(ToString::to_string) {
        command = command.after_long_help(joined(&text));
    }
    command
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
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn help(line: &str) -> String {
        let command = crate::command().term_width(100);
        command.try_get_matches_from(line.split(' ')).unwrap_err().to_string()
    }

    #[test]
    fn every_command_is_listed_once_under_a_heading() {
        let (root, text) = (crate::command(), help("setstone --help"));
        for command in root.get_subcommands() {
            let listed = text.matches(&format!("\n  {} ", command.get_name())).count();
            assert_eq!(listed, usize::from(!command.is_hide_set()), "{}: {text}", command.get_name());
        }
        for part in [
            "\n\nRun a member:\n  serve ",
            "\n\nOther commands:\n  completion ",
            "--endpoints",
            "Exit codes:",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn the_help_begins_with_three_commands_that_parse_and_leads_to_backups() {
        let text = help("setstone --help");
        let first = text.split("\n\n").find(|paragraph| paragraph.contains(":\n  ")).unwrap();
        let lines = first.strip_prefix("Try it:\n").unwrap().lines();
        let commands: Vec<_> = lines.map(|line| line.trim().split("  ").next().unwrap()).collect();
        assert_eq!(commands.len(), 3, "{text}");
        for line in commands {
            crate::command().try_get_matches_from(line.split(' ')).unwrap();
        }
        assert!(
            text.lines().any(|line| line.starts_with("  snapshot ") && line.contains("backup")),
            "{text}"
        );
    }

    #[test]
    fn the_long_help_of_serve_has_the_rare_settings_last() {
        let text = help("setstone serve --help");
        let (usual, rare) = text.split_once("\nAdvanced:\n").unwrap();
        assert!(usual.contains("--data-dir <") && rare.contains("--log-segment <"), "{text}");
        for (heading, _) in setstone::internal::settings::GROUPS {
            assert!(usual.contains(&format!("\n{heading}:\n")), "{heading}: {text}");
        }
    }

    #[test]
    fn the_short_help_of_serve_fits_on_two_screens_and_the_long_one_is_complete() {
        let (short, long) = (help("setstone serve -h"), help("setstone serve --help"));
        assert!(short.lines().count() <= 70, "{short}");
        assert!(short.contains("--data-dir") && short.contains("setstone serve --help"), "{short}");
        for setting in setstone::internal::settings::all() {
            assert!(long.contains(&format!("{}]", setting.variable())), "{}", setting.name);
        }
    }

    #[test]
    fn paragraphs_are_joined_and_examples_are_not() {
        assert_eq!(
            joined("Examples:\n  a\n  b\n\nOne\ntwo.\n\nThree"),
            "Examples:\n  a\n  b\n\nOne two.\n\nThree"
        );
    }

    #[test]
    fn no_help_is_wrapped_twice() {
        let mut commands = vec![crate::command()];
        while let Some(command) = commands.pop() {
            for text in [command.get_after_help(), command.get_after_long_help()] {
                let text = text.map_or_default(ToString::to_string);
                assert_eq!(text, joined(&text));
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }
}

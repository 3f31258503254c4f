//! Generates `docs/reference/commands.md` from the help texts.

#![allow(clippy::unwrap_used)]

use clap::{Arg, Command, CommandFactory as _};

use super::super::Cli;
use super::super::manual::help;
use super::{assert_generated, row};

/// Returns the row of an argument. It omits the value of its variable, which `--help` shows.
fn argument(arg: &Arg) -> String {
    let takes_values = arg.get_action().takes_values();
    let flags =
        [arg.get_short().map(|short| format!("-{short},")), arg.get_long().map(|long| format!("--{long}"))];
    let value = arg.get_value_names().filter(|_| takes_values).map(|names| names.join(" "));
    let name: Vec<_> = flags.into_iter().flatten().chain(value).collect();

    let help = arg.get_long_help().or(arg.get_help()).map_or_default(ToString::to_string);
    let mut sentences = vec![help.trim_end_matches('.').replace("\n\n", " ")];
    let choices = arg.get_possible_values().into_iter().filter(|choice| !choice.is_hide_set());
    let choices: Vec<_> = choices.map(|choice| format!("`{}`", choice.get_name())).collect();
    if !choices.is_empty() {
        sentences.push(format!("One of {}", choices.join(", ")));
    }
    let default = arg.get_default_values().first().filter(|default| takes_values && !default.is_empty());
    sentences.extend(default.map(|default| format!("Default: `{}`", default.display())));
    sentences.extend(arg.get_env().map(|name| format!("Variable: `{}`", name.display())));
    row(&[&format!("`{}`", name.join(" ").trim_end_matches(',')), &sentences.join(". ")])
}

/// Returns the paragraphs of the text below the options. Indented lines are examples or tables.
fn notes(text: &str) -> Vec<String> {
    let lines: Vec<_> = text.lines().collect();
    let blocks = lines.chunk_by(|one, next| one.starts_with(' ') && next.starts_with(' '));
    let paragraph = |block: String| match block.strip_prefix("  ") {
        Some(code) => format!("```text\n{}\n```\n", code.replace("\n  ", "\n")),
        None => block + "\n",
    };
    blocks.map(|block| block.join("\n")).filter(|block| !block.is_empty()).map(paragraph).collect()
}

/// Returns the paragraphs on a command and on its subcommands.
fn section(command: &Command) -> Vec<String> {
    let name = command.get_bin_name().unwrap();
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let usage = command.clone().render_usage().to_string().replace("Usage: ", "").replace("\n       ", "\n");
    let mut paragraphs = vec![
        format!("{} {name}\n", "#".repeat(name.split(' ').count() + 1)),
        format!("{}.\n", about.trim_end_matches('.')),
        format!("```text\n{usage}\n```\n"),
    ];
    let is_own = |arg: &&Arg| {
        !arg.is_hide_set() && arg.get_id() != "help" && arg.get_help_heading() != Some("Client options")
    };
    let rows: String = command.get_arguments().filter(is_own).map(argument).collect();
    if ["setstone serve", "setstone etcd"].contains(&name) {
        paragraphs.push("[Configuration](../configuration.md) lists its flags.\n".into());
    } else if !rows.is_empty() {
        paragraphs.push(format!("| Argument | Meaning |\n|---|---|\n{rows}"));
    }
    let below = command.get_after_long_help().or(command.get_after_help());
    paragraphs.extend(notes(&below.map_or_default(ToString::to_string)));
    let subcommands = command.get_subcommands().filter(|sub| !sub.is_hide_set());
    paragraphs.extend(subcommands.flat_map(section));
    paragraphs
}

#[test]
fn the_command_reference_is_what_the_code_says() {
    // The tools are omitted, because they depend on the features of the build.
    let mut root = help::with_whole_paragraphs(Cli::command()).disable_help_subcommand(true);
    root.build();
    let (mut index, mut paragraphs) = (row(&["Group", "Commands"]) + "|---|---|\n", Vec::new());
    for (heading, commands) in help::groups(&root) {
        let names = commands.iter().map(|command| command.get_name());
        let links: Vec<_> = names.map(|name| format!("[{name}](#setstone-{name})")).collect();
        index += &row(&[heading, &links.join(" · ")]);
        paragraphs.push(format!("## {heading}\n"));
        paragraphs.extend(commands.into_iter().flat_map(section));
    }
    paragraphs.extend(section(root.find_subcommand("etcdctl").unwrap()));
    assert_generated("docs/reference/commands.md", &[("commands", index + "\n" + &paragraphs.join("\n"))]);
}

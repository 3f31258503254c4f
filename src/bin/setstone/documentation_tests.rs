//! Holds the documentation to the code: the generated tables, and the commands in examples.
//!
//! After a change of a flag, a help text, a problem code, an alert or a limit, `UPDATE_DOCS=1 cargo test --bin setstone`
//! writes their tables again.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

mod commands_tests;
mod limits_tests;
mod problems_tests;

use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use setstone::internal::settings::{GROUPS, InEtcd, Setting};

use super::etcdctl::call::Call;
use super::server::etcd;
use super::{Cli, command, exit};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// A row of a table. A bar inside a cell would end it.
fn row(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

/// A table with its heading.
fn table<const N: usize>(heading: [&str; N], rows: &[[&str; N]]) -> String {
    let rows: String = rows.iter().map(|cells| row(cells)).collect();
    format!("{}{}|\n{rows}", row(&heading), "|---".repeat(N))
}

/// Describes where a setting differs from those that are the same everywhere.
fn elsewhere(setting: &Setting) -> String {
    let in_etcd = match setting.in_etcd {
        InEtcd::Instead(_) if etcd::reference().contains(&format!("\n| `--{}` |", setting.name)) => {
            "[etcd's own flag](#setstone-etcd) in `etcd`".to_owned()
        }
        InEtcd::Instead(_) => "not in `etcd`".to_owned(),
        InEtcd::Flag { name, .. } if name != setting.name => format!("`--{name}` in `etcd`"),
        InEtcd::Flag { default: "", .. } => String::new(),
        InEtcd::Flag { default, .. } => format!("default `{default}` in `etcd`"),
    };
    let parts = [in_etcd.as_str(), if setting.is_of_process { "not in the library" } else { "" }];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("; ")
}

fn serve() -> String {
    let group = |(heading, settings): (&str, &[Setting])| {
        let mut table = format!(
            "### {heading}\n\n{}|---|---|---|---|\n",
            row(&["Flag", "Default", "Meaning", "Elsewhere"])
        );
        for setting in settings {
            let flag = format!("`--{} {}`", setting.name, setting.value).replace(" `", "`");
            let default = format!("`{}`", setting.default).replace("``", "");
            table += &row(&[&flag, &default, setting.help, &elsewhere(setting)]);
        }
        table
    };
    GROUPS.map(group).join("\n")
}

fn clients() -> String {
    use clap::CommandFactory as _;

    let mut table = row(&["Flag", "Variable", "Meaning"]) + "|---|---|---|\n";
    for argument in Cli::command().get_arguments().filter(|arg| arg.is_global_set() && !arg.is_hide_set()) {
        let value = argument.get_value_names().filter(|_| argument.get_action().takes_values());
        let value = value.map_or_default(|names| format!(" {}", names.join(" ")));
        let flag = format!("`--{}{value}`", argument.get_long().unwrap());
        let variable = argument.get_env().map(|name| format!("`{}`", name.to_string_lossy()));
        let help = argument.get_help().unwrap().to_string();
        table += &row(&[&flag, &variable.unwrap_or_default(), &help]);
    }
    table
}

fn exit_codes() -> String {
    let mut table = row(&["Code", "Meaning"]) + "|---|---|\n";
    for line in exit::HELP.lines().skip(1) {
        let (code, meaning) = line.trim().split_once(' ').unwrap();
        table += &row(&[code, meaning.trim()]);
    }
    table
}

/// Checks that a page has each generated text between the marks that name it. With `UPDATE_DOCS`, puts it there.
fn assert_generated(path: &str, texts: &[(&str, String)]) {
    let page = std::fs::read_to_string(root().join(path)).unwrap();
    let mut updated = page.clone();
    for (name, text) in texts {
        let begin = format!("<!-- generated: {name} -->\n");
        let start = updated.find(&begin).unwrap_or_else(|| panic!("{path} has no {begin}")) + begin.len();
        let end = start + updated[start..].find("<!-- end -->").unwrap();
        updated.replace_range(start..end, &format!("\n{text}\n"));
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(root().join(path), updated).unwrap();
    } else {
        assert!(page == updated, "run `UPDATE_DOCS=1 cargo test --bin setstone` and commit {path}");
    }
}

#[test]
fn the_configuration_page_is_what_the_code_says() {
    assert_generated(
        "docs/configuration.md",
        &[
            ("serve", serve()),
            ("clients", clients()),
            ("etcd", etcd::reference()),
            ("exit codes", exit_codes()),
        ],
    );
}

fn pages() -> Vec<PathBuf> {
    let mut pages: Vec<PathBuf> =
        ["README.md", "SECURITY.md", "k8s/README.md"].map(|page| root().join(page)).into();
    for folder in ["docs", "docs/design", "docs/reference"] {
        let entries = std::fs::read_dir(root().join(folder)).unwrap().map(|entry| entry.unwrap().path());
        pages.extend(entries.filter(|path| path.extension().is_some_and(|extension| extension == "md")));
    }
    // The examples of help texts have explanations on the same line.
    pages.retain(|page| !page.ends_with("reference/commands.md"));
    pages
}

/// The words of a `setstone` command in a line of an example, with a value for each placeholder. Lines with an
/// ellipsis or with alternatives are no commands.
fn documented_command(line: &str) -> Option<Vec<String>> {
    // There, a variable names the source.
    let is_in_copier = line.contains("deployment/setstone-standby");
    let line =
        line.trim().trim_start_matches("$ ").split("  #").next()?.split([';', '<', '>', '&']).next()?;
    let line = match line.split_once(" -- setstone ") {
        Some((before, words)) if before.starts_with("kubectl exec") => format!("setstone {words}"),
        _ => line.to_owned(),
    };
    if !line.starts_with("setstone ")
        || line.starts_with("setstone = ")
        || line.contains(['…', '|', '[', '('])
    {
        return None;
    }
    let value = |word: &str| match word {
        "ID" | "\"$lease\"" => "7".to_owned(),
        "\"$HISTORY\"" => "5f2a9c0d11e04b7a".to_owned(),
        "\"$TIME\"" => "2026-01-31T06:00:00Z".to_owned(),
        "N" | "\"$REVISION\"" => "3".to_owned(),
        word => word.trim_matches('\\').to_owned(),
    };
    let mut words: Vec<String> = line
        .replace("'1 hour ago'", "@1")
        .split_whitespace()
        .map(value)
        .filter(|word| !word.is_empty())
        .collect();
    // In a pod, and beside a member, a variable names it.
    let needs_directory =
        ["recover", "bootstrap"].contains(&words.get(1)?.as_str()) || line.contains(" reset-root ");
    if needs_directory && !line.contains("--data-dir") {
        words.extend(["--data-dir".into(), "/data".into()]);
    }
    if is_in_copier && words[1] == "standby" {
        words.extend(["--from".into(), "east:2379".into()]);
    }
    Some(words)
}

#[test]
fn documented_commands_are_accepted() {
    let (mut seen, mut wrong) = (0, Vec::new());
    for page in pages() {
        let text = std::fs::read_to_string(&page).unwrap();
        let mut fenced = false;
        for line in text.lines() {
            if line.starts_with("```") {
                fenced = !fenced;
            }
            if !fenced && !line.starts_with("    ") {
                continue;
            }
            let Some(words) = documented_command(line) else { continue };
            if words[1] == "etcd" {
                continue;
            }
            seen += 1;
            let call = Call::new(words.iter().map(Into::into));
            if let Err(error) = call.parse(command)
                && !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion)
            {
                wrong.push(format!("{}: {line}\n{error}", page.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(seen > 20, "only {seen} commands were found");
}

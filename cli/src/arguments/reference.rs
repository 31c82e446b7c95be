//! Renders `docs/reference/cli.md` from the definition of the command line.

use clap::{Arg, Command};

use super::groups::{GROUPS, members};

const INTRODUCTION: &str = "\
# Command-line reference

<!-- Generated from the code. To update it, run `REMUDA_BLESS=1 cargo test -p remuda-cli --bin remuda reference`. -->

`remuda COMMAND --help` prints the same text. A command exits with 0 on success, 1 on failure and 2 on wrong usage.
Exit code 2 also means changes in a `--plan`, or a critical problem in `remuda status`.
";

pub fn page(mut root: Command) -> String {
    root.build();
    let mut text = INTRODUCTION.to_owned();
    text.push_str("\n| Topic | Commands |\n|---|---|\n");
    for (heading, names) in GROUPS {
        let links: Vec<String> = names.iter().map(|name| format!("[`{name}`](#remuda-{name})")).collect();
        text.push_str(&format!("| {heading} | {} |\n", links.join(", ")));
    }
    text.push_str("\n## Global options\n");
    text.push_str(&options(root.get_arguments().filter(|arg| arg.is_global_set())));
    for (heading, names) in GROUPS {
        text.push_str(&format!("\n## {heading}\n"));
        for command in members(&root, names) {
            text.push_str(&section(command, "remuda", "###"));
        }
    }
    text
}

fn section(command: &Command, parent: &str, level: &str) -> String {
    let path = format!("{parent} {}", command.get_name());
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let usage = command.clone().render_usage().to_string();
    let usage: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    let about = prose(about.trim_end_matches('.'));
    let mut text = format!("\n{level} {path}\n\n{about}.\n\n```text\n{}\n```\n", usage.join("\n"));
    let aliases: Vec<String> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
    if !aliases.is_empty() {
        text.push_str(&format!("\nAliases: {}\n", aliases.join(", ")));
    }
    text.push_str(&options(command.get_arguments().filter(|arg| !arg.is_global_set() && arg.get_id() != "help")));
    if let Some(examples) = command.get_after_help() {
        text.push_str(&format!("\n```text\n{examples}\n```\n"));
    }
    for child in command.get_subcommands().filter(|child| !child.is_hide_set() && child.get_name() != "help") {
        text.push_str(&section(child, &path, "####"));
    }
    text
}

fn options<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let row = |arg| format!("| `{}` | {} |\n", cell(&synopsis(arg)), cell(&prose(&description(arg))));
    let rows: String = args.filter(|arg| !arg.is_hide_set()).map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| Argument | Description |\n|---|---|\n{rows}") }
}

fn synopsis(arg: &Arg) -> String {
    match (arg.get_short(), arg.get_long()) {
        (Some(short), Some(_)) => format!("-{short}, {arg}"),
        _ => arg.to_string(),
    }
}

fn description(arg: &Arg) -> String {
    let mut text = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut add = |label: &str, values: Vec<String>| {
        if !values.is_empty() {
            text.push_str(&format!(" [{label}: `{}`]", values.join("`, `")));
        }
    };
    if arg.get_action().takes_values() {
        let values = arg.get_possible_values();
        add(
            "values",
            values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name().into()).collect(),
        );
        if !arg.is_hide_default_value_set() {
            add("default", arg.get_default_values().iter().map(|value| value.display().to_string()).collect());
        }
    }
    add("aliases", arg.get_visible_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")).collect());
    add("variable", arg.get_env().map(|name| name.display().to_string()).into_iter().collect());
    text
}

/// Escapes the characters that Markdown would interpret outside code spans.
fn prose(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| match index % 2 {
        0 => part.replace('<', "\\<").replace('*', "\\*"),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(escape).collect::<Vec<_>>().join("`")
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}

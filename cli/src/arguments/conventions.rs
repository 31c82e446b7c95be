//! The spellings that all commands share. They are added to the whole command tree, so a new command gets them too.

use clap::{Arg, Command};

/// The two verbs that make an object.
pub const CREATION_VERBS: [&str; 2] = ["add", "create"];
/// The two verbs that list objects.
pub const LISTING_VERBS: [&str; 2] = ["ls", "list"];

/// Adds the shared spellings to `command` and all commands below it.
pub fn apply(mut command: Command) -> Command {
    if let [missing] = CREATION_VERBS.into_iter().filter(|verb| !is_called(&command, verb)).collect::<Vec<_>>()[..] {
        command = command.visible_alias(missing);
    }
    if command.get_name() == "inspect" {
        let output = Arg::new("output").short('o').long("output").value_name("FORMAT");
        command = command.arg(output.help("Output format").value_parser(["json"]).default_value("json"));
    }
    let takes_words = command.has_subcommands() || command.get_positionals().next().is_some();
    if is_listing(&command) && !is_called(&command, "ls") && !takes_words {
        command = command.arg(Arg::new("ls").value_parser(LISTING_VERBS).hide(true));
    }
    command.mut_subcommands(apply)
}

pub fn is_called(command: &Command, word: &str) -> bool {
    command.get_name() == word || command.get_all_aliases().any(|alias| alias == word)
}

pub fn is_listing(command: &Command) -> bool {
    is_called(command, "ls") || command.get_about().is_some_and(|about| about.to_string().starts_with("List "))
}

#[cfg(all(test, feature = "host"))]
mod tests;

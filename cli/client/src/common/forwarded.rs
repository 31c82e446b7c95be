//! A group of flags that can be passed on to another process exactly as the user typed them.

use std::ffi::OsString;
use std::ops::Deref;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, FromArgMatches};

/// The parsed flags of `T`, together with the command-line words that produced them.
///
/// The words come from clap's definition of `T`, so a flag that is added to `T` is forwarded without further code.
/// Values from environment variables become flags. Defaults are left to the receiving process.
#[derive(Clone, Debug)]
pub struct Forwarded<T> {
    parsed: T,
    /// The long name of each flag that was given, and its words.
    flags: Vec<(String, Vec<OsString>)>,
}

impl<T> Forwarded<T> {
    /// The words of all flags except those whose long name is in `replaced`.
    pub fn words_except(&self, replaced: &[&str]) -> Vec<OsString> {
        self.words_where(|long| !replaced.contains(&long))
    }

    /// The words of the flags whose long name passes the test.
    pub fn words_where(&self, is_kept: impl Fn(&str) -> bool) -> Vec<OsString> {
        let kept = self.flags.iter().filter(|(long, _)| is_kept(long));
        kept.flat_map(|(_, words)| words.iter().cloned()).collect()
    }

    /// The long names of the flags that were given.
    pub fn names(&self) -> Vec<&str> {
        self.flags.iter().map(|(long, _)| long.as_str()).collect()
    }
}

impl<T: clap::Args> Forwarded<T> {
    /// Parses words that were stored or forwarded. The error is one line.
    pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Self, String> {
        let command = T::augment_args(Command::new("forwarded").no_binary_name(true).disable_help_flag(true));
        let parsed = command.try_get_matches_from(words).and_then(|matches| Self::from_arg_matches(&matches));
        parsed.map_err(|error| error.to_string().lines().next().unwrap_or_default().replace("error: ", ""))
    }
}

impl<T> Deref for Forwarded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.parsed
    }
}

impl<T: clap::Args> FromArgMatches for Forwarded<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let definition = T::augment_args(Command::new("forwarded"));
        let flags = definition.get_arguments().filter_map(|arg| given(arg, matches)).collect();
        Ok(Self { parsed: T::from_arg_matches(matches)?, flags })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl<T: clap::Args> clap::Args for Forwarded<T> {
    fn augment_args(command: Command) -> Command {
        T::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        T::augment_args_for_update(command)
    }
}

fn given(arg: &Arg, matches: &ArgMatches) -> Option<(String, Vec<OsString>)> {
    let (id, long) = (arg.get_id().as_str(), arg.get_long()?);
    if matches.value_source(id)? == ValueSource::DefaultValue {
        return None;
    }
    let words = if arg.get_action().takes_values() {
        matches.get_raw(id)?.flat_map(|value| flag(long, value)).collect()
    } else {
        matches.get_flag(id).then(|| vec![format!("--{long}").into()])?
    };
    Some((long.to_owned(), words))
}

/// `--long VALUE`, or `--long=VALUE` if the value is empty or would be mistaken for a flag.
pub fn flag(long: &str, value: impl Into<OsString>) -> Vec<OsString> {
    let value = value.into();
    if value.is_empty() || value.as_encoded_bytes().starts_with(b"-") {
        let mut word = OsString::from(format!("--{long}="));
        word.push(value);
        return vec![word];
    }
    vec![format!("--{long}").into(), value]
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, PartialEq, clap::Args)]
    struct Group {
        #[arg(long = "label")]
        labels: Vec<String>,
        #[arg(long)]
        verbose: bool,
        #[arg(long, default_value_t = 7)]
        size: u32,
    }

    #[derive(Parser)]
    struct Program {
        #[command(flatten)]
        group: Forwarded<Group>,
        #[arg(long)]
        other: bool,
    }

    #[test]
    fn forwarded_words_parse_to_the_same_values() {
        let first = Program::parse_from(["p", "--label", "a b", "--other", "--verbose", "--label=-c", "--label="]);
        let words = first.group.words_except(&[]);
        assert_eq!(words, ["--label", "a b", "--label=-c", "--label=", "--verbose"]);
        let second = Program::parse_from([vec!["p".into()], words].concat());
        assert_eq!(*second.group, *first.group);
        assert!(first.other && !second.other);
    }

    #[test]
    fn defaults_and_replaced_flags_are_left_out() {
        assert!(Program::parse_from(["p"]).group.words_except(&[]).is_empty());
        let program = Program::parse_from(["p", "--size", "7", "--verbose"]);
        assert_eq!(program.group.words_except(&["verbose"]), ["--size", "7"]);
    }
}

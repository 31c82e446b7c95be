//! Shows what a command will stop or delete, and asks for confirmation on a terminal.

use std::io::IsTerminal;

use crate::common::escape::{self, errln};
use crate::common::failure::{Context, Failure};

/// Names in one line of a summary. The rest is counted.
const NAMES_MAX: usize = 8;

/// `--yes`, on every command that asks.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub struct Confirm {
    /// Do not ask for confirmation on a terminal
    #[arg(short, long)]
    pub yes: bool,
}

/// What a command is about to do.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Impact {
    pub lines: Vec<String>,
    /// Data or the last replica of a service is affected.
    pub is_destructive: bool,
}

impl Confirm {
    /// Whether there is a user who sees a question and can answer it.
    pub fn is_interactive(self) -> bool {
        !self.yes && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    /// Prints the impact on standard error and, if it is destructive, asks the user. Returns whether it asked.
    ///
    /// # Errors
    ///
    /// If the user declines, or could not be shown the impact. A script continues without the summary.
    pub fn check(self, impact: Result<Impact, Failure>, question: &str) -> Result<bool, Failure> {
        let impact = match impact {
            Ok(impact) => impact,
            Err(failure) if self.is_interactive() => return Err(failure),
            Err(_) => return Ok(false),
        };
        self.ask(&impact, question)
    }

    /// Like [`Confirm::check`], but a script may cause a destructive impact only with `--yes`.
    pub fn require(self, impact: &Impact, question: &str) -> Result<(), Failure> {
        if self.ask(impact, question)? || self.yes || !impact.is_destructive {
            return Ok(());
        }
        Err(Failure::new("there is no terminal to ask for confirmation; nothing was changed")
            .advice("confirm with --yes"))
    }

    fn ask(self, impact: &Impact, question: &str) -> Result<bool, Failure> {
        for line in &impact.lines {
            errln!("{line}");
        }
        if !impact.is_destructive || !self.is_interactive() {
            return Ok(false);
        }
        eprint!("{} [y/N] ", escape::line(question));
        let mut answer = String::new();
        if std::io::stdin().read_line(&mut answer).cannot("read the answer")? == 0 {
            eprintln!();
        }
        match answer.trim().to_ascii_lowercase().as_str() {
            "y" | "yes" => Ok(true),
            _ => Err(Failure::new("cancelled; nothing was changed")),
        }
    }
}

impl Impact {
    /// For a server that cannot describe the impact: the user is asked in any case.
    pub fn unknown(line: String) -> Self {
        Self { lines: vec![line], is_destructive: true }
    }

    pub fn extend(&mut self, other: Impact) {
        self.lines.extend(other.lines);
        self.is_destructive |= other.is_destructive;
    }
}

/// `a, b, c`, or `a, b, c and 5 more` for a long list.
pub fn listed(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((shown, rest)) if !rest.is_empty() => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

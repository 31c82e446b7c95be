//! Reads passwords and secrets from a file or the terminal, so that they never appear in the process list.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::{Path, PathBuf};

use crate::command::backup::passphrase::read_hidden;
use crate::common::failure::{Context, Failure};

const SECRET_MAX_BYTES: u64 = 4096;

#[derive(clap::Args)]
pub struct PasswordArgs {
    /// Read the password from this file, or from standard input for `-` [default: ask on the terminal]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Read the password from standard input
    #[arg(long, conflicts_with = "password_file")]
    pub password_stdin: bool,
}

impl PasswordArgs {
    pub fn path(&self) -> Option<&Path> {
        self.password_file.as_deref().or(self.password_stdin.then(|| Path::new("-")))
    }

    pub fn existing(&self) -> Result<String, Failure> {
        self.path().map_or_else(|| ask("Password", "--password-file"), |path| read(path, "Password"))
    }

    /// Asks twice on a terminal.
    pub fn chosen(&self) -> Result<String, Failure> {
        if let Some(path) = self.path() {
            return read(path, "New password");
        }
        let password = ask("New password", "--password-file")?;
        if ask("Repeat the password", "--password-file")? != password {
            return Err(Failure::new("the passwords differ; nothing was changed"));
        }
        Ok(password)
    }
}

/// The content of a file, or of standard input for `-`, without its final line break.
pub fn read(path: &Path, prompt: &str) -> Result<String, Failure> {
    let action = format!("read {}", path.display());
    let input: Box<dyn Read> = match path.to_str() {
        Some("-") if io::stdin().is_terminal() => return checked(&read_hidden(prompt)?),
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(path).cannot(&action)?),
    };
    let mut text = String::new();
    input.take(SECRET_MAX_BYTES + 1).read_to_string(&mut text).cannot(&action)?;
    checked(&text)
}

/// `flag` is the alternative for scripts.
pub fn ask(prompt: &str, flag: &str) -> Result<String, Failure> {
    if !io::stdin().is_terminal() {
        let message = "a password is needed, and there is no terminal to ask for it";
        return Err(Failure::usage(message).advice(format!("give it with {flag} FILE")));
    }
    checked(&read_hidden(prompt)?)
}

fn checked(text: &str) -> Result<String, Failure> {
    match text.trim_end_matches(['\r', '\n']) {
        _ if text.len() as u64 > SECRET_MAX_BYTES => Err(Failure::usage("the password or secret is longer than 4 KiB")),
        "" => Err(Failure::usage("the password or secret is empty")),
        secret => Ok(secret.to_owned()),
    }
}

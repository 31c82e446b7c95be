//! Reads the passphrase of a backup from a file or from the terminal.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::Path;

use nix::sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr};

use crate::common::failure::{Context, Failure};

/// A larger file is not a passphrase.
const PASSPHRASE_MAX_BYTES: usize = 4096;

/// The content of a file, or of standard input for `-`, without its final line break.
pub fn read(path: &Path) -> Result<String, Failure> {
    let action = format!("read the passphrase from {}", path.display());
    let input: Box<dyn Read> = match path.to_str() {
        Some("-") if io::stdin().is_terminal() => return ask("Passphrase"),
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(path).cannot(&action)?),
    };
    let mut text = String::new();
    input.take(PASSPHRASE_MAX_BYTES as u64 + 1).read_to_string(&mut text).cannot(&action)?;
    checked(&text)
}

/// Asks twice, because a typing error would make the backup useless.
pub fn ask_new() -> Result<String, Failure> {
    let passphrase = ask("Passphrase")?;
    if ask("Repeat the passphrase")? != passphrase {
        return Err(Failure::new("the passphrases differ; no backup was written"));
    }
    Ok(passphrase)
}

/// Reads a line from the terminal without showing it.
pub fn ask(prompt: &str) -> Result<String, Failure> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        return Err(Failure::usage("the encrypted backup needs a passphrase, and there is no terminal to ask for it")
            .advice("give it with --passphrase-file FILE"));
    }
    checked(&read_hidden(prompt)?)
}

/// Reads a line from standard input, which must be a terminal, without showing it.
pub fn read_hidden(prompt: &str) -> Result<String, Failure> {
    let (stdin, action) = (io::stdin(), "read from the terminal");
    let before = tcgetattr(stdin.as_fd()).cannot(action)?;
    let mut hidden = before.clone();
    hidden.local_flags.remove(LocalFlags::ECHO);
    tcsetattr(stdin.as_fd(), SetArg::TCSANOW, &hidden).cannot(action)?;
    eprint!("{prompt}: ");
    let mut line = String::new();
    let read = stdin.read_line(&mut line);
    eprintln!();
    tcsetattr(stdin.as_fd(), SetArg::TCSANOW, &before).cannot(action)?;
    read.cannot(action)?;
    Ok(line)
}

fn checked(text: &str) -> Result<String, Failure> {
    if text.len() > PASSPHRASE_MAX_BYTES {
        return Err(Failure::usage(format!("the passphrase is longer than {PASSPHRASE_MAX_BYTES} bytes")));
    }
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(Failure::usage("the passphrase is empty")),
        passphrase => Ok(passphrase.to_owned()),
    }
}

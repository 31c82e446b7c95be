//! Runs the programs that manage firewall rules.

use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

/// Runs `program` with `input` on its standard input and returns its output. A failure carries its error message.
pub(super) fn run(program: &str, arguments: &[&str], input: &str) -> io::Result<String> {
    let mut command = Command::new(program);
    let child = command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child
        .map_err(|error| io::Error::new(error.kind(), format!("cannot start {program} (is it installed?): {error}")))?;
    // If the program ends early, its status explains more than the broken pipe.
    let written = child.stdin.take().map_or(Ok(()), |mut stdin| stdin.write_all(input.as_bytes()));
    let output = child.wait_with_output()?;
    if output.status.success() {
        return written.map(|()| String::from_utf8_lossy(&output.stdout).into_owned());
    }
    if output.status.signal().is_some() {
        return Err(io::Error::other(format!("{program} was ended by {}", output.status)));
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signal_is_reported_even_if_the_input_was_not_read() {
        let error = run("sh", &["-c", "kill -KILL $$"], &"x".repeat(1 << 20)).unwrap_err();
        assert_eq!(error.to_string(), "sh was ended by signal: 9 (SIGKILL)");
    }
}

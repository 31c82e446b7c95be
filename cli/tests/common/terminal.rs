//! Runs a command on a pseudo-terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::process::Command;

use nix::pty::openpty;

pub const QUESTION: &str = "[y/N]";

/// Runs a command on a terminal and types `answer` if it asks. Returns the exit code and the terminal's output.
pub fn run_on_terminal(mut command: Command, answer: &str) -> (i32, String) {
    let terminal = openpty(None, None).expect("a pseudo-terminal");
    // These descriptors are closed on exec. Those of `openpty` would stay open in the processes of other tests.
    let (mut master, slave) = (File::from(terminal.master.try_clone().expect("a copy")), terminal.slave.try_clone());
    let slave = slave.expect("a copy");
    drop(terminal);
    let end = || slave.try_clone().expect("a copy");
    let mut child = command.stdin(end()).stdout(end()).stderr(end()).spawn().expect("remuda starts");
    drop((command, slave));
    let (mut output, mut buffer, mut has_answered) = (String::new(), [0; 4096], false);
    // The read fails with EIO once the command has ended.
    while let Ok(count @ 1..) = master.read(&mut buffer) {
        output.push_str(&String::from_utf8_lossy(&buffer[..count]));
        if output.contains(QUESTION) && !std::mem::replace(&mut has_answered, true) {
            master.write_all(answer.as_bytes()).expect("the answer is typed");
        }
    }
    (child.wait().expect("it ends").code().unwrap_or(-1), output)
}

//! Detects whether the server's standard output goes to a log that must not contain a join token.

use std::io::IsTerminal;
use std::path::Path;

/// Docker and Podman create these in every container.
const CONTAINER_FILES: [&str; 2] = ["/.dockerenv", "/run/.containerenv"];

#[derive(Clone, Copy)]
enum Output {
    File,
    Terminal,
    /// A pipe or a socket.
    Stream,
}

/// Whether the journal or a container's log may receive the output.
pub(super) fn is_collected() -> bool {
    let output = match std::fs::metadata("/proc/self/fd/1") {
        Ok(metadata) if metadata.is_file() => Output::File,
        _ if std::io::stdout().is_terminal() => Output::Terminal,
        _ => Output::Stream,
    };
    let is_in_container = CONTAINER_FILES.iter().any(|path| Path::new(path).exists());
    output.is_collected(std::env::var_os("JOURNAL_STREAM").is_some(), is_in_container)
}

impl Output {
    fn is_collected(self, has_journal: bool, is_in_container: bool) -> bool {
        match self {
            Output::File => false,
            // The engine also logs the terminal of `docker run -t`.
            Output::Terminal => is_in_container,
            // A pipe can lead there through another program, so the stream's inode proves nothing.
            Output::Stream => has_journal || is_in_container,
        }
    }
}

#[test]
fn only_the_journal_and_the_log_of_a_container_are_collected() {
    let all = [Output::File, Output::Terminal, Output::Stream];
    let collected = |has_journal, is_in_container| all.map(|output| output.is_collected(has_journal, is_in_container));
    assert_eq!(collected(false, false), [false; 3]);
    assert_eq!(collected(true, false), [false, false, true]);
    assert_eq!(collected(false, true), [false, true, true]);
}

//! The logs of the server and the agent in this machine's journal, for the support bundle.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use super::redact::Redactor;

pub(super) const UNITS: [&str; 2] = ["remuda-server", "remuda-agent"];
/// These limits keep the log of a unit near 2 million characters at most.
const LINES_MAX: usize = 2_000;
const MESSAGE_MAX_CHARS: usize = 1_000;
/// Searching a large journal on a slow disk can take minutes.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The newest lines of a unit, redacted. `None` if there is no journal, it is not readable or it has no such lines.
pub(super) async fn read(unit: &str, redactor: &Redactor) -> Option<String> {
    let mut command = Command::new("journalctl");
    command.args(["--quiet", "--no-pager", "--utc", "--output=short-iso", "--unit", unit]);
    command.arg(format!("--lines={LINES_MAX}")).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(TIMEOUT, command.output()).await.ok()?.ok()?;
    let journal = String::from_utf8_lossy(&output.stdout);
    let text: String = journal.lines().filter_map(|line| redacted(line, redactor)).collect();
    (!text.is_empty()).then_some(text)
}

/// Takes `TIME HOST PROGRAM[PID]: MESSAGE`. Debug messages and the further lines of a message can contain anything, so
/// they are left out.
fn redacted(line: &str, redactor: &Redactor) -> Option<String> {
    let (source, message) = line.split_once("]: ").filter(|_| line.starts_with(|c: char| c.is_ascii_digit()))?;
    let is_systemd = source.ends_with(" systemd[1");
    let is_panic = message.starts_with("thread '") && message.contains(" panicked at ");
    let is_kept = is_systemd
        || matches!(message.split_whitespace().nth(1), Some("INFO" | "WARN" | "ERROR"))
        || message.starts_with("error: ")
        || is_panic;
    is_kept.then(|| {
        // No value of a spec is in systemd's messages, a panic's location, or the time, level and module of a line.
        let plain = Redactor::default();
        let message = match message.split_once(": ") {
            _ if !redactor.lacks_specs => redactor.log_message(message),
            _ if is_systemd || (is_panic && message.ends_with(':')) => plain.log_message(message),
            Some((head, text)) if is_head(head) => {
                format!("{}: {}", plain.log_message(head), redactor.log_message(text))
            }
            _ => redactor.log_message(message),
        };
        format!("{source}]: {}\n", message.chars().take(MESSAGE_MAX_CHARS).collect::<String>())
    })
}

/// Whether `text` is `TIME LEVEL MODULE`.
fn is_head(text: &str) -> bool {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [time, "INFO" | "WARN" | "ERROR", module] = words[..] else { return false };
    remuda_api::moment::unix_ns(time).is_some() && module.chars().all(|c| c.is_ascii_alphanumeric() || "_:".contains(c))
}

#[cfg(test)]
mod status_ui {
    use super::*;

    #[test]
    fn a_long_message_is_cut_at_a_character() {
        let line = format!("2026-01-31T12:00:00+0000 h1 remuda[7]: error: {}", "é".repeat(5 * MESSAGE_MAX_CHARS));
        let kept = redacted(&line, &Redactor::default()).unwrap();
        assert_eq!(kept.split_once("]: ").unwrap().1.trim_end().chars().count(), MESSAGE_MAX_CHARS);
    }
}

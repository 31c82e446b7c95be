//! Collects the problems and the summary of each area.

use remuda_api::resource::status::{Severity, StatusCheck, StatusProblem};

/// A reason can list every host of a large fleet.
const MESSAGE_MAX_CHARS: usize = 300;

#[derive(Default)]
pub(super) struct Findings {
    pub checks: Vec<StatusCheck>,
    pub problems: Vec<StatusProblem>,
}

impl Findings {
    /// Adds a problem to the area that [`Findings::conclude`] names next. Only the first line of `message` is kept.
    pub fn add(&mut self, severity: Severity, object: &str, message: &str, fix: String) {
        let mut chars = message.lines().next().unwrap_or_default().chars();
        let mut message: String = chars.by_ref().take(MESSAGE_MAX_CHARS).collect();
        if chars.next().is_some() {
            // The support bundle redacts whole values, and would not recognise the start of one.
            message.truncate(message.rfind(' ').unwrap_or(message.len()));
            message.push('…');
        }
        self.problems.push(StatusProblem { severity, area: String::new(), object: object.to_owned(), message, fix });
    }

    pub fn conclude(&mut self, area: &str, summary: String) {
        let mut severity = Severity::Ok;
        for problem in self.problems.iter_mut().rev().take_while(|problem| problem.area.is_empty()) {
            problem.area = area.to_owned();
            severity = severity.max(problem.severity);
        }
        self.checks.push(StatusCheck { area: area.to_owned(), severity, summary });
    }
}

/// `3 of 5 ready, 2 dead`. Counts of zero are left out of `others`.
pub(super) fn tally(good: u32, total: u32, word: &str, others: &[(u32, &str)]) -> String {
    let others = others.iter().filter(|(count, _)| *count > 0).map(|(count, word)| format!(", {count} {word}"));
    format!("{good} of {total} {word}{}", others.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_cut_between_words() {
        let (mut findings, start) = (Findings::default(), "é".repeat(MESSAGE_MAX_CHARS - 5));
        findings.add(Severity::Ok, "web", &format!("{start} hunter2hunter2"), String::new());
        assert_eq!(findings.problems[0].message, format!("{start}…"));
    }
}

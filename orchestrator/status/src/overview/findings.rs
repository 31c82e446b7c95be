//! Collects the problems and the summary of each area.

use std::collections::{BTreeMap, HashMap, HashSet};

use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::{Severity, StatusCheck, StatusProblem};

/// A reason can list every host of a large fleet.
const MESSAGE_MAX_CHARS: usize = 300;

#[derive(Default)]
pub(super) struct Findings {
    pub checks: Vec<StatusCheck>,
    pub problems: Vec<StatusProblem>,
    /// By node ID, the problem that explains why containers on the host do not work.
    pub host_faults: BTreeMap<u32, String>,
}

/// A problem that has just been added.
pub(super) struct Added<'a>(&'a mut StatusProblem);

impl Added<'_> {
    /// Distinguishes the problems of one kind that an object can have at the same time.
    pub fn part(self, part: &str) -> Self {
        self.0.id = format!("{}:{}", self.0.id, first_words(part));
        self
    }

    /// The ID may be of a problem that is added later. It has no effect if that problem does not exist.
    pub fn caused_by(self, id: Option<String>) -> Self {
        self.0.caused_by = id;
        self
    }

    pub fn unknown(self, is_unknown: bool) -> Self {
        self.0.is_unknown = is_unknown;
        self
    }

    pub fn id(self) -> String {
        self.0.id.clone()
    }
}

impl Findings {
    /// Adds a problem to the area that [`Findings::conclude`] names next. Only the first line of `message` is kept.
    pub fn add(
        &mut self,
        kind: ProblemKind,
        severity: Severity,
        object: &str,
        message: &str,
        fix: String,
    ) -> Added<'_> {
        let (id, kind, object, message) = (kind.id(object), kind.name().into(), object.into(), first_words(message));
        let at = self.problems.len();
        self.problems.push(StatusProblem { id, kind, severity, object, message, fix, ..StatusProblem::default() });
        Added(&mut self.problems[at])
    }

    pub fn conclude(&mut self, area: &str, summary: String) -> &mut StatusCheck {
        let (mut severity, mut is_unknown, at) = (Severity::Ok, false, self.checks.len());
        for problem in self.problems.iter_mut().rev().take_while(|problem| problem.area.is_empty()) {
            problem.area = area.to_owned();
            (severity, is_unknown) = (severity.max(problem.severity), is_unknown || problem.is_unknown);
        }
        self.checks.push(StatusCheck { area: area.to_owned(), severity, summary, is_unknown });
        &mut self.checks[at]
    }

    /// Concludes an area about which this server has no current reports.
    pub fn conclude_unknown(&mut self, area: &str) {
        self.conclude(area, "this server has no reports from the hosts".into()).is_unknown = true;
    }

    /// Makes the IDs unique, and points each effect at the root of its chain of causes.
    pub fn resolve(&mut self) {
        let mut counts: HashMap<String, u32> = HashMap::new();
        for problem in &mut self.problems {
            let count = counts.entry(problem.id.clone()).and_modify(|count| *count += 1).or_insert(1);
            if *count > 1 {
                problem.id = format!("{}:{count}", problem.id);
            }
        }
        let causes: HashMap<String, String> = (self.problems.iter())
            .filter_map(|one| Some((one.id.clone(), one.caused_by.clone().filter(|id| counts.contains_key(id))?)))
            .collect();
        for problem in &mut self.problems {
            let mut visited = HashSet::from([&problem.id]);
            let chain = std::iter::successors(causes.get(&problem.id), |id| causes.get(*id));
            problem.caused_by = chain.take_while(|id| visited.insert(id)).last().cloned();
        }
    }
}

fn first_words(text: &str) -> String {
    let mut chars = text.lines().next().unwrap_or_default().chars();
    let mut words: String = chars.by_ref().take(MESSAGE_MAX_CHARS).collect();
    if chars.next().is_some() {
        // The support bundle redacts whole values, and would not recognise the start of one.
        words.truncate(words.rfind(' ').unwrap_or(words.len()));
        words.push('…');
    }
    words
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
        findings.add(ProblemKind::HostError, Severity::Ok, "web", &format!("{start} hunter2hunter2"), String::new());
        assert_eq!(findings.problems[0].message, format!("{start}…"));
    }

    #[test]
    fn ids_are_unique_and_each_effect_names_a_root_that_exists() {
        let mut findings = Findings::default();
        for (object, cause) in [("c", Some("b")), ("b", Some("a")), ("a", Some("hidden")), ("a", None)] {
            let added = findings.add(ProblemKind::HostError, Severity::Warning, object, "", String::new());
            added.caused_by(cause.map(|object| ProblemKind::HostError.id(object)));
        }
        findings.resolve();
        let found: Vec<_> = findings.problems.iter().map(|one| (one.id.as_str(), one.caused_by.as_deref())).collect();
        let root = Some("host-error:a");
        let expected =
            [("host-error:c", root), ("host-error:b", root), ("host-error:a", None), ("host-error:a:2", None)];
        assert_eq!(found, expected);
    }
}

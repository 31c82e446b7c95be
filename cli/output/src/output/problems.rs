//! The server's list of problems in the listings of services, stacks and hosts, and the table of notifiers.

use std::collections::HashMap;

use remuda_api::notify::Notifier;
use remuda_api::problem::ProblemKind;
use remuda_api::resource::status::{Severity, StatusProblem};
use serde::Serialize;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::output::listing::{Format, Row, first_line, or_dash, word};

/// More notes than this would push the table off the screen.
const NOTES_MAX: usize = 5;
/// The rows and their own notes already show these.
const LISTED: [ProblemKind; 7] = [
    ProblemKind::HostNotReady,
    ProblemKind::HostDead,
    ProblemKind::HostError,
    ProblemKind::TunnelFault,
    ProblemKind::ServiceDown,
    ProblemKind::ServiceDegraded,
    ProblemKind::ServiceStarting,
];

/// The problems that a listing cannot derive from its own rows, worst first.
#[derive(Default)]
pub struct Problems(Vec<StatusProblem>);

impl Problems {
    /// Empty for JSON output, and if the server is too old to have the list.
    pub async fn read(client: &Client, format: Format, is_wanted: impl Fn(&StatusProblem) -> bool) -> Problems {
        if format == Format::Json {
            return Problems::default();
        }
        let mut all: Vec<StatusProblem> = client.look_up(&["problems"]).await.unwrap_or_else(|refusal| {
            if hides_problems(&refusal) {
                errln!("note: cannot read the list of problems, so some may not be shown (see `remuda status`)");
            }
            Vec::new()
        });
        all.retain(|problem| is_wanted(problem) && LISTED.iter().all(|kind| kind.name() != problem.kind));
        Problems(all)
    }

    /// Pairs each row with the worst problem whose `key` is the row's name.
    pub fn mark<R>(
        &self,
        rows: impl IntoIterator<Item = (String, R)>,
        key: fn(&StatusProblem) -> Option<&str>,
    ) -> Vec<Marked<R>> {
        let worst: HashMap<_, _> = self.0.iter().rev().filter_map(|one| Some((key(one)?, one.severity))).collect();
        let marked =
            |(name, row): (String, R)| Marked { row, severity: worst.get(&*name).copied().unwrap_or_default() };
        rows.into_iter().map(marked).collect()
    }

    pub fn notes(&self) -> Vec<String> {
        let note = |problem: &StatusProblem| format!("{}: {}", problem.object, first_line(&problem.message));
        let mut notes: Vec<String> = self.0.iter().take(NOTES_MAX).map(note).collect();
        if self.0.len() > NOTES_MAX {
            notes.push(format!("{} more not shown (see `remuda status`)", self.0.len() - NOTES_MAX));
        }
        notes
    }
}

/// Every failure does, except that of a server which has no such list.
fn hides_problems(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::NotFound(_) => false,
        Refusal::Other(failure) => !failure.is_unsupported(),
        _ => true,
    }
}

/// A row whose STATE is not `active` while its object has a problem.
#[derive(Serialize)]
#[serde(transparent)]
pub struct Marked<R> {
    row: R,
    #[serde(skip)]
    severity: Severity,
}

impl<R: Row> Row for Marked<R> {
    const COLUMNS: &'static [&'static str] = R::COLUMNS;
    const WIDE: &'static [&'static str] = R::WIDE;
    const BEYOND: &'static [&'static str] = R::BEYOND;
    const MULTILINE: &'static [&'static str] = R::MULTILINE;
    fn cells(&self, is_wide: bool) -> Vec<String> {
        let refine = |(at, cell): (usize, String)| match R::COLUMNS.get(at) {
            Some(&"STATE") if cell == "active" && self.severity != Severity::Ok => "degraded".to_owned(),
            _ => cell,
        };
        self.row.cells(is_wide).into_iter().enumerate().map(refine).collect()
    }
}

impl Row for Notifier {
    const COLUMNS: &'static [&'static str] = &["NAME", "RECEIVER", "FORMAT", "SENDS", "LAST SENT", "ERROR"];
    const WIDE: &'static [&'static str] = &[];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let (name, sends) = (self.name.clone(), if self.critical_only { "critical" } else { "all" }.to_owned());
        vec![name, self.origin.clone(), word(&self.format), sends, or_dash(&self.last_sent), or_dash(&self.error)]
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::resource::Service;
    use serde_json::json;

    use super::*;
    use crate::common::failure::Failure;

    #[test]
    fn a_listing_says_that_it_cannot_read_the_problems_unless_the_server_is_too_old() {
        assert!(hides_problems(&Refusal::Other(Failure::new("the server failed"))));
        assert!(hides_problems(&Refusal::Lost(Failure::new("the connection was reset"))));
        assert!(!hides_problems(&Refusal::Other(Failure::unsupported("no such route"))));
        let not_found = json!({"type": "about:blank", "title": "Not Found", "status": 404, "detail": "no such route"});
        assert!(!hides_problems(&Refusal::NotFound(serde_json::from_value(not_found).unwrap())));
    }

    #[test]
    fn a_service_with_a_problem_is_not_listed_as_active() {
        let service = |name: &str| {
            let fields = json!({"name": name, "stack": "shop", "kind": "replicated", "ports": [], "desired": 1,
                "running": 1, "healthy": 1, "state": "active", "generation": 1, "health": "healthy"});
            (format!("shop/{name}"), serde_json::from_value::<Service>(fields).unwrap())
        };
        let (object, message, severity) = ("shop/web".into(), "it keeps restarting".into(), Severity::Warning);
        let problems = Problems(vec![StatusProblem { object, message, severity, ..StatusProblem::default() }]);
        let rows = problems.mark(["db", "web"].map(service), |problem| Some(&problem.object));
        assert_eq!(rows.iter().map(|row| row.cells(false).remove(4)).collect::<Vec<_>>(), ["active", "degraded"]);
        assert_eq!(problems.notes(), ["shop/web: it keeps restarting"]);
    }
}

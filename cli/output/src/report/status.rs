//! The output of `remuda status`.

use remuda_api::resource::status::{FleetStatus, Severity, StatusCheck, StatusProblem, by_cause};
use remuda_api::units::counted;

use crate::common::escape;
use crate::output::age::ago;
use crate::output::listing::{plain, word};

/// The exit code if the status could not be read. The codes are those of Nagios plugins.
pub const EXIT_UNKNOWN: u8 = 3;

pub fn exit_code(severity: Severity) -> u8 {
    match severity {
        Severity::Ok => 0,
        Severity::Warning => 1,
        Severity::Critical => 2,
    }
}

/// Monitoring systems show the first line.
pub fn text(status: &FleetStatus) -> String {
    let (total, containers) = (status.problems_total as usize, &status.containers);
    let problems = if total == 0 { "no problems".to_owned() } else { counted(total as u64, "problem") };
    let unknown: Vec<&str> = status.checks.iter().filter(|c| c.is_unknown).map(|c| c.area.as_str()).collect();
    let unknown = if unknown.is_empty() { String::new() } else { format!("; unknown: {}", unknown.join(", ")) };
    let mut lines = vec![
        format!(
            "{}: {problems} in environment {}; {} of {} containers healthy{unknown}",
            word(&status.severity).to_uppercase(),
            status.environment,
            containers.healthy,
            containers.desired
        ),
        String::new(),
    ];
    let check = |check: &StatusCheck| {
        let is_unknown = check.is_unknown && check.severity != Severity::Critical;
        let area = if check.area == "backup" { "server backup" } else { &check.area };
        format!("  {area:13}  {:8}  {}", label(check.severity, is_unknown), check.summary)
    };
    lines.extend(status.checks.iter().map(check));
    if total > 0 {
        lines.extend([String::new(), "Problems, worst first:".to_owned()]);
    }
    for (root, effects) in by_cause(&status.problems) {
        let began = root.since.as_deref().and_then(ago).map(|age| format!(" (began {age})")).unwrap_or_default();
        lines.push(format!("  {:8}  {}{began}", label(root.severity, root.is_unknown), describe(root)));
        lines.push(format!("  {:8}  next: {}", "", root.fix));
        lines.extend(effects.into_iter().map(|effect| format!("  {:8}  effect: {}", "", describe(effect))));
    }
    if total > status.problems.len() {
        let more = total - status.problems.len();
        lines.push(format!("  and {more} more; `GET /v1/problems` returns all"));
    }
    lines.iter().map(|line| escape::line(line) + "\n").collect()
}

fn label(severity: Severity, is_unknown: bool) -> &'static str {
    if is_unknown { "unknown" } else { severity.name() }
}

fn describe(problem: &StatusProblem) -> String {
    let subject = if problem.object.is_empty() { &problem.area } else { &problem.object };
    format!("{subject}: {}", plain(&problem.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_cause_is_printed_once_above_its_effects() {
        let problem = |id: &str, severity, cause: Option<&str>| StatusProblem {
            id: id.into(),
            object: id.into(),
            severity,
            message: "broken".into(),
            fix: format!("repair {id}"),
            caused_by: cause.map(Into::into),
            ..StatusProblem::default()
        };
        let problems = vec![
            problem("a/db", Severity::Critical, Some("h2")),
            problem("a/web", Severity::Critical, Some("not listed")),
            StatusProblem { is_unknown: true, ..problem("h2", Severity::Warning, None) },
        ];
        let printed = text(&FleetStatus { problems, problems_total: 3, ..FleetStatus::default() });
        let expected = "  unknown   h2: broken\n            next: repair h2\n            effect: a/db: broken\n  \
                        critical  a/web: broken\n            next: repair a/web\n";
        assert!(printed.ends_with(expected), "{printed}");
    }
}

//! The output of `remuda status`.

use remuda_api::resource::status::{FleetStatus, Severity};
use remuda_api::units::counted;

use crate::common::escape;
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
    let mut lines = vec![
        format!(
            "{}: {problems} in environment {}; {} of {} containers healthy",
            word(&status.severity).to_uppercase(),
            status.environment,
            containers.healthy,
            containers.desired
        ),
        String::new(),
    ];
    lines.extend(status.checks.iter().map(|c| format!("  {:12}  {:8}  {}", c.area, word(&c.severity), c.summary)));
    if total > 0 {
        lines.extend([String::new(), "Problems, worst first:".to_owned()]);
    }
    for problem in &status.problems {
        let subject = if problem.object.is_empty() { &problem.area } else { &problem.object };
        lines.push(format!("  {:8}  {subject}: {}", word(&problem.severity), plain(&problem.message)));
        lines.push(format!("  {:8}  next: {}", "", problem.fix));
    }
    if total > status.problems.len() {
        let more = total - status.problems.len();
        lines.push(format!("  and {more} more; `remuda hosts` and `remuda services` show everything"));
    }
    lines.iter().map(|line| escape::line(line) + "\n").collect()
}

//! An agent's first reports can still name the outage that has just ended. Storing that would start a generation, and in a
//! large fleet those generations would delay the hosts that have yet to reconnect.

use std::time::Duration;

use remuda_api::link::{LINK_PROBLEM, Report};

/// How long the agent's other streams may take to follow its report stream.
const TIME_MIN: Duration = Duration::from_secs(3);
/// All hosts reconnect at once after a failover.
const TIME_PER_HOST: Duration = Duration::from_millis(30);

/// `open_for` is the age of the report stream.
pub(super) fn omit_past_outage(report: &mut Report, open_for: Duration, hosts: usize) {
    if open_for < TIME_MIN.max(TIME_PER_HOST * hosts as u32) {
        report.problems.retain(|problem| problem.split(':').next() != Some(LINK_PROBLEM));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_fleet_has_longer_to_reconnect_and_other_problems_stay() {
        let problems = vec![format!("{LINK_PROBLEM}: connection closed"), "disk: full".to_owned()];
        for (seconds, hosts, first) in [(2, 3, 1), (3, 3, 0), (29, 1_000, 1), (30, 1_000, 0)] {
            let mut report = Report { problems: problems.clone(), ..Report::default() };
            omit_past_outage(&mut report, Duration::from_secs(seconds), hosts);
            assert_eq!(report.problems, problems[first..], "{hosts} hosts after {seconds} s");
        }
    }
}

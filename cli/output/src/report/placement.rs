//! The output of `remuda why CONTAINER`.

use remuda_api::placement::{Decision, Refused, Why};

use crate::common::failure::Failure;
use crate::output::listing::{Format, out, outln, print};
use crate::output::tables::backends;
use crate::output::tables::why::{failure, in_words};

/// Everything of one container: a line, what was left out, and what the best hosts were compared by.
pub fn explain(why: &Why, format: Format) -> Result<(), Failure> {
    let host = why.host.as_ref().map(|host| format!(" is on {host}")).unwrap_or_default();
    match &why.reason {
        Some(reason) => {
            outln!("{} is pending: {reason}", why.container)?;
            why.change.iter().try_for_each(|change| outln!("  to schedule it: {change}"))?;
        }
        None => outln!("{}{host}: {}", why.container, in_words(why))?,
    }
    failure(why).iter().try_for_each(|failure| outln!("  it has failed there: {failure}"))?;
    why.traffic.iter().flat_map(backends::in_lines).try_for_each(|line| outln!("  {line}"))?;
    let Some(decision) = &why.decision else { return Ok(()) };
    let decided = why.decided.as_deref().unwrap_or("-");
    out(&format!("\nscheduled at {decided}, {}\n", asked(decision)))?;
    print(&decision.scores, format)
}

/// `3 hosts evaluated: 2 lack label zone=b (h1, h3)`.
fn asked(decision: &Decision) -> String {
    let refused: Vec<String> = decision.refused.iter().map(left_out).collect();
    let colon = if refused.is_empty() { "" } else { ": " };
    let hosts = if decision.hosts == 1 { "host" } else { "hosts" };
    format!("{} {hosts} evaluated{colon}{}", decision.hosts, refused.join(", "))
}

/// `2 lack label zone=b (h1, h3)`.
fn left_out(part: &Refused) -> String {
    let more = if part.names.len() < part.hosts as usize { ", …" } else { "" };
    format!("{} {} ({}{more})", part.hosts, part.reason, part.names.join(", "))
}

#[cfg(test)]
mod tests {
    use remuda_api::placement::Score;

    use super::*;

    fn score(host: &str, of_service: u32, reserved_permille: u32) -> Score {
        Score {
            host: host.into(),
            given_up: vec![],
            spread: vec![],
            of_service,
            reserved_permille,
            containers: 3,
            has_image: false,
            is_rebalanced: false,
        }
    }

    fn placed(scores: Vec<Score>) -> Why {
        Why {
            container: "shop-web-1".into(),
            host: Some("h1".into()),
            decided: None,
            decision: Some(Decision { hosts: 3, refused: vec![], scores }),
            reason: None,
            change: vec![],
            failure: None,
            traffic: None,
        }
    }

    #[test]
    fn the_first_difference_to_the_next_best_host_is_what_decided() {
        let of = |scores| in_words(&placed(scores));
        assert_eq!(of(vec![score("h1", 0, 500), score("h2", 1, 0)]), "fewest replicas of the service (0; h2: 1)");
        assert_eq!(of(vec![score("h1", 1, 125), score("h2", 1, 500)]), "least resources reserved (12.5 %; h2: 50.0 %)");
        assert_eq!(of(vec![score("h1", 1, 0), score("h2", 1, 0)]), "tied with h2, but first by name");
        assert_eq!(of(vec![score("h1", 1, 0)]), "the only eligible host");
        let broken = Score { given_up: vec!["beside db".into()], ..score("h2", 0, 0) };
        assert_eq!(of(vec![score("h1", 9, 9), broken]), "satisfies a rule that h2 does not: beside db");
    }

    #[test]
    fn who_waits_is_told_what_would_help() {
        let why = Why {
            host: None,
            reason: Some("no host qualifies: h1 lacks label a=b".into()),
            change: vec!["label h1".into(), "free 1 GB".into()],
            ..placed(vec![])
        };
        let expected = "pending: no host qualifies: h1 lacks label a=b; to schedule it, label h1, and free 1 GB";
        assert_eq!(in_words(&why), expected);
    }
}

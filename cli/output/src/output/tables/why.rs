//! The table rows of `remuda why`.

use remuda_api::placement::{Decision, Score, Why};

use crate::output::listing::{Row, or_dash};

impl Row for Why {
    const COLUMNS: &'static [&'static str] = &["CONTAINER", "HOST", "WHY"];
    const WIDE: &'static [&'static str] = &["DECIDED"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let why = failure(self).map_or_else(|| in_words(self), |failure| format!("failed: {failure}"));
        let why = self.traffic.as_ref().and_then(super::backends::ejection).unwrap_or(why);
        vec![self.container.clone(), or_dash(&self.host), why, or_dash(&self.decided)]
    }
}

impl Row for Score {
    const COLUMNS: &'static [&'static str] = &["HOST", "REPLICAS", "RESERVED", "CONTAINERS", "UNMET RULES"];
    const WIDE: &'static [&'static str] = &["SPREAD"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        vec![
            self.host.clone(),
            self.of_service.to_string(),
            percent(self.reserved_permille),
            self.containers.to_string(),
            if self.given_up.is_empty() { "-".into() } else { self.given_up.join(", ") },
            self.spread.iter().map(ToString::to_string).collect::<Vec<_>>().join("/"),
        ]
    }
}

/// The first line of the failure. The others are the container's log.
pub fn failure(why: &Why) -> Option<&str> {
    why.failure.as_deref().filter(|_| why.reason.is_none())?.lines().next()
}

pub fn in_words(why: &Why) -> String {
    match (&why.reason, &why.decision) {
        (Some(reason), _) if why.change.is_empty() => format!("pending: {reason}"),
        (Some(reason), _) => format!("pending: {reason}; to schedule it, {}", why.change.join(", and ")),
        (None, Some(decision)) => advantage(decision),
        (None, None) if why.host.is_none() => "waiting to be scheduled".into(),
        (None, None) => "no scheduling decision was recorded".into(),
    }
}

/// What the chosen host had before the next best.
fn advantage(decision: &Decision) -> String {
    let [chosen, next, ..] = decision.scores.as_slice() else {
        return "the only eligible host".into();
    };
    let other = &next.host;
    if chosen.is_rebalanced && !next.is_rebalanced {
        return "selected by a rebalance".into();
    }
    let fewer = |what: &str, held: u32, others: u32| format!("fewest {what} ({held}; {other}: {others})");
    let spread = chosen.spread.iter().zip(&next.spread).find(|(held, others)| held != others);
    if chosen.given_up != next.given_up {
        return format!("satisfies a rule that {other} does not: {}", next.given_up.join(", "));
    }
    if let Some((held, others)) = spread {
        return fewer("replicas of the service in its spread group", *held, *others);
    }
    if chosen.of_service != next.of_service {
        return fewer("replicas of the service", chosen.of_service, next.of_service);
    }
    if chosen.reserved_permille != next.reserved_permille {
        let word = if chosen.reserved_permille < next.reserved_permille { "least" } else { "most" };
        let [held, others] = [chosen, next].map(|score| percent(score.reserved_permille));
        return format!("{word} resources reserved ({held}; {other}: {others})");
    }
    if chosen.containers != next.containers {
        let word = if chosen.containers < next.containers { "fewest" } else { "most" };
        return format!("{word} containers ({}; {other}: {})", chosen.containers, next.containers);
    }
    match chosen.has_image && !next.has_image {
        true => format!("tied with {other}, but already has the image"),
        false => format!("tied with {other}, but first by name"),
    }
}

/// `12.5 %`.
fn percent(permille: u32) -> String {
    format!("{}.{} %", permille / 10, permille % 10)
}

//! What clients noticed of a change: connections to services' virtual addresses and published ports that began while it
//! went on, and how many failed. The hosts' kernels count them anyway; this reads the counts before and after.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::see::{Answers, Failures, Traffic};
use serde::Serialize;

use crate::client::{Client, Refusal};
use crate::common::escape::errln;
use crate::common::failure::Failure;
use crate::follow::converge::{End, Goal, pursue};

/// More names than this are a number.
const NAMES_MAX: usize = 3;

/// A stack's counts from before; without them everything else goes on.
pub struct Counting {
    stack: String,
    before: Result<Answers<Traffic>, Failure>,
}

/// Connections to one service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Requests {
    pub begun: u64,
    pub failed: u64,
    pub reasons: Failures,
}

/// Since then, by service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counted {
    pub services: BTreeMap<String, Requests>,
    /// Hosts that did not say what they counted, before or after.
    missing: BTreeSet<String>,
}

impl Counting {
    /// To be called before the change is asked for.
    pub async fn begin(client: &Client, stack: &str) -> Counting {
        Counting { stack: stack.to_owned(), before: look(client, stack).await }
    }

    /// Follows to the end of the change, and counts up to there. Who leaves before hears nothing of it.
    pub async fn pursue(self, client: &Client, goals: &[Goal]) -> (Result<End, Failure>, Option<Counted>) {
        let followed = pursue(client, goals).await;
        if matches!(followed, Ok(End::Detached)) {
            return (followed, None);
        }
        let counted = match (self.before, look(client, &self.stack).await) {
            (Ok(before), Ok(after)) => Some(between(&before, &after)),
            (Err(why), _) | (_, Err(why)) => {
                errln!("note: cannot count requests during the change: {why}");
                None
            }
        };
        (followed, counted)
    }
}

async fn look(client: &Client, stack: &str) -> Result<Answers<Traffic>, Failure> {
    client.look_up_query(&["traffic"], &[("stack", stack)]).await.map_err(Refusal::into_failure)
}

impl Counted {
    /// Only these services.
    pub fn of<'a>(mut self, services: impl Iterator<Item = &'a str>) -> Counted {
        let wanted: BTreeSet<&str> = services.collect();
        self.services.retain(|name, _| wanted.contains(name.as_str()));
        self
    }

    /// `requests during the change: 2431 to a VIP or published port, failed: 3`, and a line per failing service.
    pub fn text(&self, when: &str) -> String {
        let sum = |count: fn(&Requests) -> u64| self.services.values().map(count).sum::<u64>();
        let missing = match self.missing.len() {
            0 => String::new(),
            1..=NAMES_MAX => {
                let names: Vec<&str> = self.missing.iter().map(String::as_str).collect();
                format!(" (not counted by {})", names.join(", "))
            }
            count => format!(" (not counted by {count} hosts)"),
        };
        let (begun, failed) = (sum(|requests| requests.begun), sum(|requests| requests.failed));
        if begun + failed == 0 {
            // Who is dialled by a container's own address may be busy all the same.
            return format!("requests {when}: none to a VIP or published port{missing}\n");
        }
        let mut text = format!("requests {when}: {begun} to a VIP or published port, failed: {failed}{missing}\n");
        for (name, requests) in self.services.iter().filter(|(_, requests)| requests.failed > 0) {
            let reasons = requests.reasons.reasons().into_iter().filter(|(_, count)| *count > 0);
            let reasons: Vec<String> = reasons.map(|(why, count)| format!("{count} {why}")).collect();
            text.push_str(&format!("  {name}: {}\n", reasons.join(", ")));
        }
        text
    }
}

/// A host that was not heard before may have counted for days: it is left out.
fn between(before: &Answers<Traffic>, after: &Answers<Traffic>) -> Counted {
    let silent = before.unanswered.iter().chain(&after.unanswered);
    let missing: BTreeSet<String> = silent.map(|why| why.split(": ").next().unwrap_or(why).to_owned()).collect();
    let key = |row: &Traffic| (row.host.clone(), row.service.clone(), row.frontend.clone());
    let earlier: BTreeMap<_, &Traffic> = before.rows.iter().map(|row| (key(row), row)).collect();
    let mut services: BTreeMap<String, Requests> = BTreeMap::new();
    for row in after.rows.iter().filter(|row| !missing.contains(&row.host)) {
        let Some(service) = &row.service else { continue };
        // Fewer than before: the host has started anew, and counts from there.
        let was = earlier.get(&key(row)).filter(|was| was.flows <= row.flows).copied().cloned().unwrap_or_default();
        let of = services.entry(service.clone()).or_default();
        let failed = [
            (&mut of.reasons.no_backend, row.failed.no_backend, was.failed.no_backend),
            (&mut of.reasons.refused, row.failed.refused, was.failed.refused),
            (&mut of.reasons.unanswered, row.failed.unanswered, was.failed.unanswered),
            (&mut of.reasons.broken, row.failed.broken, was.failed.broken),
        ];
        failed.into_iter().for_each(|(sum, now, was)| *sum += now.saturating_sub(was));
        of.begun += row.flows - was.flows;
        of.failed = of.reasons.total();
    }
    Counted { services, missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(host: &str, service: &str, flows: u64, refused: u64) -> Traffic {
        let failed = Failures { refused, ..Failures::default() };
        let frontend = "10.43.0.3".to_owned();
        Traffic { host: host.into(), service: Some(service.into()), frontend, flows, failed, ..Traffic::default() }
    }

    fn answers(rows: Vec<Traffic>, unanswered: &[&str]) -> Answers<Traffic> {
        Answers { rows, unanswered: unanswered.iter().map(|why| (*why).to_owned()).collect() }
    }

    #[test]
    fn what_all_hosts_counted_meanwhile_is_one_line_and_one_more_for_who_failed() {
        let before = answers(vec![row("h1", "web", 100, 7), row("h2", "web", 50, 0), row("h1", "api", 9, 0)], &[]);
        let after = answers(vec![row("h1", "web", 300, 9), row("h2", "web", 150, 1), row("h1", "api", 10, 0)], &[]);
        let counted = between(&before, &after);
        let told = "requests during the change: 301 to a VIP or published port, failed: 3\n  web: 3 refused\n";
        assert_eq!(counted.text("during the change"), told);
        let api = counted.of(["api"].into_iter());
        assert_eq!(api.text("since then"), "requests since then: 1 to a VIP or published port, failed: 0\n");
        let idle = "requests since then: none to a VIP or published port\n";
        assert_eq!(api.of(std::iter::empty()).text("since then"), idle);
    }

    #[test]
    fn a_host_that_began_anew_counts_from_there_and_one_that_was_silent_not_at_all() {
        let before = answers(vec![row("h1", "web", 100, 7)], &["h2: its host is not connected"]);
        let after = answers(vec![row("h1", "web", 20, 1), row("h2", "web", 9_000, 5), row("h3", "web", 4, 0)], &[]);
        let told = "requests during the change: 24 to a VIP or published port, failed: 1 (not counted by h2)\n  \
                    web: 1 refused\n";
        assert_eq!(between(&before, &after).text("during the change"), told);
    }
}

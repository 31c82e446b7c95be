//! Decides what to send to a notifier, from the current problems and those that it has received.

use std::fmt::Write;

use remuda_api::notify::{Message, Notification, Transition};
use remuda_api::resource::status::{Severity, StatusProblem, by_cause};
use remuda_decide::state::Notified;

use crate::tracker::Tracker;

/// A problem is sent when it has lasted this long, so that an ordinary deployment or election sends nothing.
const CRITICAL_AFTER_MS: u64 = 10_000;
const WARNING_AFTER_MS: u64 = 60_000;
/// The rest follows in the next message. This also keeps the text within Slack's limit.
const BATCH_MAX: usize = 20;
const EFFECTS_MAX: usize = 5;
/// Bounds the stored record. Further problems are sent when others have ended.
const OPEN_MAX: usize = 500;

/// The next message's content. `problems` are sorted worst first, and have been stamped by `tracker`.
pub fn due(
    sent: &Notified,
    problems: &[StatusProblem],
    tracker: &Tracker,
    critical_only: bool,
    now_ms: u64,
) -> Vec<Notification> {
    let has_lasted = |problem: &&StatusProblem| {
        let delay_ms = if problem.severity == Severity::Critical { CRITICAL_AFTER_MS } else { WARNING_AFTER_MS };
        tracker.since_ms(&problem.id).is_some_and(|since_ms| since_ms + delay_ms <= now_ms)
    };
    let mut room = OPEN_MAX.saturating_sub(sent.problems.len());
    let started = by_cause(problems).into_iter().filter_map(|(root, effects)| {
        let severity = effects.iter().copied().chain([root]).filter(has_lasted).map(|one| one.severity).max()?;
        let known = sent.problems.get(&root.id).map(|problem| problem.severity);
        if Some(severity) <= known || (critical_only && severity != Severity::Critical) {
            return None;
        }
        room = room.checked_sub(known.is_none().into())?;
        let effects = effects.into_iter().take(EFFECTS_MAX).cloned().collect();
        Some(Notification { event: Transition::Started, problem: StatusProblem { severity, ..root.clone() }, effects })
    });
    let ended = sent.problems.values().filter(|problem| tracker.since_ms(&problem.id).is_none());
    let ended =
        ended.map(|problem| Notification { event: Transition::Ended, problem: problem.clone(), effects: Vec::new() });
    started.chain(ended).take(BATCH_MAX).collect()
}

/// Records that the notifier has received these.
pub fn acknowledge(sent: &mut Notified, notifications: Vec<Notification>) {
    for Notification { event, problem, .. } in notifications {
        match event {
            Transition::Started => sent.problems.insert(problem.id.clone(), problem),
            Transition::Ended => sent.problems.remove(&problem.id),
        };
    }
}

/// The message as text, in which nothing can mention a user or hide a link.
pub fn slack_text(message: &Message) -> String {
    let mut text = format!("Remuda, environment {}, from server {}", message.environment, message.server);
    if message.notifications.is_empty() {
        text.push_str("\nThis is a test.");
    }
    let describe = |problem: &StatusProblem| {
        format!("{}: {}", if problem.object.is_empty() { &problem.area } else { &problem.object }, problem.message)
    };
    for Notification { event, problem, effects } in &message.notifications {
        let _ = match event {
            Transition::Ended => write!(text, "\nENDED {}", describe(problem)),
            Transition::Started => {
                write!(
                    text,
                    "\n{} {}\n    next: {}",
                    problem.severity.name().to_uppercase(),
                    describe(problem),
                    problem.fix
                )
            }
        };
        text.extend(effects.iter().map(|effect| format!("\n    effect: {}", describe(effect))));
    }
    // Mattermost turns a plain `@channel` into a mention.
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('@', "@\u{200b}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem(id: &str, severity: Severity, cause: Option<&str>) -> StatusProblem {
        StatusProblem {
            id: id.into(),
            object: id.into(),
            severity,
            caused_by: cause.map(Into::into),
            ..Default::default()
        }
    }

    /// Runs a round every second, with the problems that `at` returns. Returns what was sent, each with its second.
    fn run(critical_only: bool, at: impl Fn(u64) -> Vec<StatusProblem>) -> Vec<String> {
        let (mut tracker, mut sent, mut log) = (Tracker::default(), Notified::default(), Vec::new());
        for second in 0..300 {
            let (mut problems, now_ms) = (at(second), second * 1000);
            tracker.stamp(&mut problems, now_ms);
            tracker.expire(now_ms);
            let batch = due(&sent, &problems, &tracker, critical_only, now_ms);
            let line = |one: &Notification| {
                format!("{second} {:?} {} {}", one.event, one.problem.id, one.problem.severity.name())
            };
            log.extend(batch.iter().map(line));
            acknowledge(&mut sent, batch);
        }
        log
    }

    #[test]
    fn a_problem_that_flaps_is_sent_once_and_a_brief_one_never() {
        let at = |second: u64| {
            let flapping = (second < 100 && second % 10 < 5).then(|| problem("db", Severity::Critical, None));
            flapping.into_iter().chain((second < 50).then(|| problem("web", Severity::Warning, None))).collect()
        };
        assert_eq!(run(false, at), ["10 Started db critical", "109 Ended db critical"]);
    }

    #[test]
    fn an_effect_is_sent_with_its_cause_and_by_itself_if_it_outlasts_that() {
        let at = |second: u64| match second {
            ..100 => vec![problem("h2", Severity::Warning, None)],
            100..200 => vec![problem("db", Severity::Critical, Some("h2")), problem("h2", Severity::Warning, None)],
            _ => vec![problem("db", Severity::Critical, None)],
        };
        let critical = ["110 Started h2 critical", "200 Started db critical", "214 Ended h2 critical"];
        assert_eq!(run(true, at), critical);
        assert_eq!(run(false, at), [&["60 Started h2 warning"][..], &critical].concat());
    }

    #[test]
    fn a_large_outage_is_sent_in_bounded_messages() {
        let log = run(false, |_| (0..600).map(|n| problem(&format!("h{n}"), Severity::Critical, None)).collect());
        assert_eq!((log.len(), log.iter().filter(|line| line.starts_with("10 ")).count()), (OPEN_MAX, BATCH_MAX));
    }

    #[test]
    fn a_programs_output_stays_text_in_slack() {
        let problem =
            StatusProblem { message: "<!channel> & @here".into(), ..problem("a/b", Severity::Critical, None) };
        let notifications = vec![Notification { event: Transition::Started, problem, effects: Vec::new() }];
        let text = slack_text(&Message { environment: "default".into(), server: "h1".into(), notifications });
        assert!(text.contains("\nCRITICAL a/b: &lt;!channel&gt; &amp; @\u{200b}here\n"), "{text}");
    }
}

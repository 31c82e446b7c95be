//! Verdicts and alarms as sentences an operator could read aloud.

use remuda_api::event::EventKind;
use remuda_api::moment::rfc3339_seconds;
use remuda_api::resource::HostState;

use super::{Alarm, Cause, Verdict};
use crate::state::Loss;

/// Of a host known from before this server started.
pub const AWAITED: &str = "no heartbeat since the server started";

/// Why host `name` is in its state; empty = it is ready. For a detector whose clock is Unix time.
pub fn reason(verdict: &Verdict, name: &str, name_of: impl Fn(u32) -> String) -> String {
    reason_with_epoch(verdict, 0, name, name_of)
}

/// As [`reason`], for a detector whose clock started at Unix time `epoch_ms`. The text gives a time and not an age, because it is
/// displayed for as long as the verdict stands.
pub fn reason_with_epoch(verdict: &Verdict, epoch_ms: u64, name: &str, name_of: impl Fn(u32) -> String) -> String {
    let consequence = match verdict.loss {
        Loss::None => String::new(),
        Loss::Lost => "; its containers are rescheduled on other hosts".into(),
        Loss::Held => format!(
            "; too many hosts failed at once, so its containers are not rescheduled until you run `remuda host rm \
             --dead {name}`"
        ),
    };
    finding(verdict, epoch_ms, name_of) + &consequence
}

fn finding(verdict: &Verdict, epoch_ms: u64, name_of: impl Fn(u32) -> String) -> String {
    let mut names: Vec<String> = verdict.witnesses.iter().map(|node_id| name_of(*node_id)).collect();
    names.sort_unstable();
    let who = list(&names);
    let silence = match verdict.reported_ms {
        Some(reported_ms) => format!("no heartbeat since {}", rfc3339_seconds(epoch_ms + reported_ms)),
        None => AWAITED.to_owned(),
    };
    match verdict.cause {
        Cause::Reports => String::new(),
        Cause::Awaited => AWAITED.into(),
        Cause::Returning => "reconnected, but has not applied its assignment yet".into(),
        Cause::AgentCutOff => {
            format!("{silence}; its agent responds to {who} but cannot reach the server")
        }
        Cause::AgentGone if names.is_empty() => {
            format!("{silence}; the host is running but its agent does not respond")
        }
        Cause::AgentGone => format!("{silence}; the host responds to {who} but its agent does not"),
        Cause::Silent if verdict.state == HostState::Suspect => format!("{silence}; the host is not responding"),
        Cause::Silent if names.is_empty() => format!("{silence}, and no other host can reach it"),
        Cause::Silent => format!("{silence}; {who} cannot reach it"),
    }
}

/// Kind, the host it is about if it is about one, and message of an alarm's event.
pub fn alarm(alarm: &Alarm, name_of: impl Fn(u32) -> String) -> (EventKind, Option<u32>, String) {
    match alarm {
        Alarm::Brake { node_ids } => {
            let names: Vec<String> = node_ids.iter().map(|node_id| name_of(*node_id)).collect();
            let message = format!(
                "{} stopped responding within one minute, which is more than half of the fleet: rescheduling is \
                 suspended; if a host will not come back, run `remuda host rm --dead NAME`",
                list(&names)
            );
            (EventKind::Brake, None, message)
        }
        Alarm::AgentGone { node_id, silent_ms } => {
            let message = format!(
                "its agent has been down for {}: its containers are rescheduled on other hosts",
                seconds(*silent_ms)
            );
            (EventKind::ControlLost, Some(*node_id), message)
        }
        Alarm::AgentCutOff { node_id, silent_ms } => {
            let message = format!(
                "its agent is running but has not reached the server for {}: its containers keep running, and no \
                 new ones are scheduled on it",
                seconds(*silent_ms)
            );
            (EventKind::ControlLost, Some(*node_id), message)
        }
    }
}

/// `h2`, `h2 and h4`, `h2, h3 and h4`.
fn list(names: &[String]) -> String {
    const NAMED_MAX: usize = 10;
    match names {
        [] => "other hosts".into(),
        [one] => one.clone(),
        _ if names.len() > NAMED_MAX => {
            format!("{} and {} more", names[..NAMED_MAX].join(", "), names.len() - NAMED_MAX)
        }
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

fn seconds(ms: u64) -> String {
    if ms < 60_000 { format!("{}.{} s", ms / 1000, ms % 1000 / 100) } else { format!("{} min", ms / 60_000) }
}

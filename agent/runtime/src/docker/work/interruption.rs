//! Finds out whether a container that exited with code 0 had finished its work, or was cut short.
//!
//! Most programs also exit with 0 on their stop signal, and an inspection does not show the difference. The engine's
//! recent events do: they contain the signal, or they begin after the exit because the engine was restarted.

use bollard::models::EventMessage;
use bollard::query_parameters::EventsOptions;
use futures::TryStreamExt;
use nix::sys::signal::Signal;
use remuda_sys::clock::{boot_ns, now_ms};

use crate::docker::container::{Container, Exit, Phase};
use crate::docker::engine::{EngineError, LOOK_LIMIT};
use crate::docker::record::WorkKind;
use crate::docker::shared::Shared;

/// The engine keeps this many events in memory (`eventsLimit` in moby's daemon/events).
const EVENTS_KEPT: usize = 256;

/// What the engine's events show about an exit.
#[derive(Debug, PartialEq, Eq)]
enum Evidence {
    None,
    StopSignal,
    EngineStartedLater,
}

/// What the exit code of `container`, which has just been inspected, means. It is decided once for each run.
pub(super) async fn exit_of(shared: &Shared, name: &str, container: &Container) -> Result<Exit, EngineError> {
    let is_clean = container.phase == Phase::Exited && container.exit_code == 0;
    let Some(record) = shared.table.get(name).filter(|_| is_clean) else { return Ok(Exit::Own) };
    let Some(known) = record.unit.filter(|known| known.id == container.id) else { return Ok(Exit::Own) };
    let is_stopped_by_agent =
        record.work.is_some_and(|work| matches!(work.kind, WorkKind::Stopping | WorkKind::Removing));
    if known.phase == Phase::Exited && known.started_ms == container.started_ms {
        return Ok(known.exit);
    }
    if is_stopped_by_agent {
        return Ok(if shared.engine.is_host_shutting_down() { Exit::Interrupted } else { Exit::Own });
    }
    let now_ms = now_ms();
    if container.finished_ms < now_ms.saturating_sub(boot_ns() / 1_000_000) {
        return Ok(Exit::Interrupted);
    }
    let until = format!("{}.{:03}000000", now_ms / 1000, now_ms % 1000);
    let options = EventsOptions { since: Some("1".into()), until: Some(until), filters: None };
    let read = |docker: bollard::Docker| async move { docker.events(Some(options)).try_collect::<Vec<_>>().await };
    let is_interrupted = match evidence(&shared.engine.ask(LOOK_LIMIT, read).await?, container) {
        Evidence::None => false,
        Evidence::StopSignal => true,
        // Without live-restore, an engine stops its containers when it shuts down.
        Evidence::EngineStartedLater => {
            let info = shared.engine.ask(LOOK_LIMIT, |docker| async move { docker.info().await }).await?;
            info.live_restore_enabled != Some(true)
        }
    };
    Ok(if is_interrupted { Exit::Interrupted } else { Exit::Own })
}

fn evidence(events: &[EventMessage], container: &Container) -> Evidence {
    let time_ms = |event: &EventMessage| event.time_nano.unwrap_or(0).cast_unsigned() / 1_000_000;
    let stop_signal = signal_number(&container.stop_signal).to_string();
    let is_stop = |event: &EventMessage| {
        let actor = event.actor.as_ref().filter(|actor| actor.id.as_ref() == Some(&container.id));
        let signal = actor.and_then(|actor| actor.attributes.as_ref()?.get("signal"));
        event.action.as_deref() == Some("kill")
            && signal == Some(&stop_signal)
            && time_ms(event) >= container.started_ms
    };
    // The engine can date the start of a short program after its exit.
    let has_seen_the_run = |event: &EventMessage| {
        let is_own = event.actor.as_ref().is_some_and(|actor| actor.id.as_ref() == Some(&container.id));
        time_ms(event) <= container.finished_ms || (is_own && event.action.as_deref() == Some("start"))
    };
    if events.iter().any(is_stop) {
        Evidence::StopSignal
    } else if events.len() < EVENTS_KEPT && !events.iter().any(has_seen_the_run) {
        Evidence::EngineStartedLater
    } else {
        Evidence::None
    }
}

/// Docker accepts `SIGQUIT`, `quit` and `3`. The default is SIGTERM.
fn signal_number(name: &str) -> i32 {
    let full_name = format!("SIG{}", name.to_ascii_uppercase().trim_start_matches("SIG"));
    name.parse().unwrap_or_else(|_| full_name.parse().unwrap_or(Signal::SIGTERM) as i32)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(id: &str, action: &str, signal: &str, time_ms: u64) -> EventMessage {
        let actor = json!({"ID": id, "Attributes": {"signal": signal}});
        serde_json::from_value(json!({"Action": action, "Actor": actor, "timeNano": time_ms * 1_000_000})).unwrap()
    }

    #[test]
    fn only_the_stop_signal_of_this_run_or_a_later_engine_is_evidence() {
        let container: Container = serde_json::from_value(json!({
            "id": "job", "phase": "exited", "pid": 0, "pid_began": 0, "started_ms": 10, "finished_ms": 20, "exit_code": 0,
            "is_out_of_memory": false, "error": "", "stop_signal": "quit", "health": null, "last_lines": [],
        }))
        .unwrap();
        let later = event("other", "start", "", 30);
        for (events, expected) in [
            (vec![event("job", "kill", "3", 19)], Evidence::StopSignal),
            (vec![event("job", "kill", "1", 19)], Evidence::None),
            (vec![event("job", "kill", "3", 9)], Evidence::None),
            (vec![event("other", "kill", "3", 19)], Evidence::None),
            (vec![event("job", "start", "", 21)], Evidence::None),
            (vec![], Evidence::EngineStartedLater),
            (vec![later.clone()], Evidence::EngineStartedLater),
            (vec![later; EVENTS_KEPT], Evidence::None),
        ] {
            assert_eq!(evidence(&events, &container), expected, "{:?}", events.first());
        }
    }
}

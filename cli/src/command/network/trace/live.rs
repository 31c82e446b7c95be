//! The parts of a trace that come from real packets.

use remuda_api::see::doctor::Link;
use remuda_api::see::{Hop, LiveOutcome, Question, Trace, TraceVerdict};

use crate::client::packets::Source;
use crate::common::escape;

/// For `--local`: ends the trace if it leaves through a tunnel that does not work. An older agent cannot tell.
pub(super) async fn lost_in_tunnel(agent: &Source, last: Option<&Hop>) -> Option<Hop> {
    let last = last?;
    let question = Question::Links { peer_ip: Some(last.next_underlay_ip.clone()?) };
    let link: Link = agent.rows(&question, "trace", &[]).await.ok()?.pop()?;
    Some(Hop::lost_in_tunnel(&last.host, link.cause?.condition_kind(), &link.message))
}

pub(super) fn has_failed(trace: &Trace) -> bool {
    trace.live.as_ref().is_some_and(|live| matches!(live.outcome, LiveOutcome::Refused | LiveOutcome::Failed))
}

/// The line that follows the hops. Empty without `--live`.
pub(super) fn text(trace: &Trace) -> String {
    let Some(live) = &trace.live else { return String::new() };
    let should_arrive = !matches!(trace.verdict, TraceVerdict::Dropped | TraceVerdict::Refused);
    let time = live.rtt_ms.map(|ms| format!(" after {ms:.2} ms")).unwrap_or_default();
    let comparison = match (should_arrive, live.outcome) {
        (true, LiveOutcome::Answered) | (false, LiveOutcome::Failed | LiveOutcome::Refused) => {
            ", which confirms the trace"
        }
        (true, LiveOutcome::Failed) => ", although the trace predicts delivery; run `remuda doctor --fleet`",
        (false, LiveOutcome::Answered) => ", although the trace predicts that it does not arrive",
        (true, LiveOutcome::Refused) | (_, LiveOutcome::Unconfirmed) => "",
    };
    escape::line(&format!("live: {}{time}{comparison}", live.message)) + "\n"
}

#[cfg(test)]
mod tests {
    use remuda_api::see::LiveResult;

    use super::*;

    #[test]
    fn a_real_packet_without_a_reply_overrides_a_predicted_delivery() {
        let live = LiveResult { outcome: LiveOutcome::Failed, message: "a ping got no reply".into(), rtt_ms: None };
        let trace = Trace { verdict: TraceVerdict::Delivered, live: Some(live), ..Trace::default() };
        assert!(has_failed(&trace));
        assert!(text(&trace).starts_with("live: a ping got no reply, although the trace predicts delivery"));
    }
}

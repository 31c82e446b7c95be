//! The traffic of containers, as `remuda top` and `remuda why` show it.

use remuda_api::see::Rate;
use remuda_api::traffic::{BackendLoad, BackendTraffic};

use crate::output::age::ago;
use crate::output::listing::{Row, or_dash};

impl Row for BackendTraffic {
    const COLUMNS: &'static [&'static str] = &[
        "BACKEND",
        "HOST",
        "STATE",
        "SHARE",
        "RESPONSE",
        "CONN/S",
        "CONNECT",
        "FAILED/S",
        "FAILED",
        "5XX",
        "FAILING SINCE",
    ];
    const WIDE: &'static [&'static str] = &["REVISION", "REFUSED", "UNANSWERED", "RESET", "REQ/S", "EJECTED UNTIL"];
    fn cells(&self, _is_wide: bool) -> Vec<String> {
        let weight = self.weight_percent.map(|percent| format!(" ({percent:.0}%)")).unwrap_or_default();
        let load = self.load.as_ref();
        let condition = load.filter(|load| load.reason.is_some()).map(|load| format!(", {}", load.condition));
        vec![
            self.container.clone(),
            self.host.clone(),
            format!("{}{weight}{}", self.state, condition.unwrap_or_default()),
            or_dash(&load.and_then(|load| load.share_percent).map(|percent| format!("{percent:.1}%"))),
            or_dash(&load.and_then(|load| load.response_time_us).map(latency)),
            format!("{:.1}", self.connections_per_second),
            or_dash(&self.connect_latency_us.map(latency)),
            format!("{:.1}", self.failures_per_second),
            failures(self).to_string(),
            self.server_errors.to_string(),
            or_dash(&self.failing_since.as_deref().and_then(ago)),
            self.revision.to_string(),
            self.refused.to_string(),
            self.unanswered.to_string(),
            self.reset.to_string(),
            format!("{:.1}", self.requests_per_second),
            or_dash(&self.ejected_until),
        ]
    }
}

fn failures(traffic: &BackendTraffic) -> u64 {
    traffic.refused.saturating_add(traffic.unanswered).saturating_add(traffic.reset)
}

fn latency(us: u64) -> String {
    format!("{:.2} ms", us as f64 / 1000.0)
}

/// Whether a table lists the container: it is timed, weighted or failing.
pub fn is_notable(traffic: &BackendTraffic) -> bool {
    traffic.load.as_ref().is_some_and(|load| load.share_percent.is_some())
        || traffic.connect_latency_us.is_some()
        || traffic.weight_percent.is_some()
        || traffic.failing_since.is_some()
}

/// Adds each notable container to the row of its service on its host, if there is one.
pub fn attach(rates: &mut [Rate], backends: Vec<BackendTraffic>) {
    for backend in backends.into_iter().filter(is_notable) {
        let service = format!("{}/{}", backend.stack, backend.service);
        if let Some(rate) = rates.iter_mut().find(|rate| rate.host == backend.host && rate.service == service) {
            rate.backends.push(backend);
        }
    }
}

/// `ejected 3 seconds ago: it refused connections to port 80 from h1`.
pub fn ejection(traffic: &BackendTraffic) -> Option<String> {
    let when = ago(traffic.ejected_since.as_deref()?)?;
    Some(format!("ejected {when}: {}", traffic.reason.as_deref()?))
}

/// The lines of `remuda why CONTAINER`.
pub fn in_lines(traffic: &BackendTraffic) -> Vec<String> {
    let BackendTraffic { connections, refused, unanswered, reset, requests, server_errors, .. } = traffic;
    let lines = [
        ejection(traffic)
            .zip(traffic.ejected_until.as_ref())
            .map(|(what, until)| format!("{what}; it returns at {until}")),
        traffic.weight_percent.map(|percent| format!("canary step: it gets {percent:.0}% of new connections")),
        traffic.load.as_ref().map(load_in_words),
        Some(format!("connections: {connections}, of which {refused} refused, {unanswered} unanswered, {reset} reset")),
        traffic.connect_latency_us.map(|us| format!("connect latency: {}", latency(us))),
        (*requests > 0).then(|| format!("ingress requests: {requests}, of which {server_errors} returned 5xx")),
        traffic.failing_since.as_ref().map(|since| format!("failing since {since} ({})", or_dash(&ago(since)))),
    ];
    lines.into_iter().flatten().collect()
}

fn load_in_words(load: &BackendLoad) -> String {
    let share = load.share_percent.map(|percent| format!("it gets {percent:.1}% of the traffic"));
    let time = load.response_time_us.map(|us| format!("responds in {}", latency(us)));
    let detail = match &load.reason {
        Some(reason) => Some(format!("is {}: {reason}", load.condition.replace('-', " "))),
        None => time,
    };
    match (share, detail) {
        (Some(share), Some(detail)) => format!("adaptive balancing: {share} and {detail}"),
        (Some(share), None) => format!("adaptive balancing: {share}"),
        (None, Some(detail)) => format!("adaptive balancing: it {detail}"),
        (None, None) => "adaptive balancing: the service has had no recent traffic".to_owned(),
    }
}

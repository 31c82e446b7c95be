//! The traffic of containers as the API returns it.

use remuda_api::moment::rfc3339;
use remuda_api::traffic::{BackendTraffic, WEIGHT_DEFAULT};

use super::{Backend, Record, canary};
use crate::state::{Container, State};

/// Every container of `stack`, or of the environment, that has had traffic or is ejected or weighted.
pub fn list(state: &State, record: &Record, stack: Option<&str>, now_ms: u64) -> Vec<BackendTraffic> {
    let chosen = state.containers.values().filter(|container| stack.is_none_or(|stack| container.stack == stack));
    chosen.filter_map(|container| of(state, record, container, now_ms)).collect()
}

/// `None` if there is nothing to show.
pub fn of(state: &State, record: &Record, container: &Container, now_ms: u64) -> Option<BackendTraffic> {
    let service = state.services.get(&container.service_id)?;
    let recorded = record.backend(container.endpoint_id).filter(|backend| backend.totals.service_id == service.id);
    let ejection = container.ejection.as_ref().filter(|ejection| ejection.is_active);
    let weight = canary::weight(state, container);
    let load = record.loads.view(state, container);
    if recorded.is_none() && ejection.is_none() && weight.is_none() && load.is_none() {
        return None;
    }
    let none = Backend::default();
    let backend = recorded.unwrap_or(&none);
    let [connections_per_second, failures_per_second, requests_per_second] = backend.activity.rates(now_ms);
    let earlier = service.history.iter().rev().find(|revision| revision.spec_revision == container.spec_revision);
    let about =
        earlier.filter(|_| container.spec_revision != service.spec_revision).map_or(&service.about, |r| &r.about);
    let serving = || state.containers_of(service.id).filter(|c| c.is_serving() && !c.is_ejected()).count();
    let standing =
        if container.is_serving() && !state.is_down(container.node_id) { "serving" } else { "out-of-service" };
    Some(BackendTraffic {
        stack: container.stack.clone(),
        service: container.service.clone(),
        container: state.public_name(container).into_owned(),
        host: state.nodes.get(&container.node_id).map(|node| node.name.clone()).unwrap_or_default(),
        revision: about.number,
        state: if ejection.is_some() { "ejected" } else { standing }.to_owned(),
        connections: backend.totals.connections,
        refused: backend.totals.refused,
        unanswered: backend.totals.unanswered,
        reset: backend.totals.reset,
        requests: backend.totals.requests,
        server_errors: backend.totals.server_errors,
        connections_per_second,
        failures_per_second,
        requests_per_second,
        connect_latency_us: backend.latency_us,
        failing_since: ejection
            .map(|e| e.first_ms)
            .into_iter()
            .chain(backend.failing_since_ms(now_ms))
            .min()
            .map(rfc3339),
        ejected_since: ejection.map(|ejection| rfc3339(ejection.since_ms)),
        ejected_until: ejection.map(|ejection| rfc3339(ejection.until_ms)),
        reason: ejection.map(|ejection| ejection.reason.clone()),
        weight_percent: weight.map(|weight| f64::from(weight) * 100.0 / f64::from(WEIGHT_DEFAULT) / serving() as f64),
        load,
    })
}

//! Takes a container that refuses or ignores connections out of service, and puts it back after a back-off.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::event::EventKind;
use remuda_api::spec::Protocol;
use remuda_api::traffic::BackendCounts;
use remuda_api::units::duration_ms;

use super::Record;
use crate::replicas::select::unsteady;
use crate::state::{Container, Ejection, Service, State};

/// The first ejection lasts this long, and each further one in a row twice as long as the one before.
const BACK_OFF_MS: u64 = 5_000;
const BACK_OFF_MAX_MS: u64 = 120_000;
/// An ejection counts as the first again after this long in service.
const RECOVERED_MS: u64 = 120_000;
/// A backend counts as slow for this long after it left a connection unanswered.
const SLOW_MS: u64 = 3_000;

/// The container that the fault in `counts`, reported by `node_id`, allows to be ejected.
pub fn candidate<'a>(
    state: &'a State,
    record: &Record,
    node_id: u32,
    counts: &BackendCounts,
    now_ms: u64,
) -> Option<&'a Arc<Container>> {
    let fault = counts.fault?;
    // A host whose own network fails is no judge of others.
    let service = state.services.get(&counts.service_id)?;
    if !service.spec.traffic.eject || state.is_avoided(node_id) || !is_declared(state, service, fault.port) {
        return None;
    }
    let members = members(state, counts.service_id);
    let container = *members.iter().find(|member| member.endpoint_id == counts.endpoint_id && !member.is_ejected())?;
    // A container that is frozen for a point-in-time copy accepts no connections.
    if container.pause.is_some_and(|pause| (pause.since_ms..pause.until_ms + SLOW_MS).contains(&now_ms)) {
        return None;
    }
    let is_slow = |member: &Container| {
        let last_ms = record.backend(member.endpoint_id).map_or(0, |backend| backend.last_unanswered_ms);
        last_ms != 0 && now_ms < last_ms + SLOW_MS
    };
    // If most containers are overloaded, ejecting one only adds to the load of the others.
    let is_unwell = |member: &Container| member.is_ejected() || (!fault.is_refused && is_slow(member));
    let others = members.iter().filter(|member| member.name != container.name && is_unwell(member)).count();
    (others < members.len() / 2).then_some(container)
}

/// An ejection applies to all ports, so a debug port that only some replicas open must not cause one. If a service
/// declares no port, every port counts.
fn is_declared(state: &State, service: &Service, port: u32) -> bool {
    let tcp = service.spec.ports.iter().filter(|own| own.protocol == Protocol::Tcp).map(|own| own.target);
    let declared: Vec<u16> = tcp.chain(state.ingress.targets.get(&service.id).into_iter().flatten().copied()).collect();
    let checked = service.spec.health_check.as_ref().map(|check| check.port);
    declared.is_empty() || declared.into_iter().chain(checked).any(|own| u32::from(own) == port)
}

/// Ejects the [`candidate`], if there is one.
pub fn eject(state: &mut State, record: &Record, node_id: u32, counts: &BackendCounts, now_ms: u64) {
    let Some((container, fault)) = candidate(state, record, node_id, counts, now_ms).cloned().zip(counts.fault) else {
        return;
    };
    let before = container.ejection.as_ref().filter(|before| now_ms < before.until_ms + RECOVERED_MS);
    let (count, first_ms) = before.map_or((0, now_ms), |before| (before.count, before.first_ms));
    let back_off_ms = (BACK_OFF_MS << count.min(16)).min(BACK_OFF_MAX_MS);
    let host = state.nodes.get(&node_id).map_or("a host", |node| &node.name);
    let verb = if fault.is_refused { "refused" } else { "did not answer" };
    let reason = format!("it {verb} connections to port {} from {host}", fault.port);
    let message = format!("out of service for {}: {reason}", duration_ms(back_off_ms));
    state.record(now_ms, EventKind::ContainerEjected, container.name.clone(), message);
    let until_ms = now_ms + back_off_ms;
    let ejection = Ejection { is_active: true, since_ms: now_ms, until_ms, first_ms, count: count + 1, reason };
    state.edit_container(&container.name, |container| container.ejection = Some(ejection));
}

/// Ends the ejections that have expired or are no longer allowed.
pub fn follow(state: &mut State, now_ms: u64) {
    let ejected: Vec<Arc<Container>> = unsteady(state, Container::is_ejected).into_iter().cloned().collect();
    for container in &ejected {
        if !container.is_serving() {
            // It was restarted, is unhealthy or is leaving, and other rules decide when it serves again.
            end(state, &container.name, now_ms);
        } else if !state.services.get(&container.service_id).is_some_and(|service| service.spec.traffic.eject) {
            readmit(state, &container.name, "its service no longer ejects containers", now_ms);
        } else if until_ms(container) <= now_ms {
            readmit(state, &container.name, "its back-off is over", now_ms);
        }
    }
    for service_id in ejected.iter().map(|container| container.service_id).collect::<BTreeSet<u32>>() {
        let members = members(state, service_id);
        let mut out: Vec<_> =
            members.iter().filter(|c| c.is_ejected()).map(|c| (until_ms(c), c.name.clone())).collect();
        out.sort();
        out.truncate(out.len().saturating_sub(members.len() / 2));
        for (_, name) in out {
            readmit(state, &name, "at most half of a service's containers can be ejected", now_ms);
        }
    }
}

/// When the next ejection expires, in Unix milliseconds.
pub fn next_deadline_ms(state: &State) -> Option<u64> {
    unsteady(state, Container::is_ejected).into_iter().map(|container| until_ms(container)).min()
}

/// The containers that would take connections if none were ejected.
fn members(state: &State, service_id: u32) -> Vec<&Arc<Container>> {
    let is_reachable = |c: &Container| !state.is_avoided(c.node_id) && !state.is_lost(c.node_id);
    state.containers_of(service_id).filter(|c| c.is_serving() && is_reachable(c)).collect()
}

fn until_ms(container: &Container) -> u64 {
    container.ejection.as_ref().map_or(0, |ejection| ejection.until_ms)
}

fn readmit(state: &mut State, name: &str, why: &str, now_ms: u64) {
    end(state, name, now_ms);
    state.record(now_ms, EventKind::ContainerReadmitted, name, why);
}

fn end(state: &mut State, name: &str, now_ms: u64) {
    state.edit_container(name, |container| {
        if let Some(ejection) = &mut container.ejection {
            (ejection.is_active, ejection.until_ms) = (false, now_ms);
        }
    });
}

//! The difference between what should be and what is, as actions in publishing order.
//!
//! Adding goes host, peers, routes, backend, frontend, names; removing goes in reverse and comes after, a VIP when nobody who was
//! told its name believes it any more. So a name never leads to something that does not forward. Units are made and removed last: these steps
//! take long and nothing else waits for them: a unit is no backend and in no name until it is seen to run ([`Desired::unlisted`]).
//! What takes longer yet (a unit that stops) is not waited for: the next plan goes on from what is then observed.

mod datagrams;
mod differences;
mod drain;
mod linger;
mod rescue;
mod restart;
mod units;

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use crate::action::{Action, Backend, Frontend, FrontendKey};
use crate::desired::Desired;
use crate::observed::{Observed, ObservedKernel};

pub use differences::Differences;
pub use drain::drains;
pub use restart::History;
pub use restart::{is_due, wait_ms};
pub use units::comes_back;
pub(crate) use units::plugged;

/// What to do now, and when to look again.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub actions: Vec<Action>,
    /// Unix milliseconds of the next restart that is due, or look at a unit that drains; None = nothing to wait for.
    pub again_ms: Option<u64>,
}

/// Plans one round at `now_ms` (Unix milliseconds), looking at everything.
///
/// `may_remove` is false until the source has told everything: what is then unknown is left alone.
pub fn plan(desired: &Desired, observed: &Observed, history: &History, may_remove: bool, now_ms: u64) -> Plan {
    let mut differences = Differences::default();
    differences.note(desired, &observed.kernel);
    plan_by(&differences, desired, observed, history, may_remove, now_ms)
}

/// The same; of frontends and backends, only at those that are known to differ.
pub fn plan_by(
    differences: &Differences,
    desired: &Desired,
    observed: &Observed,
    history: &History,
    may_remove: bool,
    now_ms: u64,
) -> Plan {
    let units = units::plan(desired, observed, history, may_remove, now_ms);
    let mut actions = Vec::new();
    put_host(desired, observed, &mut actions);
    let rescues = rescue::plan(desired, observed, may_remove);
    actions.extend(rescues.first);
    actions.extend(units.mending);
    let changed = differences.backends().filter_map(|id| desired.backends.get(id));
    actions.extend(changed.map(|backend| Action::PutBackend(backend.clone())));
    let (growing, shrinking) = changed_frontends(differences, desired, observed);
    actions.extend(growing);
    if observed.names_generation != desired.generation {
        actions.push(Action::PublishNames { generation: desired.generation });
    }
    actions.extend(shrinking);
    actions.extend(datagrams::moves(differences, desired, &observed.kernel));
    let mut again_ms = units.again_ms;
    if may_remove {
        let surplus = differences.frontends().filter(|key| !desired.frontends.contains_key(key));
        let (staying, going): (Vec<_>, Vec<_>) =
            surplus.map(|key| (*key, history.lingers_until_ms(*key, now_ms))).partition(|(_, until)| until.is_some());
        actions.extend(going.into_iter().map(|(key, _)| Action::RemoveFrontend(key)));
        again_ms = staying.into_iter().filter_map(|(_, until_ms)| until_ms).chain(again_ms).min();
        actions.extend(rescues.of_dead);
        remove_backends(differences, desired, observed, &mut actions);
        remove_peers(desired, observed, &mut actions);
    }
    actions.extend(units.adding);
    actions.extend(units.removing);
    Plan { actions, again_ms }
}

fn put_host(desired: &Desired, observed: &Observed, actions: &mut Vec<Action>) {
    let kernel = &observed.kernel;
    if kernel.host.as_ref() != Some(&desired.host) {
        actions.push(Action::SetHost(desired.host.clone()));
    }
    let nodes = desired.nodes.iter().filter(|(id, node)| kernel.nodes.get(id) != Some(node));
    actions.extend(nodes.map(|(_, node)| Action::PutNode(*node)));
    let routes = desired.routes.iter().filter(|(prefix, route)| kernel.routes.get(prefix) != Some(route));
    actions.extend(routes.map(|(prefix, route)| Action::PutRoute(*prefix, *route)));
}

/// Frontends to write before the names are published, and those that only lose backends: after.
fn changed_frontends(differences: &Differences, desired: &Desired, observed: &Observed) -> (Vec<Action>, Vec<Action>) {
    let held = &observed.kernel.frontends;
    let changed = differences.frontends().filter_map(|key| desired.frontends.get(key));
    let (growing, shrinking): (Vec<_>, Vec<_>) =
        changed.partition(|frontend| held.get(&frontend.key).is_none_or(|held| !only_loses_backends(held, frontend)));
    let put =
        |changed: Vec<&Frontend>| changed.into_iter().map(|frontend| Action::PutFrontend(frontend.clone())).collect();
    (put(growing), put(shrinking))
}

fn only_loses_backends(held: &Frontend, wanted: &Frontend) -> bool {
    let Frontend { backends, draining, silent, ring, .. } = held.clone();
    let same_but_backends = Frontend { backends, draining, silent, ring, ..wanted.clone() } == *held;
    same_but_backends && wanted.backends.iter().all(|id| held.backends.contains(id))
}

fn remove_backends(differences: &Differences, desired: &Desired, observed: &Observed, actions: &mut Vec<Action>) {
    let kernel = &observed.kernel;
    let surplus = differences.backends().filter(|id| !desired.backends.contains_key(id));
    let mut broken = Vec::new();
    for backend in surplus.filter_map(|id| kernel.backends.get(id)) {
        actions.push(Action::RemoveBackend { id: backend.id });
        // The address outlives a backend that is not an endpoint of its own, and so do its connections.
        if backend.endpoint_id != backend.id {
            continue;
        }
        if backend.host_network {
            let ports = ports_at_host(differences, desired, kernel, backend);
            broken.extend(ports.into_iter().map(|port| SocketAddrV4::new(backend.ip, port)));
        } else if !desired.has_backend_at(backend.ip) {
            broken.push(SocketAddrV4::new(backend.ip, 0));
        }
    }
    // One action for all: each enters every namespace of the host.
    if !broken.is_empty() {
        actions.push(Action::BreakFlows { peers: broken });
    }
}

/// Where a backend was that shares its host's address with everything else there: the ports its frontends lead to, but for
/// those that another one of that host serves now. A VIP that leads to any port names none.
fn ports_at_host(
    differences: &Differences,
    desired: &Desired,
    kernel: &ObservedKernel,
    backend: &Backend,
) -> BTreeSet<u16> {
    let has_heir = |key: &FrontendKey| {
        let ids = desired.frontends.get(key).map_or(&[][..], |frontend| frontend.backends.as_slice());
        ids.iter().filter_map(|id| desired.backends.get(id)).any(|other| other.ip == backend.ip)
    };
    let held = differences.frontends().filter_map(|key| kernel.frontends.get(key));
    let of_it =
        held.filter(|frontend| frontend.backends.contains(&backend.id) || frontend.draining.contains(&backend.id));
    of_it.filter(|frontend| frontend.target_port != 0 && !has_heir(&frontend.key)).map(|f| f.target_port).collect()
}

fn remove_peers(desired: &Desired, observed: &Observed, actions: &mut Vec<Action>) {
    let kernel = &observed.kernel;
    let routes = kernel.routes.keys().filter(|prefix| !desired.routes.contains_key(prefix));
    actions.extend(routes.map(|prefix| Action::RemoveRoute(*prefix)));
    let nodes = kernel.nodes.iter().filter(|(id, _)| !desired.nodes.contains_key(id));
    actions.extend(nodes.map(|(_, node)| Action::RemoveNode(*node)));
}

#[cfg(test)]
mod tests;

//! Applies Rancher's rules to the references between the services of a catalog entry, before they are checked.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::spec::{NetworkMode, Protocol, PublishMode, StackSpec, VolumeSpec};

use crate::document::context::{Context, Sidekick, Taken};
use crate::document::problem::shown;
use crate::document::report::Place;

/// Bounds the copies of shared sidekicks, and the depth of nested ones.
const SIDEKICKS_MAX: usize = 64;

pub(crate) fn repair(spec: &mut StackSpec, context: &mut Context) {
    drop_dangling(spec, context);
    flatten_sidekicks(spec, context);
    copy_shared_sidekicks(spec, context);
    publish_shared_ports_per_host(spec, context);
    // Rancher passes the name of an undeclared volume to Docker as it is.
    for used in &context.references.volumes {
        let volume =
            || VolumeSpec { name: Some(used.name.clone()), driver: used.driver.clone(), ..VolumeSpec::default() };
        spec.volumes.entry(used.name.clone()).or_insert_with(volume);
    }
}

/// A template often leaves out a service that others still mention.
fn drop_dangling(spec: &StackSpec, context: &mut Context) {
    let Context { references, report, stack, .. } = context;
    let mut exists = |name: &str, place: &Place| {
        let exists = spec.services.contains_key(name);
        if !exists {
            report.notice(place.clone(), format!("this reference is ignored: there is no service {}", shown(name)));
        }
        exists
    };
    references.links.retain_mut(|link| {
        // The answer to a question of type `service` is `STACK/SERVICE`.
        if let Some((other, service)) = link.to.service.clone().split_once('/') {
            if link.to.name == link.to.service {
                link.to.name = service.to_owned();
            }
            link.to.stack = if other == *stack { String::new() } else { other.to_owned() };
            link.to.service = service.to_owned();
        }
        !link.to.stack.is_empty() || exists(&link.to.service, &link.place)
    });
    references.taken.retain(|taken| exists(&taken.from, &taken.place));
    references.sidekicks.retain(|one| one.name != one.primary && exists(&one.name, &one.place));
    for dependency in &mut references.depends_on {
        dependency.is_required &= spec.services.contains_key(&dependency.to);
    }
}

fn shares_network(spec: &StackSpec, sidekick: &Sidekick) -> bool {
    spec.services.get(&sidekick.name).is_some_and(|service| service.network_mode == NetworkMode::Shared)
}

/// The sidekicks of a sidekick join its primary service.
fn flatten_sidekicks(spec: &StackSpec, context: &mut Context) {
    let sidekicks = &mut context.references.sidekicks;
    let primaries: BTreeMap<String, String> =
        sidekicks.iter().map(|one| (one.name.clone(), one.primary.clone())).collect();
    for sidekick in sidekicks.iter_mut().filter(|sidekick| !shares_network(spec, sidekick)) {
        let chain = std::iter::successors(primaries.get(&sidekick.primary), |name| primaries.get(*name));
        if let Some(root) = chain.take(SIDEKICKS_MAX).find(|name| !primaries.contains_key(*name)) {
            sidekick.primary.clone_from(root);
        }
    }
}

/// Each further primary service of a sidekick gets a copy of it, named `PRIMARY-SIDEKICK`.
fn copy_shared_sidekicks(spec: &mut StackSpec, context: &mut Context) {
    let Context { references, report, .. } = context;
    let (mut first_primaries, mut copies) = (BTreeMap::new(), 0);
    for sidekick in &mut references.sidekicks {
        let first = first_primaries.entry(sidekick.name.clone()).or_insert_with(|| sidekick.primary.clone());
        let name = format!("{}-{}", sidekick.primary, sidekick.name);
        if *first == sidekick.primary || shares_network(spec, sidekick) || spec.services.contains_key(&name) {
            continue;
        }
        let Some(copy) = spec.services.get(&sidekick.name).filter(|_| copies < SIDEKICKS_MAX).cloned() else {
            continue;
        };
        copies += 1;
        spec.services.insert(name.clone(), copy);
        let mut inherited = Vec::new();
        for taken in &mut references.taken {
            if taken.to == sidekick.name && inherited.len() < SIDEKICKS_MAX {
                let (from, place) = (taken.from.clone(), taken.place.clone());
                inherited.push(Taken { from, to: name.clone(), is_read_only: taken.is_read_only, place });
            } else if taken.from == sidekick.name && taken.to == sidekick.primary {
                taken.from.clone_from(&name);
            }
        }
        references.taken.extend(inherited);
        let message = format!(
            "{} is a sidekick of several services: this one gets a copy, {}",
            shown(&sidekick.name),
            shown(&name)
        );
        report.notice(sidekick.place.clone(), message);
        sidekick.name = name;
    }
}

/// In Rancher, a port is published only on the container's host, so several services can use the same one.
fn publish_shared_ports_per_host(spec: &mut StackSpec, context: &mut Context) {
    let Context { references, report, .. } = context;
    let mut users: BTreeMap<(u16, Protocol), BTreeSet<String>> = BTreeMap::new();
    for port in &references.published {
        users.entry((port.port, port.protocol)).or_default().insert(port.service.clone());
    }
    for port in references.published.iter_mut().filter(|port| users[&(port.port, port.protocol)].len() > 1) {
        let Some(service) = spec.services.get_mut(&port.service).filter(|service| service.has_containers()) else {
            continue;
        };
        for own in
            service.ports.iter_mut().filter(|own| (own.published, own.protocol) == (Some(port.port), port.protocol))
        {
            own.mode = PublishMode::Host;
        }
        port.is_host_mode = true;
        let message = format!("several services publish port {}, so it answers only on their own hosts", port.port);
        report.notice(port.place.clone(), message);
    }
}

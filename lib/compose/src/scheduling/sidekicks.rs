//! Sidekicks: services whose containers stand beside those of another one, their primary; some share its network.
//!
//! Written at the primary (Rancher's label, `x-remuda: {sidekicks: [...]}`) or at the sidekick (`network_mode: service:web`).

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::spec::{NetworkMode, StackSpec};

use crate::document::context::{Context, Sidekick};
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Place;
use crate::keys;

/// Most sidekicks of one service.
const SIDEKICKS_MAX: usize = 64;

/// Notes the sidekicks of `primary` for [`resolve`].
pub(crate) fn read(field: &Field, primary: &str, context: &mut Context) {
    for item in field.items("a list of services such as `- log`", &mut context.report) {
        if let Some(name) = item.line("a service such as `log`", &mut context.report) {
            note(name, primary, item.place(), context);
        }
    }
}

/// Containers of `name` stand beside those of `primary`: that is written at `place`.
pub(crate) fn note(name: &str, primary: &str, place: Place, context: &mut Context) {
    let sidekick = Sidekick { name: name.to_owned(), primary: primary.to_owned(), place };
    context.references.sidekicks.push(sidekick);
}

fn shares_network(place: &Place) -> bool {
    place.field.ends_with(".network_mode") || place.field.ends_with(".net")
}

/// Points each `network_mode: service:NAME` at the service that owns the network, which may be several steps away. If that
/// service uses the host's network, so do the services that share it.
fn follow_shared_networks(noted: &mut [Sidekick], spec: &mut StackSpec) {
    let sharing = noted.iter().filter(|sidekick| shares_network(&sidekick.place));
    let next: BTreeMap<String, String> = sharing.map(|one| (one.name.clone(), one.primary.clone())).collect();
    for sidekick in noted.iter_mut().filter(|sidekick| shares_network(&sidekick.place)) {
        let chain = std::iter::successors(next.get(&sidekick.name), |name| next.get(*name));
        // A cycle has no owner, and stays as it is to be reported.
        let Some(owner) = chain.take(SIDEKICKS_MAX).find(|name| !next.contains_key(*name)) else { continue };
        sidekick.primary.clone_from(owner);
        if spec.services.get(owner).is_some_and(|owner| owner.network_mode == NetworkMode::Host)
            && let Some(service) = spec.services.get_mut(&sidekick.name)
        {
            service.network_mode = NetworkMode::Host;
        }
    }
}

/// Gives every primary its sidekicks, in the order they are written.
pub(crate) fn resolve(spec: &mut StackSpec, context: &mut Context) {
    let mut noted = std::mem::take(&mut context.references.sidekicks);
    for sidekick in noted.iter_mut().filter(|sidekick| !spec.services.contains_key(&sidekick.primary)) {
        if let Some(service) = context.references.container_names.get(&sidekick.primary) {
            sidekick.primary.clone_from(service);
        }
    }
    follow_shared_networks(&mut noted, spec);
    let mut primaries: BTreeMap<&str, &str> = BTreeMap::new();
    let leading: BTreeSet<&str> = noted.iter().map(|sidekick| sidekick.primary.as_str()).collect();
    for Sidekick { name, primary, place } in &noted {
        if context.report.is_full() {
            return;
        }
        if let Some(unknown) = [name, primary].into_iter().find(|name| !spec.services.contains_key(*name)) {
            let message = match keys::nearest(unknown, spec.services.keys().map(String::as_str)) {
                _ if context.left_out.contains(unknown) => {
                    "it has no active profile (enable one with `--profile`)".to_owned()
                }
                Some(near) => format!("did you mean {}?", shown(near)),
                None if shares_network(place) => {
                    "sharing the network of a container outside this stack is not supported".to_owned()
                }
                None => "add it, or remove it here".to_owned(),
            };
            context.report.problem(place.clone(), format!("unknown service {}: {message}", shown(unknown)));
            continue;
        }
        let other = primaries.insert(name, primary).filter(|other| other != primary);
        let service = &spec.services[primary];
        let refusal = match () {
            () if name == primary => Some("a service cannot be its own sidekick".to_owned()),
            () if other.is_some() => other.map(|other| {
                format!(
                    "{} is already a sidekick of {}: a sidekick can have only one primary service",
                    shown(name),
                    shown(other)
                )
            }),
            () if leading.contains(name.as_str()) => Some(format!(
                "{} has sidekicks of its own, so it cannot be a sidekick: list all of them under one primary service",
                shown(name)
            )),
            () if !service.has_containers() || !spec.services[name].has_containers() => Some(format!(
                "{} or {} has no containers: a load balancer, alias or external service cannot have a sidekick or be \
                 one",
                shown(name),
                shown(primary)
            )),
            () if service.sidekicks.len() >= SIDEKICKS_MAX => {
                Some(format!("a service can have at most {SIDEKICKS_MAX} sidekicks"))
            }
            () => None,
        };
        if let Some(message) = refusal {
            context.report.problem(place.clone(), message);
        } else if let Some(service) = spec.services.get_mut(primary).filter(|held| !held.sidekicks.contains(name)) {
            service.sidekicks.push(name.clone());
        }
    }
}

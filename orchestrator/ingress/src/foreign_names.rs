//! Keeps the routes of limited keys away from the certificates for other stacks' host names.
//!
//! Admission is not enough, because a setting of the ingress can give effect to labels that were stored without one.

use std::collections::HashSet;

use remuda_decide::ownership::{Kind, may_reach, overlaps};
use remuda_decide::state::{Service, State};
use remuda_routes::Protocol;

use crate::entry::Entry;
use crate::ordering::Ordering;
use crate::owners::{self, Hosts};

/// Whether the route of a confined service orders or presents certificates that its HTTP host names do not imply.
pub(crate) fn is_affected(entry: &Entry) -> bool {
    terminates_stream(entry)
        || serves_any_name(entry)
        || (!entry.own_domains.is_empty() && matches!(entry.ordering, Ordering::Domains(_)))
}

fn terminates_stream(entry: &Entry) -> bool {
    entry.route.entry_points.iter().any(|point| point.protocol == Protocol::Tls)
}

/// Whether it is an HTTPS route that is not limited to host names or wildcards.
fn serves_any_name(entry: &Entry) -> bool {
    entry.route.entry_points.iter().any(|point| point.protocol == Protocol::Https)
        && owners::hosts(&entry.route.rule).iter().any(|hosts| !matches!(hosts, Hosts::Name(_)))
}

/// Withdraws the confined routes that could present another stack's certificate, and leaves that stack's names
/// out of their `tls.domains`. `entries` must have all affected routes, and `others` the routes of the remaining services.
/// Returns warnings, by service ID.
pub(crate) fn confine<'a>(
    state: &State,
    entries: &mut [Entry],
    others: impl Iterator<Item = &'a Entry>,
) -> Vec<(u32, String)> {
    let confined = |entry: &Entry| {
        state.services.get(&entry.service_id).filter(|service| service.confined_to.is_some() && is_affected(entry))
    };
    if entries.iter().all(|entry| confined(entry).is_none()) {
        return Vec::new();
    }
    let names: Vec<Name> = entries.iter().flat_map(Name::all_of).chain(others.flat_map(Name::all_of)).collect();
    let mut warnings = Vec::new();
    for entry in entries {
        let Some(service) = confined(entry) else { continue };
        let routed = entry.route.rule.hosts();
        let owner = |wanted: &Hosts| owner(state, service, &routed, wanted, &names);
        let presents_any = terminates_stream(entry) || (service.is_fully_confined && serves_any_name(entry));
        let hosts = if presents_any { owners::hosts(&entry.route.rule) } else { Vec::new() };
        if let Some(stack) = hosts.iter().filter_map(owner).min() {
            entry.withdraw(format!(
                "a limited key's route cannot use the certificates of stack {stack}: give it a host name of its own, or \
                 use `tls.passthrough`"
            ));
            continue;
        }
        let mut foreign = HashSet::new();
        for domain in &entry.own_domains {
            let Some(stack) = owner(&Hosts::Name(domain.clone())) else { continue };
            let warning = format!(
                "{domain} in `tls.domains` of {} is ignored, because it covers a host name of stack {stack}",
                service.path()
            );
            warnings.push((entry.service_id, warning));
            foreign.insert(domain.as_str());
        }
        entry.ordering.leave_out(&foreign, &routed);
    }
    warnings
}

/// A host name, wildcard or expression of a route, even a disabled one.
struct Name {
    stack: String,
    service_id: u32,
    hosts: Hosts,
}

impl Name {
    fn all_of(entry: &Entry) -> Vec<Name> {
        let name = |hosts| Name { stack: entry.stack.clone(), service_id: entry.service_id, hosts };
        owners::hosts(&entry.route.rule).into_iter().filter(|hosts| !matches!(hosts, Hosts::Any)).map(name).collect()
    }
}

/// The first other stack that has a name in `wanted` and does not share it. An older service keeps the exact names
/// that it has `routed`.
fn owner<'a>(
    state: &State,
    service: &Service,
    routed: &[String],
    wanted: &Hosts,
    names: &'a [Name],
) -> Option<&'a str> {
    let contested = |other: &Name| match (wanted, &other.hosts) {
        (Hosts::Name(own), _) if !own.contains('*') && routed.contains(own) && service.id < other.service_id => None,
        (Hosts::Name(own), Hosts::Name(name)) => {
            overlaps(own, name).then(|| if own.contains('*') { name.clone() } else { own.clone() })
        }
        (Hosts::Name(own), Hosts::Expression(matcher)) => {
            owners::matches(matcher, &own.replace('*', "a")).then(|| own.clone())
        }
        (_, Hosts::Name(name)) => Some(name.clone()),
        _ => Some("*".to_owned()),
    };
    let is_owner = |other: &&Name| {
        other.stack != service.stack
            && contested(other).is_some_and(|name| !may_reach(state, service, &other.stack, Kind::Host, &name))
    };
    names.iter().filter(is_owner).map(|other| other.stack.as_str()).min()
}

//! Keeps the stream routes of limited keys away from the connections of other stacks.
//!
//! The proxy chooses a stream route before it sees a request, so that route takes every path of a name, or a whole port.
//! Admission is not enough, because an upgrade or a setting can activate a router that was stored without a port.

use remuda_api::ingress::IngressSettings;
use remuda_decide::ownership::overlaps;
use remuda_routes::{EntryPoint, Protocol};

use crate::entry::Entry;
use crate::owners::{self, Hosts};

/// Withdraws each confined stream route in `entries` that could take connections from another stack. `entries` must have
/// all such routes, and `others` the routes of the remaining services.
pub(crate) fn confine<'a>(entries: &mut [Entry], others: impl Iterator<Item = &'a Entry>, settings: &IngressSettings) {
    if !entries.iter().any(|entry| entry.is_confined_stream) {
        return;
    }
    let mut all: Vec<&Entry> = entries.iter().collect();
    for other in others {
        all.push(other);
    }
    let all: Vec<_> = all.into_iter().map(|entry| (entry, owners::hosts(&entry.route.rule))).collect();
    let errors: Vec<_> =
        all[..entries.len()].iter().map(|(entry, hosts)| error(entry, hosts, &all, settings)).collect();
    for (entry, error) in entries.iter_mut().zip(errors) {
        let Some(error) = error else { continue };
        entry.withdraw(error);
    }
}

fn error(entry: &Entry, hosts: &[Hosts], all: &[(&Entry, Vec<Hosts>)], settings: &IngressSettings) -> Option<String> {
    if !entry.is_confined_stream {
        return None;
    }
    entry.route.entry_points.iter().find_map(|point| {
        let is_shared = [settings.http_port, settings.https_port].contains(&point.port);
        if is_shared && hosts.iter().any(|host| !matches!(host, Hosts::Name(_))) {
            return Some(format!("a limited key's route needs a fixed host name on port {}", point.port));
        }
        let competes = |other: &EntryPoint| {
            other.port == point.port && (point.protocol == Protocol::Tcp || other.protocol != Protocol::Http)
        };
        let is_rival = |(other, names): &&(&Entry, Vec<Hosts>)| {
            other.stack != entry.stack
                && (!other.is_confined_stream || other.service_id < entry.service_id)
                && other.route.entry_points.iter().any(competes)
                && hosts.iter().any(|own| names.iter().any(|name| overlap(own, name, is_shared)))
        };
        // The message must not depend on the order of `all`.
        let stack = all.iter().filter(is_rival).map(|(other, _)| &other.stack).min()?;
        Some(format!("a limited key's route cannot take the connections of stack {stack} on port {}", point.port))
    })
}

fn overlap(own: &Hosts, other: &Hosts, is_shared_port: bool) -> bool {
    match (own, other) {
        (Hosts::Name(own), Hosts::Name(other)) => overlaps(own, other),
        (Hosts::Name(own), Hosts::Expression(matcher)) => own.contains('*') || owners::matches(matcher, own),
        // A fallback for all names on a shared port reserves none of them.
        _ => !is_shared_port,
    }
}

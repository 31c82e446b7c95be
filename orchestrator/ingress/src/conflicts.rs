//! Resolves routes that ask for the same host and path.
//!
//! Equal routes of one stack share their backends. Between stacks, the route of the older service wins.

use std::collections::HashMap;

use remuda_routes::part::Targets;
use remuda_routes::{Claim, EntryPoint, Protocol};

use crate::entry::{Entry, Source, Standing};
use crate::table::SETTINGS_ID;

/// `entries` are in the order in which their services were created.
pub(crate) fn resolve(entries: Vec<Entry>) -> Vec<Entry> {
    let mut resolved: Vec<Entry> = Vec::with_capacity(entries.len());
    let mut holders: HashMap<(EntryPoint, Claim), Vec<usize>> = HashMap::new();
    for mut entry in entries {
        let claims = entry.route.rule.claims();
        let on = |point: &EntryPoint| claims.iter().map(|claim| (*point, claim.clone())).collect::<Vec<_>>();
        let keys: Vec<(EntryPoint, Claim)> = entry.route.entry_points.iter().flat_map(on).collect();
        let mut rivals =
            keys.iter().flat_map(|key| holders.get(&contested(key)).into_iter().flatten().map(move |at| (key, *at)));
        if let Some((_, at)) = rivals.clone().find(|(_, at)| can_merge(&resolved[*at], &entry)) {
            let services = &mut resolved[at].targets.services;
            entry.targets.services.retain(|target| !services.contains(target));
            services.append(&mut entry.targets.services);
            continue;
        }
        match rivals.find(|(_, at)| collides(&resolved[*at], &entry)) {
            Some((key, at)) => entry.standing = conflict(key, &resolved[at]),
            None => keys.iter().for_each(|key| holders.entry(contested(key)).or_default().push(resolved.len())),
        }
        resolved.push(entry);
    }
    resolved.chunk_by_mut(|a, b| a.service_id == b.service_id).for_each(close_bypasses);
    resolved
}

/// All routes with TLS on one port compete for the same handshakes.
fn contested((point, claim): &(EntryPoint, Claim)) -> (EntryPoint, Claim) {
    let is_tls_stream = matches!(point.protocol, Protocol::Sni | Protocol::Tls);
    let protocol = if is_tls_stream { Protocol::Https } else { point.protocol };
    (EntryPoint { port: point.port, protocol }, claim.clone())
}

/// A protected route that the proxy does not have cannot block its requests, so the service's other routes must not
/// take them.
fn close_bypasses(entries: &mut [Entry]) {
    let Some(missing) = entries.iter().find(|entry| !entry.is_installed() && entry.is_guarded()) else { return };
    let error = format!("requests for the disabled route {} would reach it unprotected", missing.route.name);
    // The redirect of an entry point serves all stacks, and forwards nothing.
    let is_redirect = |entry: &Entry| entry.service_id == SETTINGS_ID && entry.targets == Targets::default();
    for entry in entries.iter_mut().filter(|entry| entry.standing == Standing::Active && !is_redirect(entry)) {
        entry.disable(error.clone());
    }
}

fn can_merge(first: &Entry, second: &Entry) -> bool {
    let router = |entry: &Entry| entry.route.name.split_once('@').map(|(_, router)| router.to_owned());
    let (a, b) = (&first.route, &second.route);
    (&first.stack, first.source, &first.standing) == (&second.stack, second.source, &Standing::Active)
        && (&second.standing, second.is_noop) == (&Standing::Active, first.is_noop)
        && (&a.rule, &a.entry_points, &a.middlewares) == (&b.rule, &b.entry_points, &b.middlewares)
        && (&a.sticky, a.rewrite_host, first.targets.protocol) == (&b.sticky, b.rewrite_host, second.targets.protocol)
        && (&first.helpers, &first.ordering, &first.targets.tls)
            == (&second.helpers, &second.ordering, &second.targets.tls)
        && (&first.targets.addresses, &first.targets.names) == (&second.targets.addresses, &second.targets.names)
        && (first.source != Source::Traefik || router(first) == router(second))
}

fn collides(first: &Entry, second: &Entry) -> bool {
    if first.stack == second.stack {
        // Traefik's own rules decide between the routers of a stack.
        let are_routers = first.source == Source::Traefik && second.source == Source::Traefik;
        let are_ranked = first.source == Source::Rancher && first.route.priority != second.route.priority;
        let share_point = first.route.entry_points.iter().any(|point| second.route.entry_points.contains(point));
        return share_point && !are_routers && !are_ranked;
    }
    // Many stacks bring the same catch-all redirect to HTTPS.
    let only_redirects = |entry: &Entry| {
        let is_plain = entry.route.entry_points.iter().all(|point| point.protocol == Protocol::Http);
        is_plain && entry.only_redirects
    };
    !(only_redirects(first) && only_redirects(second))
}

fn conflict((point, claim): &(EntryPoint, Claim), holder: &Entry) -> Standing {
    let host = if claim.host.is_empty() { "*" } else { &claim.host };
    let path = if claim.path.is_empty() { "/" } else { &claim.path };
    let message = format!(
        "conflict: service {}/{} already routes {host}{path} on {point}; change the host or path of one route",
        holder.stack, holder.service
    );
    Standing::Conflict { message, other_stack: holder.stack.clone(), other_source: holder.source }
}

//! Compiles the layer-7 rules of a Rancher load balancer.

use remuda_api::spec::{ProxyProtocol, ProxyRule};
use remuda_decide::balancer;
use remuda_decide::state::{Service, State};
use remuda_routes::{Cookie, EntryPoint, Middleware, Protocol, Rule};

use crate::entry::{self, Entry, SPECIFICITY_END, Source};
use crate::index::{Key, Topic};
use crate::service::HEALTH_PORT;
use crate::table::ServiceRoutes;

/// Priorities beyond this count as equal.
const PRIORITY_MAX: i64 = 1 << 20;

/// Adds what the routes depend on to `needs`.
pub(crate) fn compile(state: &State, service: &Service, routes: &mut ServiceRoutes, needs: &mut Vec<Key>) {
    let Some(proxy) = &service.spec.proxy else { return };
    routes.default_certificate.clone_from(&proxy.default_certificate);
    for name in proxy.certificates.iter().chain(&proxy.default_certificate) {
        needs.push(Topic::Certificate(name).key());
        if !state.certificates.contains_key(name) {
            let path = service.path();
            routes.warnings.push(format!("{path} uses certificate {name:?}, which is missing: run `remuda cert add`"));
        }
    }
    for (index, rule) in proxy.rules.iter().enumerate() {
        let named = Topic::Service(rule.stack.as_deref().unwrap_or(&service.stack), &rule.service);
        needs.push(if rule.selector.is_some() { Topic::AllServices.key() } else { named.key() });
        let mut entry = Entry::new(service, Source::Rancher, &format!("rule-{}", index + 1));
        let (host, path) = (rule.hostname.as_deref(), rule.path.as_deref().filter(|path| *path != "/"));
        let conditions = [host.map(|host| Rule::Host(host.into())), path.map(|path| Rule::PathPrefix(path.into()))];
        entry.route.rule = Rule::and(conditions.into_iter().flatten().collect());
        entry.route.priority = priority(&entry.route.rule, rule.priority, host, path);
        let protocol = protocol(rule.protocol);
        let published = proxy.ports.iter().filter(|port| port.target == rule.source_port);
        entry.route.entry_points =
            published.filter_map(|port| Some(EntryPoint { port: port.published?, protocol })).collect();
        let cookie = proxy.sticky_cookie.clone().filter(|_| !protocol.is_stream());
        entry.route.sticky = cookie.map(|name| Cookie { name, http_only: true, ..Cookie::default() });
        let compiled = targets(state, service, rule, &mut entry);
        routes.entries.push(entry.checked(compiled));
    }
}

/// Rules without a host name rank below all that have one, or they would take the routes of other stacks on their port.
fn priority(rule: &Rule, explicit: Option<i64>, host: Option<&str>, path: Option<&str>) -> i64 {
    let rank = explicit.filter(|priority| *priority > 0).map(|priority| PRIORITY_MAX + 1 - priority.min(PRIORITY_MAX));
    match (host, rank) {
        (Some(_), None) => entry::default_priority(rule, host, path),
        (Some(_), Some(rank)) => rank * SPECIFICITY_END + rule.specificity(),
        (None, rank) => (rank.unwrap_or(0) - PRIORITY_MAX - 2) * SPECIFICITY_END + rule.specificity(),
    }
}

fn protocol(protocol: ProxyProtocol) -> Protocol {
    match protocol {
        ProxyProtocol::Http => Protocol::Http,
        ProxyProtocol::Https => Protocol::Https,
        ProxyProtocol::Tls => Protocol::Tls,
        ProxyProtocol::Sni => Protocol::Sni,
    }
}

fn targets(state: &State, service: &Service, rule: &ProxyRule, entry: &mut Entry) -> Result<(), String> {
    if entry.route.entry_points.is_empty() {
        return Err(format!("source port {} is not published: add it to `ports`", rule.source_port));
    }
    if entry.route.entry_points.iter().any(|point| point.port == HEALTH_PORT) {
        return Err(format!("port {HEALTH_PORT} is reserved for the proxy's health check"));
    }
    let traffic = &service.spec.traffic;
    if traffic.host_firewall {
        return Err("`host_firewall` does not apply to ports that the ingress serves".into());
    }
    if traffic.client_rate.is_some() {
        return Err("`client_rate` does not apply to ports that the ingress serves".into());
    }
    if !traffic.source_ranges.is_empty() {
        let ranges: Vec<_> = traffic.source_ranges.iter().map(|text| entry::range(text)).collect::<Result<_, _>>()?;
        if protocol(rule.protocol).is_stream() {
            let clients = Rule::or(ranges.into_iter().map(Rule::ClientIp).collect());
            entry.route.rule = Rule::and(vec![std::mem::take(&mut entry.route.rule), clients]);
        } else {
            entry.route.middlewares.push(Middleware::IpAllowList { ranges });
        }
    }
    if rule.target_port == 0 {
        return Err("0 is not a valid target port".into());
    }
    let stack = rule.stack.as_deref().unwrap_or(&service.stack);
    let found = match &rule.selector {
        Some(selector) => balancer::selected_by(state, service, selector),
        None => {
            let named = state.service(stack, &rule.service);
            vec![named.ok_or_else(|| format!("there is no service {stack}/{}", rule.service))?]
        }
    };
    // A load balancer that is stopped or scaled to zero keeps its routes and forwards nothing.
    let is_open = service.rest.is_none() && (service.is_global() || service.scale > 0);
    for target in found.into_iter().filter(|_| is_open) {
        entry.targets.services.push(entry::target(target, rule.target_port)?);
    }
    Ok(())
}

//! Rewrites the load balancers of a catalog entry: Rancher's older format, and rules for services that a template left out.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::tree::{
    child, ensure, is_empty, items, new_list, new_map, new_text, remove, retain_entries, retain_items, set, text,
    text_at, warn,
};
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Node;
use crate::rancher::image::{self, Kind};
use crate::rancher::refusal::says_nothing;

/// Followed by the name of a linked service. The value lists `SOURCE=TARGET` or `TARGET` ports.
const TARGET_LABEL: &str = "io.rancher.loadbalancer.target.";
/// Bounds the links and ports that are combined into rules.
const ITEMS_MAX: usize = 32;

pub(super) fn repair(
    name: &str,
    names: &BTreeSet<Rc<str>>,
    services: &mut Rc<Node>,
    overlays: &mut Rc<Node>,
    report: &mut Report,
) {
    let is_balancer = |service: &&mut Rc<Node>| image::kind(text_at(service, "image")) == Kind::Balancer;
    let Some(service) = child(services, name).filter(is_balancer) else { return };
    let Some(overlay) = ensure(overlays, name) else { return };
    let custom = child(overlay, "lb_config").and_then(|config| remove(config, "config"));
    for config in [remove(overlay, "load_balancer_config"), custom].iter().flatten() {
        if !says_nothing(config) {
            warn(config.span, "this configuration is ignored: Remuda's load balancer is not HAProxy", report);
        }
    }
    if let Some(check) = overlay.get("health_check").filter(|check| text_at(check, "port") != "42") {
        warn(check.span, "this health check is ignored: a load balancer has no containers", report);
        remove(overlay, "health_check");
    }
    retain_items(service, "links", &mut |link| is_present(link_target(link), link, names, report));
    retain_items(overlay, "certs", &mut |name| !is_empty(name));
    let Some(config) = ensure(overlay, "lb_config") else { return };
    retain_items(config, "certs", &mut |name| !is_empty(name));
    retain_items(config, "port_rules", &mut |rule| repair_rule(rule, names, report));
    if items(config.get("port_rules")).is_empty() {
        let rules = new_list(service.span, old_rules(service));
        set(config, "port_rules", rules);
    }
    let sources: Vec<&str> = items(config.get("port_rules")).iter().map(|rule| text_at(rule, "source_port")).collect();
    // Rancher publishes a rule's source port, whatever follows the colon.
    retain_items(service, "ports", &mut |item| {
        if let Some(Port { outer, inner, protocol }) = port(item)
            && !sources.contains(&inner)
            && sources.contains(&outer)
        {
            *item = new_text(item.span, &format!("{outer}:{outer}/{protocol}"));
        }
        true
    });
    let has_targets = has_selector(service) || !items(service.get("links")).is_empty();
    let has_implied_rules = has_targets && !items(service.get("ports")).is_empty();
    if sources.is_empty() && !has_implied_rules && service.get("x-remuda").is_none() {
        warn(service.span, format!("load balancer {} has no rules and is not deployed", shown(name)), report);
        remove(services, name);
        remove(overlays, name);
    } else if sources.is_empty() {
        remove(overlay, "lb_config");
    }
}

fn has_selector(service: &Node) -> bool {
    const LABEL: &str = "io.rancher.service.selector.link";
    let labels = service.get("labels");
    labels.is_some_and(|labels| labels.get(LABEL).is_some())
        || items(labels).iter().any(|item| text(item).starts_with(LABEL))
}

pub(super) fn link_target(link: &Node) -> &str {
    text(link).split(':').next().unwrap_or_default()
}

fn is_present(target: &str, node: &Node, names: &BTreeSet<Rc<str>>, report: &mut Report) -> bool {
    let is_present = target.contains('/') || names.contains(target);
    if !is_present {
        warn(node.span, format!("this target is ignored: there is no service {}", shown(target)), report);
    }
    is_present
}

/// Returns whether to keep the rule.
fn repair_rule(rule: &mut Rc<Node>, names: &BTreeSet<Rc<str>>, report: &mut Report) -> bool {
    retain_entries(rule, &mut |entry| !is_empty(&entry.value));
    if matches!(text_at(rule, "protocol"), "tcp" | "udp") {
        for ignored in ["hostname", "path"].into_iter().filter_map(|key| remove(rule, key)) {
            warn(ignored.span, "a `tcp` or `udp` rule ignores `hostname` and `path`", report);
        }
    }
    if rule.get("source_port").is_none() || rule.get("target_port").is_none() {
        warn(rule.span, "this rule is ignored: it needs both `source_port` and `target_port`", report);
        return false;
    }
    rule.get("selector").is_some() || is_present(text_at(rule, "service"), rule, names, report)
}

struct Port<'a> {
    outer: &'a str,
    inner: &'a str,
    protocol: &'a str,
}

/// Splits `[OUTER:]INNER[/PROTOCOL]`.
fn port(item: &Node) -> Option<Port<'_>> {
    let (numbers, protocol) = text(item).split_once('/').unwrap_or((text(item), "tcp"));
    let (outer, inner) = numbers.split_once(':').unwrap_or((numbers, numbers));
    (outer.parse::<u16>().is_ok() && inner.parse::<u16>().is_ok()).then_some(Port { outer, inner, protocol })
}

/// The rules of a load balancer from before Rancher 1.2, if it has `expose`, target labels or links to other stacks. Each
/// port forwards to every link, unless a label limits that link to some ports.
fn old_rules(service: &mut Rc<Node>) -> Vec<Rc<Node>> {
    let targets = |key: &str| -> Vec<String> {
        items(service.get(key)).iter().map(|link| link_target(link).to_owned()).collect()
    };
    let (mut links, mut external) = (targets("links"), targets("external_links"));
    external.retain(|target| target.contains('/'));
    let has_external = !external.is_empty();
    links.append(&mut external);
    let is_ports_only = |value: &str| !value.is_empty() && value.bytes().all(|byte| b"0123456789=, ".contains(&byte));
    let mut labels = Vec::new();
    for link in links.iter().take(ITEMS_MAX) {
        let key = format!("{TARGET_LABEL}{link}");
        let owner = child(service, "labels").filter(|labels| is_ports_only(text_at(labels, &key)));
        labels.push(owner.and_then(|labels| remove(labels, &key)));
    }
    let mut rules = Vec::new();
    if !has_external && items(service.get("expose")).is_empty() && labels.iter().all(Option::is_none) {
        return rules;
    }
    for key in ["ports", "expose"] {
        for item in items(service.get(key)).iter().take(ITEMS_MAX) {
            let Some(Port { outer, inner, protocol }) = port(item) else { continue };
            let source = if key == "ports" { inner } else { outer };
            for (link, label) in links.iter().zip(&labels) {
                let target = label.as_ref().map_or(Some(inner), |label| labelled_target(text(label), [outer, inner]));
                let Some(target) = target else { continue };
                let mut rule = new_map(item.span);
                let values = [
                    ("source_port", source),
                    ("target_port", target),
                    ("service", link.as_str()),
                    ("protocol", protocol),
                ];
                values.into_iter().for_each(|(key, value)| set(&mut rule, key, new_text(item.span, value)));
                if !rules.iter().any(|known: &Rc<Node>| values.iter().all(|(key, value)| text_at(known, key) == *value))
                {
                    rules.push(rule);
                }
            }
        }
    }
    rules
}

fn labelled_target<'a>(label: &'a str, sources: [&str; 2]) -> Option<&'a str> {
    label.split(',').map(str::trim).find_map(|part| match part.split_once('=') {
        Some((source, target)) => sources.contains(&source).then_some(target),
        None => Some(part),
    })
}

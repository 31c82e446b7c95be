//! Rewrites the trees of a catalog entry, so that settings which only Rancher accepts become valid.

use std::collections::BTreeSet;
use std::rc::Rc;

use remuda_api::health::{limits, request_line};

use super::balancers;
use super::tree::{
    append, child, ensure, entries_mut, is_empty, items, new_list, new_text, remove, retain_entries, retain_items, set,
    text, text_at, warn,
};
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::{Node, Value};
use crate::keys::rancher as keys;
use crate::project::format::Format;

/// Lists in which an unanswered question leaves an empty or incomplete item.
const LISTS: [&str; 14] = [
    "cap_add",
    "cap_drop",
    "depends_on",
    "devices",
    "dns",
    "dns_search",
    "expose",
    "external_ips",
    "external_links",
    "extra_hosts",
    "links",
    "ports",
    "volumes",
    "volumes_from",
];

pub(crate) fn run(compose: &mut Rc<Node>, format: Format, rancher: &mut Rc<Node>, report: &mut Report) {
    if format == Format::Sections {
        child(compose, "volumes").into_iter().flat_map(entries_mut).for_each(|entry| {
            volume(&entry.key, &mut entry.value, report);
        });
    }
    let Some(services) = (if format == Format::V1 { Some(compose) } else { child(compose, "services") }) else {
        return;
    };
    // Rancher also reads services at the top level of a file that has a version.
    let mut top_level = Vec::new();
    retain_entries(rancher, &mut |entry| {
        let is_service = keys::FILE.find(&entry.key).is_none() && services.get(&entry.key).is_some();
        top_level.extend(is_service.then(|| entry.clone()));
        !is_service
    });
    let Some(overlays) = ensure(rancher, "services") else { return };
    top_level.into_iter().for_each(|entry| set(overlays, &entry.key, entry.value));
    entries_mut(services).iter_mut().for_each(|entry| service(&mut entry.value, report));
    for entry in entries_mut(overlays) {
        service(&mut entry.value, report);
        health_check(&mut entry.value, report);
    }
    let names: BTreeSet<Rc<str>> = entries_mut(services).iter().map(|entry| entry.key.clone()).collect();
    for name in &names {
        link_within_stack(name, &names, services);
        move_to_network_owner(name, services, overlays, report);
        balancers::repair(name, &names, services, overlays, report);
    }
}

/// In Rancher, `external` with a driver means a volume that all stacks share and that the driver creates.
fn volume(name: &str, volume: &mut Rc<Node>, report: &mut Report) {
    retain_entries(volume, &mut |entry| !is_empty(&entry.value));
    let is_configured = ["driver", "driver_opts", "per_container"].iter().any(|key| volume.get(key).is_some());
    if is_configured && text_at(volume, "external") == "true" {
        let span = volume.span;
        remove(volume, "external");
        if text_at(volume, "per_container") != "true" && volume.get("name").is_none() {
            set(volume, "name", new_text(span, name));
        }
        warn(span, "this external volume is created if it does not exist", report);
    }
}

/// Removes what unanswered questions leave behind, and accepts `- key: value` in lists of strings.
fn service(service: &mut Rc<Node>, report: &mut Report) {
    retain_entries(service, &mut |entry| matches!(&*entry.key, "image" | "entrypoint") || !is_empty(&entry.value));
    split_joined_label(service, report);
    for (key, separator) in [("links", ':'), ("external_links", ':'), ("environment", '='), ("labels", '=')] {
        retain_items(service, key, &mut |item| {
            if let Value::Map(entries) = &item.value
                && let [entry] = &entries[..]
                && matches!(entry.value.value, Value::Text { .. } | Value::Null)
            {
                *item = new_text(item.span, &format!("{}{separator}{}", entry.key, text(&entry.value)));
            }
            !is_empty(item)
        });
    }
    for key in LISTS {
        retain_items(service, key, &mut |item| list_item(key, item, report));
    }
    retain_items(service, "secrets", &mut |item| {
        retain_entries(item, &mut |entry| !is_empty(&entry.value));
        !is_empty(item)
    });
}

/// If a template trims the space after the colon of a service's only label, YAML reads the map as one string.
fn split_joined_label(service: &mut Rc<Node>, report: &mut Report) {
    let Some(labels) = child(service, "labels") else { return };
    let Some((name, value)) = text(labels).rsplit_once(':').filter(|(name, _)| !name.contains([' ', '='])) else {
        return;
    };
    let (span, label) = (labels.span, format!("{name}={value}"));
    warn(span, format!("this label has no space after its colon, and is read as {}", shown(&label)), report);
    *labels = new_list(span, vec![new_text(span, &label)]);
}

/// In Rancher, an external link without a stack name can refer to a service of the same stack.
fn link_within_stack(name: &str, names: &BTreeSet<Rc<str>>, services: &mut Rc<Node>) {
    let Some(service) = child(services, name) else { return };
    let mut internal = Vec::new();
    retain_items(service, "external_links", &mut |link| {
        let is_internal = names.contains(balancers::link_target(link));
        if is_internal {
            internal.push(Rc::clone(link));
        }
        !is_internal
    });
    append(service, "links", &internal);
}

/// Returns whether to keep the item.
fn list_item(key: &str, item: &mut Rc<Node>, report: &mut Report) -> bool {
    let written = text(item).to_owned();
    let is_incomplete = match (key, written.strip_prefix(':')) {
        ("volumes", Some(target)) if target.starts_with('/') && !target.contains(':') => {
            let message =
                format!("{} has no source, so its data is lost when the container is replaced", shown(target));
            warn(item.span, message, report);
            *item = new_text(item.span, target);
            false
        }
        ("ports", _) => {
            !written.is_empty() && written.rsplit(':').next().is_some_and(|end| end.is_empty() || end.starts_with('/'))
        }
        ("extra_hosts" | "volumes", None) => written.split_once(':').is_some_and(|(_, rest)| rest.is_empty()),
        ("dns", _) => false,
        (_, rest) => rest.is_some(),
    };
    if is_incomplete {
        warn(item.span, format!("{} is incomplete and is ignored: is a question unanswered?", shown(&written)), report);
    }
    !is_incomplete && !is_empty(item)
}

fn health_check(overlay: &mut Rc<Node>, report: &mut Report) {
    let Some(check) = child(overlay, "health_check") else { return };
    let (span, has_quorum) = (check.span, text_at(check, "strategy") == "recreateOnQuorum");
    retain_entries(check, &mut |entry| {
        let range = match &*entry.key {
            _ if is_empty(&entry.value) => return false,
            "interval" => limits::INTERVAL_MS,
            "response_timeout" => limits::TIMEOUT_MS,
            "initializing_timeout" | "reinitializing_timeout" => limits::INITIALIZING_MS,
            "healthy_threshold" | "unhealthy_threshold" => 1..=u64::from(*limits::THRESHOLD.end()),
            "recreate_on_quorum_strategy_config" if !has_quorum => {
                warn(entry.key_span, "the quorum is ignored, because the strategy is not `recreateOnQuorum`", report);
                return false;
            }
            _ => return true,
        };
        let is_outside = text(&entry.value).parse::<u64>().is_ok_and(|number| !range.contains(&number));
        if is_outside {
            warn(entry.key_span, format!("`{}` is out of range, so its default is used", entry.key), report);
        }
        !is_outside
    });
    if has_quorum && check.get("recreate_on_quorum_strategy_config").is_none() {
        set(check, "strategy", new_text(span, "none"));
        warn(span, "`recreateOnQuorum` has no quorum, so unhealthy containers are not replaced", report);
    }
    let line = text_at(check, "request_line").to_owned();
    let is_path = line.trim_start_matches([' ', '"']).starts_with('/');
    if !line.is_empty() && !is_path && request_line::normal(&line).is_err() {
        // HAProxy lets headers follow the request line.
        let words: Vec<&str> = line.split([' ', '\\', '\r', '\n']).filter(|word| !word.is_empty()).take(2).collect();
        let shorter = request_line::normal(&words.join(" ")).unwrap_or_default();
        let instead = if shorter.is_empty() { "only opens a connection".into() } else { format!("sends `{shorter}`") };
        warn(span, format!("this request line is not supported, so the health check {instead}"), report);
        set(check, "request_line", new_text(span, &shorter));
    }
    if check.get("port").is_none() {
        remove(overlay, "health_check");
        warn(span, "this health check has no port and is ignored", report);
    }
}

/// A service without a network of its own passes its ports, links and health check to the service whose network it shares.
fn move_to_network_owner(name: &str, services: &mut Rc<Node>, overlays: &mut Rc<Node>, report: &mut Report) {
    let Some(service) = child(services, name) else { return };
    let mode = service.get("network_mode").or_else(|| service.get("net")).map_or("", text).to_owned();
    let owner = mode.strip_prefix("container:").or_else(|| mode.strip_prefix("service:"));
    if owner.is_none() && mode != "none" {
        return;
    }
    let ports = remove(service, "ports").filter(|ports| !items(Some(ports)).is_empty());
    let owner = owner.filter(|owner| services.get(owner).is_some());
    if let Some(ports) = ports {
        match owner.and_then(|owner| child(services, owner)) {
            Some(owner) => append(owner, "ports", items(Some(&ports))),
            None => warn(ports.span, "these ports are ignored: the service has no network", report),
        }
    }
    if let Some(owner) = owner {
        move_links(name, owner, services);
    }
    if let Some(check) = child(overlays, name).and_then(|overlay| remove(overlay, "health_check")) {
        match owner.and_then(|owner| ensure(overlays, owner)).filter(|owner| owner.get("health_check").is_none()) {
            Some(owner) => set(owner, "health_check", check),
            None => warn(check.span, "this health check is ignored: the service has no network of its own", report),
        }
    }
}

/// The DNS server selects link aliases by the client's address, which belongs to the owner of the network.
fn move_links(name: &str, owner: &str, services: &mut Rc<Node>) {
    for key in ["links", "external_links"] {
        let sharing = child(services, name).filter(|service| !items(service.get(key)).is_empty());
        if let Some(links) = sharing.and_then(|service| remove(service, key))
            && let Some(owner) = child(services, owner)
        {
            append(owner, key, items(Some(&links)));
        }
    }
}

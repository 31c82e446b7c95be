//! The environment's policy. Its deny rules precede the rules of a service, and its default follows them.

use std::collections::BTreeMap;

use remuda_api::assignment::{Policy, PolicyAction, PolicyRule};
use remuda_api::policy::{Action, Between, EnvironmentPolicy, EnvironmentRule, Within};
use remuda_api::selector::Selector;

use super::names::{ENVIRONMENT_DEFAULT, environment_rule_name};
use super::{Catalog, Priority, Sets, Workload, policy, rule};
use crate::check::selected_service;

pub(super) fn policies(source: &EnvironmentPolicy, catalog: &Catalog<'_>, sets: &mut Sets) -> Vec<Policy> {
    if !source.denies_any() {
        return Vec::new();
    }
    let subject_sets =
        vec![sets.fill("policy:environment".into(), || catalog.all.iter().filter(|one| one.has_endpoints()).collect())];
    let (mut first, mut last) = (Vec::new(), Vec::new());
    for (position, written) in source.rules.iter().enumerate() {
        let shared_kinds: Vec<String> = kinds(position, written, catalog, sets).into_iter().collect();
        let compiled = |action| PolicyRule {
            shared_kinds: shared_kinds.clone(),
            ports: written.ports.iter().map(|range| range.0).collect(),
            ..rule(environment_rule_name(position), action)
        };
        match written.action {
            Action::Deny => first.push(compiled(PolicyAction::Deny)),
            Action::Allow => {
                // It overrides later deny rules and the default, but the server's own rules still apply.
                first.push(compiled(PolicyAction::Pass));
                last.push(compiled(PolicyAction::Allow));
            }
        }
    }
    let mut policies = Vec::new();
    if first.len() > last.len() {
        let empty = policy("environment", Priority::EnvironmentRules, PolicyAction::Pass);
        policies.push(Policy { subject_sets: subject_sets.clone(), rules: first, ..empty });
    }
    if source.default_action == Action::Deny {
        last.push(PolicyRule { any_outside: true, ..rule(ENVIRONMENT_DEFAULT, PolicyAction::Pass) });
        let empty = policy(ENVIRONMENT_DEFAULT, Priority::EnvironmentDefault, PolicyAction::Deny);
        policies.push(Policy { subject_sets, rules: last, ..empty });
    }
    policies
}

/// The services on one side of a rule. The rule matches a client and a server that have the same value.
type Side<'a> = Vec<(&'a Workload<'a>, String)>;

fn selected<'a>(catalog: &Catalog<'a>, selector: &Selector) -> Side<'a> {
    let all: Vec<_> = match selected_service(&selector.to_string()) {
        Some((stack, name)) => catalog.named(stack, name).into_iter().collect(),
        None => catalog.selected(selector),
    };
    all.into_iter().filter(|one| one.spec.has_containers()).map(|one| (one, String::new())).collect()
}

fn grouped<'a>(catalog: &Catalog<'a>, key: &str) -> Side<'a> {
    let with_value = |workload: &'a Workload<'a>| {
        let mut labels = workload.spec.labels.iter().chain(&workload.spec.service_labels);
        let (_, value) = labels.find(|(other, _)| other.eq_ignore_ascii_case(key))?;
        Some((workload, value.to_ascii_lowercase()))
    };
    catalog.all.iter().filter(|workload| workload.spec.has_containers()).filter_map(with_value).collect()
}

/// Fills the sets of a rule, and returns its entry of [`PolicyRule::shared_kinds`].
fn kinds(position: usize, written: &EnvironmentRule, catalog: &Catalog<'_>, sets: &mut Sets) -> Option<String> {
    let (kind, selector, clients, servers) = match written {
        EnvironmentRule { within: Some(within), .. } => return Some(group_within(*within, catalog, sets).into()),
        EnvironmentRule { between: Some(Between { group_by: Some(key), .. }), .. } => {
            ("group", None, grouped(catalog, key), None)
        }
        EnvironmentRule { between: Some(Between { selector: Some(selector), .. }), .. } => {
            ("between", Some(selector), selected(catalog, selector), None)
        }
        EnvironmentRule { from: Some(from), to: Some(to), .. } => {
            ("from", Some(&from.selector), selected(catalog, &from.selector), Some(selected(catalog, &to.selector)))
        }
        _ => return None,
    };
    let is_by_label = selector.is_none_or(|selector| selected_service(&selector.to_string()).is_none());
    let has_limited = clients.iter().any(|(client, _)| catalog.limits.is_limited(client.id));
    if written.action == Action::Allow && is_by_label && has_limited {
        return Some(connect_within_limits(position, &clients, servers.as_ref().unwrap_or(&clients), catalog, sets));
    }
    let mut add = |kind: &str, side: &Side<'_>| {
        side.iter().for_each(|(one, value)| sets.add(one, format!("{kind}{position}:{value}")));
        format!("{kind}{position}")
    };
    let of_clients = add(kind, &clients);
    Some(match servers {
        Some(servers) => format!("{of_clients}/{}", add("to", &servers)),
        None => of_clients,
    })
}

/// The limited clients of each stack get a value of their own, which only the servers that admit all of them have.
/// Keys with different limits can deploy the same stack.
fn connect_within_limits(
    position: usize,
    clients: &Side<'_>,
    servers: &Side<'_>,
    catalog: &Catalog<'_>,
    sets: &mut Sets,
) -> String {
    let mut limited: BTreeMap<&str, BTreeMap<&str, Vec<u32>>> = BTreeMap::new();
    for (client, value) in clients {
        let mut stack = "";
        if catalog.limits.is_limited(client.id) {
            stack = client.stack;
            limited.entry(value).or_default().entry(stack).or_default().push(client.id);
        }
        sets.add(client, format!("from{position}:{value}@{stack}"));
    }
    for (server, value) in servers {
        let stacks = limited.get(value.as_str()).into_iter().flatten();
        let admits = |ids: &[u32]| ids.iter().all(|id| catalog.limits.may_match(*id, server.id));
        let admitted = stacks.filter(|(_, ids)| admits(ids)).map(|(stack, _)| *stack);
        admitted.chain([""]).for_each(|stack| sets.add(server, format!("to{position}:{value}@{stack}")));
    }
    format!("from{position}/to{position}")
}

fn group_within(within: Within, catalog: &Catalog<'_>, sets: &mut Sets) -> &'static str {
    let workloads = catalog.all.iter().filter(|workload| workload.spec.has_containers());
    match within {
        Within::Stack => {
            workloads.for_each(|workload| sets.add(workload, format!("stack:{}", workload.stack.to_ascii_lowercase())));
            "stack"
        }
        Within::Service => {
            let primary = |workload: &Workload<'_>| catalog.get(workload.sidekick_of).map_or(workload.id, |one| one.id);
            workloads.for_each(|workload| sets.add(workload, format!("service:{}", primary(workload))));
            "service"
        }
        Within::Linked => {
            workloads.for_each(|workload| add_links(workload, catalog, sets));
            "links-to/linked"
        }
    }
}

fn add_links(client: &Workload<'_>, catalog: &Catalog<'_>, sets: &mut Sets) {
    let named = client.spec.links.iter().filter_map(|link| catalog.linked(client, link));
    for target in named.flat_map(|target| catalog.behind(target)) {
        let rules = target.spec.balancer.iter().flat_map(|balancer| &balancer.rules);
        let servers = rules.flat_map(|rule| catalog.backends(target, rule)).chain([target]);
        for server in servers.filter(|server| server.spec.has_containers()) {
            sets.add(client, format!("links-to:{}", server.identity()));
            sets.add(server, format!("linked:{}", server.identity()));
        }
    }
}

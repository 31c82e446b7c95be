//! The environment's policy. Its deny rules precede the rules of a service, and its default follows them.

use remuda_api::assignment::{Policy, PolicyAction, PolicyRule};
use remuda_api::policy::{Action, Between, EnvironmentPolicy, EnvironmentRule, Within};
use remuda_api::selector::Selector;

use super::names::{ENVIRONMENT_DEFAULT, environment_rule_name};
use super::{Catalog, Priority, Sets, Workload, policy, rule};
use crate::check::selected_service;

pub(super) fn denies(policy: &EnvironmentPolicy) -> bool {
    policy.default_action == Action::Deny || policy.rules.iter().any(|rule| rule.action == Action::Deny)
}

pub(super) fn policies(source: &EnvironmentPolicy, catalog: &Catalog<'_>, sets: &mut Sets) -> Vec<Policy> {
    if !denies(source) {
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

/// Fills the sets of a rule, and returns its entry of [`PolicyRule::shared_kinds`].
fn kinds(position: usize, written: &EnvironmentRule, catalog: &Catalog<'_>, sets: &mut Sets) -> Option<String> {
    let mut selected = |kind: &str, selector: &Selector| {
        sets.fill(format!("{kind}{position}:"), || match selected_service(&selector.to_string()) {
            Some((stack, name)) => catalog.named(stack, name).into_iter().collect(),
            None => catalog.selected(selector),
        });
        format!("{kind}{position}")
    };
    match written {
        EnvironmentRule { within: Some(within), .. } => Some(group_within(*within, catalog, sets).into()),
        EnvironmentRule { between: Some(Between { group_by: Some(key), .. }), .. } => {
            for workload in catalog.all.iter().filter(|workload| workload.spec.has_containers()) {
                let mut labels = workload.spec.labels.iter().chain(&workload.spec.service_labels);
                if let Some((_, value)) = labels.find(|(other, _)| other.eq_ignore_ascii_case(key)) {
                    sets.add(workload, format!("group{position}:{}", value.to_ascii_lowercase()));
                }
            }
            Some(format!("group{position}"))
        }
        EnvironmentRule { between: Some(Between { selector: Some(selector), .. }), .. } => {
            Some(selected("between", selector))
        }
        EnvironmentRule { from: Some(from), to: Some(to), .. } => {
            Some(format!("{}/{}", selected("from", &from.selector), selected("to", &to.selector)))
        }
        _ => None,
    }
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

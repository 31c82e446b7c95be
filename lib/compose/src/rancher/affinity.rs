//! `io.rancher.scheduler.affinity:…`: which hosts Rancher's scheduler takes.

use remuda_api::placement::{AFFINITIES_MAX, Affinity, Beside, Constraint, SERVICE_LABEL};
use remuda_api::spec::ServiceSpec;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::{plain_shown, shown};
use crate::scheduling::placement::LABEL_MAX_BYTES;

pub(super) const PREFIX: &str = "io.rancher.scheduler.affinity:";
/// What a rule may be about, each with any of the endings that [`Rule::of`] knows.
const FIELDS: [&str; 3] = ["host_label", "container_label", "container"];

/// The part of the label's name behind [`PREFIX`]: `host_label_soft_ne`.
#[derive(Clone, Copy)]
struct Rule<'a> {
    about: &'a str,
    equal: bool,
    soft: bool,
}

impl Rule<'_> {
    fn of(text: &str) -> Option<Rule<'_>> {
        let (rest, equal) = text.strip_suffix("_ne").map_or((text, true), |rest| (rest, false));
        let (about, soft) = rest.strip_suffix("_soft").map_or((rest, false), |rest| (rest, true));
        FIELDS.contains(&about).then_some(Rule { about, equal, soft })
    }
}

/// Reads a rule of the service `name`. Hard ones about labels of hosts are constraints, for what runs already too; the
/// others count when a container is placed.
pub(super) fn read(
    rule: &str,
    value: &str,
    field: &Field,
    (name, service): (&str, &mut ServiceSpec),
    context: &mut Context,
) {
    let Some(rule) = Rule::of(rule) else {
        let message = format!(
            "{} is not an affinity rule: expected {}, optionally followed by `_soft`, `_ne` or `_soft_ne`",
            shown(rule),
            FIELDS.map(|field| format!("`{field}`")).join(", ")
        );
        return context.report.tolerable_problem(field.place(), message);
    };
    // An optional catalog question that was left unanswered.
    if value.trim().is_empty() {
        return;
    }
    let own = format!("{}/{name}", context.stack);
    let parts: Vec<&str> = value.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        let message = format!("`{PREFIX}{}` is empty: add a value, or remove the label", plain_shown(rule.about));
        return field.problem(message, &mut context.report);
    }
    for part in parts {
        match beside(rule, part) {
            None => {
                let expected = if rule.about == "container" { "a container name" } else { "`label=value`" };
                context.report.tolerable_problem(field.place(), format!("{} is not {expected}", shown(part)));
            }
            Some(to) => add(rule, to, &own, field, (service, context)),
        }
    }
}

fn beside(rule: Rule, part: &str) -> Option<Beside> {
    if rule.about == "container" {
        return (part.len() <= LABEL_MAX_BYTES).then(|| Beside::Container { name: part.to_owned() });
    }
    let (label, value) = part.split_once('=')?;
    let (label, value) = (label.trim(), value.trim());
    let fits = |text: &str| !text.is_empty() && text.len() <= LABEL_MAX_BYTES;
    let (label, value) = (fits(label) && fits(value)).then(|| (label.to_owned(), value.to_owned()))?;
    Some(match rule.about {
        "host_label" => Beside::HostLabel { label, value },
        _ => Beside::ContainerLabel { label, value },
    })
}

fn add(rule: Rule, to: Beside, own: &str, field: &Field, (service, context): (&mut ServiceSpec, &mut Context)) {
    let is_own = matches!(&to, Beside::ContainerLabel { label, value } if label == SERVICE_LABEL && value == own);
    match (to, rule.equal, rule.soft) {
        (Beside::HostLabel { label, value }, equal, false) => {
            let constraint = Constraint { key: format!("node.labels.{label}"), equal, value };
            // What `print` wrote says it twice.
            if !service.constraints.contains(&constraint) {
                service.constraints.push(constraint);
            }
        }
        (_, false, false) if is_own => service.max_replicas_per_node = 1,
        // Containers of a service are spread anyway.
        (_, false, true) if is_own => {}
        _ if service.placement.affinities.len() >= AFFINITIES_MAX => {
            field.problem(format!("a service can have at most {AFFINITIES_MAX} affinity rules"), &mut context.report);
        }
        (to, equal, soft) => insert(Affinity { to, equal, soft }, &mut service.placement.affinities),
    }
}

/// The order says which are given up first, and a map of labels has none: rules about hosts last, those about certain
/// containers first.
fn insert(rule: Affinity, rules: &mut Vec<Affinity>) {
    let rank = |rule: &Affinity| {
        let about = match rule.to {
            Beside::HostLabel { .. } => 0,
            Beside::ContainerLabel { .. } => 1,
            Beside::Container { .. } => 2,
        };
        (about, rule.soft, !rule.equal)
    };
    rules.insert(rules.partition_point(|held| rank(held) <= rank(&rule)), rule);
}

//! `deploy.placement`: which hosts a service may run on, and over which it is spread.

use remuda_api::placement::{Constraint, ROLE, SPREAD_MAX, is_label, is_property};
use remuda_api::spec::{REPLICAS_MAX, ServiceSpec};

use crate::document::field::Field;
use crate::document::problem::{plain_shown, shown};
use crate::document::report::Report;
use crate::keys;

/// Longest label key or value in a constraint, bytes.
pub(crate) const LABEL_MAX_BYTES: usize = 255;
const CONSTRAINT: &str = "a constraint such as `node.labels.zone == a` or `node.hostname != h1`";

pub(crate) fn read(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    for entry in keys::acted(field, &keys::PLACEMENT, report) {
        match entry.key() {
            "max_replicas_per_node" => {
                let most = entry.integer(0..=u64::from(REPLICAS_MAX), report).unwrap_or(0);
                service.max_replicas_per_node = u32::try_from(most).unwrap_or(REPLICAS_MAX);
            }
            "preferences" => read_preferences(&entry, service, report),
            _ => {
                for item in entry.given_items("a list of constraints such as `- node.labels.zone == a`", report) {
                    service.constraints.extend(read_constraint(&item, report));
                }
            }
        }
    }
}

fn read_preferences(field: &Field, service: &mut ServiceSpec, report: &mut Report) {
    let expected = "a host label such as `node.labels.zone`";
    for item in &field.items("a list such as `- spread: node.labels.zone`", report) {
        for entry in keys::acted(item, &keys::PREFERENCE, report) {
            let Some(label) = entry.line(expected, report) else { continue };
            if label.len() > LABEL_MAX_BYTES {
                entry.expected(expected, report);
            } else if !is_label(label) {
                let meaning = "only `node.labels.KEY` and `engine.labels.KEY` affect spreading, and containers are \
                               spread across hosts by default";
                keys::not_yet(entry.place(), &format!("spread: {}", plain_shown(label)), meaning, report);
            } else if service.placement.spread.len() >= SPREAD_MAX {
                entry.problem(format!("a service can be spread over at most {SPREAD_MAX} labels"), report);
            } else {
                service.placement.spread.push(label.to_owned());
            }
        }
    }
}

fn read_constraint(field: &Field, report: &mut Report) -> Option<Constraint> {
    let text = field.line(CONSTRAINT, report)?;
    let (key, value, equal) = match (text.split_once("=="), text.split_once("!=")) {
        (Some((key, value)), None) => (key.trim(), value.trim(), true),
        (None, Some((key, value))) => (key.trim(), value.trim(), false),
        _ => {
            field.expected_to_deploy(CONSTRAINT, report);
            return None;
        }
    };
    // Swarm ignores the case of a property, but not that of a label's name.
    let lower = key.to_ascii_lowercase();
    let key = if is_property(&lower) && !is_label(&lower) { lower.as_str() } else { key };
    let role = value.to_ascii_lowercase();
    let value = if key == ROLE { role.as_str() } else { value };
    if value.is_empty() {
        let message = format!("expected a value after {} (is a variable not set?)", shown(text.trim()));
        report.deploy_problem(field.place(), message);
        return Some(Constraint { key: key.to_owned(), equal, value: String::new() });
    }
    if value.len() > LABEL_MAX_BYTES || key.len() > LABEL_MAX_BYTES {
        field.expected(CONSTRAINT, report);
        return None;
    }
    let constraint = Constraint { key: key.to_owned(), equal, value: value.to_owned() };
    match constraint.fault() {
        // Every host is as it asks.
        None if key == "node.platform.os" => None,
        None => Some(constraint),
        Some(fault) => {
            report.deploy_problem(field.place(), format!("{} {fault}", shown(key)));
            Some(constraint)
        }
    }
}

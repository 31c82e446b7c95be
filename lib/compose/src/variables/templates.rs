//! Detects Swarm templates such as `{{.Task.Slot}}`. The server expands them for each container.

use remuda_api::spec::{ServiceSpec, StackSpec};
use remuda_api::template;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::{escaped, shown};
use crate::document::sources::Dialect;

/// What one parsed template counts against the size budget, in bytes. It bounds the number of parses to about 4,000.
const PARSE_BYTES: usize = 4 << 10;

/// Whether the author meant `text` as a template. Swarm expands every `{{`. `docker compose` expands none, so there only
/// text that refers to Swarm's data counts.
fn is_meant(text: &str, dialect: Dialect) -> bool {
    text.contains("{{") && (dialect == Dialect::Swarm || template::mentions_swarm(text))
}

/// Warns if `text` is meant as a template and is not valid.
pub(crate) fn check(text: &str, field: &Field, context: &mut Context) {
    if !is_meant(text, context.dialect) {
        return;
    }
    if context.references.template_texts.insert(text.to_owned()) && !context.spend(PARSE_BYTES) {
        field.problem("the files contain too many different templates: use fewer", &mut context.report);
    } else if let Err(why) = template::validate(text) {
        context.report.notice(field.key_place(), format!("{}, so it stays literal text", invalid(text, &why)));
    }
}

pub(crate) fn invalid(text: &str, why: &str) -> String {
    let why: String = why.chars().take(200).flat_map(escaped).collect();
    format!("{} is not a valid Swarm template: {why}", shown(text))
}

/// Whether `service` has a valid template when it is read in `dialect`.
pub(crate) fn are_used(service: &ServiceSpec, stack: &StackSpec, dialect: Dialect) -> bool {
    template::values(service, stack).any(|text| is_meant(text, dialect) && template::is_template(text))
}

/// Sets [`ServiceSpec::templates`] from `x-remuda.templates`, or else from the values of each service.
pub(crate) fn mark(spec: &mut StackSpec, context: &Context) {
    if context.report.has_problems() {
        return;
    }
    let choice = |(name, service): (&String, &ServiceSpec)| {
        let written = context.references.templates.get(name).copied();
        written.unwrap_or_else(|| are_used(service, spec, context.dialect))
    };
    let choices: Vec<bool> = spec.services.iter().map(choice).collect();
    spec.services.values_mut().zip(choices).for_each(|(service, choice)| service.templates = choice);
}

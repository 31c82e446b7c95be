//! `rancher-compose.yml`: what Rancher 1.6 says about the services of a Compose file, and what its images and labels mean.
//!
//! Reading order: [`services`] finds the services of the file; `overlay` lays its Compose keys over those of the Compose
//! file before that is read;  `service` (its own keys, also those of `x-remuda`), `balancer`,
//! `external` and `alias` (services without containers), `label` (`io.rancher.…`), `metadata`, `questions` (of a
//! catalog's entry).

mod affinity;
pub(crate) mod alias;
pub(crate) mod balancer;
pub(crate) mod external;
pub(crate) mod image;

mod label;
mod metadata;
mod overlay;
mod proxy;
pub(crate) mod questions;
pub(crate) mod refusal;
pub(crate) mod service;

use std::collections::BTreeMap;

use remuda_api::spec::ServiceSpec;

use crate::document::context::Context;
use crate::document::field::Field;
use crate::document::problem::shown;
use crate::document::report::Report;
use crate::document::value::Value;
use crate::keys::rancher as keys;

pub(crate) use image::is_alias;
pub(crate) use overlay::{Merged, merge};

/// The services of the file whose root is `root`: the field that holds them. Reports what is wrong at the top level.
pub(crate) fn section<'a>(root: &'a Field<'a>, report: &mut Report) -> Option<Field<'a>> {
    let entries = root.entries(keys::FILE.expected, report);
    let version = entries.iter().find(|entry| entry.key() == "version");
    let major = version.and_then(|entry| entry.text("a version such as \"2\"", report)).map(|text| {
        let major = text.split('.').next().unwrap_or_default().to_owned();
        if !matches!(major.as_str(), "1" | "2" | "3") {
            version.inspect(|entry| entry.expected("a version such as \"2\" (or remove the key)", report));
        }
        major
    });
    let services = entries.iter().find(|entry| entry.key() == "services").copied();
    let is_v1 = services.is_none() && major.is_none_or(|major| major == "1");
    if is_v1 {
        return Some(*root).filter(|root| matches!(root.node.value, Value::Map(_)));
    }
    for entry in entries.iter().filter(|entry| keys::FILE.find(entry.key()).is_none()) {
        if !entry.key().starts_with("x-") {
            keys::unknown_in_file(entry, report);
        }
    }
    services
}

/// The services of `section` by name.
pub(crate) fn services<'a>(section: &'a Field<'a>, report: &mut Report) -> BTreeMap<&'a str, Field<'a>> {
    let entries = section.entries("a map from service names to Rancher settings", report).into_iter();
    let is_service = |name: &str| keys::FILE.find(name).is_none() && !name.starts_with("x-");
    entries.map(|entry| (entry.key(), entry)).filter(|(name, _)| is_service(name)).collect()
}

/// Services that the Compose files do not have.
pub(crate) fn check_names<'n>(
    services: &BTreeMap<&str, Field>,
    known: impl Iterator<Item = &'n str> + Clone,
    report: &mut Report,
) {
    for (name, entry) in services {
        if report.is_full() || known.clone().any(|known| known == *name) {
            continue;
        }
        let advice = match crate::keys::nearest(name, known.clone()) {
            Some(near) => format!("did you mean {}?", shown(near)),
            None => "add it to a Compose file, or remove it here".to_owned(),
        };
        report.tolerable_problem(entry.key_place(), format!("no Compose file has a service {}: {advice}", shown(name)));
    }
}

/// What Rancher's file, images and labels add to `service`, once its Compose keys are read.
pub(crate) fn complete(
    compose: &Field,
    merged: &Merged,
    overlay: Option<&Field>,
    service: &mut ServiceSpec,
    context: &mut Context,
) {
    let whole = compose.over(&merged.whole);
    label::read(&whole, service, context);
    if let Some(overlay) = overlay {
        service::read(overlay, compose, service, context);
    }
    match merged.kind {
        image::Kind::Balancer => balancer::complete(&whole, overlay, service, context),
        image::Kind::External => external::complete(&whole, service, context),
        image::Kind::Alias => alias::complete(&whole, service, context),
        image::Kind::Containers => {}
    }
}

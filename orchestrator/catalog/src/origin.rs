//! Records which catalog version a stack was made from, and reports the versions that can replace it.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::catalog::CatalogStack;
use remuda_api::credentials::has_credentials;
use remuda_api::spec::{ServiceMode, ServiceSpec};
use remuda_decide::state::{CatalogOrigin, Service, Stack, State};
use remuda_storage::catalogs::answers_label;
use remuda_storage::vault::Vault;
use sha2::{Digest, Sha256};

use crate::library::View;

/// The installed version and those that a rollback can return to.
const ORIGINS_MAX: usize = 4;

pub(crate) type Answers = BTreeMap<String, String>;

/// Call it after the stack is declared, in the same change. `declared` are the services of the version.
pub fn record(state: &mut State, stack: &str, mut origin: CatalogOrigin, declared: &BTreeMap<String, ServiceSpec>) {
    let services = state.services_of(stack).filter(|service| declared.contains_key(&service.name));
    origin.digests = services.map(|service| (service.name.clone(), digest(service))).collect();
    let Some(record) = state.stacks.get_mut(stack).map(Arc::make_mut) else { return };
    record.origins.retain(|earlier| earlier.digests != origin.digests);
    record.origins.push(origin);
    // The editor would otherwise open the previous version.
    record.encrypted_source = None;
    record.origins.drain(..record.origins.len().saturating_sub(ORIGINS_MAX));
    record.generation = state.revision;
}

/// Scaling a service does not change its digest.
fn digest(service: &Service) -> String {
    let mode = if service.is_global() { ServiceMode::Global } else { ServiceMode::default() };
    let json = serde_json::to_vec(&ServiceSpec { mode, ..service.spec.clone() }).unwrap_or_default();
    hex::encode(&Sha256::digest(json)[..8])
}

/// The latest origin whose services are unchanged, which after a rollback is an earlier one. If all were changed, the
/// latest one and `true`.
pub fn current<'a>(state: &State, stack: &'a Stack) -> Option<(&'a CatalogOrigin, bool)> {
    let latest = stack.origins.last()?;
    let services = state.services_of(&stack.name).filter(|service| !service.removing);
    let digests: BTreeMap<&String, String> = services.map(|service| (&service.name, digest(service))).collect();
    let is_unchanged =
        |origin: &&CatalogOrigin| origin.digests.iter().all(|(name, digest)| digests.get(name) == Some(digest));
    // If the latest version only added services, an earlier one still matches without any rollback.
    let is_only_extended = |origin: &CatalogOrigin| {
        let agrees = |(name, digest): (&String, &String)| latest.digests.get(name).is_none_or(|own| own == digest);
        origin.digests.iter().all(agrees) && has_added_service(state, stack, origin, latest)
    };
    let found = stack.origins.iter().rfind(|origin| is_unchanged(origin) && !is_only_extended(origin));
    Some(found.map_or((latest, true), |origin| (origin, false)))
}

/// The versions of the same entry after `current` that were rolled back but have left a service in the stack, newest first.
pub fn undone(state: &State, stack: &Stack, current: &CatalogOrigin) -> Vec<CatalogOrigin> {
    let later = stack.origins.iter().rev().take_while(|origin| *origin != current);
    let of_entry = later.filter(|origin| origin.catalog == current.catalog && origin.entry == current.entry);
    of_entry.filter(|origin| has_added_service(state, stack, current, origin)).cloned().collect()
}

/// Whether the stack still has a service that `later` declares and `earlier` does not.
fn has_added_service(state: &State, stack: &Stack, earlier: &CatalogOrigin, later: &CatalogOrigin) -> bool {
    let mut added = later.digests.keys().filter(|name| !earlier.digests.contains_key(*name));
    added.any(|name| state.service(&stack.name, name).is_some_and(|service| !service.removing))
}

/// None if the server's secrets key cannot decrypt them.
pub(crate) fn answers(vault: &Vault, stack: &str, origin: &CatalogOrigin) -> Option<Answers> {
    let json = vault.open_bytes(&answers_label(stack), origin.encrypted_answers.as_ref()?)?;
    serde_json::from_slice(&json).ok()
}

/// None if the stack is not from a catalog.
pub fn report(state: &State, stack: &Stack, views: &[View], vault: &Vault) -> Option<CatalogStack> {
    let (origin, is_modified) = current(state, stack)?;
    let view = views.iter().find(|view| view.source.name == origin.catalog);
    let entry = view.and_then(|view| view.snapshot.as_ref()?.find(&origin.entry));
    let error = match view {
        None => Some(format!("catalog `{}` was removed", origin.catalog)),
        Some(view) => view.problem().or_else(|| entry.is_none().then(|| "the catalog no longer has this entry".into())),
    };
    let shown = |(variable, answer): (String, String)| {
        let answer =
            Some(answer).filter(|answer| !origin.secret_variables.contains(&variable) && !has_credentials(answer));
        (variable, answer)
    };
    Some(CatalogStack {
        stack: stack.name.clone(),
        catalog: origin.catalog.clone(),
        entry: origin.entry.clone(),
        version: origin.version.clone(),
        upgrades: entry.iter().flat_map(|entry| entry.upgrades(origin)).map(|version| version.label.clone()).collect(),
        is_modified,
        answers: answers(vault, &stack.name, origin).into_iter().flatten().map(shown).collect(),
        error,
    })
}

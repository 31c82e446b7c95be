//! Docker's `Secret` and `Config`. Docker has one version per name, so it sees the newest.

use std::collections::BTreeMap;

use remuda_api::blob::BlobKind;
use remuda_api::moment::rfc3339;
use remuda_decide::state::{Blob, State};
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::json::{Object, map};
use crate::names;
use crate::request::Target;
use crate::view::View;

pub(crate) fn kind_of(plural: &str) -> BlobKind {
    if plural == BlobKind::Secret.plural() { BlobKind::Secret } else { BlobKind::Config }
}

fn all(state: &State, kind: BlobKind) -> Vec<&Blob> {
    let mut newest: BTreeMap<&str, &Blob> = BTreeMap::new();
    for blob in state.blobs.values().filter(|blob| blob.kind == kind) {
        if newest.get(blob.name.as_str()).is_none_or(|other| other.created_ms <= blob.created_ms) {
            newest.insert(&blob.name, blob);
        }
    }
    newest.into_values().collect()
}

pub(crate) fn find<'a>(state: &'a State, kind: BlobKind, wanted: &str) -> Result<&'a Blob> {
    let all = all(state, kind);
    let known: Vec<_> = all.iter().map(|blob| (names::id(kind.name(), &blob.name), blob.name.clone())).collect();
    Ok(all[names::select(kind.name(), wanted, &known)?])
}

pub(crate) fn show(view: View, kind: BlobKind, wanted: &str) -> Result<Value> {
    let found = Some(find(view.state, kind, wanted)?).filter(|blob| view.visible(kind.into())(&blob.name));
    found.map(blob).ok_or_else(|| Error::not_found(kind.name(), wanted))
}

pub(crate) fn list(view: View, kind: BlobKind, target: &Target) -> Result<Value> {
    let (state, is_visible) = (view.state, view.visible(kind.into()));
    let filters = target.filters(&["id", "label", "name", "names"])?;
    let matches = |blob: &&Blob| {
        is_visible(&blob.name)
            && filters.prefixes("id", &names::id(kind.name(), &blob.name))
            && filters.prefixes("name", &blob.name)
            && filters.equals("names", &blob.name)
            && filters.has_labels("label", &names::with_namespace(&blob.labels, &blob.stack))
    };
    Ok(all(state, kind).into_iter().filter(matches).map(blob).collect())
}

pub(crate) fn version(blob: &Blob) -> u64 {
    names::version_of(&format!("{} {:?}", blob.version, blob.labels))
}

/// Without its content.
pub(crate) fn blob(blob: &Blob) -> Value {
    Object::new()
        .with("ID", names::id(blob.kind.name(), &blob.name))
        .with("Version", json!({"Index": version(blob)}))
        .with("CreatedAt", rfc3339(blob.created_ms))
        .with("UpdatedAt", rfc3339(blob.created_ms))
        .with("Spec", json!({"Name": blob.name, "Labels": map(&names::with_namespace(&blob.labels, &blob.stack))}))
        .into()
}

//! What `/v1/secrets` and `/v1/configs` have in common: everything but that a config may be shown.

use std::sync::Arc;

use axum::response::Response;
use http::StatusCode;
use remuda_api::blob::{Blob, BlobCreate, BlobKind, Content};
use remuda_api::event::EventKind;
use remuda_decide::blobs::{self, BLOBS_MAX};
use remuda_decide::state;

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Place, page};
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;
use crate::http::request::tag::{Known, Tag};

pub(super) fn list(kind: BlobKind, fleet: &Fleet, query: Query) -> Result<Response, Refusal> {
    let (state, query) = (fleet.state(), query.only(&["limit", "after"])?);
    let users = blobs::users(&state);
    let all = state.blobs.values().filter(|blob| blob.kind == kind);
    let place = |blob: &&Arc<state::Blob>| Place::named(&blob.name).newest(blob.created_ms).then(&blob.version);
    page(&query, all, place, |blob| blobs::view(blob, &users, None))
}

/// The newest version, or that of `name@version`.
pub(super) fn show(kind: BlobKind, fleet: &Fleet, name: &str) -> Result<Response, Refusal> {
    let state = fleet.state();
    let blob = blobs::newest(&state, kind, name).ok_or_else(|| Refusal::not_found(kind.name(), name))?;
    let content: Option<Content> = match kind {
        BlobKind::Config => fleet.vault.open_blob(blob),
        BlobKind::Secret => None,
    };
    Ok(Tag::blob(blob).on(blobs::view(blob, &blobs::users(&state), content)))
}

pub(super) async fn create(
    kind: BlobKind,
    fleet: &Arc<Fleet>,
    caller: Caller,
    once: Once,
    wish: BlobCreate,
) -> Result<Answer<Blob>, Refusal> {
    let BlobCreate { name, content, labels } = wish;
    let faults = blobs::faults("", &name, &content, &labels);
    if !faults.is_empty() {
        return Err(Refusal::invalid(faults));
    }
    let wished = state::Blob { kind, name, labels, created_ms: fleet.now_ms(), ..state::Blob::default() };
    let blob = fleet.vault.seal(wished, &content);
    let answer = blobs::view(&blob, &Default::default(), None);
    let change = once.change(
        fleet,
        |_, ()| answer,
        move |state, now_ms| {
            let (word, name) = (kind.name(), blob.name.clone());
            if let Some(held) = blobs::newest(state, kind, &name) {
                let whose = if held.stack.is_empty() { String::new() } else { format!(" in stack `{}`", held.stack) };
                let why = format!(
                    "{word} `{name}` already exists{whose} and cannot be changed by creating it again: choose another \
                 name, or use `remuda {word} update`"
                );
                return Err(Refusal::new(StatusCode::CONFLICT, why));
            }
            if state.blobs.len() >= BLOBS_MAX {
                let why = format!("the limit of {BLOBS_MAX} secrets and configs is reached: remove some first");
                return Err(Refusal::new(StatusCode::CONFLICT, why));
            }
            let happened = match kind {
                BlobKind::Secret => EventKind::SecretCreated,
                BlobKind::Config => EventKind::ConfigCreated,
            };
            state.record(now_ms, happened, name, format!("by {caller}"));
            state.blobs.insert(blob.id(), Arc::new(blob));
            Ok(())
        },
    );
    change.await
}

/// All versions of a name, or the one of `name@version`; none while a service has one of them.
pub(super) async fn remove(
    kind: BlobKind,
    fleet: &Arc<Fleet>,
    caller: Caller,
    name: String,
    known: Known,
) -> Result<StatusCode, Refusal> {
    let outcome = fleet.change(move |state, now_ms| {
        let newest = blobs::newest(state, kind, &name).ok_or_else(|| Refusal::not_found(kind.name(), &name))?;
        known.check(&Tag::blob(newest))?;
        let ids: Vec<String> = blobs::versions(state, kind, &name).map(|blob| blob.id()).collect();
        let users = blobs::users(state);
        let users: Vec<&str> =
            ids.iter().filter_map(|id| users.get(id.as_str())).flatten().map(String::as_str).collect();
        if !users.is_empty() {
            let why = format!(
                "{} `{name}` is used by {}: change or remove these services first",
                kind.name(),
                users.join(", ")
            );
            return Err(Refusal::new(StatusCode::CONFLICT, why));
        }
        ids.iter().for_each(|id| drop(state.blobs.remove(id)));
        let happened = match kind {
            BlobKind::Secret => EventKind::SecretRemoved,
            BlobKind::Config => EventKind::ConfigRemoved,
        };
        state.record(now_ms, happened, name, format!("by {caller}"));
        Ok(())
    });
    outcome.await?;
    Ok(StatusCode::NO_CONTENT)
}

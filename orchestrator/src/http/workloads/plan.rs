//! The digest of a plan, with which a client applies exactly what it has reviewed.

use http::StatusCode;
use remuda_api::apply::StackApply;
use remuda_api::blob::Content;
use remuda_decide::blobs::Offered;
use remuda_decide::stack::rotations::Contents;
use remuda_decide::state::Blob;
use remuda_decide::view;
use serde_json::{Value, json};

use crate::fleet::Fleet;
use crate::http::request::problem::Refusal;
use crate::images::pin::Pinning;

/// No secret can have this name, so no secret's version equals a digest.
const DIGEST_LABEL: &str = "deployment plan";

/// Rejects the request if its `check_plan` is outdated. Returns the digest for a dry run.
pub(super) fn check(
    fleet: &Fleet,
    stack: &str,
    request: &mut StackApply,
    offered: &Offered,
    pinning: &Pinning,
) -> Result<Option<String>, Refusal> {
    let state = fleet.state();
    let index = view::stack_index(&state, stack);
    if !request.dry_run && request.check_plan.is_none() {
        return Ok(None);
    }
    let mut spec = request.spec.clone();
    // The deployment reports the warnings and errors.
    let _ = pinning.apply(&state, &mut spec);
    let contents = Contents::choose(&state, stack, offered, request.overwrite_rotated);
    let contents: Vec<&String> = contents.offered.values().map(|blob| &blob.version).collect();
    let mut plan = json!([index, request.prune, spec, contents]);
    normalize(&mut plan);
    // A blob's version is a keyed hash, so passwords in the spec cannot be guessed from it.
    let blob = Blob { name: DIGEST_LABEL.into(), ..Blob::default() };
    let digest = fleet.vault.seal(blob, &Content(plan.to_string().into_bytes())).version;
    if let Some(expected) = &request.check_plan {
        if *expected != digest {
            let detail = format!(
                "the plan for stack `{stack}` has changed since it was reviewed: the stack, its file, its catalog \
                 entry or the image behind a tag is different now; review the plan again"
            );
            return Err(Refusal::new(StatusCode::PRECONDITION_FAILED, detail));
        }
        // The stack must not change before the request is committed either.
        request.check_index.get_or_insert(index);
    }
    Ok(request.dry_run.then_some(digest))
}

/// Removes the differences that arise when a browser parses a spec and sends it back: key order, and `1.0` against `1`.
fn normalize(value: &mut Value) {
    match value {
        Value::Number(number) => *value = json!(number.as_f64()),
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(normalize);
        }
        _ => {}
    }
}

//! Deploys edits that the server makes to stored services on a caller's behalf, with the checks of any deployment.

use std::collections::BTreeSet;
use std::sync::Arc;

use remuda_api::apply::{ServiceChange, StackApplied, StackApply};
use remuda_api::image::ResolveImage;
use remuda_api::resource::FieldError;
use remuda_api::spec::StackSpec;
use remuda_decide::stack::partial;
use remuda_decide::state::{Service, State};
use remuda_decide::{difference, view};

use super::{Inputs, admit, applied, record};
use crate::fleet::Fleet;
use crate::http::ingress;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::images::pin::Pinning;

/// Deploys each service whose spec differs in `draft`. Images keep their digests.
/// The result lists the changed services as `stack/service`.
pub(crate) fn deploy_draft(
    fleet: &Arc<Fleet>,
    caller: &Caller,
    state: &mut State,
    draft: &State,
    cause: &str,
    now_ms: u64,
) -> Result<StackApplied, Refusal> {
    let changed = draft.services.values().filter(|service| differs(state, service));
    let stacks: BTreeSet<&str> = changed.map(|service| service.stack.as_str()).collect();
    let pinning = Pinning { mode: ResolveImage::Never, ..Pinning::default() };
    let inputs = Inputs {
        offered: Default::default(),
        pinning,
        api_address: fleet.address.clone(),
        warnings: Vec::new(),
        keeps_isolation: true,
        is_edit: true,
        is_from_source: false,
    };
    let mut result = applied(0, Default::default());
    for name in stacks {
        ingress::require_user_stack(name)?;
        caller.require_stack(name)?;
        let mut request =
            StackApply { spec: changed_part(state, draft, name), cause: cause.to_owned(), ..StackApply::default() };
        let before = state.clone();
        let declared =
            admit(fleet, caller, &before, state, name, &mut request, &inputs).map_err(|why| in_stack(name, why))?;
        record(caller, &before, state, &request, &declared, now_ms);
        result.warnings.extend(declared.warnings);
        result.changes.extend(declared.changes.iter().map(|line| format!("{name}/{line}")));
        let services = difference::stack(&before, state, name, &request.spec);
        let changed = services.into_iter().filter(|change| change.action.is_any());
        result.services.extend(changed.map(|one| ServiceChange { service: format!("{name}/{}", one.service), ..one }));
    }
    Ok(result)
}

/// The services of a stack that differ in `draft`, with what validation needs beside them.
fn changed_part(state: &State, draft: &State, stack: &str) -> StackSpec {
    let whole = view::stack_spec(draft, stack).unwrap_or_default();
    let changed = draft.services_of(stack).filter(|service| differs(state, service));
    partial::of(&whole, changed.map(|service| service.name.as_str()))
}

fn differs(state: &State, service: &Service) -> bool {
    state.services.get(&service.id).is_some_and(|stored| stored.spec != service.spec)
}

/// The request names no stack, so its validation errors must.
fn in_stack(stack: &str, error: Refusal) -> Refusal {
    let qualify = |error: FieldError| FieldError { field: format!("stacks.{stack}.{}", error.field), ..error };
    match error.into_field_errors() {
        Ok(errors) => Refusal::invalid(errors.into_iter().map(qualify).collect()),
        Err(other) => other,
    }
}

//! `/v1/members`: the users and groups that have a role in an environment.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::trail;
use remuda_api::access::{Member, MemberSet};
use remuda_api::resource::Problem;
use remuda_login::members::{self, Leaving};
use remuda_login::users;

use super::outcome::stored;
use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Body, Refusal};

/// List the members of the environment
#[utoipa::path(get, path = "/v1/members", tag = "users", operation_id = "list_members",
    responses((status = 200, body = [Member])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>) -> Json<Vec<Member>> {
    Json(fleet.state().access.members.values().map(|member| members::view(member)).collect())
}

/// Add a member, or change its role
#[utoipa::path(put, path = "/v1/members/{kind}/{name}", tag = "users", operation_id = "set_member",
    params(("kind" = String, Path, description = "`user` or `group`."), ("name" = String, Path,)),
    request_body = MemberSet, responses((status = 200, body = Member), (status = 422, body = Problem)))]
pub async fn set(
    State(all): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path((kind, name)): Path<(String, String)>,
    Body(MemberSet { role }): Body<MemberSet>,
) -> Result<Json<Member>, Refusal> {
    trail::set_detail(&format!("role {role}"));
    let kind = members::kind(&kind)?;
    let name = members::resolve(&all.default.state(), kind, &name)?;
    stored(fleet.change(move |state, now_ms| members::set(state, kind, name, role, now_ms)).await).map(Json)
}

/// Remove a member
///
/// Streams that depend on the membership end.
#[utoipa::path(delete, path = "/v1/members/{kind}/{name}", tag = "users", operation_id = "remove_member",
    params(("kind" = String, Path, description = "`user` or `group`."), ("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove(
    State(all): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path((kind, name)): Path<(String, String)>,
) -> Result<StatusCode, Refusal> {
    let (kind, name) = (members::kind(&kind)?, users::canonical(&all.default.state(), &name).unwrap_or(name));
    stored(fleet.change(move |state, _| members::remove(state, kind, &name)).await)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Removes a user or provider. The default environment, which has its record, comes last, so a retry finishes the work.
pub(super) async fn remove_everywhere(all: &Environments, leaving: Leaving) -> Result<StatusCode, Refusal> {
    for fleet in all.all().iter().rev().filter(|fleet| leaving.affects(&fleet.state())) {
        let leaving = leaving.clone();
        let change = fleet.change(move |state, _| {
            leaving.remove(state);
            Ok(())
        });
        stored(change.await)?;
    }
    Ok(StatusCode::NO_CONTENT)
}

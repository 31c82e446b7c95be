//! `/v1/users` and `/v1/password`.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use futures::future::OptionFuture;
use http::StatusCode;
use remuda_access::{ActorKind, Caller, trail};
use remuda_api::blob::Content;
use remuda_api::login::{PasswordChange, User, UserChange};
use remuda_api::resource::Problem;
use remuda_login::members::Leaving;
use remuda_login::{Error, users};

use super::members::remove_everywhere;
use super::outcome::stored;
use crate::environments::Environments;
use crate::http::request::problem::{Body, Refusal};

type All = State<Arc<Environments>>;

/// List users
#[utoipa::path(get, path = "/v1/users", tag = "users", operation_id = "list_users",
    responses((status = 200, body = [User])))]
pub async fn list(State(all): All) -> Json<Vec<User>> {
    let state = all.default.state();
    Json(state.logins.users.iter().map(|(name, user)| users::view(&state, name, user)).collect())
}

/// Show a user
#[utoipa::path(get, path = "/v1/users/{name}", tag = "users", operation_id = "show_user",
    params(("name" = String, Path,)), responses((status = 200, body = User), (status = 404, body = Problem)))]
pub async fn show(State(all): All, Path(name): Path<String>) -> Result<Json<User>, Refusal> {
    let state = all.default.state();
    let (name, user) = users::find(&state, &name)?;
    Ok(Json(users::view(&state, &name, &user)))
}

/// Create a user
///
/// An external user needs a record in advance only to be an administrator, or to be disabled.
#[utoipa::path(put, path = "/v1/users/{name}", tag = "users", operation_id = "create_user",
    params(("name" = String, Path,)), request_body = UserChange,
    responses((status = 200, body = User), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    State(all): All,
    Path(name): Path<String>,
    Body(new): Body<UserChange>,
) -> Result<Json<User>, Refusal> {
    let hash = hash(&all, &new).await?;
    stored(all.default.change(move |state, now_ms| users::create(state, &name, &new, hash, now_ms)).await).map(Json)
}

/// Change a user
#[utoipa::path(patch, path = "/v1/users/{name}", tag = "users", operation_id = "change_user",
    params(("name" = String, Path,)), request_body = UserChange,
    responses((status = 200, body = User), (status = 404, body = Problem), (status = 422, body = Problem)))]
pub async fn change(
    State(all): All,
    Path(name): Path<String>,
    Body(new): Body<UserChange>,
) -> Result<Json<User>, Refusal> {
    let hash = hash(&all, &new).await?;
    stored(all.default.change(move |state, _| users::update(state, &name, &new, hash)).await).map(Json)
}

/// Also describes the change for the audit log.
async fn hash(all: &Environments, change: &UserChange) -> Result<Option<Content>, Error> {
    trail::set_detail(&users::describe(change));
    OptionFuture::from(change.password.clone().map(|password| all.limits.hasher.hash(password))).await.transpose()
}

/// Remove a user
///
/// Also removes the user's sessions, and their memberships in all environments.
#[utoipa::path(delete, path = "/v1/users/{name}", tag = "users", operation_id = "remove_user",
    params(("name" = String, Path,)), responses((status = 204), (status = 404, body = Problem)))]
pub async fn remove(State(all): All, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    let (name, _) = users::find(&all.default.state(), &name)?;
    remove_everywhere(&all, Leaving::User(name)).await
}

/// Change your own password
///
/// Your other sessions end.
#[utoipa::path(put, path = "/v1/password", tag = "login", operation_id = "change_password",
    request_body = PasswordChange,
    responses((status = 204), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn change_password(
    State(all): All,
    Extension(Caller { identity, .. }): Extension<Caller>,
    Body(change): Body<PasswordChange>,
) -> Result<StatusCode, Refusal> {
    let name = identity.actor.name;
    trail::set_object(&name);
    let old = all.default.state().logins.users.get(&name).and_then(|user| user.password_hash.clone());
    let old = old.filter(|_| identity.actor.kind == ActorKind::User);
    let old = old.ok_or_else(|| Refusal::new(StatusCode::CONFLICT, "only a local account has a password here"))?;
    // A 401 would tell the client that its session has ended.
    let wrong = Error { status: StatusCode::UNPROCESSABLE_ENTITY, message: "the current password is wrong".into() };
    let verified = all.limits.hasher.verify(change.current_password, Some(old.clone())).await;
    verified.map_err(|error| if error.status == StatusCode::UNAUTHORIZED { wrong } else { error })?;
    let new = all.limits.hasher.hash(change.new_password).await?;
    stored(
        all.default.change(move |state, _| users::change_password(state, &name, &old, new, &identity.digest)).await,
    )?;
    Ok(StatusCode::NO_CONTENT)
}

//! `/v1/environments`: which fleets this server has.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use remuda_api::environment::{DEFAULT, Environment, EnvironmentCreate};
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_decide::state;

use crate::environments::Environments;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::Body;
use crate::http::request::problem::Refusal;
use crate::http::request::query::Query;

/// List the environments that the key can access
#[utoipa::path(get, path = "/v1/environments", tag = "environment", operation_id = "list_environments",
    params(Paged), responses((status = 200, body = [Environment])))]
pub async fn list(
    State(environments): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["limit", "after"])?;
    let mut seen = environments.all();
    seen.retain(|fleet| caller.identity.grant_in(&fleet.state()).is_some());
    page(&query, seen.iter().map(|fleet| shown(&fleet.state())), |one| Place::named(&one.name), |one| one)
}

fn shown(state: &state::State) -> Environment {
    Environment {
        name: state.fleet.environment.clone(),
        vni: state.fleet.environment_id,
        overlay_pools: state.fleet.overlay_pools.iter().map(ToString::to_string).collect(),
        vip_pools: state.fleet.vip_pools.iter().map(ToString::to_string).collect(),
        hosts: state.nodes.len() as u32,
        stacks: state.stacks.len() as u32,
        containers: state.containers.len() as u32,
    }
}

/// Create an environment
///
/// It starts without hosts or keys. Requires an administrator key.
#[utoipa::path(post, path = "/v1/environments", tag = "environment", operation_id = "create_environment",
    request_body = EnvironmentCreate,
    responses((status = 200, body = Environment), (status = 403, body = Problem), (status = 422, body = Problem)))]
pub async fn create(
    State(environments): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    once: Once,
    Body(wish): Body<EnvironmentCreate>,
) -> Result<Answer<Environment>, Refusal> {
    let created = environments.alone(|environments| async move {
        let held = environments.clone();
        let edit = move |state: &mut state::State, now_ms| {
            let made = remuda_decide::environments::create(state, &wish, |id| held.folder(id).exists());
            let made = made.map_err(Refusal::invalid)?;
            held.make_folder(made.id).map_err(on_disk)?;
            state.record(now_ms, EventKind::EnvironmentCreated, wish.name, format!("by {caller}"));
            Ok(shown(&state::State { fleet: Arc::new(made.fleet()), ..state::State::default() }))
        };
        let answer = once.change(&environments.default, |_, made| made, edit).await;
        // Also where it was there already: the try before may have found the disk full.
        environments.follow().await.map_err(on_disk)?;
        answer
    });
    created.await
}

/// Remove an environment
///
/// It must have no hosts or stacks. Its keys, secrets and events are deleted.
#[utoipa::path(delete, path = "/v1/environments/{name}", tag = "environment", operation_id = "remove_environment",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 403, body = Problem), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove(
    State(environments): State<Arc<Environments>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let removed = environments.alone(|environments| async move {
        environments.named(&name).iter().try_for_each(|fleet| may_go(&shown(&fleet.state())))?;
        let outcome = environments.default.change(move |state, now_ms| {
            state.environments.remove(&name).ok_or_else(|| Refusal::not_found("environment", &name))?;
            state.record(now_ms, EventKind::EnvironmentRemoved, name, format!("by {caller}"));
            Ok::<_, Refusal>(())
        });
        outcome.await?;
        environments.follow().await.map_err(on_disk)
    });
    removed.await.map(|()| StatusCode::NO_CONTENT)
}

fn may_go(Environment { name, hosts, stacks, .. }: &Environment) -> Result<(), Refusal> {
    let why = match (stacks, hosts) {
        _ if name == DEFAULT => {
            format!("environment {DEFAULT} cannot be removed, because it contains the administrator keys")
        }
        (1.., _) => {
            format!("environment {name} has stacks: remove them first (`remuda --environment {name} down STACK`)")
        }
        (0, 1..) => format!(
            "environment {name} has hosts: run `remuda leave` on each, or `remuda --environment {name} host rm HOST`"
        ),
        (0, 0) => return Ok(()),
    };
    Err(Refusal::new(StatusCode::CONFLICT, why))
}

fn on_disk(error: anyhow::Error) -> Refusal {
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))
}

//! `/v1/status` and `/v1/hosts/{name}/why`: the health of the environment, and what a host's failure would do.

use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::extract::{Path, State};
use axum::{Extension, Json};
use remuda_access::{Caller, admission};
use remuda_api::resource::Problem;
use remuda_api::resource::status::{FleetStatus, HostImpact};
use remuda_ingress::owners::Claims;
use remuda_ingress::view::View;
use remuda_status::impact;
use remuda_status::overview::{self, Backups, Facts, Rejected, Scope};

use crate::environments::Environments;
use crate::fleet::Fleet;
use crate::http::request::problem::{Refusal, computed};
use crate::servers::health;

/// Summarise the environment and list its problems
///
/// A key that is limited to stacks gets only the problems of those stacks.
#[utoipa::path(get, path = "/v1/status", tag = "system", operation_id = "show_status",
    responses((status = 200, body = FleetStatus)))]
pub async fn show(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<FleetStatus>, Refusal> {
    let scope = match caller.grant.stacks {
        Some(stacks) => Scope::Stacks(stacks),
        None => Scope::Environment(facts(&environments, &fleet).await),
    };
    let status = move || {
        let state = fleet.state();
        overview::status_with(&state, &scope, &rejected(&fleet, &state), fleet.now_ms())
    };
    computed(status).await.map(Json)
}

/// The stored references that a limited key could not deploy again.
fn rejected(fleet: &Fleet, state: &remuda_decide::state::State) -> Vec<Rejected> {
    let table = LazyCell::new(|| fleet.memory.routes.table(state));
    let claims = LazyCell::new(|| Claims::new(Arc::clone(&table), &state.ingress.settings));
    let describe = |one: admission::Rejection| Rejected {
        reason: one.reason(),
        fix: one.fix(),
        stack: one.stack,
        service: one.reference.service,
    };
    admission::stored(state, &|stack| claims.references(&table, stack)).into_iter().map(describe).collect()
}

async fn facts(environments: &Environments, fleet: &Arc<Fleet>) -> Facts {
    let (state, table) = crate::ingress::table(fleet).await;
    let backups = &environments.backups;
    Facts {
        servers: health::recent(environments, &state),
        certificates: View::new(&state, &table, &fleet.vault, fleet.now_ms()).certificates(),
        ca_expires_ms: fleet.ca.keys().not_after_ms(),
        backups: Backups {
            downloaded_ms: environments.default.state().fleet.last_backup_ms,
            snapshot_ms: Some(backups.snapshot_ms.load(Relaxed)).filter(|ms| *ms != 0),
            is_snapshot_failing: backups.is_snapshot_failing.load(Relaxed),
            are_snapshots_off: backups.are_snapshots_off.load(Relaxed),
        },
    }
}

/// Show what would go down if a host failed
///
/// Runs the scheduler on a copy of the state in which the host is dead. Changes nothing.
#[utoipa::path(get, path = "/v1/hosts/{name}/why", tag = "hosts", operation_id = "predict_host_failure",
    params(("name" = String, Path,)), responses((status = 200, body = HostImpact), (status = 404, body = Problem)))]
pub async fn host_impact(
    State(environments): State<Arc<Environments>>,
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<HostImpact>, Refusal> {
    let state = fleet.state();
    let node = state.node_by_name(&name).cloned().ok_or_else(|| Refusal::not_found("host", &name))?;
    let servers = health::recent(&environments, &state);
    computed(move || impact::of_host(&state, &node, &servers, fleet.now_ms())).await.map(Json)
}

//! Lists the snapshots of a backup target, which a host reads with restic.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_access::volumes as access;
use remuda_api::moment;
use remuda_api::resource::Problem;
use remuda_api::volume::target::{Snapshot, tag};
use remuda_api::volume::task::Request;
use remuda_decide::accept;
use remuda_decide::volumes::operations::ledger;
use remuda_decide::volumes::operations::{redact, targets};

use super::agent;
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::Refusal;
use crate::http::request::query::{Query, wrong};

#[derive(Clone, Copy, Default)]
struct Search<'a> {
    volume: Option<&'a str>,
    target: Option<&'a str>,
    host: Option<&'a str>,
    /// The start of an ID. An administrator finds it in any environment.
    id: Option<&'a str>,
    all_environments: bool,
}

impl<'a> Search<'a> {
    fn of(query: &'a Query) -> Result<Search<'a>, Refusal> {
        let (target, host, id) = (query.text("target"), query.text("host"), query.text("id"));
        Ok(Search { volume: None, target, host, id, all_environments: query.flag("all_environments")? })
    }

    /// The snapshots that the caller may see, oldest first.
    async fn run(self, fleet: &Fleet, caller: &Caller) -> Result<Vec<Snapshot>, Refusal> {
        if self.all_environments {
            caller.require_admin("listing the snapshots of other environments")?;
        }
        if self.id == Some("") {
            return Err(wrong("snapshot", "is empty: leave it out to use the latest one"));
        }
        let state = fleet.observed_state();
        self.volume.map_or(Ok(()), accept::volumes::check_name).map_err(|why| wrong("name", &why))?;
        // The settings and the host of another stack's volume are not the caller's to learn.
        let own = self.volume.filter(|name| access::require_name(caller, &state, name).is_ok());
        let target = targets::resolve(&state, own.unwrap_or_default(), self.target)?;
        self.host.map_or(Ok(()), |host| access::require_reading_host(caller, &state, host))?;
        let node_id = targets::host(&state, &target.name, self.host, own)?;
        let is_everywhere = self.all_environments || (caller.is_admin && self.id.is_some());
        let environment = (!is_everywhere).then_some(state.fleet.environment.as_str());
        let tags = [(tag::ENVIRONMENT, environment), (tag::VOLUME, self.volume)];
        let tags = tags.into_iter().filter_map(|(tag, value)| Some(format!("{tag}{}", value?))).collect();
        let request = Request::Snapshots { repository: targets::repository(target, &fleet.vault)?, tags };
        let unreadable = |why: String| {
            let why = if caller.is_admin { why } else { redact::without_location(&why, target) };
            Refusal::new(StatusCode::CONFLICT, format!("cannot list the snapshots of target {}: {why}", target.name))
        };
        let output = agent::ask(fleet, node_id, &request).await.map_err(unreadable)?;
        let listed = serde_json::Deserializer::from_slice(&output).into_iter().collect::<Result<Vec<Snapshot>, _>>();
        let mut found = listed.map_err(|error| unreadable(error.to_string()))?;
        found.retain(|snapshot| {
            access::may_see_snapshot(caller, &state, snapshot)
                && environment.is_none_or(|name| snapshot.environment == name)
                && self.volume.is_none_or(|name| snapshot.volumes.iter().any(|volume| volume == name))
                && self.id.is_none_or(|id| snapshot.id.starts_with(id))
        });
        // A backup may have ended during the listing.
        let latest = fleet.state();
        for snapshot in &mut found {
            snapshot.target.clone_from(&target.name);
            ledger::annotate(&latest, snapshot);
        }
        found.sort_by_cached_key(|snapshot| moment::unix_ns(&snapshot.time));
        Ok(found)
    }
}

/// The snapshot that a restore or a drill means.
pub(super) async fn choose(
    fleet: &Fleet,
    caller: &Caller,
    volume: &str,
    [target, host, id]: [&Option<String>; 3],
) -> Result<Snapshot, Refusal> {
    let (target, id) = (target.as_deref(), id.as_deref());
    // The destination gets the credentials only with a restore that the caller may start.
    let host = host.as_deref().filter(|host| access::require_reading_host(caller, &fleet.state(), host).is_ok());
    let found = Search { volume: Some(volume), target, host, id, all_environments: false }.run(fleet, caller).await?;
    match (&found[..], id) {
        ([], Some(id)) => Err(Refusal::not_found(&format!("snapshot `{id}` of volume"), volume)),
        ([], None) => Err(Refusal::not_found("snapshot of volume", volume)),
        (_, Some(id)) => only(&found, id).cloned(),
        (_, None) => Snapshot::preferred(&found).cloned().ok_or_else(|| {
            let why = format!(
                "this server has ordered no snapshot of volume {volume}: name one from `remuda volume snapshots`"
            );
            Refusal::new(StatusCode::CONFLICT, why)
        }),
    }
}

/// The snapshots in a target whose IDs start with these texts, one for each.
pub(super) async fn named(
    fleet: &Fleet,
    caller: &Caller,
    target: &str,
    ids: &[String],
) -> Result<Vec<Snapshot>, Refusal> {
    if ids.iter().any(String::is_empty) {
        return Err(wrong("snapshots", "has an empty ID"));
    }
    let all = Search { target: Some(target), all_environments: true, ..Search::default() }.run(fleet, caller).await?;
    let mut chosen = ids.iter().map(|id| only(&all, id).cloned()).collect::<Result<Vec<_>, _>>()?;
    chosen.sort_by(|one, other| one.id.cmp(&other.id));
    chosen.dedup_by(|one, other| one.id == other.id);
    Ok(chosen)
}

fn only<'a>(all: &'a [Snapshot], id: &str) -> Result<&'a Snapshot, Refusal> {
    match all.iter().filter(|snapshot| snapshot.id.starts_with(id)).collect::<Vec<_>>()[..] {
        [] => Err(Refusal::not_found("snapshot", id)),
        [one] => Ok(one),
        ref several => {
            Err(wrong("snapshot", &format!("`{id}` is the start of {} IDs: give more of it", several.len())))
        }
    }
}

/// List the snapshots of a volume
///
/// The oldest comes first. The volume need not exist. A key that is limited to stacks sees only their snapshots.
#[utoipa::path(get, path = "/v1/volumes/{name}/snapshots", tag = "volumes", operation_id = "list_volume_snapshots",
    params(("name" = String, Path,),
        ("target" = Option<String>, Query, description = "The default is the volume's target, or the only one."),
        ("host" = Option<String>, Query, description = "The host that reads the repository."),
        ("id" = Option<String>, Query, description = "The start of an ID. An administrator finds it in any environment."),
        ("all_environments" = Option<bool>, Query, description = "Include other environments. Needs an administrator.")),
    responses((status = 200, body = [Snapshot]), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn of_volume(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Json<Vec<Snapshot>>, Refusal> {
    let query = query.only(&["target", "host", "id", "all_environments"])?;
    Search { volume: Some(&name), ..Search::of(&query)? }.run(&fleet, &caller).await.map(Json)
}

/// List the snapshots in a backup target
///
/// The oldest comes first. A key that is limited to stacks sees only their snapshots.
#[utoipa::path(get, path = "/v1/volume-targets/{name}/snapshots", tag = "volumes", operation_id = "list_target_snapshots",
    params(("name" = String, Path,),
        ("host" = Option<String>, Query, description = "The host that reads the repository."),
        ("all_environments" = Option<bool>, Query, description = "Include other environments. Needs an administrator.")),
    responses((status = 200, body = [Snapshot]), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn of_target(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Json<Vec<Snapshot>>, Refusal> {
    let query = query.only(&["host", "all_environments"])?;
    Search { target: Some(&name), ..Search::of(&query)? }.run(&fleet, &caller).await.map(Json)
}

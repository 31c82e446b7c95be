//! Catalogs, their entries, and the installation and upgrade of stacks from them.

use std::sync::Arc;

use axum::extract::Path;
use axum::response::Response;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::apply::{StackApplied, StackApply};
use remuda_api::catalog::{BUILT_IN, Catalog, CatalogAdd, CatalogEntry, CatalogInstall, CatalogStack, CatalogVersion};
use remuda_api::event::EventKind;
use remuda_api::resource::Problem;
use remuda_catalog::install::{Job, Prepared};
use remuda_catalog::library::{self, CATALOGS_MAX, Freshness, Library, View};
use remuda_catalog::{Error, origin, source};
use remuda_decide::declare::Declared;
use remuda_decide::state::{CatalogOrigin, CatalogSource, State};
use remuda_decide::view;

use super::stacks::{self, Deployment};
use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::once::{Answer, Once};
use crate::http::request::page::{Paged, Place, page};
use crate::http::request::problem::{Body, Refusal, computed};
use crate::http::request::query::{Query, wrong};

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error {
            Error::NotFound(why) => Refusal::new(StatusCode::NOT_FOUND, why),
            Error::Conflict(why) => Refusal::new(StatusCode::CONFLICT, why),
            Error::Unavailable(why) => Refusal::new(StatusCode::FAILED_DEPENDENCY, why),
            Error::Invalid(errors) => Refusal::invalid(errors),
        }
    }
}

fn library(fleet: &Fleet) -> Result<&Arc<Library>, Refusal> {
    fleet.catalogs.get().ok_or_else(|| Refusal::retryable("the environment is still being opened"))
}

async fn views(fleet: &Fleet, only: &str, freshness: Freshness) -> Result<Vec<View>, Refusal> {
    Ok(library(fleet)?.views(&fleet.state(), &fleet.vault, only, freshness).await?)
}

fn freshness(query: &Query) -> Result<Freshness, Refusal> {
    Ok(if query.flag("check")? { Freshness::CHECKED } else { Freshness::CACHED })
}

/// List catalogs
#[utoipa::path(get, path = "/v1/catalogs", tag = "catalogs", operation_id = "list_catalogs",
    params(("check" = Option<bool>, Query, description = "First check the repositories for new commits."), Paged),
    responses((status = 200, body = [Catalog])))]
pub async fn list(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["check", "limit", "after"])?;
    let views = views(&fleet, "", freshness(&query)?).await?;
    page(&query, views, |view| Place::named(&view.source.name), |view| view.summary())
}

/// Add a catalog
///
/// The server fetches the repository first, and stores nothing if that fails. Credentials are stored encrypted.
#[utoipa::path(put, path = "/v1/catalogs/{name}", tag = "catalogs", operation_id = "add_catalog",
    params(("name" = String, Path,)), request_body = CatalogAdd,
    responses((status = 200, body = Catalog), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn add(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    Body(request): Body<CatalogAdd>,
) -> Result<Json<Catalog>, Refusal> {
    let replace = request.replace;
    let source = source::validate(&name, request, caller.is_admin, &fleet.vault)?;
    check_room(&fleet.state(), &source, replace)?;
    let view = library(&fleet)?.try_source(source, &fleet.vault).await?;
    let (source, summary) = (view.source.clone(), view.summary());
    let stored = fleet.change(move |state, now_ms| {
        check_room(state, &source, replace)?;
        state.record(now_ms, EventKind::CatalogAdded, &name, format!("from {}, by {caller}", source.url));
        state.catalogs.insert(name, source);
        Ok::<_, Refusal>(())
    });
    stored.await?;
    library(&fleet)?.keep(view).await;
    Ok(Json(summary))
}

fn check_room(state: &State, source: &CatalogSource, replace: bool) -> Result<(), Error> {
    Err(Error::Conflict(match state.catalogs.get(&source.name) {
        Some(old) if old.url != source.url && !replace => {
            format!("catalog `{}` already exists with the URL {}: pass --replace to change it", old.name, old.url)
        }
        None if state.catalogs.len() >= CATALOGS_MAX => format!("the limit of {CATALOGS_MAX} catalogs is reached"),
        _ => return Ok(()),
    }))
}

/// Remove a catalog
///
/// Stacks that were installed from it keep running.
#[utoipa::path(delete, path = "/v1/catalogs/{name}", tag = "catalogs", operation_id = "remove_catalog",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn remove(Extension(fleet): Extension<Arc<Fleet>>, Path(name): Path<String>) -> Result<StatusCode, Refusal> {
    if name == BUILT_IN {
        return Err(Refusal::new(StatusCode::CONFLICT, "the built-in catalog cannot be removed"));
    }
    let removed = fleet.change(move |state, now_ms| {
        state.catalogs.remove(&name).ok_or_else(|| Refusal::not_found("catalog", &name))?;
        state.record(now_ms, EventKind::CatalogRemoved, name, "removed");
        Ok::<_, Refusal>(())
    });
    removed.await?;
    library(&fleet)?.prune(&fleet.state());
    Ok(StatusCode::NO_CONTENT)
}

/// Fetch the latest commit of a catalog
#[utoipa::path(post, path = "/v1/catalogs/{name}/refresh", tag = "catalogs", operation_id = "refresh_catalog",
    params(("name" = String, Path,)),
    responses((status = 200, body = Catalog), (status = 404, body = Problem), (status = 424, body = Problem)))]
pub async fn refresh(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
) -> Result<Json<Catalog>, Refusal> {
    let view = views(&fleet, &name, Freshness::FETCHED).await?.pop().unwrap_or_default();
    view.problem().map_or_else(|| Ok(Json(view.summary())), |why| Err(Error::Unavailable(why).into()))
}

/// List or search catalog entries
///
/// A catalog that cannot be fetched contributes the entries of the server's last copy, if there is one.
#[utoipa::path(get, path = "/v1/catalog-entries", tag = "catalogs", operation_id = "list_catalog_entries",
    params(("q" = Option<String>, Query, description = "Words that must all occur in the name, description or category."),
        ("catalog" = Option<String>, Query, description = "Only this catalog."), Paged),
    responses((status = 200, body = [CatalogEntry]), (status = 404, body = Problem)))]
pub async fn entries(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Response, Refusal> {
    let query = query.only(&["q", "catalog", "limit", "after"])?;
    let views = views(&fleet, query.text("catalog").unwrap_or_default(), Freshness::CACHED).await?;
    let all = views.iter().flat_map(|view| &view.snapshot).flat_map(|snapshot| &snapshot.entries);
    let found = all.filter(|entry| entry.matches(query.text("q").unwrap_or_default())).map(|entry| &entry.summary);
    page(&query, found, |entry| Place::named(&entry.catalog).then(&entry.name.to_lowercase()), |entry| entry)
}

/// Show a version of a catalog entry, with its questions
#[utoipa::path(get, path = "/v1/catalog-entries/{catalog}/{entry}", tag = "catalogs", operation_id = "show_catalog_entry",
    params(("catalog" = String, Path,), ("entry" = String, Path,),
        ("version" = Option<String>, Query, description = "The default is the entry's default version.")),
    responses((status = 200, body = CatalogVersion), (status = 404, body = Problem), (status = 424, body = Problem)))]
pub async fn entry(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path((catalog, entry)): Path<(String, String)>,
    query: Query,
) -> Result<Json<CatalogVersion>, Refusal> {
    let query = query.only(&["version"])?;
    let views = views(&fleet, &catalog, Freshness::CACHED).await?;
    let (snapshot, entry) = library::find(&views, &entry)?;
    Ok(Json(snapshot.describe(entry, entry.version(query.text("version").unwrap_or_default())?)?))
}

/// List the stacks that were installed from a catalog, with their newer versions
#[utoipa::path(get, path = "/v1/catalog-stacks", tag = "catalogs", operation_id = "list_catalog_stacks",
    params(("check" = Option<bool>, Query, description = "First check the repositories for new commits."), Paged),
    responses((status = 200, body = [CatalogStack])))]
pub async fn installed(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    query: Query,
) -> Result<Response, Refusal> {
    let query = query.only(&["check", "limit", "after"])?;
    let (views, state) = (views(&fleet, "", freshness(&query)?).await?, fleet.state());
    let stacks = state.stacks.values().filter(|stack| caller.may_see(&stack.name));
    let reports = stacks.filter_map(|stack| origin::report(&state, stack, &views, &fleet.vault));
    page(&query, reports, |report| Place::named(&report.stack), |report| report)
}

/// Create a stack from a catalog entry
///
/// An error about an answer has the field `answers.VARIABLE`. The same rules apply as when a stack's spec is applied.
#[utoipa::path(post, path = "/v1/stacks/{stack}/install", tag = "catalogs", operation_id = "install_stack",
    params(("stack" = String, Path,)), request_body = CatalogInstall,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem), (status = 424, body = Problem)))]
pub async fn install(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(request): Body<CatalogInstall>,
) -> Result<Answer<StackApplied>, Refusal> {
    if let Some(answer) = once.before(&fleet)? {
        return Ok(answer);
    }
    if request.entry.is_empty() {
        return Err(wrong("entry", "is required"));
    }
    if fleet.state().stacks.contains_key(&name) {
        let why = format!("stack `{name}` already exists: choose another name, or use `remuda catalog upgrade {name}`");
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    }
    deploy(fleet, caller, name, once, request, None).await
}

/// Upgrade a stack that was installed from a catalog
///
/// It can also change the answers of the installed version, or return to an older version.
#[utoipa::path(post, path = "/v1/stacks/{stack}/upgrade", tag = "catalogs", operation_id = "upgrade_stack",
    params(("stack" = String, Path,)), request_body = CatalogInstall,
    responses((status = 200, body = StackApplied), (status = 404, body = Problem), (status = 409, body = Problem),
        (status = 412, body = Problem), (status = 422, body = Problem), (status = 424, body = Problem)))]
pub async fn upgrade(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    once: Once,
    Body(mut request): Body<CatalogInstall>,
) -> Result<Answer<StackApplied>, Refusal> {
    if let Some(answer) = once.before(&fleet)? {
        return Ok(answer);
    }
    let state = fleet.state();
    let stack = state.stacks.get(&name).ok_or_else(|| Refusal::not_found("stack", &name))?;
    let (installed, is_modified) = origin::current(&state, stack).ok_or_else(|| {
        Error::Conflict(format!("stack `{name}` was not installed from a catalog: update it with `remuda up`"))
    })?;
    if request.entry.is_empty() {
        request.entry = format!("{}/{}", installed.catalog, installed.entry);
    }
    let undone = origin::undone(&state, stack, installed);
    let installed =
        Installed { origin: installed.clone(), undone, is_modified, index: view::stack_index(&state, &name) };
    deploy(fleet, caller, name, once, request, Some(installed)).await
}

/// A stack as it was when its upgrade was requested.
struct Installed {
    origin: CatalogOrigin,
    undone: Vec<CatalogOrigin>,
    is_modified: bool,
    index: u64,
}

async fn deploy(
    fleet: Arc<Fleet>,
    caller: Caller,
    name: String,
    once: Once,
    request: CatalogInstall,
    installed: Option<Installed>,
) -> Result<Answer<StackApplied>, Refusal> {
    let (catalog, entry) = request.entry.split_once('/').unwrap_or(("", &request.entry));
    let (views, entry) = (views(&fleet, catalog, Freshness::CACHED).await?, entry.to_owned());
    let stale: Vec<String> = views.iter().filter_map(View::problem).collect();
    let (check_index, is_modified) = installed.as_ref().map_or((0, false), |stack| (stack.index, stack.is_modified));
    let (dry_run, upgrade, prune) = (request.dry_run, request.keep_old, request.prune);
    let (owner, stack, check_plan) = (fleet.clone(), name.clone(), request.check_plan.clone());
    let prepared = computed(move || {
        let (snapshot, entry) = library::find(&views, &entry)?;
        let undone = installed.as_ref().map(|installed| installed.undone.as_slice()).unwrap_or_default();
        let installed = installed.as_ref().map(|installed| &installed.origin);
        Job { snapshot, entry, stack: &stack, request: &request, installed, undone, vault: &owner.vault }.prepare()
    });
    let Some(Prepared { spec, mut warnings, origin }) = prepared.await?? else {
        let unchanged = Declared { warnings: stale, ..Declared::default() };
        return Ok(Answer::First(stacks::applied(fleet.state().revision, unchanged)));
    };
    warnings.extend(stale);
    if origin.catalog != BUILT_IN && !fleet.state().fleet.settings.metadata {
        warnings.push("the metadata API is off: if this entry reads it, run `remuda env set metadata=true`".into());
    }
    warnings
        .extend(is_modified.then(|| "the upgrade overwrites changes that were made after the installation".to_owned()));
    let cause = format!("catalog entry {}/{} {}", origin.catalog, origin.entry, origin.version);
    let check_index = Some(check_index);
    let apply = StackApply { spec, dry_run, upgrade, prune, cause, check_index, check_plan, ..Default::default() };
    stacks::deploy(
        fleet,
        caller,
        name,
        apply,
        Deployment { once, warnings, origin: Some(origin), ..Default::default() },
    )
    .await
}

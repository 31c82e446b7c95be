//! `/v1/ingress` and `/v1/certificates`: the built-in HTTP ingress.

use std::sync::Arc;

use axum::extract::Path;
use axum::{Extension, Json};
use http::StatusCode;
use remuda_api::event::EventKind;
use remuda_api::ingress::{
    Certificate, CertificateImport, CertificateUpload, ImportedCertificate, IngressEnable, IngressStatus, RouteTrace,
    ServerCertificate,
};
use remuda_api::moment::rfc3339;
use remuda_api::names;
use remuda_api::resource::Problem;
use remuda_decide::revisions;
use remuda_decide::state::{self, State};
use remuda_decide::table::Cipher;
use remuda_ingress::acme::{credentials, imported, lego};
use remuda_ingress::certificates::{self, CERTIFICATES_MAX, SELF_SIGNED};
use remuda_ingress::service::{self, Context};
use remuda_ingress::view::View;
use remuda_ingress::{admit, consent, exposure, import, renewal, server_names};

use crate::fleet::Fleet;
use crate::http::request::auth::Caller;
use crate::http::request::problem::{Body, Refusal};
use crate::http::request::query::Query;

/// Show the ingress with its proxies and routes
///
/// While the ingress is off, `routes` lists the routes that it would serve.
#[utoipa::path(get, path = "/v1/ingress", tag = "ingress", operation_id = "show_ingress",
    responses((status = 200, body = IngressStatus)))]
pub async fn show(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
) -> Json<IngressStatus> {
    let (state, table) = crate::ingress::table(&fleet).await;
    let mut status = View::new(&state, &table, &fleet.vault, fleet.now_ms()).status();
    let dns_host = fleet.running_dns_order();
    status.warnings.extend(dns_host.and_then(|host| renewal::queue_warning(&state, &table, &host, fleet.now_ms())));
    if !caller.host_access {
        // They can contain password hashes and tokens.
        status.settings.definitions.values_mut().for_each(String::clear);
    } else if let Some(definitions) = state.ingress.definitions(|label, content| fleet.vault.decrypt(label, content)) {
        status.settings.definitions = definitions;
    }
    Json(status)
}

/// Enable the ingress, or replace its settings
///
/// It requires a key with host access. Only an administrator can set a DNS provider, or change ACME settings that have one.
#[utoipa::path(put, path = "/v1/ingress", tag = "ingress", operation_id = "enable_ingress",
    request_body = IngressEnable,
    responses((status = 200, body = IngressStatus), (status = 403, body = Problem), (status = 422, body = Problem)))]
pub async fn enable(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Body(mut request): Body<IngressEnable>,
) -> Result<Json<IngressStatus>, Refusal> {
    caller.require_host_access("enabling the ingress")?;
    let invalid = |error| Refusal::invalid_field("settings.acme", error);
    let pruned = request.settings.acme.as_mut().filter(|_| request.is_dns_imported).map(imported::prune);
    if check_dns_access(&caller, &fleet.state(), &request)? {
        lego::check().await.map_err(invalid)?;
    }
    let (owner, is_dry_run) = (fleet.clone(), request.dry_run);
    let apply = move |state: &mut State, now_ms| {
        check_dns_access(&caller, state, &request)?;
        credentials::store(state, request.settings.acme.as_mut(), &owner.vault, now_ms).map_err(invalid)?;
        let fallback = state.certificates.get(SELF_SIGNED);
        if fallback.and_then(|stored| certificates::key_pem(SELF_SIGNED, stored, &owner.vault)).is_none() {
            let made = certificates::self_signed(&owner.vault);
            let made = made.map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error))?;
            state.certificates.insert(SELF_SIGNED.into(), Arc::new(made));
        }
        let context = Context { api_address: &owner.address, now_ms };
        consent::activate(state, &request.activate, now_ms).map_err(|why| Refusal::invalid_field("activate", why))?;
        Arc::make_mut(&mut state.ingress).decrypt_definitions(&owner.vault);
        let exposed = exposure::warning(state, &request.settings);
        let table = service::enable(state, request.settings, context).map_err(Refusal::invalid)?;
        let mut status = View::new(state, &table, &owner.vault, now_ms).status();
        Arc::make_mut(&mut state.ingress).encrypt_definitions(&owner.vault);
        status.warnings.extend(pruned.into_iter().flatten().chain(exposed));
        Ok::<_, Refusal>(status)
    };
    if is_dry_run {
        return Ok(Json(apply(&mut State::clone(&fleet.state()), fleet.now_ms())?));
    }
    let (status, generation) = fleet.change(apply).await?;
    Ok(Json(IngressStatus { generation, ..status }))
}

/// Returns whether the request sets or changes a DNS provider.
fn check_dns_access(caller: &Caller, state: &State, request: &IngressEnable) -> Result<bool, Refusal> {
    let acme = request.settings.acme.as_ref();
    if !credentials::needs_admin(state, acme) {
        return Ok(false);
    }
    caller.require_admin("changing ACME settings that have a DNS provider")?;
    Ok(acme.is_some_and(|acme| acme.dns.is_some()))
}

/// Disable the ingress
///
/// Its settings and certificates are kept. It requires a key with host access.
#[utoipa::path(delete, path = "/v1/ingress", tag = "ingress", operation_id = "disable_ingress",
    responses((status = 204), (status = 403, body = Problem)))]
pub async fn disable(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
) -> Result<StatusCode, Refusal> {
    caller.require_host_access("disabling the ingress")?;
    let disabled = fleet.change(|state, now_ms| {
        service::disable(state, now_ms);
        Ok::<_, Refusal>(())
    });
    disabled.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Explain which route serves a URL
#[utoipa::path(get, path = "/v1/ingress/trace", tag = "ingress", operation_id = "trace_url",
    params(("url" = String, Query, description = "An http:// or https:// URL.")),
    responses((status = 200, body = RouteTrace), (status = 422, body = Problem)))]
pub async fn trace(Extension(fleet): Extension<Arc<Fleet>>, query: Query) -> Result<Json<RouteTrace>, Refusal> {
    let query = query.only(&["url"])?;
    let (state, table) = crate::ingress::table(&fleet).await;
    let view = View::new(&state, &table, &fleet.vault, fleet.now_ms());
    remuda_ingress::trace::url(&view, query.required("url")?)
        .map(Json)
        .map_err(|error| Refusal::invalid_field("url", error))
}

/// List the certificates of the ingress
#[utoipa::path(get, path = "/v1/certificates", tag = "ingress", operation_id = "list_certificates",
    responses((status = 200, body = [Certificate])))]
pub async fn list_certificates(Extension(fleet): Extension<Arc<Fleet>>) -> Json<Vec<Certificate>> {
    let (state, table) = crate::ingress::table(&fleet).await;
    Json(View::new(&state, &table, &fleet.vault, fleet.now_ms()).certificates())
}

/// Store a certificate, or replace the one of that name
///
/// The key is stored encrypted, is sent only to hosts that run the proxy, and is never returned.
#[utoipa::path(put, path = "/v1/certificates/{name}", tag = "ingress", operation_id = "store_certificate",
    params(("name" = String, Path,)), request_body = CertificateUpload,
    responses((status = 200, body = Certificate), (status = 422, body = Problem)))]
pub async fn store_certificate(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    Body(upload): Body<CertificateUpload>,
) -> Result<Json<Certificate>, Refusal> {
    names::check_dotted(&name).map_err(|error| Refusal::invalid_field("name", format!("{name:?} {error}")))?;
    let record = uploaded(&fleet, &name, &upload)?;
    let key = name.clone();
    let stored = fleet.change(move |state, now_ms| {
        if !state.certificates.contains_key(&key) && state.certificates.len() >= CERTIFICATES_MAX {
            let detail = format!("the limit of {CERTIFICATES_MAX} certificates is reached: remove one first");
            return Err(Refusal::new(StatusCode::CONFLICT, detail));
        }
        state.record(
            now_ms,
            EventKind::CertStored,
            &key,
            format!("uploaded, valid until {}", rfc3339(record.not_after_ms)),
        );
        state.certificates.insert(key, Arc::new(record));
        Ok(())
    });
    stored.await?;
    let (state, table) = crate::ingress::table(&fleet).await;
    Ok(Json(View::new(&state, &table, &fleet.vault, fleet.now_ms()).certificate(&name)))
}

/// Checks an upload, and builds the record to store under `key`.
fn uploaded(fleet: &Fleet, key: &str, upload: &CertificateUpload) -> Result<state::Certificate, Refusal> {
    let record = certificates::record(key, &upload.chain_pem, &upload.key_pem.0, &fleet.vault);
    let record = record.map_err(|error| Refusal::invalid_field("certificate", error))?;
    if record.hosts.is_empty() {
        return Err(Refusal::invalid_field(
            "certificate",
            "it has no DNS name in its subjectAltName, which clients require".into(),
        ));
    }
    if record.not_after_ms <= fleet.now_ms() {
        return Err(Refusal::invalid_field("certificate", format!("it expired at {}", rfc3339(record.not_after_ms))));
    }
    certificates::check_hosts(&fleet.state(), &record).map_err(|error| Refusal::invalid_field("certificate", error))?;
    Ok(record)
}

/// Give the servers a public certificate for a DNS name
///
/// Every server presents it to the clients that request this name, except agents and the CLI. It is listed and removed
/// like the other certificates of the default environment.
#[utoipa::path(put, path = "/v1/server-certificates/{name}", tag = "ingress", operation_id = "set_server_certificate",
    params(("name" = String, Path,)), request_body = ServerCertificate,
    responses((status = 200, body = Certificate), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn set_server_certificate(
    Extension(fleet): Extension<Arc<Fleet>>,
    Path(name): Path<String>,
    Body(request): Body<ServerCertificate>,
) -> Result<Json<Certificate>, Refusal> {
    if !fleet.state().fleet.is_default() {
        let detail = "the servers' certificates belong to the default environment: select that one";
        return Err(Refusal::new(StatusCode::CONFLICT, detail));
    }
    let (name, owner) = (name.to_ascii_lowercase(), fleet.clone());
    let record = match request {
        ServerCertificate::Upload(upload) => Some(uploaded(&fleet, &server_names::upload_key(&name), &upload)?),
        ServerCertificate::Acme {} => None,
    };
    let stored = fleet.change(move |state, now_ms| {
        if let Some(record) = &record {
            let message = format!("uploaded for the servers, valid until {}", rfc3339(record.not_after_ms));
            state.record(now_ms, EventKind::CertStored, &name, message);
        }
        let table = owner.memory.routes.table(state);
        server_names::set(state, &table, &name, record).map_err(|error| Refusal::invalid_field("certificate", error))
    });
    let (key, _) = stored.await?;
    let (state, table) = crate::ingress::table(&fleet).await;
    Ok(Json(View::new(&state, &table, &fleet.vault, fleet.now_ms()).certificate(&key)))
}

/// Import certificates from another ACME client
///
/// Each name of a certificate is stored as if the server had ordered it, and is renewed when it is due. If one
/// certificate is invalid, none is stored.
#[utoipa::path(post, path = "/v1/certificates", tag = "ingress", operation_id = "import_certificates",
    request_body = CertificateImport,
    responses((status = 200, body = [ImportedCertificate]), (status = 409, body = Problem), (status = 422, body = Problem)))]
pub async fn import_certificates(
    Extension(fleet): Extension<Arc<Fleet>>,
    Body(request): Body<CertificateImport>,
) -> Result<Json<Vec<ImportedCertificate>>, Refusal> {
    let (CertificateImport { certificates, dry_run }, owner) = (request, fleet.clone());
    let prepared = tokio::task::spawn_blocking(move || import::prepare(&certificates, &owner.vault)).await;
    let prepared = prepared.map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let (candidates, owner) = (prepared.map_err(Refusal::invalid)?, fleet.clone());
    let apply = move |state: &mut State, now_ms| {
        import::apply(state, candidates, &owner.vault, now_ms)
            .map_err(|error| Refusal::new(StatusCode::CONFLICT, error))
    };
    if dry_run {
        return Ok(Json(apply(&mut State::clone(&fleet.state()), fleet.now_ms())?));
    }
    Ok(Json(fleet.change(apply).await?.0))
}

/// Remove a certificate
///
/// An ACME certificate that a route needs is ordered again at once. Only an administrator removes one of the servers.
#[utoipa::path(delete, path = "/v1/certificates/{name}", tag = "ingress", operation_id = "remove_certificate",
    params(("name" = String, Path,)),
    responses((status = 204), (status = 403, body = Problem), (status = 404, body = Problem)))]
pub async fn remove_certificate(
    Extension(fleet): Extension<Arc<Fleet>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> Result<StatusCode, Refusal> {
    let removed = fleet.change(move |state, now_ms| {
        let mut keys = [name.clone(), renewal::key(&name), server_names::upload_key(&name)]
            .into_iter()
            .filter(|key| key != SELF_SIGNED);
        let record = keys.find_map(|key| state.certificates.remove(&key));
        if record.ok_or_else(|| Refusal::not_found("certificate", &name))?.is_for_server {
            caller.require_admin("removing a certificate of the servers")?;
        }
        state.record(now_ms, EventKind::CertRemoved, name, "removed");
        Ok::<_, Refusal>(())
    });
    removed.await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Rejects a direct change of the proxy's stack.
pub(super) fn require_user_stack(stack: &str) -> Result<(), Refusal> {
    admit::reserved(stack).map_or(Ok(()), |detail| Err(Refusal::new(StatusCode::CONFLICT, detail)))
}

/// Checks the routes of a stack that was just declared in `state`. Returns warnings.
pub(super) fn admit(
    fleet: &Fleet,
    before: &State,
    state: &mut State,
    stack: &str,
    caller: &Caller,
    is_rollback: bool,
) -> Result<Vec<String>, Refusal> {
    // The routes depend on the author's rights, and the revision that records them is written later.
    revisions::grant(before, state, stack, caller.host_access);
    let context = Context { api_address: &fleet.address, now_ms: fleet.now_ms() };
    let check = if is_rollback { admit::rollback } else { admit::stack };
    check(&fleet.memory.routes, before, state, stack, context).map_err(Refusal::invalid)
}

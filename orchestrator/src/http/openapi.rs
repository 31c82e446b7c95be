//! The API described for machines: from the handlers themselves, what holds for all of them, and an example of
//! everything that is sent and answered (`examples.json`, by the name of its type; or else by its operation).
//! Tests hold it to the routes there are, and the examples to their types.

use std::sync::LazyLock;

use axum::Json;
use remuda_access::Permission;
use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use super::access::{audit, hooks, quotas};
use super::admin::{addresses, backup, environment, environments, hosts, keys, metrics, resync, system};
use super::data::{configs, images, networks, registries, secrets, volumes};
use super::inspect::{doctor, events, exec, forward, logs, see};
use super::request::guard::{Rule, Scope};
use super::workloads::{containers, placement, rebalance, rollout, services, stacks};

#[derive(OpenApi)]
#[openapi(
    info(title = "Remuda", description = "Service networking for container hosts"),
    paths(
        system::version,
        system::create_token,
        system::healthz,
        system::readyz,
        metrics::read,
        backup::download,
        super::admin::rotation::show,
        super::admin::rotation::rotate,
        resync::show,
        resync::order,
        stacks::list,
        stacks::show,
        stacks::spec,
        stacks::apply,
        stacks::remove,
        stacks::undo::undo,
        super::workloads::catalog::list,
        super::workloads::catalog::add,
        super::workloads::catalog::remove,
        super::workloads::catalog::refresh,
        super::workloads::catalog::entries,
        super::workloads::catalog::entry,
        super::workloads::catalog::installed,
        super::workloads::catalog::install,
        super::workloads::catalog::upgrade,
        services::list,
        services::show,
        services::spec,
        services::history,
        services::scale,
        services::remove,
        rollout::revisions,
        rollout::order,
        logs::service,
        logs::stack,
        containers::list,
        containers::show,
        containers::dns,
        containers::restart,
        placement::container,
        placement::service,
        rebalance::rebalance,
        super::workloads::scaling::show,
        super::workloads::scaling::run,
        super::workloads::port_handover::set,
        logs::container,
        exec::open,
        forward::open,
        hosts::list,
        hosts::show,
        hosts::change,
        hosts::remove,
        hosts::drain_plan,
        super::data::swarm::show,
        super::data::swarm::import_secret,
        super::data::swarm::prepare,
        super::admin::servers::list,
        super::admin::servers::remove,
        super::admin::servers::promote,
        hosts::reset_path_mtu,
        super::admin::encryption::show,
        super::admin::encryption::rotate,
        doctor::check,
        keys::list,
        keys::create,
        keys::revoke,
        audit::list,
        audit::retention,
        audit::set_retention,
        super::access::former_names::list,
        quotas::list,
        quotas::set_environment,
        quotas::set_stack,
        hooks::list,
        hooks::create,
        hooks::remove,
        hooks::trigger,
        super::docker::serve,
        super::data::blob_update::secret,
        super::data::blob_update::config,
        super::data::blob_value::secret,
        super::data::blob_value::config,
        services::start,
        services::stop,
        services::restart,
        super::workloads::service_patch::change,
        registries::list,
        registries::show,
        registries::login,
        registries::logout,
        images::list,
        images::push,
        images::remove,
        images::upload,
        secrets::list,
        secrets::show,
        secrets::create,
        secrets::remove,
        configs::list,
        configs::show,
        configs::create,
        configs::remove,
        super::ingress::show,
        super::ingress::enable,
        super::ingress::disable,
        super::ingress::trace,
        super::ingress::list_certificates,
        super::ingress::store_certificate,
        super::ingress::set_server_certificate,
        super::ingress::import_certificates,
        super::ingress::remove_certificate,
        addresses::list,
        addresses::add,
        addresses::remove,
        super::blocks::list,
        super::blocks::add,
        super::blocks::remove,
        super::blocks::replace_list,
        super::blocks::remove_list,
        super::blocks::clients,
        environment::show,
        environment::change,
        environments::list,
        environments::create,
        environments::remove,
        networks::list,
        networks::show,
        networks::create,
        networks::remove,
        super::data::policy::show,
        super::data::policy::set,
        super::data::policy::connections,
        super::data::policy_rules::allow,
        super::data::policy_rules::suggest,
        super::data::policy_rules::adopt,
        volumes::list,
        volumes::show,
        volumes::adopt,
        super::data::unnamed::abandon,
        volumes::create,
        volumes::remove,
        volumes::operations::relocate,
        volumes::operations::backup,
        volumes::operations::restore,
        volumes::operations::export,
        volumes::operations::import,
        volumes::operations::failover,
        volumes::operations::verify,
        volumes::operations::revert,
        volumes::operations::list,
        volumes::operations::show,
        volumes::operations::cancel,
        volumes::archive::download,
        volumes::archive::upload,
        volumes::snapshots::of_volume,
        volumes::snapshots::of_target,
        volumes::copies::remove,
        volumes::targets::list,
        volumes::targets::add,
        volumes::targets::remove,
        volumes::targets::check,
        volumes::targets::forget,
        events::list,
        events::watch,
        super::inspect::status::show,
        super::inspect::status::problems,
        super::admin::notifiers::list,
        super::admin::notifiers::set,
        super::admin::notifiers::test,
        super::admin::notifiers::remove,
        super::inspect::status::host_impact,
        super::workloads::compose::stack,
        super::workloads::source::show,
        super::workloads::source::remove,
        super::workloads::compose::revision,
        super::workloads::compose::plan,
        see::trace,
        see::flows,
        see::drops,
        see::traffic,
        super::inspect::backends::list,
        see::names,
        super::inspect::stats::show,
        super::inspect::stats::history,
        super::inspect::stats::service_map,
        super::inspect::prometheus::targets,
        super::inspect::prometheus::environment,
        super::inspect::prometheus::host,
    )
)]
struct Api;

const METHODS: [&str; 5] = ["get", "put", "post", "patch", "delete"];
/// What types look like in one small fleet.
const EXAMPLES: &str = include_str!("examples.json");

/// A copy of the generated document, which a test keeps current.
const RECORDED: &str = include_str!("openapi.json");

static DOCUMENT: LazyLock<Value> = LazyLock::new(load);

/// The code that generates the document takes 2 MB, so optimised builds contain only its result.
fn load() -> Value {
    if cfg!(debug_assertions) { generate() } else { serde_json::from_str(RECORDED).unwrap_or_default() }
}

fn generate() -> Value {
    let mut document =
        serde_json::to_value(Api::openapi().merge_from(super::login::Doc::openapi())).unwrap_or_default();
    let examples: Map<String, Value> = serde_json::from_str(EXAMPLES).unwrap_or_default();
    document["components"]["securitySchemes"] = json!({"key": {"type": "http", "scheme": "bearer"}});
    document["security"] = json!([{"key": []}]);
    let rules: Vec<_> =
        super::routes::all().map(|route| (route.path.replace('*', ""), route.method, route.rule)).collect();
    for (path, item) in document["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in item.as_object_mut().into_iter().flatten() {
            let rule = rules.iter().find(|rule| rule.0 == *path && (rule.1 == method.as_str() || rule.1 == "*"));
            rule.into_iter().for_each(|(_, _, rule)| complete(*rule, method, operation));
            illustrate(operation, &examples);
        }
    }
    document
}

/// The OpenAPI document of this server.
pub fn document() -> &'static Value {
    &DOCUMENT
}

pub async fn serve() -> Json<&'static Value> {
    Json(document())
}

/// Adds what holds for all operations.
fn complete(rule: Rule, method: &str, operation: &mut Value) {
    let problem = |description: &str| {
        let schema = json!({"$ref": "#/components/schemas/Problem"});
        json!({"description": description, "content": {"application/problem+json": {"schema": schema}}})
    };
    for response in operation["responses"].as_object_mut().into_iter().flat_map(Map::values_mut) {
        let is_problem = response["content"]["application/json"]["schema"]["$ref"] == "#/components/schemas/Problem";
        if is_problem {
            *response = problem(response["description"].as_str().unwrap_or_default());
        }
    }
    operation["x-permission"] = rule.permission.name().into();
    operation["x-audit-action"] = rule.action.into();
    operation["x-stack-keys"] = (rule.scope != Scope::Environment && rule.permission <= Permission::Deploy).into();
    let needs_key = rule.permission != Permission::Public;
    match needs_key {
        true => {
            operation["responses"]["401"] = problem("The API key is missing or invalid.");
            operation["responses"]["default"] =
                problem("The request was rejected. `errors` lists all validation errors.");
            add_header(
                operation,
                "Remuda-Environment",
                63,
                "The environment to use. The default is the key's own environment.",
            );
        }
        false => operation["security"] = json!([]),
    }
    // Authentication fails with a problem, and the Docker API itself with Docker's form of error.
    if operation["operationId"] == "call_docker_api" {
        let content = operation["responses"]["501"]["content"]["application/json"].clone();
        operation["responses"]["default"]["content"]["application/json"] = content;
        // JSON, text or a stream, depending on the path.
        operation["responses"]["200"]["content"] = json!({"*/*": {"schema": {}, "example": "OK"}});
    }
    if method == "post" && needs_key {
        let words = "A unique value for each request. A retry with the same value returns the first response and has no \
             further effect.";
        add_header(operation, "Idempotency-Key", 255, words);
    }
}

fn add_header(operation: &mut Value, name: &str, max_bytes: usize, words: &str) {
    let schema = json!({"type": "string", "minLength": 1, "maxLength": max_bytes});
    let parameters = operation.as_object_mut().map(|operation| operation.entry("parameters").or_insert(json!([])));
    if let Some(all) = parameters.and_then(Value::as_array_mut) {
        all.push(json!({"name": name, "in": "header", "schema": schema, "description": words}));
    }
}

/// Puts an example beside every schema.
fn illustrate(operation: &mut Value, examples: &Map<String, Value>) {
    let id = operation["operationId"].as_str().unwrap_or_default().to_owned();
    let object = |value: &mut Value| value.as_object_mut().map(std::mem::take).unwrap_or_default();
    let mut body = object(&mut operation["requestBody"]);
    let mut responses = object(&mut operation["responses"]);
    let contents =
        body.get_mut("content").into_iter().chain(responses.values_mut().filter_map(|r| r.get_mut("content")));
    for (kind, content) in contents.filter_map(Value::as_object_mut).flatten() {
        let by_type = example_of(&content["schema"], examples).filter(|_| kind.ends_with("json"));
        let example = by_type.or_else(|| examples.get(&id).cloned());
        example.into_iter().for_each(|example| content["example"] = example);
    }
    operation["responses"] = Value::Object(responses);
    match body.is_empty() {
        true => drop(operation.as_object_mut().and_then(|operation| operation.shift_remove("requestBody"))),
        false => operation["requestBody"] = Value::Object(body),
    }
}

fn example_of(schema: &Value, examples: &Map<String, Value>) -> Option<Value> {
    match schema["$ref"].as_str().and_then(|path| path.rsplit('/').next()) {
        Some(name) => examples.get(name).cloned(),
        None => Some(json!([example_of(schema.get("items")?, examples)?])),
    }
}

/// The methods that a path answers to, as `Allow` says them (RFC 9110, 10.2.1).
pub fn allowed(path: &str) -> Option<String> {
    let fits = |pattern: &str| {
        let (parts, patterns) = (path.split('/'), pattern.split('/'));
        parts.clone().count() == patterns.clone().count()
            && parts.zip(patterns).all(|(part, pattern)| pattern.starts_with('{') || part == pattern)
    };
    let (_, item) = DOCUMENT["paths"].as_object()?.iter().find(|(pattern, _)| fits(pattern))?;
    let methods: Vec<String> =
        METHODS.iter().filter(|method| item.get(**method).is_some()).map(|method| method.to_uppercase()).collect();
    Some(methods.join(", "))
}

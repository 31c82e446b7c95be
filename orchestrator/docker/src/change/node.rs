//! Changes the labels, availability and role of hosts, and removes hosts.

use http::{Method, StatusCode, header};
use serde_json::{Map, Value, json};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::request::Target;
use crate::view::node;

pub(crate) async fn update(backend: &dyn Backend, wanted: &str, target: &Target<'_>, docker: &Value) -> Result<()> {
    let name = node::find(&backend.state(), wanted)?.name.clone();
    let path = format!("/v1/hosts/{name}");
    // The tag is read before the version is compared, so a change after the comparison makes it stale.
    let tag = Call::new(Method::GET, path.clone()).open(backend).await?.headers().get(header::ETAG).cloned();
    let state = backend.state();
    let stored = node::find(&state, wanted)?;
    if target.version()? != node::version(stored) {
        return Err(Error::out_of_sequence("node", &name));
    }
    if docker["Name"].as_str().is_some_and(|given| !given.is_empty() && given != name) {
        return Err(Error::invalid("renaming nodes is not supported"));
    }
    let Some(role @ ("manager" | "worker")) = docker["Role"].as_str() else {
        return Err(Error::invalid("Role must be `manager` or `worker`"));
    };
    let mut labels: Map<String, Value> = stored.labels.keys().map(|key| (key.clone(), Value::Null)).collect();
    match &docker["Labels"] {
        Value::Object(given) => labels.extend(given.clone()),
        Value::Null => {}
        _ => return Err(Error::invalid("Labels must be an object")),
    }
    let body = json!({"labels": labels, "availability": docker["Availability"]});
    match Call::new(Method::PATCH, path.clone()).body(&body).if_match(tag).send(backend).await {
        Err(error) if error.status == StatusCode::PRECONDITION_FAILED => Err(Error::out_of_sequence("node", &name)),
        Err(error) => Err(error),
        Ok(_) if role == node::role(&state, stored) => Ok(()),
        Ok(_) if role == "manager" => Call::new(Method::POST, format!("{path}/promote")).send(backend).await.map(drop),
        Ok(_) => demote(backend, &name).await,
    }
}

async fn demote(backend: &dyn Backend, host: &str) -> Result<()> {
    let servers = Call::new(Method::GET, "/v1/servers".to_owned()).send(backend).await?;
    let server = servers.as_array().into_iter().flatten().find(|server| server["host"] == host);
    let name =
        server.and_then(|server| server["name"].as_str()).ok_or_else(|| Error::not_found("server on node", host))?;
    Call::new(Method::DELETE, format!("/v1/servers/{name}")).send(backend).await.map(drop)
}

/// As in Swarm, a node that is not down is removed only by force.
pub(crate) async fn remove(backend: &dyn Backend, wanted: &str, target: &Target<'_>) -> Result<()> {
    let name = node::find(&backend.state(), wanted)?.name.clone();
    let query = if target.flag("force") { "" } else { "?dead=true" };
    Call::new(Method::DELETE, format!("/v1/hosts/{name}{query}")).send(backend).await.map(drop)
}

//! Stores the registry credentials that `--with-registry-auth` sends with a service.

use http::{HeaderMap, Method};
use remuda_api::blob::Content;
use remuda_api::image::Reference;
use remuda_api::names::check_label;
use serde_json::{Value, json};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::names::{NAMESPACE_LABEL, STANDALONE_STACK};

/// Credentials belong to the environment, not to a service. Returns a warning if they are not stored.
pub(crate) async fn store(backend: &dyn Backend, headers: &HeaderMap, docker: &Value) -> Result<Option<String>> {
    let Some(header) = headers.get("x-registry-auth").filter(|header| !header.is_empty()) else { return Ok(None) };
    let given = header.to_str().ok().and_then(decode);
    let given = given.ok_or_else(|| Error::invalid("X-Registry-Auth must be JSON in base64"))?;
    let text = |key: &str| given[key].as_str().filter(|text| !text.is_empty());
    let image = Reference::of(docker["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default());
    let why = match (text("username"), text("password")) {
        (Some(username), Some(password)) if image.is_valid() => {
            let stack = docker["Labels"][NAMESPACE_LABEL].as_str().unwrap_or(STANDALONE_STACK);
            // The deployment rejects an invalid name.
            let stack = Some(stack).filter(|stack| check_label(stack).is_ok()).unwrap_or_default();
            let call = Call::new(Method::PUT, format!("/v1/registries/{}?stack={stack}", image.registry()));
            let stored = call.body(&json!({"username": username, "password": password})).send(backend).await;
            stored.err().map(|error| error.message)
        }
        _ => text("identitytoken").or(text("registrytoken")).map(|_| "tokens are not supported".to_owned()),
    };
    Ok(why.map(|why| format!("the registry credentials were not stored: {why}")))
}

/// Clients use either alphabet, with or without padding.
fn decode(header: &str) -> Option<Value> {
    let padding = "=".repeat(header.len().next_multiple_of(4) - header.len());
    let text = header.replace('-', "+").replace('_', "/") + &padding;
    crate::body::parse(&serde_json::from_value::<Content>(Value::String(text)).ok()?.0).ok()
}

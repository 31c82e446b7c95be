//! Creates, updates and removes networks, secrets and configs.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{Method, StatusCode};
use remuda_api::blob::BlobKind;
use remuda_api::encryption::Encryption;
use remuda_decide::blobs;
use remuda_decide::state::State;
use serde_json::{Value, json};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::json::is_empty;
use crate::names::{self, HOST_NETWORK, NAMESPACE_LABEL};
use crate::request::Target;
use crate::sent::Sent;
use crate::view::{blob, network};

/// How long a removal waits for the containers of removed services. It covers a drain and a long grace period.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(120);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The size of a network's options as JSON. The same limit applies to its labels.
const OPTIONS_MAX_BYTES: usize = 16 << 10;

fn labels(docker: &Value) -> Value {
    if docker["Labels"].is_null() { json!({}) } else { docker["Labels"].clone() }
}

pub(crate) async fn create_network(backend: &dyn Backend, docker: &Value) -> Result<Value> {
    let warnings = check_network(&backend.state(), docker)?;
    let body = json!({"name": docker["Name"], "internal": docker["Internal"] == true, "labels": labels(docker)});
    let name = docker["Name"].as_str().unwrap_or_default();
    let sent = Sent::network(name, docker["Attachable"] == true, options(docker)?);
    Call::new(Method::POST, "/v1/networks".to_owned()).body(&body).with(sent).send(backend).await?;
    Ok(json!({"Id": names::id("network", name), "Warning": warnings.join("; ")}))
}

fn options(docker: &Value) -> Result<BTreeMap<String, String>> {
    let Some(options) = docker.get("Options") else { return Ok(BTreeMap::new()) };
    let parsed =
        serde_json::from_value(options.clone()).ok().filter(|_| options.to_string().len() <= OPTIONS_MAX_BYTES);
    parsed.ok_or_else(|| Error::invalid("Options must be an object of strings, and at most 16 KiB long"))
}

/// Rejects the settings that a network cannot work without, and returns warnings for the other unsupported ones.
fn check_network(state: &State, docker: &Value) -> Result<Vec<String>> {
    let is_other = |value: &Value, usual: &str| !is_empty(value) && value != usual;
    let has_addresses = !is_empty(&docker["IPAM"]["Config"])
        || !is_empty(&docker["IPAM"]["Options"])
        || is_other(&docker["IPAM"]["Driver"], "default");
    // `remuda stack deploy` also accepts a stack file with `ipam`.
    let is_in_stack = docker["Labels"][NAMESPACE_LABEL].is_string();
    let asks_encryption = docker["Options"].get("encrypted").is_some_and(|value| value != "false");
    let rejected = [
        (is_other(&docker["Driver"], "overlay"), "only overlay networks are supported: pass `--driver overlay`"),
        (is_other(&docker["Scope"], "swarm"), "only the scope `swarm` is supported"),
        (docker["Ingress"] == true, "an ingress network is not supported: published ports work without one"),
        (
            docker["ConfigOnly"] == true || !is_empty(&docker["ConfigFrom"]["Network"]),
            "configuration networks are not supported",
        ),
        (has_addresses && !is_in_stack, "IPAM settings are not supported: addresses come from the fleet's pool"),
        (docker["EnableIPv4"] == false, "a network without IPv4 is not supported"),
        (docker["EnableIPv6"] == true && state.fleet.prefix6.is_none(), "IPv6 is not enabled for this fleet"),
        (
            asks_encryption && state.fleet.settings.encryption == Encryption::Off,
            "encryption is a setting of the environment: run `remuda env set encryption=wireguard` first",
        ),
    ];
    if let Some((_, why)) = rejected.iter().find(|(applies, _)| *applies) {
        return Err(Error::invalid(*why));
    }
    let has_options = docker["Options"].as_object().is_some_and(|all| all.keys().any(|key| key != "encrypted"));
    let ignored = [
        (has_addresses, "IPAM is ignored: addresses come from the fleet's pool"),
        (docker["Attachable"] == true, "Attachable is ignored: only services can join the network"),
        (has_options, "Options are ignored: the network uses Remuda's built-in overlay"),
    ];
    Ok(ignored.iter().filter(|(applies, _)| *applies).map(|(_, why)| (*why).to_owned()).collect())
}

pub(crate) async fn remove_network(backend: &dyn Backend, wanted: &str) -> Result<()> {
    let look_up = |state: &State| {
        let found = network::find(state, wanted)?;
        match found.name.as_str() {
            HOST_NETWORK => Err(Error::invalid("host is a predefined network and cannot be removed")),
            name => Ok((format!("/v1/networks/{name}"), found.used_by)),
        }
    };
    remove(backend, wanted, &look_up).await
}

pub(crate) async fn remove_blob(backend: &dyn Backend, kind: BlobKind, wanted: &str) -> Result<()> {
    let look_up = |state: &State| {
        let (name, users) = (&blob::find(state, kind, wanted)?.name, blobs::users(state));
        let users = blobs::versions(state, kind, name).filter_map(|version| users.get(version.id().as_str()));
        Ok((format!("/v1/{}/{name}", kind.plural()), users.flatten().cloned().collect()))
    };
    remove(backend, wanted, &look_up).await
}

/// The REST path of an object, and the services that use it, as `stack/service`.
type LookUp<'a> = dyn Fn(&State) -> Result<(String, Vec<String>)> + Sync + 'a;

/// `docker stack rm` removes the services and at once everything that they use, so this waits for their containers to
/// stop. An object that `remuda up` created disappears with its last user, even before it is asked for by its ID.
async fn remove(backend: &dyn Backend, wanted: &str, look_up: &LookUp<'_>) -> Result<()> {
    let (deadline, mut may_be_gone) = (tokio::time::Instant::now() + RELEASE_TIMEOUT, names::is_full_id(wanted));
    loop {
        let state = backend.state();
        let (path, users) = match look_up(&state) {
            Err(error) if error.status == StatusCode::NOT_FOUND && may_be_gone => return Ok(()),
            found => found?,
        };
        let is_leaving = |user: &String| {
            user.split_once('/').and_then(|(stack, name)| state.service(stack, name)).is_some_and(|one| one.removing)
        };
        if users.is_empty() || !users.iter().all(is_leaving) || tokio::time::Instant::now() > deadline {
            return Call::new(Method::DELETE, path).send(backend).await.map(drop);
        }
        may_be_gone = true;
        tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
    }
}

fn check_blob(kind: BlobKind, docker: &Value) -> Result<()> {
    match ["Driver", "Templating"].iter().find(|key| !is_empty(&docker[key]["Name"])) {
        Some(key) => Err(Error::invalid(format!("{key} is not supported: a {} is stored as it is given", kind.name()))),
        None => Ok(()),
    }
}

pub(crate) async fn create_blob(backend: &dyn Backend, kind: BlobKind, docker: &Value) -> Result<Value> {
    check_blob(kind, docker)?;
    if is_empty(&docker["Data"]) {
        return Err(Error::invalid(format!("the {} has no data", kind.name())));
    }
    let body = json!({"name": docker["Name"], "content": docker["Data"], "labels": labels(docker)});
    Call::new(Method::POST, format!("/v1/{}", kind.plural())).body(&body).send(backend).await?;
    Ok(json!({"ID": names::id(kind.name(), docker["Name"].as_str().unwrap_or_default())}))
}

/// As in Swarm, only labels can change.
pub(crate) async fn update_blob(
    backend: &dyn Backend,
    kind: BlobKind,
    wanted: &str,
    target: &Target<'_>,
    docker: &Value,
) -> Result<()> {
    check_blob(kind, docker)?;
    let state = backend.state();
    let stored = blob::find(&state, kind, wanted)?;
    if target.version()? != blob::version(stored) {
        return Err(Error::out_of_sequence(kind.name(), &stored.name));
    }
    if docker["Name"] != stored.name.as_str() {
        return Err(Error::invalid("only updates to Labels are allowed"));
    }
    let mut labels = labels(docker);
    if let Some(labels) = labels.as_object_mut().filter(|_| names::namespace(&stored.stack).is_some()) {
        // The view adds it.
        labels.shift_remove(NAMESPACE_LABEL);
    }
    let path = format!("/v1/{}/{}@{}", kind.plural(), stored.name, stored.version);
    let body = json!({"labels": labels, "content": docker["Data"]});
    Call::new(Method::PATCH, path).body(&body).send(backend).await.map(drop)
}

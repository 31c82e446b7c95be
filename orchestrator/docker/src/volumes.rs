//! Docker's `Volume`, from the REST API's list.

use std::collections::BTreeMap;

use http::{Method, StatusCode};
use remuda_api::resource::Volume;
use serde_json::{Value, json};

use crate::backend::{Backend, Call};
use crate::error::{Error, Result};
use crate::json::{Object, map};
use crate::names;
use crate::request::Target;

async fn all(backend: &dyn Backend) -> Result<Vec<Volume>> {
    let listed = Call::new(Method::GET, "/v1/volumes".to_owned()).send(backend).await?;
    serde_json::from_value(listed).map_err(|why| Error::internal(format!("cannot read the list of volumes: {why}")))
}

pub(crate) async fn list(backend: &dyn Backend, target: &Target<'_>) -> Result<Value> {
    let filters = target.filters(&["dangling", "driver", "label", "name"])?;
    let matches = |volume: &&Volume| {
        filters.any("dangling", &|wanted| matches!(wanted, "true" | "1") == volume.used_by.is_empty())
            && filters.equals("driver", &volume.driver)
            && filters.any("name", &|part| volume.name.contains(part))
            && filters.has_labels("label", &labels(volume))
    };
    Ok(json!({"Volumes": all(backend).await?.iter().filter(matches).map(volume).collect::<Value>(), "Warnings": null}))
}

pub(crate) async fn show(backend: &dyn Backend, name: &str) -> Result<Value> {
    // Clients recognise these words.
    let missing = || Error { status: StatusCode::NOT_FOUND, message: format!("get {name}: no such volume") };
    all(backend).await?.iter().find(|volume| volume.name == name).map(volume).ok_or_else(missing)
}

fn labels(volume: &Volume) -> BTreeMap<String, String> {
    names::with_namespace(&BTreeMap::new(), volume.stack.as_deref().unwrap_or_default())
}

fn volume(volume: &Volume) -> Value {
    let status = Object::new().with("Host", volume.host.clone()).with("SizeBytes", volume.size_bytes);
    json!({
        "Name": volume.name,
        "Driver": volume.driver,
        "Mountpoint": "",
        "Labels": map(&labels(volume)),
        "Options": null,
        "Scope": "local",
        "Status": Value::from(status),
    })
}

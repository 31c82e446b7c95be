//! The top level of the printed file.

use remuda_api::blob::{BlobKind, BlobSpec, Origin};
use remuda_api::spec::{NetworkSpec, StackSpec, VolumeSpec};
use serde_json::{Map, Value, json};

use super::words::{self, Object, escaped};
use super::{protection, service};
use crate::document::sources::Dialect;
use crate::network::links;
use crate::variables::templates;

/// The stack as the tree of a Compose file, `$` in values doubled.
pub fn print(spec: &StackSpec) -> Value {
    let spec = &links::opened(spec);
    let mut file = Object::default();
    file.put("name", spec.name.as_str());
    let primary = |name: &String| {
        let found = spec.services.iter().find(|(_, service)| service.sidekicks.contains(name));
        found.map_or("", |(primary, _)| primary.as_str())
    };
    let services = spec.services.iter().map(|(name, service)| {
        let mut printed = service::print(service, || primary(name));
        let is_evident = |dialect| templates::are_used(service, spec, dialect) == service.templates;
        if !is_evident(Dialect::Compose) || !is_evident(Dialect::Swarm) {
            printed["x-remuda"]["templates"] = service.templates.into();
        }
        (name.clone(), printed)
    });
    file.put("services", services.collect::<Map<_, _>>());
    let networks = spec.networks.iter().map(|(name, network)| (name.clone(), print_network(network)));
    file.put_some("networks", networks.collect::<Map<_, _>>());
    let volumes = spec.volumes.iter().map(|(key, volume)| (key.clone(), print_volume(&spec.name, key, volume)));
    file.put_some("volumes", volumes.collect::<Map<_, _>>());
    for (kind, blobs) in [(BlobKind::Secret, &spec.secrets), (BlobKind::Config, &spec.configs)] {
        let blobs = blobs.iter().map(|(key, blob)| (key.clone(), print_blob(&spec.name, key, blob)));
        file.put_some(kind.plural(), blobs.collect::<Map<_, _>>());
    }
    escaped(file.into())
}

/// Where its content is; the content itself only where the file held it.
fn print_blob(stack: &str, key: &str, blob: &BlobSpec) -> Value {
    let mut printed = Object::default();
    printed.put("name", blob.full_name(stack, key));
    printed.put_some("external", blob.external);
    match (&blob.origin, &blob.content) {
        (Some(Origin::File(path)), _) => printed.put("file", path.as_str()),
        (Some(Origin::Variable(name)), _) => printed.put("environment", name.as_str()),
        (None, Some(content)) => printed.put("content", String::from_utf8_lossy(&content.0).into_owned()),
        (None, None) => {}
    }
    printed.put_some("labels", words::pairs(&blob.labels));
    printed.into()
}

/// A name of its own is what makes a network shared.
fn print_network(network: &NetworkSpec) -> Value {
    let mut printed = Object::default();
    if let Some(name) = &network.external {
        printed.put("name", name.as_str());
    }
    printed.put_some("external", network.must_exist);
    printed.put("internal", network.internal);
    if network.encrypted {
        printed.put("driver_opts", json!({"encrypted": "true"}));
    }
    printed.into()
}

fn print_volume(stack: &str, key: &str, volume: &VolumeSpec) -> Value {
    let mut printed = Object::default();
    printed.put("name", volume.full_name(stack, key));
    if volume.external {
        printed.put("external", true);
    } else {
        printed.put("driver", volume.driver.as_deref().unwrap_or("local"));
        printed.put_some("driver_opts", words::pairs(&volume.driver_options));
        printed.put_some("per_container", volume.per_container);
    }
    printed.put_some("x-remuda", protection::print(volume));
    printed.into()
}

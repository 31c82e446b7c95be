//! Networks, mounts, secrets and configs. Docker refers to them by full name, and a stack by a key of its own.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::BlobKind;
use remuda_api::spec::{NetworkSpec, VolumeSpec};
use remuda_decide::state::State;
use serde_json::{Map, Value};

use super::reader::{Reader, at, flag, items, number, pairs, positive, take_if, text, texts};
use crate::error::{Error, Result};
use crate::json::Object;
use crate::names::{self, HOST_NETWORK, NAMESPACE_LABEL};
use crate::view::{blob, network};

/// Adds `networks` or `network_mode` to `service`.
pub(super) fn networks(service: Object, docker: &mut Value, reader: &mut Reader) -> Result<Object> {
    let (mut joined, mut is_on_host) = (Map::new(), false);
    // `Networks` is the place before API 1.29. As in Swarm, the task's list takes precedence.
    let has_own = !items(docker, "TaskTemplate.Networks").is_empty();
    take_if(docker, "Networks", if has_own { Value::is_array } else { Value::is_null });
    for attachment in items(docker, if has_own { "TaskTemplate.Networks" } else { "Networks" }) {
        let name = network::find(reader.state, &text(attachment, "Target").unwrap_or_default())?.name;
        let mut aliases = texts(attachment, "Aliases");
        // The service's own name resolves anyway.
        aliases.retain(|alias| alias != reader.name);
        if name != HOST_NETWORK {
            joined.insert(network_key(&name, reader), Object::new().with("aliases", aliases).into());
        } else if !aliases.is_empty() {
            reader.warn("Aliases", "the host network has none");
        }
        is_on_host |= name == HOST_NETWORK;
    }
    if is_on_host && !joined.is_empty() {
        return Err(Error::invalid("a service on the host network cannot join another network"));
    }
    Ok(service.with("networks", joined).with("network_mode", is_on_host.then_some("host")))
}

/// A warning if the client changed the top-level list of `shown`, but the task's list overrides it.
pub(super) fn ignored_networks(state: &State, shown: &Value, docker: &Value) -> Option<String> {
    let attachment = |item: &Value| {
        let target = item["Target"].as_str().unwrap_or_default();
        let id =
            network::find(state, target).map_or_else(|_| target.to_owned(), |found| names::id("network", &found.name));
        (id, texts(&mut item.clone(), "Aliases"))
    };
    let read = |parent: &Value| -> BTreeSet<(String, Vec<String>)> {
        parent["Networks"].as_array().into_iter().flatten().map(attachment).collect()
    };
    let (top, own) = (read(docker), read(&docker["TaskTemplate"]));
    let is_ignored = !top.is_empty() && !own.is_empty() && top != own && top != read(shown);
    is_ignored.then(|| "Networks is ignored: TaskTemplate.Networks takes precedence".to_owned())
}

fn network_key(name: &str, reader: &mut Reader) -> String {
    let stored = reader.state.stacks.get(reader.stack).map(|stack| &stack.networks);
    let is_it = |key: &str| names::network_name(reader.state, reader.stack, key) == name;
    let (key, spec) = match stored.into_iter().flatten().find(|(key, _)| is_it(key)) {
        Some((key, spec)) => (key.clone(), spec.clone()),
        None => {
            let is_taken =
                |key: &str| reader.networks.contains_key(key) || stored.is_some_and(|all| all.contains_key(key));
            let (key, is_own) = new_key(reader.stack, name, &is_taken);
            let shared = NetworkSpec { external: Some(name.to_owned()), must_exist: true, ..NetworkSpec::default() };
            (key, if is_own { NetworkSpec::default() } else { shared })
        }
    };
    reader.networks.insert(key.clone(), spec);
    key
}

/// A free key for the object `name`, and whether `STACK_KEY` is that name.
fn new_key(stack: &str, name: &str, is_taken: &dyn Fn(&str) -> bool) -> (String, bool) {
    let is_usable = |key: &&str| remuda_api::names::check_dotted(key).is_ok() && !is_taken(key);
    match name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).filter(is_usable) {
        Some(key) => (key.to_owned(), true),
        None => (Some(name).filter(is_usable).map_or_else(|| names::hashed(name), str::to_owned), false),
    }
}

pub(super) fn mount(docker: &mut Value, reader: &mut Reader) -> Result<Value> {
    let kind = text(docker, "Type").unwrap_or_else(|| "volume".to_owned());
    let mut source = text(docker, "Source");
    if kind == "bind" && source.as_ref().is_some_and(|path| !path.starts_with('/')) {
        return Err(Error::invalid("the source of a bind mount must be an absolute path"));
    }
    if let Some(name) = source.as_ref().filter(|_| kind == "volume") {
        source = Some(volume_key(name, docker, reader));
    }
    if let Some(labels) = at(docker, "VolumeOptions.Labels").and_then(Value::as_object_mut) {
        labels.shift_remove(NAMESPACE_LABEL);
    }
    let bind = Object::new()
        .with("create_host_path", flag(docker, "BindOptions.CreateMountpoint"))
        .with("propagation", text(docker, "BindOptions.Propagation"));
    take_if(docker, "VolumeOptions.DriverConfig.Name", |driver| driver == "local");
    let tmpfs = Object::new()
        .with("size", positive(docker, "TmpfsOptions.SizeBytes").map(|bytes| bytes.to_string()))
        .with("mode", positive(docker, "TmpfsOptions.Mode").map(|mode| format!("0{mode:o}")));
    Ok(Object::new()
        .with("type", kind)
        .with("source", source)
        .with("target", text(docker, "Target"))
        .with("read_only", flag(docker, "ReadOnly"))
        .with("consistency", text(docker, "Consistency").filter(|consistency| consistency != "default"))
        .with("bind", bind)
        .with("volume", Object::new().with("nocopy", flag(docker, "VolumeOptions.NoCopy")))
        .with("tmpfs", tmpfs)
        .with("image", Object::new().with("subpath", text(docker, "ImageOptions.Subpath")))
        .into())
}

fn volume_key(name: &str, docker: &mut Value, reader: &mut Reader) -> String {
    let driver = text(docker, "VolumeOptions.DriverConfig.Name").filter(|driver| driver != "local");
    let options = pairs(docker, "VolumeOptions.DriverConfig.Options").into_iter();
    let options: BTreeMap<_, _> =
        options.map(|(key, value)| (key, value.as_str().unwrap_or_default().to_owned())).collect();
    let is_configured = driver.is_some() || !options.is_empty();
    let stored = reader.state.stacks.get(reader.stack).map(|stack| &stack.volumes);
    let mut known = reader.volumes.iter().chain(stored.into_iter().flatten());
    let (key, mut spec) = match known.find(|(key, volume)| volume.full_name(reader.stack, key) == name) {
        Some((key, spec)) => (key.clone(), spec.clone()),
        None => {
            let is_taken =
                |key: &str| reader.volumes.contains_key(key) || stored.is_some_and(|all| all.contains_key(key));
            let (key, is_own) = new_key(reader.stack, name, &is_taken);
            let external = reader.state.volumes.get(name).is_some_and(|volume| volume.stack != reader.stack);
            let name = (external || !is_own).then(|| name.to_owned());
            (key, VolumeSpec { name, external, ..VolumeSpec::default() })
        }
    };
    if is_configured {
        let name = if spec.external { Some(name.to_owned()) } else { spec.name };
        spec = VolumeSpec { name, external: false, driver, driver_options: options, ..spec };
    }
    reader.volumes.insert(key.clone(), spec);
    key
}

/// The `secrets` or `configs` of the service, with full names as sources.
pub(super) fn files(kind: BlobKind, docker: &mut Value, reader: &Reader) -> Result<Vec<Value>> {
    let word = if kind == BlobKind::Secret { "Secret" } else { "Config" };
    let file = |reference: &mut Value| {
        let (name, id) = (text(reference, &format!("{word}Name")), text(reference, &format!("{word}ID")));
        let blob = blob::find(reader.state, kind, &name.or(id).unwrap_or_default())?;
        let Some(target) = text(reference, "File.Name") else {
            return Err(Error::invalid(format!(
                "{} {} has no File.Name: it can only be a file",
                kind.name(),
                blob.name
            )));
        };
        Ok(Object::new()
            .with("source", blob.name.as_str())
            .with("target", target)
            .with("uid", text(reference, "File.UID"))
            .with("gid", text(reference, "File.GID"))
            .with("mode", number(reference, "File.Mode").map(|mode| format!("0{mode:o}")))
            .into())
    };
    items(docker, &format!("{word}s")).iter_mut().map(file).collect()
}

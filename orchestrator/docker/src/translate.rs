//! From Docker's service spec to Remuda's.
//!
//! The spec is rewritten as a Compose file and loaded, so it is validated by the same rules as `remuda stack deploy`.
//! An update is a three-way merge: only what the client changed in the spec that it was shown is applied. Settings that
//! Docker cannot express therefore survive, and an unchanged spec restarts nothing.

mod attachments;
mod container;
mod merge;
mod reader;
mod service;
#[cfg(test)]
mod swarm_api_tests;

use std::collections::BTreeMap;

use remuda_api::blob::BlobKind;
use remuda_api::image::Reference;
use remuda_api::spec::{NetworkMode, NetworkSpec, RestartPolicy, ServiceMode, ServiceSpec, VolumeSpec};
use remuda_compose::{Dialect, SourceFile, Sources};
use remuda_decide::blobs;
use remuda_decide::state::{Service, State};
use serde_json::{Map, Value, json};

use self::reader::Reader;
use crate::error::{Error, Result};
use crate::json::Object;
use crate::names::{self, FORCE_UPDATE_KEY, IMAGE_LABEL};
use crate::view::spec::DEFAULT_NETWORK;
use crate::view::{self, View};

const IMAGE_POINTER: &str = "/TaskTemplate/ContainerSpec/Image";

/// A service, with the entries that it needs in its stack's sections.
pub(crate) struct Translated {
    pub spec: ServiceSpec,
    pub networks: BTreeMap<String, NetworkSpec>,
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The client asks for the image that the tag names now.
    pub resolves_image: bool,
    pub warnings: Vec<String>,
}

/// A Docker spec as a service of a Compose file. The two counters are kept apart, because no Compose rule needs them.
struct Document<'a> {
    reader: Reader<'a>,
    service: Value,
    replicas: Option<u32>,
    force_update: u64,
}

pub(crate) fn new_service(state: &State, stack: &str, name: &str, mut docker: Value) -> Result<Translated> {
    restore_image_spelling(&mut docker);
    let ignored = attachments::ignored_networks(state, &Value::Null, &docker);
    let mut document = Document::read(state, stack, name, docker)?;
    document.reader.warnings.extend(ignored);
    let spec = document.load()?;
    Ok(document.finish(spec, true))
}

pub(crate) fn updated_service(view: View, service: &Service, mut docker: Value) -> Result<Translated> {
    let derived = view::spec::service_spec(view, service, &service.spec);
    let mut shown = view::spelling::apply(view, service, &service.spec, derived.clone());
    // A service that labels schedule is shown with the mode that was sent, but its replica count depends on the real one.
    shown["Mode"] = derived["Mode"].clone();
    restore_image_spelling(&mut docker);
    let requested = docker.pointer(IMAGE_POINTER).and_then(Value::as_str).unwrap_or_default().to_owned();
    let stored = service.spec.image.as_deref().unwrap_or_default();
    let (requested, pin) = (Reference::of(&requested), service.spec.image_digest.as_deref());
    let is_same_image = requested.tagged() == Reference::of(stored).tagged()
        && [Reference::of(stored).digest(), pin.or(Reference::of(stored).digest())].contains(&requested.digest());
    let resolves_image = !is_same_image || (pin.is_some() && requested.digest().is_none());
    set_image(&mut shown, stored);
    if is_same_image {
        set_image(&mut docker, stored);
    }
    let ignored = attachments::ignored_networks(view.state, &shown, &docker);
    let mut before = Document::read(view.state, &service.stack, &service.name, shown)?;
    let mut after = Document::read(view.state, &service.stack, &service.name, docker)?;
    let spec = match before.service == after.service {
        true => service.spec.clone(),
        false => merged(service, &before.load()?, &after.load()?)?,
    };
    if spec.upgrade_strategy.is_some() && spec.update != service.spec.update {
        after.reader.warn("UpdateConfig", "the service's `upgrade_strategy` takes precedence");
    }
    after.reader.warnings.retain(|warning| !before.reader.warnings.contains(warning));
    after.reader.warnings.extend(ignored);
    Ok(after.finish(spec, resolves_image))
}

fn set_image(docker: &mut Value, image: &str) {
    if let Some(slot) = docker.pointer_mut(IMAGE_POINTER) {
        *slot = image.into();
    }
}

/// The CLI rewrites `nginx` as `nginx:latest`. `docker stack deploy` also sends the file's spelling, which is what
/// `remuda up` would store.
fn restore_image_spelling(docker: &mut Value) {
    let sent = docker.pointer(IMAGE_POINTER).and_then(Value::as_str);
    if let (Some(sent), Some(written)) = (sent, docker["Labels"][IMAGE_LABEL].as_str())
        && Reference::of(sent).canonical() == Reference::of(written).canonical()
    {
        let written = written.to_owned();
        set_image(docker, &written);
    }
}

fn merged(service: &Service, before: &ServiceSpec, after: &ServiceSpec) -> Result<ServiceSpec> {
    let mut stored = service.spec.clone();
    // Docker was shown the default network, which is stored as an empty list.
    let is_implicit = stored.networks.is_empty() && stored.network_mode == NetworkMode::Managed;
    if is_implicit && before.networks.contains_key(DEFAULT_NETWORK) {
        stored.networks.insert(DEFAULT_NETWORK.to_owned(), Default::default());
    }
    let merged = merge::merge("", &json!(stored), &json!(before), &json!(after));
    let mut spec: ServiceSpec = serde_json::from_slice(merged.to_string().as_bytes())
        .map_err(|why| Error::internal(format!("cannot merge the service spec: {why}")))?;
    if spec.networks.len() == 1 && spec.networks.get(DEFAULT_NETWORK) == Some(&Default::default()) {
        spec.networks.clear();
    }
    // A schedule makes a service a job. `docker stack deploy` does not send it, and describes an ordinary service.
    if spec.schedule.is_some() && !spec.job {
        spec.job = true;
        if spec.restart == RestartPolicy::Always {
            spec.restart = stored.restart;
        }
    }
    // A port that becomes published is no longer a private one.
    let is_public = |port: &remuda_api::spec::PortSpec| port.published.is_some() || port.auto_publish;
    let opened = after.ports.iter().filter(|port| !before.ports.contains(port));
    let opened: Vec<_> = opened.map(|port| (port.target, port.protocol)).collect();
    spec.ports.retain(|port| is_public(port) || !opened.contains(&(port.target, port.protocol)));
    Ok(spec)
}

impl<'a> Document<'a> {
    fn read(state: &'a State, stack: &'a str, name: &'a str, mut docker: Value) -> Result<Document<'a>> {
        let mut reader = Reader::new(state, stack, name);
        let replicas = service::replicas(&mut docker, &mut reader)?;
        let force_update = reader::number(&mut docker, "TaskTemplate.ForceUpdate").unwrap_or(0);
        let service = service::read(&mut docker, &mut reader)?;
        reader.check_unread(&docker)?;
        Ok(Document { reader, service, replicas, force_update })
    }

    fn load(&mut self) -> Result<ServiceSpec> {
        let Reader { state, stack, name, .. } = self.reader;
        let files = [SourceFile { path: "spec".to_owned(), text: escaped(self.file()).to_string() }];
        let prefix = format!("services.{name}.");
        let line = |field: &str, message: &str| format!("{}: {message}", field.strip_prefix(&prefix).unwrap_or(field));
        let loaded = remuda_compose::load_as(&Sources::new(&files, &BTreeMap::new(), stack), Dialect::Swarm);
        let mut loaded = loaded.map_err(|problems| {
            Error::invalid(problems.iter().map(|one| line(&one.field, &one.message)).collect::<Vec<_>>().join("; "))
        })?;
        self.reader.warnings.extend(loaded.notices.iter().map(|notice| line(&notice.field, &notice.message)));
        let mut spec = loaded.spec.services.remove(name).ok_or_else(|| Error::invalid("the service spec is empty"))?;
        // The file has no replica count, so this one is from swarm-cronjob's labels. Such a service is sent with 0.
        if let ServiceMode::Replicated { replicas: Some(per_run) } = spec.mode
            && self.service["deploy"]["mode"] == "replicated"
        {
            self.replicas = Some(per_run);
        }
        for (kind, files) in [(BlobKind::Secret, &mut spec.secrets), (BlobKind::Config, &mut spec.configs)] {
            for file in files {
                let blob = blobs::newest(state, kind, &file.source);
                file.blob = blob.ok_or_else(|| Error::not_found(kind.name(), &file.source))?.id();
                if let Some(key) = file.source.strip_prefix(&format!("{stack}_")) {
                    file.source = key.to_owned();
                }
            }
        }
        Ok(spec)
    }

    /// The sections only declare the keys that the service uses.
    fn file(&self) -> Value {
        let Reader { stack, name, networks, volumes, .. } = &self.reader;
        let networks: Map<_, _> = networks.keys().map(|key| (key.clone(), json!({}))).collect();
        let volume =
            |(key, volume): (&String, &VolumeSpec)| (key.clone(), json!({"name": volume.full_name(stack, key)}));
        let external = |section: &str| -> Map<String, Value> {
            let sources =
                self.service[section].as_array().into_iter().flatten().filter_map(|file| file["source"].as_str());
            sources.map(|source| (source.to_owned(), json!({"external": true}))).collect()
        };
        Object::new()
            .with("services", Object::new().always(name, self.service.clone()))
            .with("networks", networks)
            .with("volumes", volumes.iter().map(volume).collect::<Map<_, _>>())
            .with("secrets", external("secrets"))
            .with("configs", external("configs"))
            .into()
    }

    fn finish(self, mut spec: ServiceSpec, resolves_image: bool) -> Translated {
        if let ServiceMode::Replicated { replicas } = &mut spec.mode {
            // `spec` has a count only if swarm-cronjob's labels set a new one.
            *replicas = replicas.or(self.replicas);
        }
        // Old clients send 0 with every `stack deploy`, which is no reason to restart.
        if self.force_update != 0 {
            spec.metadata.insert(FORCE_UPDATE_KEY.to_owned(), self.force_update.into());
        }
        let Reader { networks, volumes, warnings, .. } = self.reader;
        Translated { spec, networks, volumes, resolves_image, warnings }
    }
}

/// Doubles every `$`, so that the loader interpolates nothing.
fn escaped(value: Value) -> Value {
    match value {
        Value::String(text) => text.replace('$', "$$").into(),
        Value::Array(items) => items.into_iter().map(escaped).collect(),
        Value::Object(fields) => Value::Object(fields.into_iter().map(|(key, value)| (key, escaped(value))).collect()),
        other => other,
    }
}

/// The stack and the name of a new service.
pub(crate) fn place_of(docker: &Value, now_ms: u64) -> Result<(String, String)> {
    let generated = || format!("service-{}", &names::hashed(&format!("{now_ms} {docker}"))[..8]);
    let name = docker["Name"].as_str().filter(|name| !name.is_empty()).map_or_else(generated, str::to_owned);
    let stack = docker["Labels"][names::NAMESPACE_LABEL].as_str();
    let in_stack = stack.and_then(|stack| Some((stack, name.strip_prefix(stack)?.strip_prefix('_')?)));
    let (stack, name) = in_stack.unwrap_or((names::STANDALONE_STACK, &name));
    if in_stack.is_some() && stack == names::STANDALONE_STACK {
        return Err(Error::invalid(format!("the stack name `{stack}` is reserved for services without a stack")));
    }
    remuda_api::names::check_label(stack).map_err(|why| Error::invalid(format!("stack name {stack:?} {why}")))?;
    remuda_api::names::check_service(stack, name)
        .map_err(|why| Error::invalid(format!("service name {name:?} {why}")))?;
    Ok((stack.to_owned(), name.to_owned()))
}

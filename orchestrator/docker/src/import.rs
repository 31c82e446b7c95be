//! Turns the services of a real Swarm into stack specs, for `remuda swarm import`.
//!
//! Each service is translated as if a client had created it through the Docker API, against a state that has only the
//! Swarm's networks, secrets, configs and volumes.

use std::collections::BTreeMap;
use std::sync::Arc;

use remuda_api::blob::{BlobKind, BlobSpec};
use remuda_api::spec::{NetworkSpec, StackSpec, VolumeSpec};
use remuda_decide::state::{self, State};
use remuda_decide::volumes::options::{self, Place};
use serde_json::{Value, json};

use crate::names::{self, HOST_NETWORK, IMAGE_LABEL};
use crate::translate;
use crate::view::spec::DEFAULT_NETWORK;

/// The key of a stack's own `STACK_default`. Under the key `default`, it would join the default networks of all stacks.
const OWN_DEFAULT_KEY: &str = "stack";

/// A network of the Swarm.
#[derive(Clone, Debug, Default)]
pub struct Network {
    pub name: String,
    /// The stack that defines it. None if it is created separately.
    pub stack: Option<String>,
    pub is_internal: bool,
}

/// The stacks that the services so far have made.
#[derive(Default)]
pub struct Stacks {
    state: State,
    pub specs: BTreeMap<String, StackSpec>,
}

/// The stack and the name that a Swarm service gets, from its `Spec`.
pub fn place(docker: &Value) -> Result<(String, String), String> {
    translate::place_of(docker, 0).map_err(|error| error.message)
}

/// Whether the data of a volume is outside its host, as with NFS or a volume plugin.
pub fn is_shared(volume: &VolumeSpec) -> bool {
    matches!(options::place(volume), Place::Network | Place::Driver)
}

impl Stacks {
    /// Adds a service by its `Spec`, and returns warnings. `networks` has one entry for each of its attachments.
    ///
    /// # Errors
    ///
    /// If the service has a setting that Remuda does not support.
    pub fn add(&mut self, mut docker: Value, networks: &[Network]) -> Result<Vec<String>, String> {
        let (stack, name) = place(&docker)?;
        if let Some(labels) = docker["Labels"].as_object_mut() {
            // It has the tag without the digest that the tasks run.
            labels.shift_remove(IMAGE_LABEL);
        }
        self.attach(&stack, &name, &mut docker, networks);
        self.declare_files(&docker);
        let translated = translate::new_service(&self.state, &stack, &name, docker).map_err(|error| error.message)?;
        let mut service = translated.spec;
        let spec = self.specs.entry(stack.clone()).or_default();
        spec.name.clone_from(&stack);
        for (section, files) in [(&mut spec.secrets, &mut service.secrets), (&mut spec.configs, &mut service.configs)] {
            for file in files {
                file.source = names::blob_name(&std::mem::take(&mut file.blob)).to_owned();
                section.insert(file.source.clone(), BlobSpec { external: true, ..BlobSpec::default() });
            }
        }
        for (key, volume) in &translated.volumes {
            let name = volume.full_name(&stack, key);
            let record = state::Volume { name: name.clone(), stack: stack.clone(), ..state::Volume::default() };
            self.state.volumes.entry(name).or_insert_with(|| Arc::new(record));
        }
        Arc::make_mut(self.state.stacks.entry(stack).or_default()).volumes.extend(translated.volumes.clone());
        spec.volumes.extend(translated.volumes);
        spec.networks.extend(translated.networks);
        spec.services.insert(name, service);
        Ok(translated.warnings)
    }

    /// Replaces Swarm's network IDs with names, and declares those networks.
    fn attach(&mut self, stack: &str, name: &str, docker: &mut Value, networks: &[Network]) {
        // The first is the place before API 1.29.
        let lists = [docker["Networks"].take(), docker["TaskTemplate"]["Networks"].take()];
        let mut attachments =
            lists.iter().rev().filter_map(Value::as_array).find(|list| !list.is_empty()).cloned().unwrap_or_default();
        let mut networks = networks.to_vec();
        if attachments.is_empty() {
            // No other service can reach it in Swarm, and here it would be on the default network.
            let name = format!("{stack}_{name}-only");
            networks = vec![Network { name, stack: Some(stack.to_owned()), is_internal: false }];
            attachments.push(json!({}));
        }
        for (attachment, network) in attachments.iter_mut().zip(&networks) {
            attachment["Target"] = network.name.as_str().into();
            if network.name != HOST_NETWORK {
                self.declare_network(stack, network);
            }
        }
        docker["TaskTemplate"]["Networks"] = attachments.into();
    }

    fn declare_network(&mut self, stack: &str, network: &Network) {
        self.state.networks.entry(network.name.clone()).or_default();
        let is_own = network.stack.as_deref() == Some(stack);
        let declared = &mut Arc::make_mut(self.state.stacks.entry(stack.to_owned()).or_default()).networks;
        let short = network.name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_')).filter(|_| is_own);
        let name = Some(network.name.clone());
        let (key, external) = match short {
            Some(DEFAULT_NETWORK) => (OWN_DEFAULT_KEY, name),
            Some(key) if key != OWN_DEFAULT_KEY && remuda_api::names::check_dotted(key).is_ok() => (key, None),
            _ => (network.name.as_str(), name),
        };
        let internal = network.is_internal && is_own;
        let spec = NetworkSpec { internal, external, must_exist: !is_own, ..NetworkSpec::default() };
        let is_taken = declared.get(key).is_some_and(|other| *other != spec);
        let spec = if is_taken { NetworkSpec { external: Some(network.name.clone()), ..spec } } else { spec };
        declared.insert(if is_taken { names::hashed(&network.name) } else { key.to_owned() }, spec);
    }

    fn declare_files(&mut self, docker: &Value) {
        for (kind, word) in [(BlobKind::Secret, "Secret"), (BlobKind::Config, "Config")] {
            let references = docker["TaskTemplate"]["ContainerSpec"][format!("{word}s")].as_array();
            for name in references.into_iter().flatten().filter_map(|one| one[format!("{word}Name")].as_str()) {
                let blob = state::Blob { kind, name: name.to_owned(), ..state::Blob::default() };
                self.state.blobs.insert(blob.id(), Arc::new(blob));
            }
        }
    }
}

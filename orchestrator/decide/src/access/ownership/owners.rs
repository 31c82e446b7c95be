//! An index of the stacks that own secrets, configs, volumes and networks.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::BlobKind;
use remuda_api::spec::VolumeSpec;

use super::{Kind, is_shared, overlaps};
use crate::state::{Service, State};

/// `docker stack deploy` creates a stack's secrets, configs and networks one by one, with this label.
const NAMESPACE_LABEL: &str = "com.docker.stack.namespace";

pub struct Owners<'a> {
    state: &'a State,
    /// An object that is open to all stacks has no owners.
    named: BTreeMap<(Kind, String), BTreeSet<&'a str>>,
    /// The volumes that get their names when a container is created, as `START*`.
    volume_patterns: Vec<(String, &'a str)>,
    /// Those that exist, and those that a key can create.
    stacks: BTreeSet<&'a str>,
}

impl From<BlobKind> for Kind {
    fn from(kind: BlobKind) -> Kind {
        match kind {
            BlobKind::Secret => Kind::Secret,
            BlobKind::Config => Kind::Config,
        }
    }
}

/// The full name of a volume, or `START*` if the rest depends on a template or a replica.
pub fn volume_pattern(stack: &str, key: &str, volume: &VolumeSpec) -> String {
    let name = volume.full_name(stack, key);
    match name.split_once("{{") {
        Some((start, rest)) if rest.split("}}").next().is_some_and(|action| action.trim() == ".Service.Name") => {
            format!("{start}{stack}_*")
        }
        Some((start, _)) => format!("{}*", start.trim_end()),
        None if volume.per_container => format!("{name}_*"),
        None => name,
    }
}

impl<'a> Owners<'a> {
    pub fn of(state: &'a State) -> Owners<'a> {
        let reserved = state.access.keys.values().flat_map(|key| key.grant.stacks.iter().flatten());
        let stacks = state.stacks.keys().chain(reserved).map(String::as_str).collect();
        let mut owners = Owners { state, named: BTreeMap::new(), volume_patterns: Vec::new(), stacks };
        for blob in state.blobs.values() {
            let owner = Some(&blob.stack).filter(|stack| !stack.is_empty()).or(blob.labels.get(NAMESPACE_LABEL));
            owners.add(blob.kind.into(), &blob.name, owner);
        }
        for (name, network) in &state.networks {
            // Without the prefix, the stack file has given it a `name`, which shares it.
            let owner = network.labels.get(NAMESPACE_LABEL).filter(|stack| name.starts_with(&format!("{stack}_")));
            owners.add(Kind::Network, name, owner);
        }
        state.services.values().for_each(|service| owners.add_networks(service));
        owners.add_volumes();
        owners
    }

    fn add(&mut self, kind: Kind, name: &str, owner: Option<&'a String>) {
        self.named.entry((kind, kind.canonical(name))).or_default().extend(owner.map(String::as_str));
    }

    fn add_networks(&mut self, service: &'a Service) {
        let (keys, stack) = (&service.spec.networks, self.state.stacks.get(&service.stack));
        for key in keys.keys().map(String::as_str).chain(keys.is_empty().then_some("default")) {
            let private = format!("{}_{key}", service.stack);
            let declared = stack.and_then(|stack| stack.networks.get(key));
            match declared.and_then(|network| Some((network.external.as_ref()?, network.must_exist))) {
                Some((_, true)) => {}
                Some((name, false)) if *name != private => self.add(Kind::Network, name, None),
                _ => self.add(Kind::Network, &private, Some(&service.stack)),
            }
        }
    }

    fn add_volumes(&mut self) {
        let state = self.state;
        for volume in state.volumes.values() {
            if !volume.stack.is_empty() {
                self.add(Kind::Volume, &volume.name, Some(&volume.stack));
                volume.declaration.iter().for_each(|entry| self.add(Kind::Volume, &entry.name, Some(&volume.stack)));
            } else if volume.created.is_some() {
                self.add(Kind::Volume, &volume.name, None);
            }
        }
        // A restore or an import creates its record only at the commit.
        for volume in state.running_operations().all.iter().flat_map(|operation| &operation.volumes) {
            if !volume.stack.is_empty() && !state.volumes.contains_key(&volume.name) {
                self.add(Kind::Volume, &volume.name, Some(&volume.stack));
            }
        }
        for stack in state.stacks.values() {
            for (key, volume) in stack.volumes.iter().filter(|(_, volume)| !volume.external) {
                let name = volume_pattern(&stack.name, key, volume);
                let is_created = state.volumes.get(&name).is_some_and(|stored| stored.created.is_some());
                if name.ends_with('*') && name != "*" {
                    self.volume_patterns.push((name, &stack.name));
                } else if name == format!("{}_{key}", stack.name) && !is_created {
                    self.add(Kind::Volume, &name, Some(&stack.name));
                }
            }
        }
    }

    /// Whether a restore or an import has created this volume without a stack, or is doing so. Unlike a volume from
    /// `volume create`, it is not open to all stacks, because the data can be that of any of them.
    pub fn is_unclaimed_data(&self, name: &str) -> bool {
        match self.state.volumes.get(name) {
            Some(one) => one.stack.is_empty() && one.created.is_none() && !one.is_external && one.node_id != 0,
            None => self.state.running_operations().on(name).iter().any(|operation| operation.is_replacing()),
        }
    }

    /// The objects that `name` can mean, each with an owner. A volume can be given as `START*`.
    pub fn find(&self, kind: Kind, name: &str) -> Vec<(String, &'a str)> {
        let name = kind.canonical(name);
        let from = self.named.range((kind, name.trim_end_matches('*').to_owned())..);
        let named = from.take_while(|((own, other), _)| *own == kind && overlaps(&name, other));
        let mut found: Vec<(String, &'a str)> =
            named.flat_map(|((_, other), owners)| owners.iter().map(|owner| (other.clone(), *owner))).collect();
        if !self.named.contains_key(&(kind, name.clone())) {
            let patterns =
                self.volume_patterns.iter().filter(|(other, _)| kind == Kind::Volume && overlaps(&name, other));
            let owners = patterns.map(|(_, owner)| *owner).chain(self.by_prefix(kind, &name));
            found.extend(owners.map(|owner| (name.clone(), owner)));
        }
        found
    }

    /// The stack for which `name` has the prefix `STACK_`. The prefix reserves names of objects that do not exist yet.
    pub fn by_prefix(&self, kind: Kind, name: &str) -> Option<&'a str> {
        let name = kind.canonical(name);
        let stacks = self.stacks.iter().copied().filter(|stack| name.as_bytes().get(stack.len()) == Some(&b'_'));
        stacks.filter(|stack| name.starts_with(&kind.canonical(stack))).max_by_key(|stack| stack.len())
    }

    /// Whether a caller that sees the stacks which `may_see` accepts also sees this object.
    pub fn is_visible(&self, kind: Kind, name: &str, may_see: &dyn Fn(&str) -> bool) -> bool {
        let is_open = |owner: &str| may_see(owner) || is_shared(self.state, owner, kind, name, may_see);
        self.find(kind, name).iter().all(|(_, owner)| is_open(owner))
    }
}

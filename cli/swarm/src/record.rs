//! The record of an import, which is a label on each Swarm service, and the other changes to that service's spec.
//!
//! A change of service labels restarts no task. Swarm's version index makes each write conditional.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;

pub use remuda_api::swarm::ORIGIN_LABEL;
use remuda_api::swarm::SwarmVolume;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::objects::{CONTAINER, Service, items};

pub const LABEL: &str = "io.remuda.import";
/// No node meets it, so a later `docker service scale` starts no second writer.
const PARKED: &str = "node.id==imported-by-remuda";

/// How a service changes over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It runs in both until its ports have switched.
    #[default]
    Stateless,
    /// It must never run in both: it has data, uses the host's network or has a schedule.
    Stateful,
    /// It has run to completion. Any update makes Swarm run a job again, so it gets no record and is not run.
    Finished,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    #[default]
    Importing,
    Imported,
    Undoing,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub phase: Phase,
    /// The command that may change the service. A later command replaces it, which ends the earlier one.
    pub run: String,
    pub kind: Kind,
    /// The original count. None for a global service.
    pub replicas: Option<u64>,
    /// How many tasks were running, and on which nodes.
    pub running: usize,
    pub nodes: BTreeSet<String>,
    /// Swarm must start its tasks on those nodes again, because their data or their ports are there.
    pub is_pinned: bool,
    pub has_writable_bind: bool,
    /// The volumes whose data is on the nodes, and the container paths of the others.
    pub volumes: Vec<Volume>,
    pub shared_targets: BTreeSet<String>,
    /// What Swarm runs in its place once it has stopped there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarder: Option<Forwarder>,
    /// What answered before the import of its group. One service of the group stores it, until the import has ended.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub answered: BTreeSet<Target>,
}

/// The tasks through which Swarm's other services reach an imported one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarder {
    /// `STACK/SERVICE` in the fleet.
    pub service: String,
    /// The nodes that have no agent.
    pub excluded_nodes: Vec<String>,
}

/// A published TCP port of a host, or a site that a proxy serves there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    pub address: SocketAddr,
    pub site: Option<Site>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Site {
    pub host: String,
    pub path: String,
    pub is_tls: bool,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Site { host, path, is_tls }) = &self.site else { return write!(f, "port {}", self.address) };
        write!(f, "{}://{host}{path} at {}", if *is_tls { "https" } else { "http" }, self.address)
    }
}

/// A volume that a task had on its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub node: String,
    #[serde(flatten)]
    pub mount: SwarmVolume,
}

impl Record {
    /// # Errors
    ///
    /// If the label is not a record, for example because a newer version wrote it.
    pub fn of(service: &Service) -> Result<Option<Record>, String> {
        let parse =
            |text| serde_json::from_str(text).map_err(|error| format!("cannot parse its label {LABEL}: {error}"));
        service.spec["Labels"][LABEL].as_str().map(parse).transpose()
    }

    pub fn write(&self, spec: &mut Value) {
        spec["Labels"][LABEL] = json!(self).to_string().into();
    }

    pub fn has_anonymous_volumes(&self) -> bool {
        self.volumes.iter().any(|volume| volume.mount.is_anonymous)
    }

    /// Whether one spec can give each task the volumes that it had.
    pub fn can_return_volumes(&self) -> bool {
        let nodes: BTreeSet<&String> = self.volumes.iter().map(|volume| &volume.node).collect();
        !(self.has_anonymous_volumes() && self.running > 1) && (nodes.len() <= 1 || self.replicas.is_none())
    }

    /// Lets Swarm run the service again, on the nodes and with the volumes that it had. `all_nodes` are the Swarm's.
    pub fn restore(&self, spec: &mut Value, all_nodes: &[&str]) {
        unpark(spec, self.replicas);
        let others: Vec<_> = all_nodes.iter().filter(|node| !self.nodes.contains(**node)).collect();
        match self.nodes.first() {
            _ if !self.is_pinned || others.is_empty() => {}
            Some(only) if self.nodes.len() == 1 => constrain(spec, &format!("node.id=={only}")),
            _ => others.iter().for_each(|node| constrain(spec, &format!("node.id!={node}"))),
        }
        let Some(container) = spec.pointer_mut(CONTAINER).filter(|_| self.running == 1) else { return };
        for SwarmVolume { name, target, .. } in self.volumes.iter().map(|one| &one.mount).filter(|one| one.is_anonymous)
        {
            let mut mounts = items(&container["Mounts"]).to_vec();
            let is_it =
                |mount: &&mut Value| mount["Target"].as_str().map(|path| path.trim_end_matches('/')) == Some(target);
            match mounts.iter_mut().find(is_it) {
                Some(mount) => mount["Source"] = name.as_str().into(),
                None => mounts.push(json!({"Type": "volume", "Source": name, "Target": target})),
            }
            container["Mounts"] = mounts.into();
        }
    }
}

pub fn forget(spec: &mut Value) {
    if let Some(labels) = spec["Labels"].as_object_mut() {
        labels.shift_remove(LABEL);
    }
}

/// Whether Swarm keeps the service without tasks.
pub fn is_parked(spec: &Value) -> bool {
    items(&spec["TaskTemplate"]["Placement"]["Constraints"]).iter().any(|constraint| constraint == PARKED)
}

pub fn park(spec: &mut Value) {
    constrain(spec, PARKED);
    set_replicas(spec, Some(0));
}

pub fn unpark(spec: &mut Value, replicas: Option<u64>) {
    if let Some(Value::Array(constraints)) = spec.pointer_mut("/TaskTemplate/Placement/Constraints") {
        constraints.retain(|constraint| constraint != PARKED);
    }
    set_replicas(spec, replicas);
}

fn set_replicas(spec: &mut Value, replicas: Option<u64>) {
    if let (Some(mode), Some(replicas)) =
        (spec.pointer_mut("/Mode/Replicated").filter(|mode| mode.is_object()), replicas)
    {
        mode["Replicas"] = replicas.into();
    }
}

fn constrain(spec: &mut Value, constraint: &str) {
    let slot = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
    if items(slot).iter().all(|other| other != constraint) {
        *slot = items(slot).iter().cloned().chain([constraint.into()]).collect();
    }
}

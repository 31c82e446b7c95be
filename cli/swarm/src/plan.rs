//! The plan of an import: what each stack becomes, what differs, and what blocks it.

pub mod data;
mod order;
mod placement;
mod proxy;
mod remainder;
mod resources;
mod service;
mod targets;
#[cfg(test)]
mod tests;
pub mod undo;

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::blob::{BlobCreate, Content};
use remuda_api::image::Reference;
use remuda_api::network::NetworkCreate;
use remuda_api::resource::{Container, Host, Service, VolumeDetails};
use remuda_api::spec::StackSpec;
use remuda_api::swarm::{SwarmNode, SwarmPrepare, SwarmSecretImport};
use remuda_docker_api::import::Stacks;
use serde::Serialize;

use crate::objects::{Snapshot, text};
use crate::record::{Kind, Phase, Record, Target};

/// What the plan needs to know about the fleet.
#[derive(Clone, Debug, Default)]
pub struct Fleet {
    /// By Swarm's node ID, the hosts whose agents have answered.
    pub nodes: BTreeMap<String, (Host, SwarmNode)>,
    /// The other hosts that have an engine, each with its error.
    pub silent: Vec<String>,
    pub services: Vec<Service>,
    pub containers: Vec<Container>,
    pub secrets: BTreeSet<String>,
    /// The configs and volumes that have the name of one in the Swarm.
    pub configs: BTreeMap<String, Content>,
    pub volumes: BTreeMap<String, VolumeDetails>,
    pub networks: BTreeSet<String>,
    pub is_encrypted: bool,
    pub has_read_only_socket: bool,
    /// The server is older than 0.3.0, so `node.role` would select its own hosts.
    pub ignores_swarm_roles: bool,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Plan {
    pub stacks: Vec<Stack>,
    /// The secrets that no running task mounts, so that their content cannot be read.
    pub unreadable_secrets: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    #[default]
    InSwarm,
    /// An import or an undo is running, or was interrupted.
    InProgress,
    Imported,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Stack {
    pub name: String,
    pub state: State,
    /// The other stacks of its group. They share a volume, or a network on which they may connect to each other.
    pub moves_with: BTreeSet<String>,
    /// The stacks outside its group that it connects to, and that are therefore imported before it.
    pub moves_after: BTreeSet<String>,
    pub services: Vec<Member>,
    pub differences: Vec<String>,
    pub blockers: Vec<String>,
    #[serde(skip)]
    pub spec: StackSpec,
    #[serde(skip)]
    pub configs: Vec<BlobCreate>,
    #[serde(skip)]
    pub(crate) needs: Needs,
    /// The ports and sites that its import can affect.
    #[serde(skip)]
    pub(crate) targets: BTreeSet<Target>,
}

/// What the fleet must have before a stack starts. Keys and first fields are host names.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    pub labels: BTreeMap<String, BTreeMap<String, Option<String>>>,
    pub secrets: Vec<(String, SwarmSecretImport)>,
    pub networks: Vec<NetworkCreate>,
    pub volumes: BTreeSet<(String, String)>,
    pub hosts: BTreeMap<String, SwarmPrepare>,
}

/// A service of the Swarm.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Member {
    /// Its name in Swarm.
    pub name: String,
    pub stack: String,
    /// Its name in the stack.
    pub service: String,
    pub kind: Kind,
    /// The hosts of its tasks.
    pub hosts: Vec<String>,
    pub is_imported: bool,
    /// Whether Swarm keeps tasks under its name, which forward connections to the fleet.
    pub has_forwarder: bool,
    #[serde(skip)]
    pub(crate) swarm: crate::objects::Service,
    /// The record that it has, and the one that an import writes.
    #[serde(skip)]
    pub(crate) stored: Option<Record>,
    #[serde(skip)]
    pub(crate) record: Record,
    /// The running tasks that the record describes. None if the record is from an earlier command.
    #[serde(skip)]
    pub(crate) tasks: Option<BTreeSet<String>>,
    /// The networks and volumes that tie it to other stacks.
    #[serde(skip)]
    ties: BTreeSet<order::Tie>,
}

#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub swarm: &'a Snapshot,
    pub fleet: Option<&'a Fleet>,
}

impl<'a> Context<'a> {
    /// The name of a node's host. Without one, the node's own host name.
    pub fn host(self, node_id: &'a str) -> &'a str {
        let of_fleet = self.fleet.and_then(|fleet| fleet.nodes.get(node_id)).map(|(host, _)| host.name.as_str());
        of_fleet.or_else(|| self.swarm.node(node_id).map(|node| node.hostname())).unwrap_or(node_id)
    }

    fn ours(self, member: &Member) -> Option<&'a Service> {
        self.fleet?.services.iter().find(|service| service.stack == member.stack && service.name == member.service)
    }
}

impl Member {
    /// `stack/service`.
    pub fn path(&self) -> String {
        format!("{}/{}", self.stack, self.service)
    }

    pub(crate) fn phase(&self) -> Option<Phase> {
        self.stored.as_ref().map(|record| record.phase)
    }
}

impl Stack {
    fn differs(&mut self, member: &Member, how: impl std::fmt::Display) {
        self.differences.push(format!("{}: {how}", member.name));
    }

    fn block(&mut self, member: &Member, why: impl std::fmt::Display) {
        self.blockers.push(format!("{}: {why}", member.name));
    }
}

impl Plan {
    /// The plan of all stacks. Naming one can let it move before the proxy on its network.
    pub(crate) fn new(context: Context, named: &[String]) -> Plan {
        let (mut plan, mut translated, mut stacks) = (Plan::default(), Stacks::default(), BTreeMap::new());
        let mut services: Vec<_> = context.swarm.services.iter().collect();
        services.sort_by_key(|service| service.name());
        for service in services {
            if Reference::of(service.image()).repository().rsplit('/').next() == Some("remuda") {
                plan.notes.push(format!("service {} runs Remuda itself, and stays in Swarm", service.name()));
            } else {
                service::add(context, service, &mut translated, &mut stacks);
            }
        }
        plan.stacks = stacks.into_values().collect();
        order::decide(context, named, &mut plan.stacks);
        for stack in &mut plan.stacks {
            stack.spec = translated.specs.remove(&stack.name).unwrap_or_default();
            resources::add(context, stack);
            stack.targets = targets::of(context, stack);
            let has_record = stack.services.iter().any(|member| member.phase().is_some_and(|it| it != Phase::Imported));
            stack.state = match stack.services.iter().all(|member| member.is_imported) {
                _ if has_record => State::InProgress,
                true => State::Imported,
                false => State::InSwarm,
            };
        }
        data::adopt_volumes(context, &mut plan.stacks);
        plan.unreadable_secrets = resources::unreadable_secrets(context);
        plan.notes.extend(notes(context).into_iter().chain(remainder::notes(context.swarm)));
        plan
    }

    /// The named stacks with those that must be imported first. No name stands for all.
    pub(crate) fn with_servers(&self, names: &[String]) -> Vec<String> {
        let is_needed =
            |one: &Stack, named: &Stack| named.moves_after.contains(&one.name) && one.state != State::Imported;
        self.extended(names, is_needed)
    }

    /// The named stacks with those that must return to Swarm first. No name stands for all.
    pub(crate) fn with_clients(&self, names: &[String]) -> Vec<String> {
        let has_moved = |stack: &Stack| stack.services.iter().any(|member| member.stored.is_some());
        self.extended(names, |one, named| one.moves_after.contains(&named.name) && has_moved(named) && has_moved(one))
    }

    fn extended(&self, names: &[String], is_needed: impl Fn(&Stack, &Stack) -> bool) -> Vec<String> {
        let named = || self.stacks.iter().filter(|stack| names.contains(&stack.name));
        let needed = self.stacks.iter().filter(|one| named().any(|named| is_needed(one, named)));
        names.iter().cloned().chain(needed.map(|stack| stack.name.clone())).collect()
    }

    /// Keeps the named stacks and those that move with them. No name keeps all. The error is an unknown name.
    pub(crate) fn select(&mut self, names: &[String]) -> Result<(), String> {
        if let Some(unknown) = names.iter().find(|name| self.stacks.iter().all(|stack| stack.name != **name)) {
            return Err(unknown.clone());
        }
        let is_named = |stack: &Stack| names.iter().any(|name| *name == stack.name || stack.moves_with.contains(name));
        self.stacks.retain(|stack| names.is_empty() || is_named(stack));
        Ok(())
    }

    /// The first stack of each group, in the order of their import.
    pub(crate) fn groups(&self) -> Vec<String> {
        let is_first = |stack: &&Stack| stack.moves_with.first().is_none_or(|other| *other > stack.name);
        let mut first: Vec<&Stack> = self.stacks.iter().filter(is_first).collect();
        // `moves_after` is transitive, so a stack has more entries than each stack that it names.
        first.sort_by_key(|stack| stack.moves_after.len());
        first.into_iter().map(|stack| stack.name.clone()).collect()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.stacks.iter().flat_map(|stack| &stack.services)
    }

    pub fn blockers(&self) -> Vec<String> {
        self.stacks.iter().flat_map(|stack| stack.blockers.clone()).collect()
    }
}

fn notes(context: Context) -> Vec<String> {
    let Some(fleet) = context.fleet else {
        return vec![
            "no fleet was checked, so hosts, ports, images and the volumes that images declare are unknown".into(),
        ];
    };
    let mut notes = fleet.silent.clone();
    for node in &context.swarm.nodes {
        let (name, availability) = (node.hostname(), text(&node.spec["Availability"]));
        match fleet.nodes.get(&node.id) {
            None => notes.push(format!("node {name} ({}) is not a host of the fleet, and will serve no port", node.id)),
            Some((host, _)) if availability != "active" && host.availability == Default::default() => notes.push(format!(
                "node {name} has the availability `{availability}`, but host {0} accepts containers: to change that, run \
                 `remuda node update --availability {availability} {0}`",
                host.name
            )),
            Some(_) => {}
        }
    }
    notes
}

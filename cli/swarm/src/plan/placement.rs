//! Translates the constraints that name Swarm's nodes, and keeps a service on the hosts that it needs.

use std::collections::BTreeSet;

use remuda_api::image::Reference;
use remuda_api::placement::{Constraint, ROLE};
use remuda_api::spec::ServiceSpec;
use remuda_api::swarm::SwarmNode;

use super::service::has_host_ports;
use super::{Context, Member, Stack};
use crate::objects::{Node, items, text};

const HOSTNAME: &str = "node.hostname";
/// The host label of Swarm's managers. The fleet's own managers are the hosts of its servers.
const MANAGER_LABEL: &str = "swarm.manager";

pub fn translate(context: Context, member: &Member, spec: &mut ServiceSpec, stack: &mut Stack) {
    for constraint in std::mem::take(&mut spec.constraints) {
        let nodes = |field: fn(&Node) -> &str| -> Vec<&Node> {
            context.swarm.nodes.iter().filter(|node| field(node).eq_ignore_ascii_case(&constraint.value)).collect()
        };
        let named = match constraint.key.as_str() {
            "node.id" => nodes(|node| &node.id),
            HOSTNAME => nodes(Node::hostname),
            ROLE => {
                let managers = context.swarm.nodes.iter().filter(|node| node.spec["Role"] == "manager");
                let equal = constraint.equal == constraint.value.eq_ignore_ascii_case("manager");
                let by_label = Constraint { equal, ..label(context, stack, MANAGER_LABEL, managers.map(|it| &it.id)) };
                stack.differs(member, format!("{constraint} becomes {by_label}"));
                spec.constraints.push(by_label);
                continue;
            }
            _ => Vec::new(),
        };
        match &named[..] {
            [] => spec.constraints.push(constraint),
            [node] => {
                let value = context.host(&node.id).to_owned();
                spec.constraints.push(Constraint { key: HOSTNAME.to_owned(), value, equal: constraint.equal });
            }
            _ => stack.block(member, format!("several nodes match its constraint {constraint}: use node labels")),
        }
    }
    exclude_architectures(context, member, spec);
    if let Some((nodes, why)) = required_nodes(context, member, spec) {
        let constraint = match nodes.first().filter(|_| nodes.len() == 1) {
            Some(only) => Constraint { key: HOSTNAME.to_owned(), equal: true, value: context.host(only).to_owned() },
            None => label(context, stack, &format!("swarm.service.{}", member.name), nodes.iter()),
        };
        if !spec.constraints.contains(&constraint) {
            stack.differs(member, format!("it gets the constraint {constraint}, because {why}"));
            spec.constraints.push(constraint);
        }
    }
}

/// Plans a host label that exactly these nodes have, and returns the constraint that selects them.
fn label<'a>(context: Context, stack: &mut Stack, key: &str, nodes: impl Iterator<Item = &'a String>) -> Constraint {
    let nodes: BTreeSet<&String> = nodes.collect();
    for (id, (host, _)) in context.fleet.iter().flat_map(|fleet| &fleet.nodes) {
        let value = nodes.contains(id).then(|| "true".to_owned());
        if host.labels.get(key) != value.as_ref() {
            stack.needs.labels.entry(host.name.clone()).or_default().insert(key.to_owned(), value);
        }
    }
    Constraint { key: format!("node.labels.{key}"), equal: true, value: "true".to_owned() }
}

/// The nodes that a service is limited to, and why. The scheduler follows named volumes by itself.
fn required_nodes(context: Context, member: &Member, spec: &ServiceSpec) -> Option<(BTreeSet<String>, &'static str)> {
    let record = &member.record;
    if record.is_pinned && record.has_writable_bind {
        return Some((record.nodes.clone(), "its bind mounts have their data there"));
    }
    if record.is_pinned && record.has_anonymous_volumes() {
        return Some((record.nodes.clone(), "its anonymous volumes are there"));
    }
    if record.is_pinned && has_host_ports(spec) {
        return Some((record.nodes.clone(), "its clients connect to its ports there"));
    }
    let image = Reference::of(spec.image.as_deref()?);
    let has_image = |node: &SwarmNode| node.images.iter().any(|tag| Reference::of(tag).tagged() == image.tagged());
    let all = &context.fleet?.nodes;
    let nodes: BTreeSet<String> =
        all.iter().filter(|(_, (_, node))| has_image(node)).map(|(id, _)| id.clone()).collect();
    let is_local = image.digest().is_none() && !nodes.is_empty() && nodes.len() < all.len();
    (is_local && !record.is_pinned).then_some((nodes, "its image has no digest, and the other hosts do not have it"))
}

/// Swarm stores the image's platforms. The server cannot look them up for a digest.
fn exclude_architectures(context: Context, member: &Member, spec: &mut ServiceSpec) {
    let platforms = items(&member.swarm.spec["TaskTemplate"]["Placement"]["Platforms"]);
    let present: BTreeSet<&str> =
        context.swarm.nodes.iter().map(|node| text(&node.description["Platform"]["Architecture"])).collect();
    for (kernel, docker) in [("x86_64", "amd64"), ("aarch64", "arm64")] {
        let is_supported = platforms.iter().any(|one| [kernel, docker, ""].contains(&text(&one["Architecture"])));
        if present.contains(kernel) && !platforms.is_empty() && !is_supported {
            spec.constraints.push(Constraint { key: "node.platform.arch".into(), equal: false, value: kernel.into() });
        }
    }
}

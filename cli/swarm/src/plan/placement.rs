//! Translates the constraints that name Swarm's nodes, and keeps a service on the hosts that it needs.

use std::collections::BTreeSet;

use remuda_api::image::Reference;
use remuda_api::placement::{Constraint, ROLE};
use remuda_api::spec::ServiceSpec;
use remuda_api::swarm::{HOSTNAME_LABEL, MANAGER_LABEL, NODE_ID_LABEL, SwarmNode};

use super::service::has_host_ports;
use super::{Context, Member, Stack};
use crate::objects::{Node, items, text};

const HOSTNAME: &str = "node.hostname";

pub fn translate(context: Context, member: &Member, spec: &mut ServiceSpec, stack: &mut Stack) {
    let uses_role = spec.constraints.iter().any(|constraint| constraint.key == ROLE);
    if uses_role && context.fleet.is_some_and(|fleet| fleet.ignores_swarm_roles) {
        stack.block(member, "the server is too old to keep the meaning of `node.role`: upgrade it first");
    }
    label_roles(context, stack, uses_role);
    for constraint in std::mem::take(&mut spec.constraints) {
        let nodes = |field: fn(&Node) -> &str| -> Vec<&Node> {
            context.swarm.nodes.iter().filter(|node| field(node).eq_ignore_ascii_case(&constraint.value)).collect()
        };
        let (named, key) = match constraint.key.as_str() {
            "node.id" => (nodes(|node| &node.id), NODE_ID_LABEL),
            HOSTNAME => (nodes(Node::hostname), HOSTNAME_LABEL),
            _ => (Vec::new(), ""),
        };
        match &named[..] {
            [] => spec.constraints.push(constraint),
            [node] => {
                let value = context.host(&node.id).to_owned();
                // The user's own file still has the original constraint.
                if key == NODE_ID_LABEL || !value.eq_ignore_ascii_case(&constraint.value) {
                    set_label(context, stack, &node.id, key, Some(&constraint.value));
                }
                spec.constraints.push(Constraint { key: HOSTNAME.to_owned(), value, equal: constraint.equal });
            }
            _ => stack.block(member, format!("several nodes match its constraint {constraint}: use node labels")),
        }
    }
    exclude_architectures(context, member, spec);
    if let Some((nodes, why)) = required_nodes(context, member, spec) {
        let constraint = match nodes.first().filter(|_| nodes.len() == 1) {
            Some(only) => Constraint { key: HOSTNAME.to_owned(), equal: true, value: context.host(only).to_owned() },
            None => label(context, stack, &format!("swarm.service.{}", member.name), &nodes),
        };
        if !spec.constraints.contains(&constraint) {
            stack.differs(member, format!("it gets the constraint {constraint}, because {why}"));
            spec.constraints.push(constraint);
        }
    }
}

/// Plans a label of a node's host, unless it has that value already. None removes the label.
fn set_label(context: Context, stack: &mut Stack, node_id: &str, key: &str, value: Option<&str>) {
    let Some((host, _)) = context.fleet.and_then(|fleet| fleet.nodes.get(node_id)) else { return };
    if host.labels.get(key).map(String::as_str) != value {
        stack.needs.labels.entry(host.name.clone()).or_default().insert(key.to_owned(), value.map(str::to_owned));
    }
}

/// Plans the label that decides `node.role` in imported stacks. Changing it can move the containers of earlier imports,
/// so an existing value is replaced only for a service that uses the role.
fn label_roles(context: Context, stack: &mut Stack, uses_role: bool) {
    for node in &context.swarm.nodes {
        let host = context.fleet.and_then(|fleet| fleet.nodes.get(&node.id));
        if uses_role || host.is_some_and(|(host, _)| !host.labels.contains_key(MANAGER_LABEL)) {
            let value = if node.spec["Role"] == "manager" { "true" } else { "false" };
            set_label(context, stack, &node.id, MANAGER_LABEL, Some(value));
        }
    }
}

/// Plans a host label that exactly these nodes have, and returns the constraint that selects them.
fn label(context: Context, stack: &mut Stack, key: &str, nodes: &BTreeSet<String>) -> Constraint {
    for id in context.fleet.iter().flat_map(|fleet| fleet.nodes.keys()) {
        set_label(context, stack, id, key, nodes.contains(id).then_some("true"));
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

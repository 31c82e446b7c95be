//! Decides which stacks move together, which move first, and which services leave a forwarder in Swarm.
//!
//! Swarm's tasks can reach an imported service through its forwarder, but the fleet cannot reach Swarm's tasks. A client
//! therefore never moves before its server. On the network of a proxy, only the proxy and the services that name another
//! count as clients. On any other network, and for a shared volume, all users do.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::swarm::FORWARDER_IMAGE;

use super::proxy::{self, Mentions};
use super::{Context, Member, Stack};
use crate::objects::{items, text};
use crate::record::{Forwarder, Kind};

/// What services can share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tie {
    Network(String),
    Volume(String),
}

/// By stack, the stacks that must move no later than it.
type Servers = BTreeMap<String, BTreeSet<String>>;

pub fn decide(context: Context, named: &[String], stacks: &mut [Stack]) {
    let mut users: BTreeMap<&Tie, Vec<&Member>> = BTreeMap::new();
    for member in stacks.iter().flat_map(|stack| &stack.services) {
        member.ties.iter().for_each(|tie| users.entry(tie).or_default().push(member));
    }
    let (mut servers, mut behind) = (Servers::new(), Vec::new());
    for (tie, users) in users {
        let apart = match tie {
            Tie::Network(name) => stacks_behind_proxy(context, (name, named), &users, &mut servers),
            Tie::Volume(_) => BTreeSet::new(),
        };
        let all: BTreeSet<String> = users.iter().map(|member| member.stack.clone()).collect();
        for client in all.difference(&apart) {
            servers.entry(client.clone()).or_default().extend(all.iter().cloned());
        }
        behind.push((tie.clone(), all, apart));
    }
    let servers: Servers = stacks.iter().map(|stack| (stack.name.clone(), reachable(&servers, &stack.name))).collect();
    for stack in stacks {
        let others = servers[&stack.name].iter().filter(|other| **other != stack.name).cloned();
        (stack.moves_with, stack.moves_after) = others.partition(|other| servers[other].contains(&stack.name));
        for (tie, all, apart) in &behind {
            let stays = |other: &String| !servers[&stack.name].contains(other);
            if apart.contains(&stack.name) && all.iter().any(stays) {
                add_forwarders(context, tie, stack);
            }
        }
    }
}

fn reachable(servers: &Servers, stack: &str) -> BTreeSet<String> {
    let (mut found, mut open) = (BTreeSet::new(), vec![stack]);
    while let Some(next) = open.pop() {
        if found.insert(next.to_owned()) {
            open.extend(servers.get(next).into_iter().flatten().map(String::as_str));
        }
    }
    found
}

/// The stacks on a network that can move before its proxy. Adds to `servers` what the network's services name.
fn stacks_behind_proxy(
    context: Context,
    (network, named): (&str, &[String]),
    users: &[&Member],
    servers: &mut Servers,
) -> BTreeSet<String> {
    if !users.iter().any(|member| proxy::is_proxy(&member.swarm)) {
        return BTreeSet::new();
    }
    let reads_labels = users.iter().any(|member| proxy::discovers_backends(&member.swarm));
    let routed = users.iter().filter(|member| reads_labels && proxy::is_routed(&member.swarm));
    let mut apart: BTreeSet<String> = routed.map(|member| member.stack.clone()).collect();
    // The user may know of a client that names it only in a secret or an image.
    let moves_proxy = users.iter().any(|member| proxy::is_proxy(&member.swarm) && named.contains(&member.stack));
    let is_chosen = |member: &&&Member| member.stored.is_some() || (!moves_proxy && named.contains(&member.stack));
    apart.extend(users.iter().filter(is_chosen).map(|member| member.stack.clone()));
    let names: Vec<Vec<&str>> = users.iter().map(|member| names(context, member, network)).collect();
    for client in users {
        let mentions = Mentions::of(context.swarm, &client.swarm);
        let own: BTreeSet<&str> = context.aliases_in_stack(&client.swarm).collect();
        for (server, names) in users.iter().zip(&names).filter(|(server, _)| server.stack != client.stack) {
            if names.iter().any(|name| mentions.contains(name) && !own.contains(name)) {
                servers.entry(client.stack.clone()).or_default().insert(server.stack.clone());
                apart.insert(server.stack.clone());
            }
        }
    }
    for member in users {
        let has_left_nothing = member.stored.as_ref().is_some_and(|record| record.forwarder.is_none());
        if proxy::is_proxy(&member.swarm)
            || !proxy::can_be_forwarded(&member.swarm, member.record.replicas)
            || has_left_nothing
        {
            apart.remove(&member.stack);
        }
    }
    apart
}

/// The names under which the services on `network` resolve a member.
fn names<'a>(context: Context, member: &'a Member, network: &str) -> Vec<&'a str> {
    let is_it = |target: &str| context.swarm.network(target).is_some_and(|found| found["Name"] == network);
    let attachments = member.swarm.attachments().iter().filter(|one| is_it(text(&one["Target"])));
    attachments.flat_map(|one| items(&one["Aliases"])).map(text).chain([member.name.as_str()]).collect()
}

impl<'a> Context<'a> {
    /// The aliases of all services in the stack of `service`.
    fn aliases_in_stack(self, service: &'a crate::objects::Service) -> impl Iterator<Item = &'a str> {
        let stack = crate::objects::namespace(&service.spec);
        let own = self.swarm.services.iter().filter(move |other| crate::objects::namespace(&other.spec) == stack);
        own.flat_map(|other| other.attachments()).flat_map(|one| items(&one["Aliases"])).map(text)
    }
}

fn add_forwarders(context: Context, tie: &Tie, stack: &mut Stack) {
    let Tie::Network(network) = tie else { return };
    let is_host = |id: &String| context.fleet.is_none_or(|fleet| fleet.nodes.contains_key(id));
    let excluded_nodes: Vec<String> =
        context.swarm.nodes.iter().map(|node| node.id.clone()).filter(|id| !is_host(id)).collect();
    for member in stack.services.iter_mut().filter(|member| member.ties.contains(tie) && member.kind != Kind::Finished)
    {
        member.has_forwarder = true;
        // The record of a service that has stopped must not change.
        if member.tasks.is_some() {
            member.record.forwarder =
                Some(Forwarder { service: member.path(), excluded_nodes: excluded_nodes.clone() });
        }
    }
    if stack.services.iter().all(|member| member.is_imported) {
        return;
    }
    stack.differences.push(format!(
        "stack {}: on network {network}, it cannot connect to Swarm's tasks; they reach it only over TCP, from a host's \
         address and regardless of network policy",
        stack.name
    ));
    for (host, _) in context.fleet.iter().flat_map(|fleet| fleet.nodes.values()) {
        stack.needs.hosts.entry(host.name.clone()).or_default().images.push(FORWARDER_IMAGE.to_owned());
    }
}

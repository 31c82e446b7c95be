//! What keeps a container off a host.

use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::RuntimeKind;

use crate::{Candidate, HostPort, Wish, rule};

/// Why a host is out, in the order of the filters. Numbers are places in the wish's own lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lack {
    /// Not asked at all: the container belongs to another one.
    Other,
    NotReady(HostState),
    Availability(Availability),
    Tunnel,
    Disk,
    Runtime,
    Platform,
    /// The agent is too old to receive a pushed image.
    PushedImage,
    /// The agent is too old to serve the read-only Docker socket.
    DockerApi,
    /// The agent is too old for `pre_start` hooks and image mounts.
    PreStart,
    Constraint(usize),
    /// The host takes only containers with certain labels.
    Required,
    Rule(usize),
    Leftover,
    MaxPerHost,
    Port(HostPort),
    Cpu,
    Memory,
}

/// The first filter this host fails.
pub fn lack(wish: &Wish, host: &Candidate) -> Option<Lack> {
    if (wish.pinned_node != 0 && wish.pinned_node != host.node_id) || has_data_elsewhere(wish, host) {
        return Some(Lack::Other);
    }
    if host.state != HostState::Ready {
        return Some(Lack::NotReady(host.state));
    }
    if host.availability != Availability::Active {
        return Some(Lack::Availability(host.availability));
    }
    // A container that can run nowhere else is better off there than pending.
    if host.has_tunnel_fault && wish.pinned_node == 0 && wish.data.is_none() {
        return Some(Lack::Tunnel);
    }
    if host.is_disk_full && wish.pinned_node == 0 && wish.data.is_none() {
        return Some(Lack::Disk);
    }
    let broken = || wish.rules.iter().position(|rule| !rule.affinity.soft && !rule.holds(host)).map(Lack::Rule);
    lack_of_kind(wish, host).or_else(broken).or_else(|| lack_of_room(wish, host))
}

/// The first filter this host fails that no amount of room would cure: data, runtime, constraints, and what it requires.
pub fn lack_of_kind(wish: &Wish, host: &Candidate) -> Option<Lack> {
    if has_data_elsewhere(wish, host) {
        return Some(Lack::Other);
    }
    // A host that lists no runtime is one of before there were several.
    let is_unsaid = host.runtimes.is_empty() && wish.runtime == RuntimeKind::Process;
    if !is_unsaid && !host.runtimes.iter().any(|known| known == wish.runtime.name()) {
        return Some(Lack::Runtime);
    }
    if !rule::runs_platform(host, wish.platforms) {
        return Some(Lack::Platform);
    }
    if wish.needs_docker_api && !host.serves_docker_api {
        return Some(Lack::DockerApi);
    }
    if wish.needs_pre_start && !host.runs_pre_start {
        return Some(Lack::PreStart);
    }
    if wish.is_image_pushed && !host.receives_images {
        return Some(Lack::PushedImage);
    }
    lack_of_label(wish, host).or_else(|| (!rule::is_let_in(wish.labels, host)).then_some(Lack::Required))
}

/// The first constraint this host does not meet: also what runs there has to leave then.
pub fn lack_of_label(wish: &Wish, host: &Candidate) -> Option<Lack> {
    wish.constraints.iter().position(|constraint| !rule::meets(wish, host, constraint)).map(Lack::Constraint)
}

/// The first thing there is not enough of here.
pub fn lack_of_room(wish: &Wish, host: &Candidate) -> Option<Lack> {
    if host.leftovers.contains(wish.name) {
        return Some(Lack::Leftover);
    }
    if wish.max_per_host != 0 && host.count_of(wish.service_id) >= wish.max_per_host {
        return Some(Lack::MaxPerHost);
    }
    let is_taken = |port: &&HostPort| {
        if wish.shares_ports { host.used_ports.contains_key(port) } else { host.holder(port).is_some() }
    };
    if let Some(port) = wish.claim.host_ports.iter().find(is_taken) {
        return Some(Lack::Port(*port));
    }
    if wish.claim.cpu_milli > host.free_cpu_milli() {
        return Some(Lack::Cpu);
    }
    (wish.claim.memory_bytes > host.free_memory_bytes()).then_some(Lack::Memory)
}

fn has_data_elsewhere(wish: &Wish, host: &Candidate) -> bool {
    wish.data.as_ref().is_some_and(|data| data.node_id != host.node_id)
}

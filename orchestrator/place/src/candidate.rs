//! A host as placement sees it, with all that is placed there already.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use remuda_api::link::HostFacts;
use remuda_api::resource::{Availability, HostState};
use remuda_api::spec::Protocol;

use crate::{Claim, HostPort};

#[derive(Clone, Debug, Default)]
pub struct Candidate {
    pub node_id: u32,
    pub name: String,
    pub state: HostState,
    pub availability: Availability,
    /// What operators say of it.
    pub labels: BTreeMap<String, String>,
    /// What its container engine says of itself.
    pub engine_labels: BTreeMap<String, String>,
    /// As the kernel names it; empty = not known.
    pub arch: String,
    pub underlay_ip: Option<Ipv4Addr>,
    pub underlay_ip6: Option<Ipv6Addr>,
    /// It runs a server.
    pub is_manager: bool,
    /// Its agent can receive images from the server.
    pub receives_images: bool,
    /// Its agent can serve the read-only Docker socket.
    pub serves_docker_api: bool,
    /// Its agent knows `pre_start` hooks and image mounts.
    pub runs_pre_start: bool,
    /// Most of its peers cannot reach it through the tunnel.
    pub has_tunnel_fault: bool,
    pub is_disk_full: bool,
    pub cpu_milli: u64,
    pub memory_bytes: u64,
    pub runtimes: Vec<String>,
    /// Ports a process of the host's own listens on, with its name.
    pub listening: BTreeMap<HostPort, String>,
    pub used_cpu_milli: u64,
    pub used_memory_bytes: u64,
    /// With the container that has each.
    pub used_ports: BTreeMap<HostPort, String>,
    pub containers: u32,
    /// Names of containers it has and shall stop: it was lost, and they were placed elsewhere.
    pub leftovers: BTreeSet<String>,
    /// By service id.
    pub of_service: BTreeMap<u32, u32>,
    /// Images it has, as services name them.
    pub images: Arc<BTreeSet<String>>,
}

impl Candidate {
    /// An empty host that says this of itself; who knows more of it adds that.
    pub fn of(facts: &HostFacts) -> Candidate {
        let pair = |label: &String| {
            let (key, value) = label.split_once('=').unwrap_or((label, ""));
            (key.to_owned(), value.to_owned())
        };
        Candidate {
            name: facts.name.clone(),
            engine_labels: facts.engine_labels.iter().map(pair).collect(),
            arch: facts.arch.clone(),
            underlay_ip: facts.underlay_ip.parse().ok(),
            underlay_ip6: facts.address6(),
            is_manager: facts.is_manager,
            receives_images: facts.features.iter().any(|feature| feature == remuda_api::image::FEATURE),
            runs_pre_start: facts.features.iter().any(|feature| feature == remuda_api::engine::PRE_START_FEATURE),
            serves_docker_api: facts.features.iter().any(|feature| feature == remuda_api::link::docker_api::FEATURE),
            cpu_milli: facts.cpu_milli,
            memory_bytes: facts.memory_bytes,
            runtimes: facts.runtimes.clone(),
            listening: listening(facts),
            ..Candidate::default()
        }
    }

    /// Books a container.
    pub fn take(&mut self, service_id: u32, claim: &Claim) {
        self.occupy(claim);
        *self.of_service.entry(service_id).or_default() += 1;
    }

    /// Books the room of a container that is leaving: it counts for nothing else.
    pub fn occupy(&mut self, claim: &Claim) {
        self.used_cpu_milli = self.used_cpu_milli.saturating_add(claim.cpu_milli);
        self.used_memory_bytes = self.used_memory_bytes.saturating_add(claim.memory_bytes);
        self.name_ports(claim, "another container");
        self.containers += 1;
    }

    /// Says whose the ports of a booked claim are.
    pub fn name_ports(&mut self, claim: &Claim, holder: &str) {
        self.used_ports.extend(claim.host_ports.iter().map(|port| (*port, holder.to_owned())));
    }

    /// Undoes [`Candidate::take`].
    pub fn give_back(&mut self, service_id: u32, claim: &Claim) {
        self.used_cpu_milli = self.used_cpu_milli.saturating_sub(claim.cpu_milli);
        self.used_memory_bytes = self.used_memory_bytes.saturating_sub(claim.memory_bytes);
        claim.host_ports.iter().for_each(|port| drop(self.used_ports.remove(port)));
        self.containers = self.containers.saturating_sub(1);
        // Who listens there is most likely this very container.
        self.listening.retain(|port, _| !claim.host_ports.contains(port));
        if let Some(count) = self.of_service.get_mut(&service_id) {
            *count = count.saturating_sub(1);
        }
    }

    /// One of its containers will leave: from now on it only takes room.
    pub fn see_off(&mut self, service_id: u32) {
        self.containers = self.containers.saturating_sub(1);
        if let Some(count) = self.of_service.get_mut(&service_id) {
            *count = count.saturating_sub(1);
        }
    }

    /// Undoes [`Candidate::see_off`].
    pub(crate) fn see_back(&mut self, service_id: u32) {
        self.containers += 1;
        *self.of_service.entry(service_id).or_default() += 1;
    }

    /// How many containers of a service it has.
    pub fn count_of(&self, service_id: u32) -> u32 {
        self.of_service.get(&service_id).copied().unwrap_or(0)
    }

    pub fn free_cpu_milli(&self) -> u64 {
        self.cpu_milli.saturating_sub(self.used_cpu_milli)
    }

    pub fn free_memory_bytes(&self) -> u64 {
        self.memory_bytes.saturating_sub(self.used_memory_bytes)
    }

    /// Who has this port, if anybody.
    pub fn holder(&self, port: &HostPort) -> Option<&str> {
        self.used_ports.get(port).or_else(|| self.listening.get(port)).map(String::as_str)
    }
}

/// `22/tcp sshd` lines as ports and holders; lines of another shape say nothing.
pub fn listening(facts: &HostFacts) -> BTreeMap<HostPort, String> {
    facts.listening.iter().filter_map(|line| listener(line)).collect()
}

fn listener(line: &str) -> Option<(HostPort, String)> {
    let (socket, holder) = line.split_once(' ').unwrap_or((line, "another process"));
    let (one, other) = socket.split_once('/')?;
    let (port, protocol) = if one.parse::<u16>().is_ok() { (one, other) } else { (other, one) };
    let protocol = match protocol {
        "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        _ => return None,
    };
    Some((HostPort { protocol, port: port.parse().ok()? }, holder.to_owned()))
}

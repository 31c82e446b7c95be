//! What a service may ask of a host, and a host of a container: constraints, affinities, required labels.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ipnetwork::IpNetwork;
use remuda_api::placement::{Affinity, Beside, Constraint, ROLE};
use remuda_api::swarm::{HOSTNAME_LABEL, MANAGER_LABEL, NODE_ID_LABEL};

use crate::{Candidate, Wish};

/// A host's label that lists container labels, `KEY=VALUE` or `KEY`, comma-separated: only containers with one of them
/// are placed there. Rancher's name for it.
pub const REQUIRE_ANY: &str = "io.rancher.scheduler.require_any";

/// An affinity, with where what it names is at the moment.
#[derive(Clone, Debug)]
pub struct Rule<'a> {
    pub affinity: &'a Affinity,
    pub reach: Reach,
}

/// Which hosts have what an affinity names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Those with the label.
    Label,
    /// Those that run containers of these services.
    Services(BTreeSet<u32>),
    /// This one; 0 = none.
    Node(u32),
}

impl Rule<'_> {
    pub fn holds(&self, host: &Candidate) -> bool {
        let has = match (&self.reach, &self.affinity.to) {
            (Reach::Label, Beside::HostLabel { label, value }) => is_value(host.labels.get(label), value),
            (Reach::Label, _) => false,
            (Reach::Services(ids), _) => ids.iter().any(|id| host.count_of(*id) > 0),
            (Reach::Node(id), _) => *id == host.node_id,
        };
        has == self.affinity.equal
    }
}

/// A label that is missing is empty, as Swarm has it.
fn is_value(held: Option<&String>, wanted: &str) -> bool {
    held.map_or("", String::as_str).eq_ignore_ascii_case(wanted)
}

/// The constraint as it applies. In an imported stack, `node.role` stands for a host label.
pub(crate) fn effective<'a>(wish: &Wish, constraint: &'a Constraint) -> Cow<'a, Constraint> {
    if !wish.uses_swarm_labels || constraint.key != ROLE {
        return Cow::Borrowed(constraint);
    }
    let equal = constraint.equal == constraint.value.eq_ignore_ascii_case("manager");
    Cow::Owned(Constraint { key: format!("node.labels.{MANAGER_LABEL}"), equal, value: "true".to_owned() })
}

pub(crate) fn meets(wish: &Wish, host: &Candidate, constraint: &Constraint) -> bool {
    let constraint = effective(wish, constraint);
    let wanted = constraint.value.as_str();
    let in_swarm = |key: &str| {
        wish.uses_swarm_labels && host.labels.get(key).is_some_and(|value| value.eq_ignore_ascii_case(wanted))
    };
    let has = match constraint.key.as_str() {
        "node.hostname" => host.name.eq_ignore_ascii_case(wanted) || in_swarm(HOSTNAME_LABEL),
        "node.id" => wanted.parse() == Ok(host.node_id) || in_swarm(NODE_ID_LABEL),
        "node.ip" => wanted.parse().is_ok_and(|network| match network {
            IpNetwork::V4(network) => host.underlay_ip.is_some_and(|ip| network.contains(ip)),
            IpNetwork::V6(network) => host.underlay_ip6.is_some_and(|ip| network.contains(ip)),
        }),
        "node.role" => wanted.eq_ignore_ascii_case(if host.is_manager { "manager" } else { "worker" }),
        "node.platform.os" => wanted.eq_ignore_ascii_case("linux"),
        "node.platform.arch" => arch(&host.arch).eq_ignore_ascii_case(arch(wanted)),
        key => is_value(label(host, key), wanted),
    };
    has == constraint.equal
}

/// The value of `node.labels.KEY` or `engine.labels.KEY`.
pub(crate) fn label<'a>(host: &'a Candidate, key: &str) -> Option<&'a String> {
    match key.strip_prefix("node.labels.") {
        Some(label) => host.labels.get(label),
        None => host.engine_labels.get(key.strip_prefix("engine.labels.")?),
    }
}

/// Images say `amd64` and `arm64` where kernels say `x86_64` and `aarch64`.
fn arch(name: &str) -> &str {
    let names = [("x86_64", "amd64"), ("aarch64", "arm64"), ("armv7l", "arm"), ("i686", "386")];
    names.iter().find(|(kernels, _)| name.eq_ignore_ascii_case(kernels)).map_or(name, |(_, images)| images)
}

/// Whether the host can run an image for one of `platforms`, each `OS[/ARCH[/VARIANT]]` or a bare architecture.
pub(crate) fn runs_platform(host: &Candidate, platforms: &[String]) -> bool {
    let own = arch(&host.arch);
    let runs = |platform: &String| {
        let mut parts = platform.split('/').skip_while(|part| part.eq_ignore_ascii_case("linux"));
        parts
            .next()
            .map(arch)
            .is_none_or(|wanted| wanted.eq_ignore_ascii_case(own) || (wanted, own) == ("386", "amd64"))
    };
    platforms.is_empty() || own.is_empty() || platforms.iter().any(runs)
}

/// This host takes containers with these labels.
pub(crate) fn is_let_in(labels: &BTreeMap<String, String>, host: &Candidate) -> bool {
    let Some(required) = host.labels.get(REQUIRE_ANY) else { return true };
    let mut required = required.split(',').map(str::trim).filter(|pair| !pair.is_empty()).peekable();
    required.peek().is_none()
        || required.any(|pair| match pair.split_once('=') {
            Some((key, value)) if !value.is_empty() => {
                labels.get(key).is_some_and(|held| held.eq_ignore_ascii_case(value))
            }
            Some((key, _)) => labels.contains_key(key),
            None => labels.contains_key(pair),
        })
}

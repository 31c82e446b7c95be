//! Why no host fits, in words: each host counted at the first filter it fails.

use std::collections::BTreeMap;

use remuda_api::placement::{Affinity, Beside, Constraint, NAMED_MAX, Refused};
use remuda_api::spec::RuntimeKind;
use remuda_api::units::{bytes, bytes_rounded_up, cpu};

use crate::{Candidate, Lack, Pin, REQUIRE_ANY, Wish};

/// Holders of a port that are named; the rest is counted.
const HOLDERS_MAX: usize = 3;

type Asked<'a> = (&'a Candidate, Lack);

/// `0/3 hosts: 3 lack label zone=b`; when room alone is missing everywhere, how much.
pub(crate) fn in_words(wish: &Wish, hosts: &[Candidate], lacks: &[Option<Lack>]) -> String {
    let asked = asked(hosts, lacks);
    if let Some(data) = &wish.data {
        return about_data(wish, data, &asked);
    }
    if asked.is_empty() {
        return "0/0 hosts: no host has joined; run `remuda token create` to get a join command".into();
    }
    counted(wish, &asked)
}

/// Hosts that were left out although another one fitted, by reason.
pub(crate) fn refused(wish: &Wish, hosts: &[Candidate], lacks: &[Option<Lack>]) -> Vec<Refused> {
    parts(wish, &asked(hosts, lacks))
}

/// Hosts that failed a filter; those nobody asked say nothing.
fn asked<'a>(hosts: &'a [Candidate], lacks: &[Option<Lack>]) -> Vec<Asked<'a>> {
    let failed = hosts.iter().zip(lacks).filter_map(|(host, lack)| Some((host, (*lack)?)));
    failed.filter(|(_, lack)| *lack != Lack::Other).collect()
}

/// `volume shop_data is on h2, which is dead`: one host is asked, the one that has it.
fn about_data(wish: &Wish, data: &Pin, asked: &[Asked]) -> String {
    let place = format!("volume {} is on {}", data.volume, data.host);
    match asked.first() {
        None => format!(
            "{place}, which left the fleet; the container starts when a host with this volume's ID joins. If a host \
             has the data and is not recognized, run `remuda volume adopt {0} HOST`. To abandon the data and start \
             with an empty volume, run `remuda volume rm {0}`",
            data.volume
        ),
        Some((_, Lack::NotReady(state))) => format!("{place}, which is {}", word(state)),
        Some((_, Lack::Availability(held))) => format!("{place}, which is not active ({})", word(held)),
        Some(_) => format!("{place}: {}", counted(wish, asked)),
    }
}

fn counted(wish: &Wish, asked: &[Asked]) -> String {
    let parts = parts(wish, asked);
    let is_room = |lack: &Lack| matches!(lack, Lack::Cpu | Lack::Memory);
    match (&parts[..], asked) {
        ([only], [(_, lack), ..]) if is_room(lack) => only.reason.clone(),
        _ => {
            let parts: Vec<String> = parts.iter().map(|part| format!("{} {}", part.hosts, part.reason)).collect();
            format!("0/{} hosts: {}", asked.len(), parts.join(", "))
        }
    }
}

fn parts(wish: &Wish, asked: &[Asked]) -> Vec<Refused> {
    let mut by_lack: BTreeMap<Lack, Vec<&Candidate>> = BTreeMap::new();
    asked.iter().for_each(|(host, lack)| by_lack.entry(*lack).or_default().push(host));
    let part = |(lack, hosts): (&Lack, &Vec<&Candidate>)| Refused {
        hosts: u32::try_from(hosts.len()).unwrap_or(u32::MAX),
        reason: words(wish, lack, hosts),
        names: hosts.iter().take(NAMED_MAX).map(|host| host.name.clone()).collect(),
    };
    by_lack.iter().map(part).collect()
}

/// Read after a number of hosts.
fn words(wish: &Wish, lack: &Lack, hosts: &[&Candidate]) -> String {
    match lack {
        Lack::NotReady(state) => format!("not ready ({})", word(state)),
        Lack::Availability(held) => format!("not active ({})", word(held)),
        Lack::Runtime if wish.runtime == RuntimeKind::Docker => "have no Docker engine".into(),
        Lack::Runtime => "do not support runtime process".into(),
        Lack::Disk => "out of disk space".into(),
        Lack::Tunnel => "not reachable through the tunnel".into(),
        Lack::Platform => format!("cannot run platform {}", wish.platforms.join(" or ")),
        Lack::DockerApi => "have an agent that is too old to serve the read-only Docker socket".into(),
        Lack::PreStart => "have an agent that is too old for pre_start hooks and image mounts".into(),
        Lack::PushedImage => "have an agent that is too old to receive a pushed image".into(),
        Lack::Constraint(at) => wish.constraints.get(*at).map(wanting).unwrap_or_default(),
        Lack::Required => format!("accept only containers with certain labels ({REQUIRE_ANY})"),
        Lack::Rule(at) => wish.rules.get(*at).map(|rule| missing(rule.affinity)).unwrap_or_default(),
        Lack::Leftover => "still stopping an old copy of this container".into(),
        Lack::MaxPerHost => "at max_replicas_per_node".into(),
        Lack::Port(port) => {
            let holder = |host: &&Candidate| format!("{} on {}", host.holder(port).unwrap_or("nobody"), host.name);
            format!("port {port} in use by {}", some(hosts.iter().map(holder)))
        }
        Lack::Cpu => {
            let best = hosts.iter().map(|host| host.free_cpu_milli()).max().unwrap_or(0);
            format!("cpu: needs {}, best host has {} free", cpu(wish.claim.cpu_milli), cpu(best))
        }
        Lack::Memory => {
            let best = hosts.iter().map(|host| host.free_memory_bytes()).max().unwrap_or(0);
            format!("memory: needs {}, best host has {} free", bytes_rounded_up(wish.claim.memory_bytes), bytes(best))
        }
        Lack::Other => String::new(),
    }
}

/// `nginx on h1, shop-web-2 on h2 and 7 more`.
fn some(mut names: impl ExactSizeIterator<Item = String>) -> String {
    let named: Vec<String> = names.by_ref().take(HOLDERS_MAX).collect();
    match names.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// `lack label zone=b`.
fn wanting(rule: &Constraint) -> String {
    let value = &rule.value;
    let label = |kind: &str, label: &str| match rule.equal {
        true => format!("lack {kind} {label}={value}"),
        false => format!("have {kind} {label}={value}"),
    };
    if let Some(key) = rule.key.strip_prefix("node.labels.") {
        return label("label", key);
    }
    match rule.key.strip_prefix("engine.labels.") {
        Some(key) => label("engine label", key),
        None if rule.equal => format!("do not match {}=={value}", rule.key),
        None => format!("are excluded by {rule}"),
    }
}

/// `run no container labelled tier=db`.
fn missing(rule: &Affinity) -> String {
    match (&rule.to, rule.equal) {
        (Beside::HostLabel { label, value }, true) => format!("lack label {label}={value}"),
        (Beside::HostLabel { label, value }, false) => format!("have label {label}={value}"),
        (Beside::ContainerLabel { label, value }, true) => format!("run no container labelled {label}={value}"),
        (Beside::ContainerLabel { label, value }, false) => format!("run a container labelled {label}={value}"),
        (Beside::Container { name }, true) => format!("do not run {name}"),
        (Beside::Container { name }, false) => format!("run {name}"),
    }
}

/// The rule itself: `beside containers labelled tier=db`.
pub(crate) fn affinity(rule: &Affinity) -> String {
    let what = match &rule.to {
        Beside::HostLabel { label, value } => {
            return format!("on hosts with{} label {label}={value}", if rule.equal { "" } else { "out" });
        }
        Beside::ContainerLabel { label, value } => format!("containers labelled {label}={value}"),
        Beside::Container { name } => name.clone(),
    };
    format!("{} {what}", if rule.equal { "beside" } else { "away from" })
}

/// The word the API uses for a state.
pub(crate) fn word(value: &impl serde::Serialize) -> String {
    match serde_json::to_value(value) {
        Ok(serde_json::Value::String(word)) => word,
        _ => "unknown".into(),
    }
}

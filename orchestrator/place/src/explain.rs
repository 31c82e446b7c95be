//! The sentence that explains why no host can run a container. Each host counts at the first filter that it fails.

use std::collections::BTreeMap;

use remuda_api::placement::{Affinity, Beside, Constraint, NAMED_MAX, Refused};
use remuda_api::resource::Availability;
use remuda_api::spec::RuntimeKind;
use remuda_api::units::{bytes, bytes_rounded_up, cpu};

use crate::{Candidate, Lack, Pin, REQUIRE_ANY, Wish};

/// Holders of a port that are named; the rest is counted.
const HOLDERS_MAX: usize = 3;

type Asked<'a> = (&'a Candidate, Lack);

/// `no host qualifies: h1 is dead, and 2 hosts lack label zone=b`.
pub(crate) fn in_words(wish: &Wish, hosts: &[Candidate], lacks: &[Option<Lack>]) -> String {
    let asked = asked(hosts, lacks);
    if let Some(data) = &wish.data {
        return about_data(wish, data, &asked);
    }
    if asked.is_empty() {
        return "no host has joined; run `remuda token create` to get a join command".into();
    }
    let clause = |part: Refused| match &part.names[..] {
        [name] => format!("{name} {}", part.reason),
        _ => format!("{} hosts {}", part.hosts, part.reason),
    };
    let mut clauses: Vec<String> = parts(wish, &asked).into_iter().map(clause).collect();
    if let [_, .., last] = &mut clauses[..] {
        last.insert_str(0, "and ");
    }
    format!("no host qualifies: {}", clauses.join(", "))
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
        Some((host, lack)) => format!("{place}, which {}", predicate(wish, lack, &[host])),
    }
}

fn parts(wish: &Wish, asked: &[Asked]) -> Vec<Refused> {
    let mut by_lack: BTreeMap<Lack, Vec<&Candidate>> = BTreeMap::new();
    asked.iter().for_each(|(host, lack)| by_lack.entry(*lack).or_default().push(host));
    let part = |(lack, hosts): (&Lack, &Vec<&Candidate>)| Refused {
        hosts: u32::try_from(hosts.len()).unwrap_or(u32::MAX),
        reason: predicate(wish, lack, hosts),
        names: hosts.iter().take(NAMED_MAX).map(|host| host.name.clone()).collect(),
    };
    by_lack.iter().map(part).collect()
}

/// A verb in the singular and in the plural.
type Verb = [&'static str; 2];

const BE: Verb = ["is", "are"];
const HAVE: Verb = ["has", "have"];
const LACK: Verb = ["lacks", "lack"];
const RUN: Verb = ["runs", "run"];
const DO_NOT: Verb = ["does not", "do not"];

/// The rest of a sentence whose subject is `hosts`.
fn predicate(wish: &Wish, lack: &Lack, hosts: &[&Candidate]) -> String {
    let most = if hosts.len() == 1 { "" } else { "at most " };
    let shortage = |what, needed, free| (HAVE, format!("too little {what} ({needed} needed, {most}{free} free)"));
    let (verb, rest) = match lack {
        Lack::NotReady(state) => (BE, word(state)),
        Lack::Availability(Availability::Drain) => (BE, "drained".into()),
        Lack::Availability(_) => (BE, "paused".into()),
        Lack::Runtime if wish.runtime == RuntimeKind::Docker => (HAVE, "no Docker engine".into()),
        Lack::Runtime => (DO_NOT, "support the process runtime".into()),
        Lack::Disk => (BE, "out of disk space".into()),
        Lack::Tunnel => (BE, "not reachable through the tunnel".into()),
        Lack::Platform => (["cannot"; 2], format!("run platform {}", wish.platforms.join(" or "))),
        Lack::DockerApi => (HAVE, "an agent that is too old to serve the read-only Docker socket".into()),
        Lack::PreStart => (HAVE, "an agent that is too old for pre_start hooks and image mounts".into()),
        Lack::PushedImage => (HAVE, "an agent that is too old to receive a pushed image".into()),
        Lack::Constraint(at) => {
            wish.constraints.get(*at).map(|one| wanting(&crate::rule::effective(wish, one))).unwrap_or_default()
        }
        Lack::Required => (["accepts", "accept"], format!("only containers with certain labels ({REQUIRE_ANY})")),
        Lack::Rule(at) => wish.rules.get(*at).map(|rule| missing(rule.affinity)).unwrap_or_default(),
        Lack::Leftover => (BE, "still stopping an old copy of this container".into()),
        Lack::MaxPerHost => (HAVE, "reached max_replicas_per_node".into()),
        Lack::Port(port) => {
            let holder = |host: &&Candidate| format!("{} on {}", host.holder(port).unwrap_or("nobody"), host.name);
            (["already uses", "already use"], format!("port {port} ({})", some(hosts.iter().map(holder))))
        }
        Lack::Cpu => {
            let best = hosts.iter().map(|host| host.free_cpu_milli()).max().unwrap_or(0);
            shortage("CPU", cpu(wish.claim.cpu_milli), cpu(best))
        }
        Lack::Memory => {
            let best = hosts.iter().map(|host| host.free_memory_bytes()).max().unwrap_or(0);
            shortage("memory", bytes_rounded_up(wish.claim.memory_bytes), bytes(best))
        }
        Lack::Other => return String::new(),
    };
    format!("{} {rest}", verb[usize::from(hosts.len() != 1)])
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
fn wanting(rule: &Constraint) -> (Verb, String) {
    let value = &rule.value;
    let label = |kind: &str, label: &str| (if rule.equal { LACK } else { HAVE }, format!("{kind} {label}={value}"));
    if let Some(key) = rule.key.strip_prefix("node.labels.") {
        return label("label", key);
    }
    match rule.key.strip_prefix("engine.labels.") {
        Some(key) => label("engine label", key),
        None if rule.equal => (DO_NOT, format!("match the constraint {}=={value}", rule.key)),
        None => (BE, format!("excluded by the constraint {rule}")),
    }
}

/// `run no container labelled tier=db`.
fn missing(rule: &Affinity) -> (Verb, String) {
    match (&rule.to, rule.equal) {
        (Beside::HostLabel { label, value }, true) => (LACK, format!("label {label}={value}")),
        (Beside::HostLabel { label, value }, false) => (HAVE, format!("label {label}={value}")),
        (Beside::ContainerLabel { label, value }, true) => (RUN, format!("no container labelled {label}={value}")),
        (Beside::ContainerLabel { label, value }, false) => (RUN, format!("a container labelled {label}={value}")),
        (Beside::Container { name }, true) => (DO_NOT, format!("run {name}")),
        (Beside::Container { name }, false) => (RUN, name.clone()),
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

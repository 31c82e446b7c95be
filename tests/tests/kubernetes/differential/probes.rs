//! The connections and DNS queries of a scenario, and their results in a form that is the same for both clusters.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, ensure};

use super::objects::Side;
use super::scenario::{Kind, PODS, Port, Scenario, cluster_ip, external_ip, node_port};
use crate::names::dig;
use crate::site::{ask, rows, with_ips};

/// Part of an outcome if a client did not stay with one eligible backend.
pub const NO_AFFINITY: &str = "no affinity";
const OUTSIDE: &str = "client";
/// A pod whose sockets are translated, one whose packets are, a node, and a client outside the cluster.
const PLACES: [&str; 4] = ["n1/p0", "n2/p1", "n1", OUTSIDE];
/// With their options for `dig`. Remuda answers most queries over UDP in the kernel, and those over TCP in the agent.
const RESOLVERS: [(&str, &str); 2] = [("n1/p0", ""), ("n2/p1", "+tcp")];

/// For connections: each `POD:PORT` that answered, `refused` or `timeout`. For a query: the response code and the data.
pub type Outcome = BTreeSet<String>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Frontend {
    ClusterIp,
    /// At the address of the node with this number.
    NodePort(u8),
    ExternalIp,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Connect(Frontend, Port),
    /// A name and a record type. `{POD}` is a pod's address, and `{POD-}` the same as a label.
    Query(String, &'static str),
}

pub struct Probe<'a> {
    pub scenario: &'a Scenario,
    pub place: &'static str,
    pub request: Request,
}

/// The probes for all that a scenario has now, or had in the step before.
pub fn probes<'a>(scenario: &'a Scenario, before: &Scenario) -> Vec<Probe<'a>> {
    let mut all = requests(scenario);
    let former: Vec<Request> = requests(before).into_iter().filter(|request| !all.contains(request)).collect();
    all.extend(former);
    let is_possible = |place: &str, request: &Request| match request {
        Request::Connect(frontend, _) => place != OUTSIDE || *frontend != Frontend::ClusterIp,
        Request::Query(..) => RESOLVERS.iter().any(|(resolver, _)| *resolver == place),
    };
    let pairs = PLACES.iter().flat_map(|place| all.iter().map(move |request| (*place, request)));
    let possible = pairs.filter(|(place, request)| is_possible(place, request));
    possible.map(|(place, request)| Probe { scenario, place, request: request.clone() }).collect()
}

fn requests(one: &Scenario) -> Vec<Request> {
    let name = one.name();
    let mut all = Vec::from(["A", "AAAA", "SRV", "CNAME"].map(|kind| Request::Query(name.clone(), kind)));
    all.push(Request::Query(cluster_ip(one.index), "PTR"));
    let frontends = [
        (Frontend::ClusterIp, one.has_cluster_ip()),
        (Frontend::NodePort(1), one.kind == Kind::NodePort),
        (Frontend::NodePort(2), one.kind == Kind::NodePort),
        (Frontend::ExternalIp, one.has_cluster_ip() && one.has_external_ip),
    ];
    for (port, _) in &one.ports {
        all.extend(frontends.iter().filter(|(_, exists)| *exists).map(|(to, _)| Request::Connect(*to, *port)));
        all.push(Request::Query(format!("_{}._{}.{name}", port.name, port.protocol), "SRV"));
    }
    for endpoint in one.endpoints.iter().take(2) {
        let pod = PODS[endpoint.pod].0;
        let hostname = endpoint.hostname.filter(|_| !one.has_selector).unwrap_or(pod);
        for label in [format!("{{{pod}-}}"), hostname.to_owned()] {
            all.extend(["A", "SRV"].map(|kind| Request::Query(format!("{label}.{name}"), kind)));
        }
        all.push(Request::Query(format!("{{{pod}}}"), "PTR"));
    }
    all
}

/// Runs the probes with one process for each place and protocol. It opens up to `tries` connections for each.
pub fn observe(side: &Side, probes: &[Probe], tries: usize) -> Result<Vec<Outcome>> {
    let mut outcomes = vec![Outcome::new(); probes.len()];
    for place in PLACES {
        let here = probes.iter().zip(&mut outcomes).filter(|(probe, _)| probe.place == place);
        let (queries, connections): (Vec<_>, Vec<_>) =
            here.partition(|(probe, _)| matches!(probe.request, Request::Query(..)));
        let targets: Vec<String> = connections.iter().flat_map(|(probe, _)| probe.targets()).collect();
        let targets: Vec<&str> = targets.iter().map(String::as_str).collect();
        let mut answers = ask(&side.cluster, place, tries, &targets)?.into_iter();
        for (probe, outcome) in connections {
            *outcome = probe.connected(side, answers.by_ref().take(probe.targets().len()));
        }
        let Some((_, options)) = RESOLVERS.iter().find(|(at, _)| *at == place && !queries.is_empty()) else { continue };
        let names: Vec<String> = queries.iter().flat_map(|(probe, _)| probe.targets()).collect();
        let names: Vec<String> = with_ips(&names.join("\n"), &side.pod_ips).lines().map(str::to_owned).collect();
        let responses = dig(&side.cluster, place, options, &names)?;
        ensure!(responses.len() == names.len(), "{place}: {} responses to {} queries", responses.len(), names.len());
        for ((probe, outcome), response) in queries.into_iter().zip(responses) {
            *outcome = probe.resolved(side, &response);
        }
    }
    Ok(outcomes)
}

impl Probe<'_> {
    /// The arguments for `dig`, or for `probe ask`: the Service's address, and then that of its twin.
    fn targets(&self) -> Vec<String> {
        let (frontend, port) = match &self.request {
            Request::Query(address, "PTR") => return vec![format!("-x {address}")],
            Request::Query(name, kind) => return vec![format!("{name} {kind}")],
            Request::Connect(frontend, port) => (frontend, *port),
        };
        let address = |slot| match frontend {
            Frontend::ClusterIp => format!("{}:{}", cluster_ip(slot), port.number),
            Frontend::NodePort(node) => format!("192.168.211.1{node}:{}", node_port(slot, port)),
            Frontend::ExternalIp => format!("{}:{}", external_ip(slot), port.number),
        };
        self.scenario.slots().into_iter().map(|slot| format!("{}/{}", port.protocol, address(slot))).collect()
    }

    /// The client's address, if Kubernetes promises that this backend sees it.
    fn defined_source(&self, side: &Side, backend: &str) -> Option<String> {
        let pod = self.place.split_once('/').map(|(_, pod)| pod);
        match (&self.request, pod) {
            (Request::Connect(Frontend::ClusterIp, _), Some(pod)) if !backend.starts_with(pod) => {
                Some(with_ips(&format!("{{{pod}}}"), &side.pod_ips))
            }
            _ => (self.place == OUTSIDE && self.scenario.is_external_local).then(|| "192.168.211.100".into()),
        }
    }

    /// With affinity, each cluster may choose another backend. If it keeps to one of the twin's, the twin's result counts.
    fn connected(&self, side: &Side, answers: impl Iterator<Item = Vec<String>>) -> Outcome {
        let describe = |answer: &String| {
            let (backend, source) = answer.split_once(' ').unwrap_or((answer, ""));
            let expected = self.defined_source(side, backend).filter(|_| backend.contains(':'));
            let is_replaced = expected.is_some_and(|ip| !source.starts_with(&format!("{ip}:")));
            format!("{backend}{}", if is_replaced { " from another address" } else { "" })
        };
        let mut found: Vec<Outcome> = answers.map(|answers| answers.iter().map(describe).collect()).collect();
        if let [own, twin] = &found[..]
            && (own.len() != 1 || !own.is_subset(twin))
        {
            return own.union(twin).cloned().chain([NO_AFFINITY.into()]).collect();
        }
        found.pop().unwrap_or_default()
    }

    /// The scenarios share the pods, so only the scenario's own PTR records count. The response code for an address
    /// without any comes from the upstream resolver, which the lab lacks.
    fn resolved(&self, side: &Side, response: &str) -> Outcome {
        let own_name = self.scenario.name();
        let counts = |word: &&str| !matches!(self.request, Request::Query(_, "PTR")) || word.contains(&own_name);
        let mut pods = rows(&side.pod_ips);
        pods.retain(|pod| PODS.iter().any(|(name, _)| *name == pod[0]));
        let without_ips = |word: &str| {
            let as_address = pods.iter().find(|pod| pod[1] == word).map(|pod| format!("{{{}}}", pod[0]));
            let (label, rest) = word.split_once('.').unwrap_or_default();
            let as_label = pods.iter().find(|pod| pod[1] == label.replace('-', "."));
            as_address.or(as_label.map(|pod| format!("{{{}-}}.{rest}", pod[0]))).unwrap_or_else(|| word.to_owned())
        };
        response.split(' ').filter(counts).map(without_ips).collect()
    }
}

impl fmt::Display for Probe<'_> {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        write!(out, "{} -> {}", self.place, self.targets()[0])
    }
}

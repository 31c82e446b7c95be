//! Why the answer to a look-up holds whom it holds: for `remuda dns --trace`.

use std::collections::{BTreeMap, BTreeSet};

use remuda_api::assignment::{Endpoint, Service};
use remuda_api::dns::{AddressOrder, DnsMember};
use remuda_api::link::ContainerStatus;
use remuda_api::resource::DnsAnswer;
use remuda_api::tunnel::family::unreachable_nodes;
use remuda_dns::Trace;

use crate::action::last_word;
use crate::told::Told;

/// What names were made of.
pub(crate) struct Source<'a> {
    pub(crate) told: &'a Told,
    /// Endpoints that this host leaves out by itself.
    pub(crate) unlisted: &'a BTreeSet<u32>,
    /// This host's containers.
    pub(crate) containers: &'a [ContainerStatus],
}

/// Every container that the name in `trace` could lead to, with why it is in `answer` or not.
pub(crate) fn members(source: &Source, trace: &Trace, answer: &DnsAnswer) -> Vec<DnsMember> {
    let told = source.told;
    let is_named = |service: &&Service| {
        let is_same = |(stack, name): &(String, String)| {
            stack.eq_ignore_ascii_case(&service.stack) && name.eq_ignore_ascii_case(&service.name)
        };
        trace.services.iter().any(is_same)
    };
    let services: BTreeMap<u32, &Service> =
        told.services().filter(is_named).map(|service| (service.id, service)).collect();
    let is_meant = |endpoint: &&Endpoint| {
        let is_alone = || trace.containers.iter().any(|name| name.eq_ignore_ascii_case(&endpoint.name));
        services.contains_key(&endpoint.service_id) || is_alone()
    };
    let unreachable: BTreeSet<u32> = unreachable_nodes(told.rest()).collect();
    let member = |endpoint: &Endpoint| {
        let host = told.rest().nodes.iter().find(|node| node.id == endpoint.node_id);
        let is_answered = answer.answers.iter().any(|record| leads_to(record, endpoint));
        DnsMember {
            name: endpoint.name.clone(),
            host: host.map(|host| host.name.clone()).unwrap_or_default(),
            ip: endpoint.ip.clone(),
            is_answered,
            why: why(source, endpoint, services.get(&endpoint.service_id).copied(), &unreachable, answer, is_answered),
            ..DnsMember::default()
        }
    };
    told.endpoints().filter(is_meant).map(member).collect()
}

/// `record` in presentation form; what it leads to is its last word: an address, or for a port a full name.
fn leads_to(record: &str, endpoint: &Endpoint) -> bool {
    let Some(last) = record.split_whitespace().next_back() else { return false };
    match last.parse() {
        // An endpoint's IPv6 address ends with its other one.
        Ok(ip) => endpoint.ip == last_word(ip).to_string(),
        Err(_) => last.split('.').next().is_some_and(|name| name.eq_ignore_ascii_case(&endpoint.name)),
    }
}

/// Empty for who serves and is answered.
fn why(
    source: &Source,
    endpoint: &Endpoint,
    service: Option<&Service>,
    unreachable: &BTreeSet<u32>,
    answer: &DnsAnswer,
    is_answered: bool,
) -> String {
    let is_seen_gone = source.unlisted.contains(&endpoint.id);
    let serves = endpoint.serving && !endpoint.draining && !is_seen_gone;
    let is_vip = |service: &&Service| {
        !service.vip.is_empty()
            && answer.answers.iter().any(|record| record.split_whitespace().any(|w| w == service.vip))
    };
    let has_last_resort = service.and_then(|service| service.dns.as_ref()).is_some_and(|dns| dns.last_resort);
    // During a start-first update, the name in DNS can differ from the container's name on its host.
    let local = source.told.rest().containers.iter().find(|container| container.endpoint_id == endpoint.id);
    match (serves, is_answered) {
        (true, true) => String::new(),
        (false, true) if endpoint.is_running && !has_last_resort => {
            "it is running, and this name includes containers that are not healthy".to_owned()
        }
        (false, true) => "no container is serving, so this one is a last resort".to_owned(),
        _ if is_seen_gone => seen(source.containers, local.map_or(&endpoint.name, |local| &local.name)),
        _ if unreachable.contains(&endpoint.node_id) => "its host shares no address family with this one".to_owned(),
        _ if endpoint.silent => "its host is not responding".to_owned(),
        _ if endpoint.draining => "it is draining and gets no new connections".to_owned(),
        (false, _) => "it is not serving".to_owned(),
        _ if service.filter(is_vip).is_some() => "it is behind the service's VIP".to_owned(),
        _ => match service.and_then(limit) {
            Some(limit) if limit <= answer.answers.len() => {
                format!("responses are limited to {limit}, and it was not selected")
            }
            _ => format!("it has no {} record", answer.kind),
        },
    }
}

/// What this host sees of its own container, which the rest of the fleet may not have heard of yet.
fn seen(containers: &[ContainerStatus], name: &str) -> String {
    let Some(status) = containers.iter().find(|status| status.name == name) else {
        return "this host reports it as removed".to_owned();
    };
    let is_unwell = status.state == "running" && status.health != "healthy";
    let word = if is_unwell { &status.health } else { &status.state };
    let reason = status.reason.lines().next().map(|reason| format!(" ({reason})")).unwrap_or_default();
    format!("this host reports it as {word}{reason}")
}

/// Most members of one answer, if its service says so.
fn limit(service: &Service) -> Option<usize> {
    let asked = service.dns.as_ref()?;
    match (asked.address_order(), asked.limit) {
        (AddressOrder::Single, _) => Some(1),
        (_, 0) => None,
        (_, limit) => Some(limit as usize),
    }
}

#[cfg(test)]
mod tests {
    use remuda_api::assignment::{Assignment, Node, ServiceDns};

    use super::*;

    fn endpoint(n: u32) -> Endpoint {
        let (name, ip) = (format!("shop-web-{n}"), format!("10.42.0.{n}"));
        Endpoint { id: n, name, ip, service_id: 1, node_id: 1, serving: true, ..Endpoint::default() }
    }

    fn service() -> Service {
        let (name, stack, vip) = ("Web".into(), "shop".into(), "10.43.0.1".into());
        Service { id: 1, name, stack, vip, ..Service::default() }
    }

    /// Why each of these is in an answer of these records.
    fn told(service: Service, endpoints: Vec<Endpoint>, answers: &[&str]) -> Vec<String> {
        let nodes = vec![Node { id: 1, name: "h1".into(), ..Node::default() }];
        let told = Told::from(Assignment { services: vec![service], endpoints, nodes, ..Assignment::default() });
        let status = ContainerStatus {
            name: "shop-web-9".into(),
            state: "failed".into(),
            reason: "exited with code 1\nlast lines:".into(),
            ..ContainerStatus::default()
        };
        let source = Source { told: &told, unlisted: &BTreeSet::from([8, 9]), containers: &[status] };
        let services = vec![("shop".to_owned(), "web".to_owned())];
        let trace = Trace { way: Default::default(), services, containers: Vec::new() };
        let answers = answers.iter().map(|record| (*record).to_owned()).collect();
        let answer = DnsAnswer { kind: "A".into(), answers, ..DnsAnswer::default() };
        let members = members(&source, &trace, &answer);
        assert!(members.iter().all(|member| member.host == "h1" && (member.is_answered || !member.why.is_empty())));
        members.into_iter().map(|member| member.why).collect()
    }

    #[test]
    fn each_member_that_is_left_out_has_its_own_reason() {
        let endpoints = vec![
            endpoint(1),
            Endpoint { serving: false, draining: true, ..endpoint(2) },
            Endpoint { serving: false, draining: true, silent: true, ..endpoint(3) },
            Endpoint { serving: false, ..endpoint(4) },
            endpoint(8),
            endpoint(9),
        ];
        let expected = [
            "",
            "it is draining and gets no new connections",
            "its host is not responding",
            "it is not serving",
            "this host reports it as removed",
            "this host reports it as failed (exited with code 1)",
        ];
        assert_eq!(told(service(), endpoints, &["web. 1 IN A 10.42.0.1"]), expected);
    }

    #[test]
    fn who_serves_and_is_not_answered_has_a_service_that_wants_it_so() {
        let both = || vec![endpoint(1), endpoint(2)];
        let single = Service { dns: Some(ServiceDns { limit: 1, ..ServiceDns::default() }), ..service() };
        let drawn = told(single, both(), &["web. 1 IN A 10.42.0.2"]);
        assert_eq!(drawn, ["responses are limited to 1, and it was not selected", ""]);
        let behind = told(service(), both(), &["web. 1 IN A 10.43.0.1"]);
        assert_eq!(behind, ["it is behind the service's VIP"; 2]);
        assert_eq!(told(service(), both(), &[]), ["it has no A record"; 2]);
        let last = told(service(), vec![Endpoint { serving: false, ..endpoint(1) }], &["web. 1 IN A 10.42.0.1"]);
        assert_eq!(last, ["no container is serving, so this one is a last resort"]);
    }

    #[test]
    fn records_lead_to_a_member_by_either_address_or_by_its_name() {
        for record in ["web. 1 IN AAAA fd00::a2a:1", "web. 1 IN SRV 0 1 80 shop-web-1.shop.default.remuda.internal."] {
            assert!(leads_to(record, &endpoint(1)) && !leads_to(record, &endpoint(2)), "{record}");
        }
    }
}

//! The addresses of LoadBalancer Services, and the nodes that may announce them.

use std::collections::{BTreeMap, BTreeSet};

use remuda_agent_kubernetes::Options;
use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Reason::{self, *};
use remuda_agent_kubernetes::translate::{Change, StatusWrite};
use remuda_agent_model::action::Route;
use remuda_api::assignment::floating::{ADDRESSES_MAX, Announcement};
use serde_json::{Value, json};

use super::cluster::*;

/// The number is part of its name and its cluster IP, and gives its age and its resource version.
fn balancer(number: u8, spec: Value) -> Value {
    let spec = with(json!({ "type": "LoadBalancer" }), spec);
    let object = created(service(&format!("s{number}"), &format!("10.96.1.{number}"), spec), number.into());
    with_version(object, number.into())
}

fn with_version(object: Value, version: usize) -> Value {
    with(object, json!({ "metadata": { "resourceVersion": version.to_string() } }))
}

fn with_address(object: Value, ip: Option<String>) -> Value {
    with(
        object,
        json!({ "status": { "loadBalancer": { "ingress": Vec::from_iter(ip.map(|ip| json!({ "ip": ip }))) } } }),
    )
}

fn having(number: u8, last: u8, spec: Value) -> Value {
    with_address(balancer(number, spec), Some(format!("192.0.2.{last}")))
}

fn requesting(last: u8) -> Value {
    json!({ "loadBalancerIP": format!("192.0.2.{last}") })
}

/// Applies the objects and then the agent's writes. Returns the writes as `NAME=LAST_BYTE`, with 0 for a removal.
fn settle(cluster: &mut Cluster, objects: impl IntoIterator<Item = Value>) -> Vec<String> {
    cluster.put(objects);
    let mut writes = Vec::new();
    while let Some(StatusWrite { key, version, address }) = cluster.translator.status_write().cloned() {
        writes.push(format!("{}={}", &key["default/".len()..], address.map_or(0, |ip| ip.octets()[3])));
        let object = with_version(cluster.objects[&(Kind::Service, key)].clone(), version as usize + 1000);
        cluster.put([with_address(object, address.map(|ip| ip.to_string()))]);
        assert!(writes.len() < 100, "{writes:?}");
    }
    writes
}

fn announced(cluster: &Cluster) -> Vec<String> {
    cluster.assignment().environment.unwrap().floating.into_iter().map(|one| one.address).collect()
}

/// The names of the candidates for the first address, in order.
fn candidates(cluster: &Cluster) -> Vec<String> {
    let assignment = cluster.assignment();
    let name = |id: &u32| assignment.nodes.iter().find(|node| node.id == *id).unwrap().name.clone();
    assignment.environment.as_ref().unwrap().floating[0].candidates.iter().map(name).collect()
}

fn warned(number: u8, reason: Reason) -> (String, Reason) {
    (format!("default/s{number}"), reason)
}

#[test]
fn an_address_stays_over_a_restart_and_is_freed_with_its_service() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 201));
    assert_eq!(settle(&mut cluster, (1..=4).map(|number| balancer(number, json!({})))), ["s1=200", "s2=201"]);
    assert_eq!(cluster.take_warnings(), [warned(3, PoolExhausted), warned(4, PoolExhausted)]);
    assert!(cluster.has(external("192.0.2.200", 80)) && cluster.has(vip("10.96.1.3", TCP, 80)));
    assert_eq!(cluster.desired().routes[&"192.0.2.200".parse().unwrap()], Route::DedicatedFloating);

    let mut restarted = Cluster::unlisted(pool_options("n2", 200, 201), &[]);
    restarted.list(cluster.objects.values().rev().cloned());
    assert_eq!(restarted.translator.status_write(), None);
    assert_eq!(restarted.assignment().environment, cluster.assignment().environment);

    cluster.delete(Kind::Service, "default/s2");
    assert_eq!(announced(&cluster), ["192.0.2.200"]);
    assert_eq!(settle(&mut cluster, []), ["s3=201"]);
    assert_eq!(settle(&mut cluster, [having(1, 200, json!({ "type": "ClusterIP" }))]), ["s4=200"]);
}

#[test]
fn only_services_of_the_class_are_served_and_none_without_a_pool() {
    let of_class = |number, class: &str| balancer(number, json!({ "loadBalancerClass": class }));
    let foreign = having(4, 200, json!({ "loadBalancerClass": "other" }));
    let all = [balancer(1, json!({})), of_class(2, "ours"), of_class(3, "other"), foreign];
    for (class, expected) in [("", "s1=201"), ("ours", "s2=201")] {
        let mut cluster = Cluster::with(Options { balancer_class: class.into(), ..pool_options("n1", 200, 209) });
        assert_eq!(settle(&mut cluster, all.clone()), [expected]);
        assert_eq!((announced(&cluster), cluster.take_warnings()), (vec!["192.0.2.201".to_owned()], vec![]));
    }
    let mut cluster = Cluster::new();
    assert!(settle(&mut cluster, all).is_empty() && announced(&cluster).is_empty() && cluster.warnings.is_empty());
    assert!(cluster.assignment().fleet.unwrap().gossip_key.is_empty());
}

#[test]
fn a_request_is_granted_if_the_address_is_in_the_pool_and_free() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    let invalid = json!({ "loadBalancerIP": "nonsense" });
    let specs = [json!({}), requesting(200), requesting(200), requesting(99), invalid];
    assert_eq!(settle(&mut cluster, (1..).zip(specs).map(|(n, spec)| balancer(n, spec))), ["s1=201", "s2=200"]);
    let expected = [warned(4, UnsupportedAddress), warned(5, UnsupportedAddress), warned(3, AddressConflict)];
    assert_eq!(cluster.take_warnings(), expected);

    assert!(settle(&mut cluster, [having(2, 200, requesting(98))]).is_empty(), "a bad request loses no address");
    assert_eq!((announced(&cluster).len(), cluster.take_warnings()), (2, vec![warned(2, UnsupportedAddress)]));
    assert_eq!(settle(&mut cluster, [having(2, 200, requesting(205))]), ["s2=205", "s3=200"]);
}

#[test]
fn addresses_that_have_another_use_are_passed_over() {
    let mut cluster = Cluster::with(pool_options("n1", 0, 9));
    let other = service("other", "10.96.0.9", json!({ "externalIPs": ["192.0.2.4"] }));
    assert_eq!(settle(&mut cluster, [other, balancer(1, json!({})), balancer(2, requesting(3))]), ["s1=5"]);
    assert_eq!(cluster.take_warnings(), [warned(2, UnsupportedAddress)]);
}

#[test]
fn an_address_outside_the_pool_stays_and_a_duplicate_is_replaced() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    let all = [having(1, 99, json!({})), having(2, 205, json!({})), having(3, 205, json!({ "ports": [] }))];
    assert_eq!(settle(&mut cluster, all), ["s3=0", "s3=200"]);
    assert_eq!(announced(&cluster), ["192.0.2.200", "192.0.2.205"]);
    assert_eq!(cluster.take_warnings(), [warned(1, AddressNotAnnounced)]);
}

#[test]
fn no_more_addresses_are_used_than_a_heartbeat_can_claim() {
    let (mut cluster, last) = (Cluster::with(pool_options("n1", 100, 199)), ADDRESSES_MAX as u8 + 1);
    assert_eq!(settle(&mut cluster, (1..=last).map(|number| balancer(number, json!({})))).len(), ADDRESSES_MAX);
    cluster.put([having(last + 1, 199, json!({}))]);
    assert_eq!(announced(&cluster).len(), ADDRESSES_MAX);
    assert_eq!(cluster.take_warnings(), [warned(last, PoolExhausted), warned(last + 1, PoolExhausted)]);
}

#[test]
fn nothing_is_written_during_a_list() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    cluster.translator.apply(Change::ListStarted(Kind::Service));
    assert!(settle(&mut cluster, [balancer(1, json!({}))]).is_empty());
    cluster.translator.apply(Change::ListDone(Kind::Service));
    assert_eq!(settle(&mut cluster, []), ["s1=200"]);
}

/// Users change Services at random. Every write that any state has ever called for can arrive at any later time.
#[test]
fn delayed_writes_never_give_two_services_one_address() {
    let (mut state, mut applied) = (1_u64, 0);
    let mut random = |below: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % below
    };
    let (mut cluster, mut in_flight) = (Cluster::with(pool_options("n1", 200, 202)), Vec::<StatusWrite>::new());
    let mut addresses = BTreeMap::new();
    for version in 1..5000 {
        let number = random(5) as u8 + 1;
        let key = format!("default/s{number}");
        match random(6) {
            0 => drop((cluster.delete(Kind::Service, &key), addresses.remove(&key))),
            1 | 2 => {
                let spec = if random(2) == 0 { json!({}) } else { requesting(200 + random(3) as u8) };
                let object = with_address(balancer(number, spec), addresses.get(&key).cloned());
                cluster.put([with_version(object, version)]);
            }
            _ if in_flight.is_empty() => {}
            _ => {
                let write = in_flight.swap_remove(random(in_flight.len()));
                let address = write.address.expect("no duplicate is ever removed").to_string();
                let object = with_version(cluster.objects[&(Kind::Service, write.key.clone())].clone(), version);
                cluster.put([with_address(object, Some(address.clone()))]);
                addresses.insert(write.key.to_string(), address);
                applied += 1;
            }
        }
        assert_eq!(BTreeSet::from_iter(addresses.values()).len(), addresses.len(), "{addresses:?}");
        in_flight.extend(cluster.translator.status_write().cloned());
        // The API server would reject the others.
        in_flight.retain(|write| {
            let current = cluster.objects.get(&(Kind::Service, write.key.clone()));
            current.is_some_and(|object| object["metadata"]["resourceVersion"] == json!(write.version.to_string()))
        });
    }
    assert!(applied > 300, "{applied}");
}

#[test]
fn with_the_policy_local_only_nodes_with_a_ready_endpoint_are_candidates() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    cluster.put([having(1, 200, json!({ "externalTrafficPolicy": "Local" }))]);
    assert!(candidates(&cluster).is_empty());
    cluster.put([slice("s1-a", 80, vec![unready("10.244.1.2"), ready("10.244.2.2"), terminating("10.244.3.2")])]);
    assert_eq!(candidates(&cluster), ["n2"]);
    cluster.put([having(1, 200, json!({}))]);
    assert_eq!(candidates(&cluster).len(), 3);
}

#[test]
fn candidates_are_nodes_that_are_ready_and_not_excluded() {
    let excluded =
        json!({ "metadata": { "labels": { "node.kubernetes.io/exclude-from-external-load-balancers": "" } } });
    let down = json!({ "status": { "conditions": [{ "type": "Ready", "status": "Unknown" }] } });
    let deleted = json!({ "metadata": { "deletionTimestamp": time(2) } });
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    cluster.put((4..=8).map(node).chain([having(1, 200, json!({}))]));
    for change in [&excluded, &down, &deleted] {
        let first = candidates(&cluster).remove(0);
        cluster.put([with(node(first[1..].parse().unwrap()), change.clone())]);
        assert!(candidates(&cluster).len() == 5 && !candidates(&cluster).contains(&first), "{change}");
    }
    cluster.put((1..=8).map(|number| with(node(number), excluded.clone())));
    assert_eq!((candidates(&cluster), cluster.take_warnings()), (vec![], vec![warned(1, AddressNotAnnounced)]));
}

#[test]
fn an_address_that_this_node_cannot_announce_gets_a_warning() {
    let mut cluster = Cluster::with(pool_options("n1", 200, 209));
    cluster.put([having(1, 200, json!({})), having(2, 201, json!({}))]);
    let view = |last: u8, problem: &str| Announcement {
        address: format!("192.0.2.{last}"),
        problem: problem.into(),
        ..Announcement::default()
    };
    cluster.translator.set_announcements(&[view(200, ""), view(201, "eth0 has no carrier")]);
    cluster.translate();
    assert_eq!(cluster.take_warnings(), [warned(2, AddressNotAnnounced)]);
}

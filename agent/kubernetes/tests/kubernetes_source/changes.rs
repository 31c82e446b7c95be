//! Lists, relists and sequences of changes.

use std::time::Instant;

use remuda_agent_kubernetes::objects::Kind;
use remuda_agent_kubernetes::translate::Change;
use remuda_api::assignment::Assignment;
use serde_json::{Value, json};

use super::cluster::*;

fn web() -> [Value; 2] {
    [service("web", "10.96.0.20", json!({})), slice("web-a", 80, vec![ready("10.244.1.2")])]
}

#[test]
fn nothing_is_sent_before_every_kind_has_been_listed() {
    for last in Kind::ALL {
        let mut cluster = Cluster::unlisted(options("n1"), &[]);
        Kind::ALL.into_iter().for_each(|kind| cluster.translator.apply(Change::ListStarted(kind)));
        Kind::ALL
            .into_iter()
            .filter(|kind| *kind != last)
            .for_each(|kind| cluster.translator.apply(Change::ListDone(kind)));
        cluster.put(base().into_iter().chain(web()));
        assert!(!cluster.has_assignment(), "{last:?}");
        cluster.translator.apply(Change::ListDone(last));
        cluster.translate();
        assert_eq!(cluster.targets(vip("10.96.0.20", TCP, 80)), ["10.244.1.2:80"]);
    }
}

#[test]
fn a_relist_removes_only_what_is_missing_when_it_is_complete() {
    let mut cluster = Cluster::new();
    cluster.put(web().into_iter().chain(["gone", "unreadable"].map(|name| service(name, "None", json!({})))));
    for _interrupted in 0..2 {
        Kind::ALL.into_iter().for_each(|kind| cluster.translator.apply(Change::ListStarted(kind)));
        assert_eq!(cluster.translate(), None);
        assert_eq!(cluster.put(web()), None);
    }
    let gone = cluster.service("gone").id;
    cluster.translator.apply(Change::Keep(Kind::Service, "default/unreadable".into()));
    cluster.translator.apply(Change::ListDone(Kind::Service));
    assert_eq!(cluster.translate().unwrap().removed_services, [gone]);
}

#[test]
fn a_change_to_an_unused_field_sends_nothing() {
    let mut cluster = Cluster::new();
    cluster.put(web().into_iter().chain([pod("a", "10.244.1.2", json!({}))]));
    let touch =
        json!({ "metadata": { "resourceVersion": "9", "labels": { "new": "label" }, "annotations": { "a": "b" } } });
    let objects: Vec<_> = cluster.objects.values().map(|object| with(object.clone(), touch.clone())).collect();
    assert_eq!(cluster.list(objects), None);
}

/// xorshift, so that a failure can be repeated.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 8) % limit
    }

    fn ip(&mut self) -> String {
        format!("10.244.{}.{}", 1 + self.below(4), 2 + self.below(2))
    }

    /// Names and addresses are few, so that objects often replace and contradict each other.
    fn object(&mut self) -> Value {
        let (name, label) = (format!("o{}", self.below(4)), json!({ "app": format!("a{}", self.below(2)) }));
        let object = match self.below(8) {
            0 => node(2 + self.below(3) as u8),
            1 => namespace("default", label),
            2 | 3 => {
                let containers = json!([{ "ports": [{ "name": "http", "containerPort": 80 + self.below(2) }] }]);
                with(pod(&pod_name(&self.ip()), &self.ip(), label), json!({ "spec": { "containers": containers } }))
            }
            4 => {
                let spec = json!({
                    "ports": [{ "port": 80, "nodePort": 30_000 * self.below(2) }],
                    "externalIPs": [format!("192.0.2.{}", 3 + self.below(4))],
                    "externalTrafficPolicy": (["Local", "Cluster"][self.below(2) as usize]),
                });
                service(&name, &format!("10.96.0.{}", 1 + self.below(5)), spec)
            }
            5 | 6 => {
                let states = [ready, unready, terminating];
                let endpoints = (0..self.below(4)).map(|_| states[self.below(3) as usize](&self.ip())).collect();
                slice(&format!("{name}-{}", self.below(2)), 80 + self.below(2) as u16, endpoints)
            }
            _ => {
                let peers = json!([{ "namespaceSelector": { "matchLabels": label } }, { "ipBlock": { "cidr": "10.244.2.0/24" } }]);
                let rules = json!([{ "ports": [{ "port": "http" }] }, { "from": peers }]);
                object(
                    "NetworkPolicy",
                    &name,
                    json!({ "spec": { "podSelector": { "matchLabels": label }, "ingress": rules } }),
                )
            }
        };
        created(object, self.below(3) as u32)
    }
}

/// The IDs depend on the history, so records are compared without them.
fn contents(assignment: Assignment) -> Vec<String> {
    let sets = |id: u32| assignment.identities.iter().find(|identity| identity.id == id).map(|identity| &identity.sets);
    let members = |group: u32| {
        let members = assignment.endpoints.iter().filter(|one| one.service_id == group);
        let mut members: Vec<_> =
            members.map(|one| (&one.ip, one.port, one.node_id, one.serving, one.is_running)).collect();
        members.sort();
        members
    };
    let mut lines = vec![format!("{:?} {:?}", assignment.nodes, assignment.policies)];
    lines.push(format!("{:?}", [assignment.endpoints.len(), assignment.identities.len(), assignment.rings.len()]));
    let pods = assignment.endpoints.iter().filter(|one| !one.is_backend_only);
    lines.extend(pods.map(|pod| format!("{} {} {:?}", pod.name, pod.ip, sets(pod.identity))));
    for service in &assignment.services {
        lines.push(format!("{} {} {:?}", service.name, service.vip, service.cluster_names));
        for port in &service.ports {
            let ring = assignment
                .rings
                .iter()
                .find(|ring| ring.frontend_id == port.frontend_id)
                .map(|ring| ring.members.len());
            let frontend = (port.source, port.published, port.target, &port.external_ip, &port.host_ip, port.is_local);
            lines.push(format!("{} {frontend:?} {:?} {ring:?}", service.name, members(port.backend_services[0])));
        }
    }
    lines.sort();
    lines
}

#[test]
fn any_sequence_of_changes_stays_valid_and_ends_where_a_new_agent_starts() {
    for seed in 1..=6_u64 {
        let (mut random, mut cluster) = (Random(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15)), Cluster::new());
        for step in 0..150 {
            let (kind, key) =
                cluster.objects.keys().nth(random.below(cluster.objects.len() as u64) as usize).unwrap().clone();
            if random.below(4) == 0 && &*key != "n1" {
                cluster.delete(kind, &key);
            } else {
                cluster.put((0..=random.below(2)).map(|_| random.object()).collect::<Vec<_>>());
            }
            if step % 5 == 0 {
                // Only endpoints that drain depend on the history.
                cluster.translator.set_time(std::time::Duration::from_secs(3600 * (step + 1)));
                cluster.translate();
                let fresh = cluster.restarted("n1", &[]).assignment();
                assert_eq!(contents(cluster.assignment()), contents(fresh), "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn with_5000_services_a_change_touches_one_service_and_a_restart_keeps_all_backend_ids() {
    let ip = |number: u32| format!("10.244.{}.{}", 1 + number % 3, 2 + number % 250);
    let of = |number: u32| {
        let cluster_ip = format!("10.97.{}.{}", number / 250, 1 + number % 250);
        [
            service(&format!("s{number}"), &cluster_ip, json!({})),
            slice(&format!("s{number}-a"), 80, vec![ready(&ip(number))]),
        ]
    };
    let mut cluster = Cluster::unlisted(options("n1"), &[]);
    cluster.list(base().into_iter().chain((0..5000).flat_map(of)));
    let backends = |cluster: &Cluster| -> Vec<_> {
        cluster.desired().backends.values().map(|backend| (backend.id, backend.ip, backend.port)).collect()
    };
    let started = Instant::now();
    for number in 0..100 {
        let delta = cluster
            .put([slice(&format!("s{number}-a"), 80, vec![ready(&ip(number)), ready(&ip(number + 1))])])
            .unwrap();
        // The service's record has the new endpoint's DNS name.
        assert_eq!((delta.services.len(), delta.endpoints.len(), delta.removed_endpoints.len()), (1, 1, 0));
    }
    println!("one change among 5,000 services, from JSON to desired state: {:?}", started.elapsed() / 100);
    assert!(backends(&cluster.restarted("n1", &backends(&cluster))) == backends(&cluster));
}

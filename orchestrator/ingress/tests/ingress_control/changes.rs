//! Incremental compilation and delivery, compared with starting from nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;
use remuda_api::link::{Update, UpdateKind};
use remuda_decide::declare;
use remuda_decide::state::State;
use remuda_ingress::delivery::{self, Bundle, Encoder};
use remuda_ingress::{Cache, Table, certificates};

use super::support::{Fleet, Inverter, load};

/// A linear congruential generator, so that a failure can be replayed.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.below(choices.len())]
    }
}

fn labelled(labels: &[String]) -> String {
    format!("{{image: localhost/a, expose: [80], labels: [traefik.enable=true, '{}']}}", labels.join("', '"))
}

/// Services draw on few names, so that they often refer to each other and conflict.
fn service(random: &mut Random) -> String {
    let [host, other] = [(); 2].map(|()| random.pick(&["a.x.test", "b.x.test", "c.test", "d.test", "e.test"]));
    let (name, port) = (random.pick(&["m", "n"]), 81 + random.below(2));
    let rule = format!("traefik.http.routers.r.rule=Host(`{host}`)");
    match random.below(8) {
        0 => format!("{{image: localhost/a, x-remuda: {{http: [{host}, {other}]}}}}"),
        1 => format!("{{image: localhost/a, labels: {{tier: {name}}}}}"),
        2 => labelled(&[rule, format!("traefik.http.routers.r.middlewares={name}")]),
        3 => labelled(&[rule, format!("traefik.http.routers.r.service={name}")]),
        4 => labelled(&[format!("traefik.http.services.{name}.loadbalancer.server.port={port}")]),
        5 => labelled(&[format!("traefik.http.middlewares.{name}.ipallowlist.sourcerange=10.0.0.{port}")]),
        6 => labelled(&["traefik.http.middlewares.m.chain.middlewares=n".to_owned()]),
        _ => format!(
            "{{image: rancher/lb-service-haproxy, ports: ['80:80'], x-remuda: {{lb_config: {{default_cert: {name}, \
             port_rules: [{{source_port: 80, target_port: 80, hostname: {host}, {}}}]}}}}}}",
            random.pick(&["selector: tier=m", "service: s0/one", "service: s1/two"])
        ),
    }
}

fn change(state: &mut State, random: &mut Random) {
    let (stack, certificate) = (format!("s{}", random.below(5)), random.pick(&["m", "n"]));
    match random.below(10) {
        0 => drop(declare::remove_stack(state, &stack)),
        1 => state.services.retain(|_, service| service.stack != stack),
        2 => drop(state.certificates.remove(certificate)),
        3 => {
            let made = rcgen::generate_simple_self_signed([random.pick(&["*.x.test", "c.test"]).to_owned()]).unwrap();
            let key = made.signing_key.serialize_pem();
            let record = certificates::record(certificate, &made.cert.pem(), key.as_bytes(), &Inverter).unwrap();
            state.certificates.insert(certificate.into(), Arc::new(record));
        }
        _ => {
            let text = format!("services: {{{}: {}}}", random.pick(&["one", "two"]), service(random));
            // A file cannot name a service of its own stack without defining it.
            if !text.contains(&format!("service: {stack}/")) {
                declare::stack(state, &load(&stack, &text).unwrap(), false).unwrap();
            }
        }
    }
}

fn ids(bundle: &Bundle) -> BTreeSet<String> {
    bundle.blobs().iter().map(|blob| blob.id.clone()).collect()
}

#[test]
fn random_changes_lead_to_the_same_table_and_parts_as_a_full_compilation() {
    let (mut fleet, encoder, mut random) = (Fleet::on(), Encoder::default(), Random(1));
    let (mut sent, mut received) = (Arc::new(Bundle::default()), BTreeSet::new());
    for step in 0..1_000 {
        let mut next = State { revision: fleet.state.revision + 1, ..fleet.state.clone() };
        change(&mut next, &mut random);
        assert_eq!(*fleet.cache.table(&next), Table::compile(&next), "step {step}");
        // The server also compiles drafts that it then rejects.
        if random.below(4) == 0 {
            continue;
        }
        fleet.state = next;
        let bundle = encoder.bundle(&fleet.state, &fleet.cache, &Inverter);
        let update = Update::decode(delivery::update(false, Some(&sent), Some(&bundle)).as_slice()).unwrap();
        if let Some(UpdateKind::Delta(delta)) = update.kind {
            assert!(delta.removed_blobs.iter().all(|id| received.remove(id)), "step {step}");
            assert!(delta.blobs.into_iter().all(|blob| received.insert(blob.id)), "step {step}");
        }
        let whole = Encoder::default().bundle(&fleet.state, &Cache::default(), &Inverter);
        assert_eq!(received, ids(&whole), "step {step}");
        sent = bundle;
    }
}

#[test]
fn stacks_that_reuse_traefik_names_do_not_depend_on_each_other() {
    let mut fleet = Fleet::on();
    let stack = |host: &str| {
        let port = "traefik.http.services.app.loadbalancer.server.port=80".to_owned();
        format!("services: {{web: {}}}", labelled(&[format!("traefik.http.routers.app.rule=Host(`{host}`)"), port]))
    };
    for n in 0..20 {
        fleet.deploy(&format!("s{n}"), &stack(&format!("{n}.test"))).unwrap();
    }
    let compiled = fleet.cache.compiled_count();
    fleet.deploy("s7", &stack("new.test")).unwrap();
    assert_eq!(fleet.targets("http://new.test/"), ["s7/web:80"]);
    assert_eq!(fleet.cache.compiled_count(), compiled + 1);
}

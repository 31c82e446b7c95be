//! Names of a Kubernetes cluster domain, and negative answers, at the client's veth.

use std::net::Ipv4Addr;

use remuda_abi::addr::ip_be;
use remuda_api::assignment::{Assignment, ClusterNames, Fleet, NameTarget, Node, Service};
use remuda_dns::message::{A, AAAA};
use remuda_dns::prepared::{Scopes, zone};
use remuda_dns::{Local, View};

use crate::datapath::Datapath;
use crate::named::judge;
use crate::names::query;
use crate::world::C1;

fn cluster() -> Assignment {
    let service = |id, name: &str, names| Service {
        id,
        stack: "shop".into(),
        name: name.into(),
        cluster_names: Some(Box::new(names)),
        ..Service::default()
    };
    let at = |hostname: &str, ip: &str| ClusterNames {
        targets: vec![NameTarget { ip: ip.into(), hostname: hostname.into(), ports: Vec::new() }],
        ..ClusterNames::default()
    };
    Assignment {
        node_id: 1,
        fleet: Some(Fleet { cluster_domain: "cluster.local".into(), ..Fleet::default() }),
        nodes: vec![Node { id: 1, blocks: vec![format!("{}/28", Ipv4Addr::from(C1))], ..Node::default() }],
        services: vec![
            service(1, "web", at("", "10.96.0.20")),
            service(2, "db", at("db-0", "10.244.1.3")),
            service(3, "docs", ClusterNames { external_name: "docs.example".into(), ..ClusterNames::default() }),
        ],
        ..Assignment::default()
    }
}

#[test]
fn the_kernel_answers_and_denies_cluster_names_with_the_bytes_of_the_dns_server() {
    let (mut datapath, cluster) = (Datapath::load(), cluster());
    let view = View::build(&cluster, &Local::default());
    let mut scopes = Scopes::default();
    let clients = scopes.follow(&view).askers;
    let names = scopes.prepare(&view, &cluster.services, None);
    datapath.change(|model| {
        model.askers = clients.iter().map(|(ip, scope)| (ip_be(ip.octets()), *scope)).collect();
        model.names = names.iter().filter_map(|(key, answer)| Some((*key, (*answer)?))).collect();
        model.zone = zone(&view).expect("a zone");
    });
    for (name, is_answered) in [
        ("web.shop.svc.cluster.local", true),
        ("db-0.db.shop.svc.cluster.local", true),
        ("shop.svc.cluster.local", true),
        ("cluster.local", true),
        ("dns-version.cluster.local", true),
        ("x.cluster.local", true),
        ("web.shop.shop.svc.Cluster.LOCAL", true),
        ("example.org.svc.cluster.local", true),
        ("example.info.svc.cluster.local", true),
        ("docs.shop.svc.cluster.local", false),
        ("_tcp.web.shop.svc.cluster.local", false),
        ("10-244-1-3.shop.POD.cluster.local", false),
        ("pod.cluster.local", false),
        ("web.mycluster.local", false),
        ("example.org", false),
    ] {
        for (kind, opt) in [(A, None), (AAAA, None), (A, Some(0)), (AAAA, Some(0x80))] {
            assert_eq!(judge(&mut datapath, &view, &query(name, kind, opt)), is_answered, "{name} type {kind}");
        }
    }
}

//! The Kubernetes DNS specification, record by record.

use remuda_abi::dns::NAME_DEFERRED;
use remuda_api::assignment::{Assignment, ClusterNames, Fleet, NameTarget, NamedPort, Node, Service};

use super::naming_tests::said;
use crate::prepared::Scopes;
use crate::view::{Local, View};
use crate::wire::message::{A, AAAA, CNAME, PTR, SRV, TXT};

const POD: &str = "10.244.1.9";
const NXDOMAIN: &str = "NXDOMAIN [SOA of cluster.local.]";
const NODATA: &str = "NOERROR [SOA of cluster.local.]";

fn service(id: u32, name: &str, targets: &[(&str, &str)], external_name: &str) -> Service {
    let ports = vec![NamedPort { name: "http".into(), protocol: "tcp".into(), port: 80 }];
    let target = |(hostname, ip): &(&str, &str)| NameTarget {
        ip: (*ip).into(),
        hostname: (*hostname).into(),
        ports: ports.clone(),
    };
    let names = ClusterNames {
        targets: targets.iter().map(target).collect(),
        external_name: external_name.into(),
        endpoints: Vec::new(),
    };
    Service { id, stack: "shop".into(), name: name.into(), cluster_names: Some(Box::new(names)), ..Service::default() }
}

fn cluster() -> Assignment {
    Assignment {
        node_id: 1,
        fleet: Some(Fleet {
            cluster_domain: "cluster.local".into(),
            overlay_pools: vec!["10.244.0.0/16".into()],
            ..Fleet::default()
        }),
        nodes: vec![Node { id: 1, blocks: vec!["10.244.0.0/18".into()], ..Node::default() }],
        services: vec![
            service(1, "web", &[("", "10.96.0.20")], ""),
            service(2, "db", &[("db-1", "10.244.2.3"), ("db-0", "10.244.1.3"), ("db-0", "fd00::3")], ""),
            service(3, "idle", &[], ""),
            service(4, "docs", &[], "docs.example."),
        ],
        ..Assignment::default()
    }
}

#[test]
fn every_record_of_the_specification_is_served() {
    let view = View::build(&cluster(), &Local::default());
    let both = "NOERROR 0 1 80 db-0.db.shop.svc.cluster.local. 0 1 80 db-1.db.shop.svc.cluster.local.";
    let cases = [
        ("dns-version.cluster.local", TXT, "NOERROR 1.1.0"),
        ("Web.shop.SVC.cluster.local", A, "NOERROR 10.96.0.20"),
        ("web.shop.svc.cluster.local", AAAA, NODATA),
        ("_http._tcp.web.shop.svc.cluster.local", SRV, "NOERROR 0 1 80 web.shop.svc.cluster.local."),
        ("_http._udp.web.shop.svc.cluster.local", SRV, NXDOMAIN),
        ("_tcp.web.shop.svc.cluster.local", A, NODATA),
        ("20.0.96.10.in-addr.arpa", PTR, "NOERROR web.shop.svc.cluster.local."),
        ("db.shop.svc.cluster.local", A, "NOERROR 10.244.1.3 10.244.2.3"),
        ("db-1.db.shop.svc.cluster.local", A, "NOERROR 10.244.2.3"),
        ("db-0.db.shop.svc.cluster.local", AAAA, "NOERROR fd00::3"),
        ("db-2.db.shop.svc.cluster.local", A, NXDOMAIN),
        ("_http._tcp.db.shop.svc.cluster.local", SRV, both),
        ("3.2.244.10.in-addr.arpa", PTR, "NOERROR db-1.db.shop.svc.cluster.local."),
        ("4.2.244.10.in-addr.arpa", PTR, "NXDOMAIN [SOA of 244.10.in-addr.arpa.]"),
        ("idle.shop.svc.cluster.local", A, NXDOMAIN),
        ("docs.shop.svc.cluster.local", CNAME, "NOERROR docs.example."),
        ("docs.shop.svc.cluster.local", A, "looked for behind docs.example"),
        ("10-244-1-3.shop.pod.cluster.local", A, "NOERROR 10.244.1.3"),
        ("shop.svc.cluster.local", A, NODATA),
        // What the search list of a pod causes.
        ("web.shop.shop.svc.cluster.local", A, NXDOMAIN),
        ("example.org.svc.cluster.local", A, NXDOMAIN),
        ("example.org.cluster.local", AAAA, NXDOMAIN),
        // A namespace never shadows a top-level domain.
        ("web.shop", A, "forwarded"),
    ];
    let answers = cases.map(|(name, kind, _)| (name, kind, said(&view, POD, name, kind)));
    assert_eq!(answers, cases.map(|(name, kind, expected)| (name, kind, expected.to_owned())));
}

#[test]
fn only_the_pods_of_this_node_are_served() {
    let view = View::build(&cluster(), &Local::default());
    let from = |client| said(&view, client, "web.shop.svc.cluster.local", A);
    assert_eq!(from("10.244.63.200"), "NOERROR 10.96.0.20");
    assert_eq!(from("10.244.64.2"), "dropped");
}

#[test]
fn a_change_removes_the_old_names_on_both_paths() {
    let whole = cluster();
    let mut view = View::build(&whole, &Local::default());
    let only = |services| Assignment { services, ..Assignment::default() };
    let many: Vec<String> = (1..=30).map(|n| format!("10.244.3.{n}")).collect();
    let many: Vec<(&str, &str)> = many.iter().map(|ip| ("all", ip.as_str())).collect();
    let (was, is) = (only(vec![whole.services[1].clone()]), only(vec![service(2, "db", &many, "")]));
    view.change(&was, &is, &Local::default());
    assert_eq!(said(&view, POD, "db-1.db.shop.svc.cluster.local", A), NXDOMAIN);
    assert!(said(&view, POD, "3.2.244.10.in-addr.arpa", PTR).starts_with("NXDOMAIN"));

    let mut scopes = Scopes::default();
    scopes.follow(&view);
    let prepared = scopes.prepare(&view, was.services.iter().chain(&is.services), None);
    let entry = |name: &str| {
        let key = scopes.key(&view, POD.parse().unwrap(), name).unwrap();
        prepared.iter().find(|(other, _)| *other == key).expect(name).1
    };
    assert_eq!(entry("db-1.db.shop.svc.cluster.local"), None);
    // Without an entry, the kernel would deny a name that is only too large for it.
    assert_eq!(entry("db.shop.svc.cluster.local").map(|answer| answer.flags), Some(NAME_DEFERRED));
}

//! The Kubernetes DNS specification, record by record.

use remuda_abi::dns::NAME_DEFERRED;
use remuda_api::assignment::{Assignment, ClusterNames, Fleet, NameTarget, NamedEndpoint, NamedPort, Node, Service};

use super::naming_tests::said;
use crate::prepared::Scopes;
use crate::reply::{Reply, Silence, Transport, reply};
use crate::view::{Denied, Local, View};
use crate::wire::message::{A, AAAA, CNAME, PTR, SRV, TXT, write_query};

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
            dns_ip: "10.96.0.10".into(),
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
        ("fd00--af4-103.shop.pod.cluster.local", AAAA, "NOERROR fd00::af4:103"),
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

/// `api` has a cluster IP, a port without a name, and endpoints with and without host names.
fn api(endpoints: &[(&str, &str)]) -> Service {
    let mut service = service(5, "api", &[("", "10.96.0.21")], "");
    let names = service.cluster_names.as_mut().unwrap();
    let port = |protocol: &str, port| NamedPort { name: String::new(), protocol: protocol.into(), port };
    names.targets[0].ports = vec![port("tcp", 443), port("udp", 443), port("tcp", 9000)];
    let endpoint = |(hostname, ip): &(&str, &str)| NamedEndpoint {
        ip: (*ip).into(),
        hostname: (*hostname).into(),
        ports: vec![8443, 8443],
    };
    names.endpoints = endpoints.iter().map(endpoint).collect();
    service
}

fn only(services: Vec<Service>) -> Assignment {
    Assignment { services, ..Assignment::default() }
}

#[test]
fn the_further_records_of_coredns_are_served() {
    let mut whole = cluster();
    whole.services.push(api(&[("m", "10.244.1.5"), ("", "10.244.2.6"), ("", "10.244.1.7"), ("", "fd00::7")]));
    let view = View::build(&whole, &Local::default());
    let members = "NOERROR 0 1 80 db-0.db.shop.svc.cluster.local. 0 1 80 db-1.db.shop.svc.cluster.local.";
    let dns = "NOERROR 0 1 53 kube-dns.kube-system.svc.cluster.local.";
    let cases = [
        ("web.shop", SRV, "NOERROR 0 1 80 web.shop.svc.cluster.local."),
        ("api.shop", SRV, "NOERROR 0 1 443 api.shop.svc.cluster.local. 0 1 9000 api.shop.svc.cluster.local."),
        ("db.shop", SRV, members),
        ("db-1.db.shop", SRV, "NOERROR 0 1 80 db-1.db.shop.svc.cluster.local."),
        ("idle.shop", SRV, NXDOMAIN),
        ("_tcp.api.shop", SRV, NXDOMAIN),
        ("api.shop", A, "NOERROR 10.96.0.21"),
        ("api.shop", TXT, NODATA),
        ("m.api.shop", A, "NOERROR 10.244.1.5"),
        ("m.api.shop", SRV, "NOERROR 0 1 8443 m.api.shop.svc.cluster.local."),
        ("10-244-2-6.api.shop", A, "NOERROR 10.244.2.6"),
        ("10-244-2-6.api.shop", AAAA, NODATA),
        ("10-244-1-7.api.shop", SRV, "NOERROR 0 1 8443 10-244-1-7.api.shop.svc.cluster.local."),
        ("fd00--7.api.shop", AAAA, "NOERROR fd00::7"),
        // An endpoint has one name, and only an endpoint has one.
        ("10-244-1-5.api.shop", A, NXDOMAIN),
        ("fd00-0--7.api.shop", AAAA, NXDOMAIN),
        ("10-244-2-7.api.shop", A, NXDOMAIN),
        ("10-96-0-21.api.shop", A, NXDOMAIN),
        ("kube-system", A, NODATA),
        ("kube-dns.kube-system", A, "NOERROR 10.96.0.10"),
        ("_dns._udp.kube-dns.kube-system", SRV, dns),
        ("_dns-tcp._tcp.kube-dns.kube-system", SRV, dns),
        ("kube-dns.shop", A, NXDOMAIN),
    ];
    let answers =
        cases.map(|(name, kind, _)| (name, kind, said(&view, POD, &format!("{name}.svc.cluster.local"), kind)));
    assert_eq!(answers, cases.map(|(name, kind, expected)| (name, kind, expected.to_owned())));
    assert_eq!(said(&view, POD, "5.1.244.10.in-addr.arpa", PTR), "NOERROR m.api.shop.svc.cluster.local.");
    assert_eq!(said(&view, POD, "10.0.96.10.in-addr.arpa", PTR), "NOERROR kube-dns.kube-system.svc.cluster.local.");
}

/// The number of addresses with which the kernel answers `name` after a change, or `None` if it denies the name.
fn after_change(view: &mut View, was: Vec<Service>, is: Vec<Service>, name: &str) -> Option<u16> {
    let (was, is, mut scopes) = (only(was), only(is), Scopes::default());
    view.change(&was, &is, &Local::default());
    scopes.follow(view);
    let key = scopes.key(view, POD.parse().unwrap(), name).unwrap();
    let prepared = scopes.prepare(view, was.services.iter().chain(&is.services), None);
    prepared.into_iter().find(|(other, _)| *other == key).expect(name).1.map(|answer| answer.total())
}

#[test]
fn the_name_of_an_endpoint_behind_a_cluster_ip_comes_and_goes_on_both_paths() {
    for (hostname, label) in [("", "10-244-1-5"), ("m", "m")] {
        let (mut view, name) =
            (View::build(&cluster(), &Local::default()), format!("{label}.api.shop.svc.cluster.local"));
        let with_endpoint = vec![api(&[(hostname, "10.244.1.5")])];
        assert_eq!(after_change(&mut view, Vec::new(), with_endpoint.clone(), &name), Some(1));
        assert_eq!(after_change(&mut view, with_endpoint, vec![api(&[])], &name), None);
        assert_eq!(said(&view, POD, &name, A), NXDOMAIN);
        assert!(said(&view, POD, "5.1.244.10.in-addr.arpa", PTR).starts_with("NXDOMAIN"));
    }
}

#[test]
fn a_real_kube_dns_service_has_the_name_while_it_exists() {
    let (mut view, name) = (View::build(&cluster(), &Local::default()), "kube-dns.kube-system.svc.cluster.local");
    let real = vec![Service { stack: "kube-system".into(), ..service(6, "kube-dns", &[("", "10.96.0.53")], "") }];
    assert_eq!(after_change(&mut view, Vec::new(), real.clone(), name), Some(1));
    assert_eq!(said(&view, POD, name, A), "NOERROR 10.96.0.53");
    assert_eq!(after_change(&mut view, real, Vec::new(), name), Some(1));
    assert_eq!(said(&view, POD, name, A), "NOERROR 10.96.0.10");
}

#[test]
fn a_denied_pod_gets_no_answer_from_the_server_or_the_kernel() {
    let mut view = View::build(&cluster(), &Local::default());
    let ips = [2, 3, 4].map(|last| std::net::Ipv4Addr::new(10, 244, 1, last));
    view.deny(&Denied { udp: [ips[0].into()].into(), tcp: [ips[1].into()].into() });
    for name in ["web.shop.svc.cluster.local", "example.org"] {
        let query = write_query(name, A).unwrap();
        let denied =
            |how| ips.map(|ip| matches!(reply(&view, ip.into(), &query, how, 0), Reply::Drop(Silence::Denied)));
        assert_eq!([Transport::Udp, Transport::Tcp].map(denied), [[true, false, false], [false, true, false]]);
    }
    let in_kernel = Scopes::default().follow(&view).askers;
    assert_eq!(ips.map(|ip| in_kernel.contains_key(&ip)), [false, true, true]);
}
